//! `cargo xtask bench client`: the CPU time per message of four clients against one Hulse.
//!
//! Each client sends for a fixed time and then receives its own messages on a Shared subscription,
//! acknowledging each. The figure is the user and system time of its whole process, after a warm-up.

use super::monitor::Monitor;
use super::runner::{self, Round, WARM_UP};
use crate::support::admin::{call_v2, create_topic};
use crate::support::broker::Broker;
use crate::support::java::Program;
use crate::support::programs::{self, CommandLine};
use crate::support::pulsar::Endpoints;
use crate::support::release;
use anyhow::{Context, Result};
use xtask::workspace::Workspace;

/// Message size, batching and partitions.
type Case = (u32, &'static str, u64);

const CASES: [Case; 6] = [
    (100, "batched", 1),
    (100, "unbatched", 1),
    (1024, "batched", 1),
    (1024, "unbatched", 1),
    (100, "batched", 54),
    (100, "unbatched", 54),
];

const VERBS: [&str; 2] = ["Send", "Receive"];

/// Options of `cargo xtask bench client`.
#[derive(clap::Args)]
pub struct Options {
    /// How long each client sends in each case, in milliseconds.
    #[arg(long, default_value_t = 1500)]
    millis: u64,
    /// Compare with the last release of hulse-client instead, in this many alternating rounds.
    #[arg(long, value_name = "ROUNDS")]
    against_release: Option<u32>,
}

/// Prints the results with the ratio of `hulse-client` to the best other client, or to its last release.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let binary = workspace.hulse()?;
    let data = workspace.scratch("client-bench")?;
    let broker = Broker::start(&binary, &data)?;
    match options.against_release {
        Some(rounds) => with_release(workspace, &broker.endpoints(), options.millis, rounds)?,
        None => with_others(workspace, &broker.endpoints(), options.millis)?,
    }
    drop(broker);
    Ok(std::fs::remove_dir_all(data)?)
}

fn with_release(workspace: &Workspace, broker: &Endpoints, millis: u64, rounds: u32) -> Result<()> {
    let released = release::program(
        workspace,
        release::FIRST_TRANSACTIONS,
        "hulse-client-driver",
        !workspace.uses_test_build,
    )?;
    let clients = [
        CommandLine(vec![released.into()]),
        programs::hulse_client(workspace)?,
    ];
    let sides = [release::FIRST_TRANSACTIONS, "hulse-client"];
    runner::compare(&sides, |runner| {
        // One case at a time, so that its two sides run within seconds of each other.
        for case in CASES {
            runner.alternate(WARM_UP..=rounds, |round| {
                let mut program = clients[round.side].start(workspace, broker)?;
                let costs = run_case(broker, &mut program, case, millis)?;
                for (verb, cost) in VERBS.into_iter().zip(costs) {
                    round.add(&row_name(verb, case), cost, "µs");
                }
                Ok(())
            })?;
        }
        Ok(())
    })
}

fn with_others(workspace: &Workspace, broker: &Endpoints, millis: u64) -> Result<()> {
    let clients = [
        ("Java", programs::java(workspace, true)?),
        ("Go", programs::go(workspace)?),
        (
            "`pulsar`",
            programs::pulsar_crate(workspace, !workspace.uses_test_build)?,
        ),
        ("hulse-client", programs::hulse_client(workspace)?),
    ];
    runner::compare(&clients.each_ref().map(|(name, _)| *name), |runner| {
        runner.baselines = clients.len() - 1;
        for (side, (name, program)) in clients.iter().enumerate() {
            let mut program = program.start(workspace, broker)?;
            let mut run = |case: &Case| {
                run_case(broker, &mut program, *case, millis).with_context(|| format!("{case:?}"))
            };
            runner.alone(side, WARM_UP..=1, |round| {
                // Only the JVM needs each code path warmed up.
                if round.number == WARM_UP && *name != "Java" {
                    return run(&CASES[0]).map(drop);
                }
                add_costs(
                    round,
                    &CASES.iter().map(&mut run).collect::<Result<Vec<_>>>()?,
                );
                Ok(())
            })?;
        }
        Ok(())
    })
}

/// The microseconds per message to send and to receive.
fn run_case(broker: &Endpoints, client: &mut Program, case: Case, millis: u64) -> Result<[f64; 2]> {
    let (size, batching, partitions) = case;
    let name = format!("load-{}", std::time::UNIX_EPOCH.elapsed()?.as_micros());
    let topic = create_topic(broker, &name, partitions, &["load"])?;
    let monitor = Monitor::start(client.pid());
    let count = client.request(&format!("produce {topic} {millis} {size} {batching}"))?;
    let (sending, monitor) = (monitor.finish(), Monitor::start(client.pid()));
    client.request(&format!("consume {topic} {count}"))?;
    let usages = [sending, monitor.finish()];
    let path = format!("persistent/public/default/{name}/partitions?force=true");
    call_v2(broker, "DELETE", &path, "")?;
    let count = count.parse()?;
    Ok(usages.map(|usage| usage.micros_each(count)))
}

/// `costs` has the result of each case.
fn add_costs(round: &mut Round<'_>, costs: &[[f64; 2]]) {
    for (at, verb) in VERBS.into_iter().enumerate() {
        let name = |case| row_name(verb, case);
        for (case, cost) in CASES.into_iter().zip(costs) {
            round.add(&name(case), cost[at], "µs");
        }
        for (one, many) in [(0, 4), (1, 5)] {
            let name = format!("{} partitions against 1", name(CASES[many]));
            round.add(&name, costs[many][at] / costs[one][at], "times");
        }
    }
}

fn row_name(verb: &str, (size, batching, partitions): Case) -> String {
    format!("{verb} {size} B, {batching}, {partitions}")
}
