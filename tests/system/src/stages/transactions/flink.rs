//! The job in `guests/flink` writes consecutive numbers while its broker is killed and it restarts.

use super::ENABLED;
use crate::support::admin::create_topic;
use crate::support::broker::RestartableBroker;
use crate::support::flink;
use anyhow::Result;
use xtask::workspace::Workspace;

const KILLS: u32 = 6;

/// Fails unless the topic has each number once.
pub fn run(workspace: &Workspace) -> Result<()> {
    // After a reconnect, the sink repeats its unconfirmed sends in the same transaction.
    let settings = [ENABLED, "brokerDeduplicationEnabled=true"];
    let mut broker = RestartableBroker::start(workspace, "transactions-flink", &settings)?;
    let endpoints = broker.endpoints();
    let topic = create_topic(&endpoints, "numbers", 2, &["check"])?;
    let mut job = flink::start(workspace, "ExactlyOnce", &[&endpoints.url, &topic])?;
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
