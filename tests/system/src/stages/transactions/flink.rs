//! The job in `guests/flink` writes consecutive numbers while its broker is killed and it restarts.

use super::ENABLED;
use crate::support::admin::create_topic;
use crate::support::broker::RestartableBroker;
use crate::support::java::{self, FAST_START, Program};
use anyhow::Result;
use xtask::client_setup::maven_jars;
use xtask::workspace::Workspace;

const VERSION: &str = "1.20.5";
const KILLS: u32 = 6;

/// Fails unless the topic has each number once.
pub fn run(workspace: &Workspace) -> Result<()> {
    let jars = maven_jars(workspace, "flink", VERSION)?;
    let class_path = java::compile(workspace, "flink", &format!("{}/*", jars.display()))?;
    // After a reconnect, the sink repeats its unconfirmed sends in the same transaction.
    let settings = [ENABLED, "brokerDeduplicationEnabled=true"];
    let mut broker = RestartableBroker::start(workspace, "transactions-flink", &settings)?;
    let endpoints = broker.endpoints();
    let topic = create_topic(&endpoints, "numbers", 2, &["check"])?;
    let directory = workspace.scratch("flink")?.display().to_string();
    let log = format!("-Dorg.slf4j.simpleLogger.logFile={directory}/flink.log");
    let temporary = format!("-Djava.io.tmpdir={directory}");
    let arguments = [&log, &temporary, "ExactlyOnce", &endpoints.url, &topic];
    let mut job = Program::start(&class_path, &[&FAST_START[..], &arguments].concat())?;
    for kill in 1..=KILLS {
        println!("kill {kill} at {}", job.request("progress")?);
        if kill == KILLS / 2 {
            job.request("fail")?;
        }
        broker.kill_and_start(&[])?;
    }
    job.request("progress")?;
    println!("{}", job.request("verify")?);
    Ok(())
}
