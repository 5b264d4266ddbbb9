//! Apache Pulsar and Hulse under the same clients, taking turns: `cargo xtask beside`.
//!
//! Pulsar syncs its journal before a receipt here (`journalSyncData=true`; its standalone.conf says false), because Hulse
//! always does, and looks for new entries at once (`managedLedgerNewEntriesCheckDelayInMillis=0`; 10 by default). First
//! the clients of `hulse bench`, which cost less and see microseconds, then `pulsar-perf`. The first turn of each broker
//! warms it up and does not count; of the others the median does. While one has its turn the other stands still, and what it
//! has written is on the disk: even an idle one would wake the processors, and its writing would go on under the next turn.

mod monitor;
mod results;

use crate::broker::Broker;
use crate::pulsar::{self, Pulsar};
use crate::report::Report;
use crate::run::run_checked;
use crate::simulator;
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use monitor::Monitor;
use results::Results;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// For one run of a client.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);

/// What of `hulse bench` is of interest here, by load. What moves gigabytes comes last: the disk is busy with them for a while.
const BENCH_MEASUREMENTS: [(&[&str], &[&str]); 2] = [
    (
        &["through"],
        &[
            "producer to consumer, p50",
            "producer to consumer, p99",
            "producer to consumer, with rests, p50",
            "producer to consumer, with rests, p99",
            "bare relay, p50",
            "bare relay, p99",
            "bare relay, with rests, p50",
            "bare relay, with rests, p99",
        ],
    ),
    (
        &["latency", "publish", "consume"],
        &[
            "one at a time, p50",
            "one at a time, p99",
            "publish",
            "publish, processor of the broker",
            "consume",
            "consume, processor of the broker",
        ],
    ),
];

/// How much is measured.
#[derive(clap::Args)]
pub struct Options {
    /// How many turns count.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// How many messages `pulsar-perf` publishes, and consumes, in a turn.
    #[arg(long, default_value_t = 2_000_000)]
    messages: u64,
    /// This program instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
}

/// One of the two.
struct Target {
    url: String,
    web: String,
    pid: u32,
}

/// As long as this lives, the process of a broker stands still.
struct SuspendGuard(String);

impl SuspendGuard {
    fn suspend(other: &Target) -> Result<SuspendGuard> {
        run_checked(&mut Command::new("sync"), LONG_TIMEOUT)?;
        let pid = other.pid.to_string();
        run_checked(Command::new("kill").args(["-STOP", &pid]), LONG_TIMEOUT)?;
        Ok(SuspendGuard(pid))
    }
}

impl Drop for SuspendGuard {
    fn drop(&mut self) {
        // If it is gone, the next who asks it anything will say so.
        Command::new("kill").args(["-CONT", &self.0]).status().ok();
    }
}

/// Measures both and prints a table.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if !pulsar::can_run("beside", report) {
        return Ok(());
    }
    let tool = match &options.hulse {
        Some(program) => program.clone(),
        None => {
            simulator::build(workspace)?;
            workspace.release("hulse")
        }
    };
    report.step("Apache Pulsar and Hulse under the same clients", || {
        let settings = [
            "journalSyncData=true",
            "managedLedgerNewEntriesCheckDelayInMillis=0",
        ];
        let pulsar = Pulsar::start(workspace, &settings)?;
        let hulse = Broker::start(&tool, &workspace.scratch("beside-hulse")?)?;
        let targets = [
            Target {
                url: pulsar.url.clone(),
                web: pulsar.web.clone(),
                pid: pulsar.pid()?,
            },
            Target {
                url: hulse.url.clone(),
                web: hulse.http.trim_start_matches("http://").to_owned(),
                pid: hulse.pid(),
            },
        ];
        let mut results = Results::default();
        for round in 0..=options.rounds {
            println!("turn {round} of {}", options.rounds);
            for (at, target) in targets.iter().enumerate() {
                let _suspended = SuspendGuard::suspend(&targets[1 - at])?;
                let mut measurements = Vec::new();
                bench(workspace, &tool, target, &mut measurements)?;
                perf(&pulsar, target, round, options.messages, &mut measurements)?;
                if round > 0 {
                    measurements
                        .into_iter()
                        .for_each(|one| results.add(at, one));
                }
            }
        }
        print!("{}", results.table());
        // What both have stored is many gigabytes.
        drop((pulsar, hulse));
        workspace.scratch("oracle-pulsar")?;
        workspace.scratch("beside-hulse")?;
        Ok(())
    });
    Ok(())
}

/// A name, its value and its unit.
type Measurement = (String, f64, String);

/// `pulsar-perf` publishes a backlog and consumes it, with four producers and four consumers, each on a connection of its own:
/// one alone cannot fill two cores.
fn perf(
    pulsar: &Pulsar,
    target: &Target,
    round: usize,
    messages: u64,
    measurements: &mut Vec<Measurement>,
) -> Result<()> {
    let topic = format!("persistent://public/default/beside-{round}");
    // The subscription is there first: what nobody has subscribed to need not be kept.
    let path = topic.replace("://", "/");
    for (path, body) in [
        (path.clone(), ""),
        (format!("{path}/subscription/s"), "\"earliest\""),
    ] {
        let output = hulse_admin_compare::http::call(
            &target.web,
            "PUT",
            &format!("/admin/v2/{path}"),
            body,
        )?;
        ensure!(
            output.status < 300,
            "{path}: {}, {}",
            output.status,
            output.body
        );
    }
    let messages_text = messages.to_string();
    let both = ["-c", "4", "-ioThreads", "2", "-m", &messages_text, &topic];
    let produce = [
        "produce", "-r", "10000000", "-s", "1024", "-n", "4", "-o", "10000",
    ];
    let consume = [
        "consume", "-ss", "s", "-sp", "Earliest", "-st", "Shared", "-n", "4",
    ];
    for (name, task) in [("publish", &produce[..]), ("consume + ack", &consume[..])] {
        let mut command = pulsar.perf(&target.url, &target.web);
        let monitor = Monitor::start(target.pid);
        let output = run_checked(command.args(task).args(both), LONG_TIMEOUT);
        let usage = monitor.finish();
        output?;
        // Not the rate that it says itself: it looks only every ten seconds whether it is done, and counts the wait.
        let rate = messages as f64 * usage.share_per_second;
        let mut add = |what: &str, value: f64, unit: &str| {
            measurements.push((format!("pulsar-perf, {name}{what}"), value, unit.to_owned()));
        };
        add("", rate, "messages/s");
        let each = usage.server.as_secs_f64() * 1e6 / messages as f64;
        add(", processor of the broker", each, "µs/message");
        add(", both cores busy", usage.busy * 100.0, "%");
        add(", of that the broker", usage.server_share * 100.0, "%");
    }
    Ok(())
}

/// The clients of `hulse bench`.
fn bench(
    workspace: &Workspace,
    tool: &PathBuf,
    target: &Target,
    measurements: &mut Vec<Measurement>,
) -> Result<()> {
    for (loads, names) in BENCH_MEASUREMENTS {
        run_checked(&mut Command::new("sync"), LONG_TIMEOUT)?;
        let mut command = Command::new(tool);
        command.args(["bench", "--json", "--seconds", "2", "--url", &target.url]);
        command.arg("--pid").arg(target.pid.to_string());
        command.arg("--dir").arg(workspace.scratch("beside-probe")?);
        command.args(loads.iter().flat_map(|load| ["--only", load]));
        let output = run_checked(&mut command, LONG_TIMEOUT)?;
        let output: serde_json::Value = serde_json::from_str(&output)?;
        for name in names {
            let measurement = &output["figures"][name];
            let value = measurement["value"].as_f64();
            let value = value.with_context(|| format!("hulse bench did not say {name}"))?;
            let unit = measurement["unit"].as_str().unwrap_or_default().to_owned();
            measurements.push((format!("hulse bench, {name}"), value, unit));
        }
    }
    Ok(())
}
