//! `cargo xtask bench ephemeral`: what a test waits for. Each time ends with the receipt of a new client's message.

use super::monitor::memory_mib;
use super::runner::{self, PULSAR_AND_HULSE, WARM_UP};
use crate::support::pulsar::Pulsar;
use anyhow::Result;
use hulse_client::Client;
use hulse_test::Hulse;
use std::os::unix::fs::MetadataExt;
use std::time::Instant;
use tokio::runtime::Runtime;
use xtask::workspace::Workspace;

const AT_ONCE: usize = 50;

/// Options of `cargo xtask bench ephemeral`.
#[derive(clap::Args)]
pub struct Options {
    /// The measured starts of Apache Pulsar. Hulse has ten times as many.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
}

/// Both brokers have transactions enabled, and Apache Pulsar has the JVM options for a fast start.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let (program, runtime) = (workspace.hulse()?, Runtime::new()?);
    let until_receipt = |started: Instant, url: &str| {
        runtime.block_on(async {
            let client = Client::connect(url).await?;
            client
                .producer("t")
                .batching(None)
                .create()
                .await?
                .send("x")
                .await?;
            let millis = started.elapsed().as_secs_f64() * 1000.0;
            client.close().await;
            anyhow::Ok(millis)
        })
    };
    runner::compare(PULSAR_AND_HULSE, |runner| {
        runner.alone(0, WARM_UP..=options.rounds, |round| {
            let started = Instant::now();
            let pulsar = Pulsar::start_current(workspace, &["transactionCoordinatorEnabled=true"])?;
            round.add("Start", until_receipt(started, &pulsar.url)?, "ms");
            Ok(())
        })?;
        runner.alone(1, WARM_UP..=10 * options.rounds, |round| {
            let (started, hulse) = (Instant::now(), Hulse::start_program(&program, &[])?);
            round.add("Start", until_receipt(started, hulse.service_url())?, "ms");
            round.add(
                "Resident memory",
                memory_mib(hulse.process_id(), "VmRSS:")?,
                "MiB",
            );
            round.add(
                "Disk",
                unnamed_bytes(hulse.process_id())? as f64 / 1000.0,
                "kB",
            );
            for (name, restart) in [
                ("Crash", Hulse::crash as fn(&Hulse) -> _),
                ("Reset", Hulse::reset),
            ] {
                let started = Instant::now();
                restart(&hulse)?;
                round.add(name, until_receipt(started, hulse.service_url())?, "ms");
            }
            let started = Instant::now();
            let start = || {
                let hulse = Hulse::start_program(&program, &[])?;
                anyhow::Ok((until_receipt(started, hulse.service_url())?, hulse))
            };
            let all = std::thread::scope(|scope| {
                let threads = [(); AT_ONCE].map(|()| scope.spawn(start));
                threads.map(|it| {
                    it.join()
                        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
                })
            });
            let all = all.into_iter().collect::<Result<Vec<_>>>()?;
            round.add(
                &format!("Start of {AT_ONCE} at once"),
                all.iter().map(|it| it.0).fold(0.0, f64::max),
                "ms",
            );
            Ok(())
        })
    })
}

/// The disk space of a process's open files that have no name.
fn unnamed_bytes(pid: u32) -> Result<u64> {
    let files = std::fs::read_dir(format!("/proc/{pid}/fd"))?
        .filter_map(|it| it.ok()?.path().metadata().ok());
    Ok(files
        .filter(|it| it.is_file() && it.nlink() == 0)
        .map(|it| it.blocks() * 512)
        .sum())
}
