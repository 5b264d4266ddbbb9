//! `cargo xtask bench nats`: publishing through Hulse beside publishing to JetStream directly.
//!
//! One program sends both loads, with `hulse-client` and with `async-nats`. Each counts the messages
//! that are confirmed, on a new server. NATS does not sync before it confirms, for either load.

use super::runner;
use crate::support::admin;
use crate::support::broker::{self, Broker};
use crate::support::programs::{self, CommandLine};
use anyhow::Result;
use hulse_test_servers::Nats;
use std::path::PathBuf;
use std::time::Instant;
use xtask::prepare;
use xtask::workspace::Workspace;

const SIZES: [u32; 3] = [100, 1024, 65_536];

/// Options of `cargo xtask bench nats`.
#[derive(clap::Args)]
pub struct Options {
    /// How long each load runs, in milliseconds.
    #[arg(long, default_value_t = 2000)]
    millis: u64,
    /// The runs of each load, of which the median is printed.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Use this `hulse-client-driver` instead of a release build.
    #[arg(long)]
    driver: Option<PathBuf>,
}

/// Prints the results as a Markdown table.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let hulse = workspace.hulse()?;
    let driver = match &options.driver {
        Some(path) => CommandLine(vec![std::path::absolute(path)?.into()]),
        None => programs::hulse_client(workspace)?,
    };
    prepare::nats_server()?;
    let directory = workspace.scratch("nats-bench")?;
    let rate = |size: u32, load: &str| -> Result<f64> {
        let nats = Nats::start()?;
        let broker = Broker::start_command(&mut broker::on_nats(&hulse, &directory, &nats.url()))?;
        let endpoints = broker.endpoints();
        let mut program = driver.start(workspace, &endpoints)?;
        // Without a subscription, Hulse would delete the messages.
        let path = "/admin/v2/persistent/public/default/t/subscription/s";
        admin::call_url(format!("{}{path}", broker.http), "PUT", "")?;
        let millis = options.millis;
        let command = match load {
            "native" => format!("jetstream {} {millis} {size}", nats.url()),
            batching => format!("produce t {millis} {size} {batching}"),
        };
        let started = Instant::now();
        let count: f64 = program.request(&command)?.parse()?;
        Ok(count / started.elapsed().as_secs_f64())
    };
    runner::compare(
        &["Native", "Hulse, unbatched", "Hulse, batched"],
        |runner| {
            SIZES.into_iter().try_for_each(|size| {
                runner.alternate(1..=options.rounds.into(), |round| {
                    let load = ["native", "unbatched", "batched"][round.side];
                    round.add(&format!("{size} bytes"), rate(size, load)?, "messages/s");
                    Ok(())
                })
            })
        },
    )
}
