//! An application reads a file twice, which puts it on the kernel's active list, and then starts a
//! staged consumer. The kernel would reclaim those pages, so they are no pressure.

use super::Options;
use super::memory_limit::MemoryLimit;
use crate::support::admin::create_topic;
use crate::support::programs;
use crate::support::pulsar::Endpoints;
use anyhow::{Result, ensure};
use xtask::workspace::Workspace;

const LIMIT: u64 = 128 << 20;
const PARTITIONS: u64 = 18;

pub fn run(workspace: &Workspace, broker: &Endpoints, options: &Options) -> Result<()> {
    let topic = create_topic(broker, "page-cache", PARTITIONS, &[])?;
    let (program, directory) = (
        programs::hulse_client(workspace)?,
        workspace.scratch("page-cache")?,
    );
    let limit = MemoryLimit::new(LIMIT, !options.rlimit);
    let mut consumer = limit.apply(&program).start(workspace, broker)?;
    let file = directory.join("file");
    let request = format!("cache {topic} {} {}", LIMIT * 85 / 100, file.display());
    let active = consumer.request(&request);
    let percent = 100 * limit.usage(consumer.pid()).unwrap_or(0) / LIMIT;
    consumer.finish()?;
    std::fs::remove_dir_all(directory)?;
    let (active, mechanism) = (active?, limit.mechanism());
    println!("{active} of {PARTITIONS} partitions at {percent}% of a limit by {mechanism}");
    ensure!(
        active == PARTITIONS.to_string(),
        "the page cache counted as pressure"
    );
    Ok(())
}
