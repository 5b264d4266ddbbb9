//! `cargo xtask client-bench`: the CPU time per message of four clients against one Hulse.
//!
//! Each client sends for a fixed time and then receives its own messages on a Shared subscription,
//! acknowledging each. The figure is the user and system time of its whole process, after a warm-up.

use super::{admin, create_topic, programs};
use crate::broker::Broker;
use crate::cluster::java::Program;
use crate::pulsar::Endpoints;
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use std::path::PathBuf;

/// Linux's `USER_HZ` is 100.
const MICROSECONDS_PER_TICK: f64 = 10_000.0;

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

/// The options of `cargo xtask client-bench`.
#[derive(clap::Args)]
pub struct Options {
    /// How long each client sends in each case, in milliseconds.
    #[arg(long, default_value_t = 1500)]
    millis: u64,
    /// Use this binary instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
}

/// Prints the results as Markdown tables.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let clients = [
        ("hulse-client", programs::hulse_client(workspace)?),
        ("Java", programs::java(workspace, true)?),
        ("Go", programs::go(workspace)?),
        (
            "`pulsar`",
            programs::pulsar_crate(workspace, !workspace.uses_test_build)?,
        ),
    ];
    let binary = workspace.hulse(options.hulse.as_deref())?;
    let data = workspace.scratch("client-bench")?;
    let broker = Broker::start(&binary, &data)?;
    let endpoints = Endpoints::new(&broker.url, &broker.http);
    let mut results = Vec::new();
    for (name, program) in &clients {
        let mut program = program.start(workspace, &endpoints)?;
        let mut run = |case| run_case(&endpoints, &mut program, case, options.millis);
        // The JVM compiles a code path only after it has run for a while.
        let warm_up = if *name == "Java" { CASES.len() } else { 1 };
        for case in &CASES[..warm_up] {
            run(*case).with_context(|| format!("{name} warming up"))?;
        }
        let mut costs = Vec::new();
        for case in CASES {
            let cost = run(case).with_context(|| format!("{name} with {case:?}"))?;
            println!("{name} {case:?}: {cost:.2?} µs to send and to receive");
            costs.push(cost);
        }
        results.push(costs);
    }
    print_tables(&clients.map(|(name, _)| name), &results);
    drop(broker);
    Ok(std::fs::remove_dir_all(data)?)
}

/// The microseconds per message to send and to receive.
fn run_case(broker: &Endpoints, client: &mut Program, case: Case, millis: u64) -> Result<[f64; 2]> {
    let (size, batching, partitions) = case;
    let name = format!("load-{}", std::time::UNIX_EPOCH.elapsed()?.as_micros());
    let topic = create_topic(broker, &name, partitions, &["load"])?;
    let before = cpu_ticks(client)?;
    let count = client.request(&format!("produce {topic} {millis} {size} {batching}"))?;
    let between = cpu_ticks(client)?;
    client.request(&format!("consume {topic} {count}"))?;
    let ticks = [between - before, cpu_ticks(client)? - between];
    let path = format!("persistent/public/default/{name}/partitions?force=true");
    admin(broker, "DELETE", &path, "")?;
    let count: f64 = count.parse()?;
    Ok(ticks.map(|ticks| ticks * MICROSECONDS_PER_TICK / count))
}

fn cpu_ticks(client: &Program) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{}/stat", client.pid()))?;
    let (_, fields) = status.rsplit_once(')').context("unexpected /proc format")?;
    let times = fields.split_whitespace().skip(11).take(2);
    Ok(times.map(str::parse::<f64>).sum::<Result<f64, _>>()?)
}

/// `results` is indexed by client, then by case; `hulse-client` is first.
fn print_tables(names: &[&str], results: &[Vec<[f64; 2]>]) {
    let header = |first: &str, last: &[&str]| {
        let columns = [&[first], names, last].concat();
        println!("\n| {} |", columns.join(" | "));
        println!("|{}", " --- |".repeat(columns.len()));
    };
    let row = |label: String, figures: &[f64]| {
        let cells: Vec<String> = figures.iter().map(|cell| format!("{cell:.2}")).collect();
        println!("| {label} | {} |", cells.join(" | "));
    };
    let sides = || ["Send", "Receive"].into_iter().enumerate();
    header("µs of CPU per message", &["Ratio to the best other"]);
    for (side, verb) in sides() {
        for (index, (size, batching, partitions)) in CASES.into_iter().enumerate() {
            let mut costs: Vec<f64> = results.iter().map(|costs| costs[index][side]).collect();
            costs.push(costs[0] / costs[1..].iter().copied().fold(f64::INFINITY, f64::min));
            row(format!("{verb} {size} B, {batching}, {partitions}"), &costs);
        }
    }
    header("54 partitions against 1", &[]);
    for (side, verb) in sides() {
        for (one, many) in [(0, 4), (1, 5)] {
            let ratio = |costs: &Vec<[f64; 2]>| costs[many][side] / costs[one][side];
            let ratios: Vec<f64> = results.iter().map(ratio).collect();
            let (size, batching, _) = CASES[one];
            row(format!("{verb} {size} B, {batching}"), &ratios);
        }
    }
}
