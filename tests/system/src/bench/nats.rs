//! `cargo xtask nats-bench`: publishing through Hulse beside publishing to JetStream directly.
//!
//! One program sends both loads, with `hulse-client` and with `async-nats`. Each counts the messages
//! that are confirmed, on a new server.

use crate::broker::Broker;
use crate::client_test::programs::{self, CommandLine};
use crate::pulsar::Endpoints;
use crate::workspace::Workspace;
use anyhow::Result;
use hulse_test_servers::Nats;
use std::path::PathBuf;
use std::time::Instant;

const SIZES: [u32; 3] = [100, 1024, 65_536];

/// The options of `cargo xtask nats-bench`.
#[derive(clap::Args)]
pub struct Options {
    /// How long each load runs, in milliseconds.
    #[arg(long, default_value_t = 2000)]
    millis: u64,
    /// The runs of each load, of which the median is printed.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Use this binary instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
    /// Use this `hulse-client-driver` instead of a release build.
    #[arg(long)]
    driver: Option<PathBuf>,
}

/// Prints the results as a Markdown table.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let hulse = workspace.hulse(options.hulse.as_deref())?;
    let driver = match &options.driver {
        Some(path) => CommandLine(vec![std::path::absolute(path)?.into()]),
        None => programs::hulse_client(workspace)?,
    };
    crate::prepare::nats_server()?;
    let directory = workspace.scratch("nats-bench")?;
    let rate = |size: u32, load: &str| -> Result<f64> {
        let nats = Nats::start()?;
        let broker =
            Broker::start_command(&mut super::standalone(&hulse, &directory, &nats.url()))?;
        let endpoints = Endpoints::new(&broker.url, &broker.http);
        let mut program = driver.start(workspace, &endpoints)?;
        // Without a subscription, Hulse would delete the messages.
        let path = "/admin/v2/persistent/public/default/t/subscription/s";
        crate::cluster::admin::call_url(format!("{}{path}", broker.http), "PUT", "")?;
        let millis = options.millis;
        let command = match load {
            "native" => format!("jetstream {} {millis} {size}", nats.url()),
            batching => format!("produce t {millis} {size} {batching}"),
        };
        let started = Instant::now();
        let count: f64 = program.request(&command)?.parse()?;
        Ok(count / started.elapsed().as_secs_f64())
    };
    println!("| Bytes | Native, msg/s | Hulse, unbatched | Ratio | Hulse, batched | Ratio |");
    println!("| ---: | ---: | ---: | ---: | ---: | ---: |");
    for size in SIZES {
        let mut rates: [Vec<f64>; 3] = Default::default();
        for _ in 0..options.rounds {
            for (rates, load) in rates.iter_mut().zip(["native", "unbatched", "batched"]) {
                rates.push(rate(size, load)?);
            }
        }
        let [native, single, batched] = rates.map(|mut rates| {
            rates.sort_by(f64::total_cmp);
            rates[rates.len() / 2]
        });
        println!(
            "| {size} | {native:.0} | {single:.0} | {:.2} | {batched:.0} | {:.2} |",
            single / native,
            batched / native
        );
    }
    Ok(())
}
