//! `cargo xtask bench websocket`: CPU time per message of the WebSocket API, beside Apache Pulsar 5.
//!
//! `pulsar-perf` ignores failed sends, so it runs at a fixed rate, and the backlog gives the count.
//! It has no WebSocket consumer: Node.js runs the loads at full speed.

use super::monitor::Monitor;
use super::runner::{self, PULSAR_AND_HULSE, Round, WARM_UP};
use super::suspend::SuspendGuard;
use super::syncs;
use crate::support::admin::call_v2;
use crate::support::broker::Broker;
use crate::support::pulsar::{CURRENT, Endpoints, Pulsar};
use anyhow::{Context, Result};
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

/// Options of `cargo xtask bench websocket`.
#[derive(clap::Args)]
pub struct Options {
    /// Number of measured rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Messages of 1 KiB that each of the two producers publishes in a round.
    #[arg(long, default_value_t = 50_000)]
    messages: u64,
    /// Messages per second from `pulsar-perf`.
    #[arg(long, default_value_t = 5_000)]
    rate: u64,
}

/// Measures both and prints a table.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let tool = workspace.hulse()?;
    let pulsar = Pulsar::start_for_benchmark(workspace, CURRENT, &["journalSyncData=true"])?;
    let hulse = Broker::start(&tool, &workspace.scratch("websocket-hulse")?)?;
    let brokers = [
        (pulsar.endpoints(), pulsar.pid()?),
        (hulse.endpoints(), hulse.pid()),
    ];
    for (name, (broker, pid)) in PULSAR_AND_HULSE.iter().zip(&brokers) {
        syncs::verify_broker(name, &[*pid], &tool, &["--url", &broker.url])?;
    }
    runner::compare(PULSAR_AND_HULSE, |runner| {
        runner.alternate(WARM_UP..=options.rounds, |round| {
            let _suspended = SuspendGuard::suspend(brokers[1 - round.side].1)?;
            run_loads(workspace, &pulsar, &brokers[round.side], options, round)
        })
    })
}

fn run_loads(
    workspace: &Workspace,
    pulsar: &Pulsar,
    (broker, pid): &(Endpoints, u32),
    &Options { messages, rate, .. }: &Options,
    round: &mut Round<'_>,
) -> Result<()> {
    let (web, topic) = (&broker.web, format!("public/default/t{}", round.number));
    let path = format!("persistent/{topic}");
    call_v2(broker, "PUT", &path, "")?;
    call_v2(broker, "PUT", &format!("{path}/subscription/s"), "")?;
    let mut perf = pulsar.perf(&broker.url, web);
    let arguments = format!("-u ws://{web}/ -s 1024 -r {rate} -m {messages} persistent://{topic}");
    perf.arg("websocket-producer").args(arguments.split(' '));
    let node = |path: String, count: u64| {
        let mut node = Command::new("node");
        node.arg("--experimental-websocket");
        node.arg(workspace.root.join("server/console/test/websocket-load.js"));
        node.args([format!("ws://{web}/ws/v2/{path}"), count.to_string()]);
        node
    };
    let backlog = || {
        let stats = call_v2(broker, "GET", &format!("{path}/stats"), "")?;
        stats["subscriptions"]["s"]["msgBacklog"]
            .as_u64()
            .context("no backlog")
    };
    let mut run = |name: &str, mut client: Command| {
        let (before, monitor) = (backlog()?, Monitor::start(*pid));
        let outcome = run_checked(&mut client, LONG_TIMEOUT);
        let usage = monitor.finish();
        outcome?;
        let count = backlog()?.abs_diff(before);
        round.add(&format!("{name}, completed"), count as f64, "messages");
        round.add(name, count as f64 * usage.share_per_second, "messages/s");
        round.add(
            &format!("{name}, broker CPU"),
            usage.micros_each(count),
            "µs/message",
        );
        anyhow::Ok(())
    };
    run("pulsar-perf websocket-producer", perf)?;
    run("publish", node(format!("producer/{path}"), messages))?;
    run(
        "consume + ack",
        node(format!("consumer/{path}/s"), backlog()?),
    )
}
