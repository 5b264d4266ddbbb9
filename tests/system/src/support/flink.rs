//! Builds and starts the jobs in `guests/flink`.

use super::java::{self, FAST_START, Program};
use anyhow::Result;
use xtask::client_setup::maven_jars;
use xtask::workspace::Workspace;

const VERSION: &str = "1.20.5";

/// Starts a job, with its log in the scratch directory `flink/CLASS`.
pub fn start(workspace: &Workspace, class: &str, arguments: &[&str]) -> Result<Program> {
    let jars = maven_jars(workspace, "flink", VERSION)?;
    let class_path = java::compile(workspace, "flink", &format!("{}/*", jars.display()))?;
    let directory = workspace.scratch(&format!("flink/{class}"))?;
    let directory = directory.display();
    let log = format!("-Dorg.slf4j.simpleLogger.logFile={directory}/flink.log");
    let temporary = format!("-Djava.io.tmpdir={directory}");
    let words = [&FAST_START[..], &[&log, &temporary, class], arguments];
    Program::start(&class_path, &words.concat())
}
