//! A Flink job counts the messages of a partitioned topic, fails and resumes from a checkpoint.

use crate::support::admin::{call_v2, create_topic};
use crate::support::broker::RestartableBroker;
use crate::support::{eventually, flink};
use anyhow::{Result, ensure};
use xtask::workspace::Workspace;

/// Fails unless the job's state has each message once, and its checkpoints acknowledge them all.
pub fn run(workspace: &Workspace) -> Result<()> {
    let broker = RestartableBroker::start(workspace, "ecosystem/flink", &[])?;
    let endpoints = broker.endpoints();
    let input = create_topic(&endpoints, "input", 3, &[])?;
    let output = create_topic(&endpoints, "output", 2, &[])?;
    let mut job = flink::start(workspace, "Counts", &[&endpoints.url, &input, &output])?;
    for round in ["round", "round failing", "round"] {
        println!("{}", job.request(round)?);
        eventually(|| {
            let path = "persistent/public/default/input/partitioned-stats";
            let stats = call_v2(&endpoints, "GET", path, "")?;
            let backlog = &stats["subscriptions"]["flink"]["msgBacklog"];
            ensure!(backlog == 0, "the source's backlog is {backlog}");
            Ok(())
        })?;
    }
    Ok(())
}
