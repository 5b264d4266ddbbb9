//! Apache Pulsar and Hulse under the same clients, taking turns: `cargo xtask beside`.
//!
//! Pulsar syncs its journal before a receipt here (`journalSyncData=true`; its standalone.conf says false), because Hulse
//! always does, and looks for new entries at once (`managedLedgerNewEntriesCheckDelayInMillis=0`; 10 by default). First
//! the clients of `hulse bench`, which cost less and see microseconds, then `pulsar-perf`. The first turn of each broker
//! warms it up and does not count; of the others the median does. While one has its turn the other stands still, and what it
//! has written is on the disk: even an idle one would wake the processors, and its writing would go on under the next turn.

mod figures;
mod watch;

use crate::broker::Broker;
use crate::place::Place;
use crate::pulsar::{self, Pulsar};
use crate::report::Report;
use crate::run::must;
use crate::sims;
use anyhow::{Context, Result, ensure};
use figures::Figures;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use watch::Watch;

/// For one run of a client.
const LONG: Duration = Duration::from_secs(300);

/// What of `hulse bench` is of interest here, by load. What moves gigabytes comes last: the disk is busy with them for a while.
const OF_BENCH: [(&[&str], &[&str]); 2] = [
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
pub struct Much {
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
struct Side {
    url: String,
    web: String,
    pid: u32,
}

/// As long as this lives, the process of a broker stands still.
struct Alone(String);

impl Alone {
    fn beside(other: &Side) -> Result<Alone> {
        must(&mut Command::new("sync"), LONG)?;
        let pid = other.pid.to_string();
        must(Command::new("kill").args(["-STOP", &pid]), LONG)?;
        Ok(Alone(pid))
    }
}

impl Drop for Alone {
    fn drop(&mut self) {
        // If it is gone, the next who asks it anything will say so.
        Command::new("kill").args(["-CONT", &self.0]).status().ok();
    }
}

/// Measures both and prints a table.
pub fn measure(place: &Place, much: &Much, report: &mut Report) -> Result<()> {
    if !pulsar::can_run("beside", report) {
        return Ok(());
    }
    let tool = match &much.hulse {
        Some(program) => program.clone(),
        None => {
            sims::build(place)?;
            place.release("hulse")
        }
    };
    report.step("Apache Pulsar and Hulse under the same clients", || {
        let settings = [
            "journalSyncData=true",
            "managedLedgerNewEntriesCheckDelayInMillis=0",
        ];
        let pulsar = Pulsar::start(place, &settings)?;
        let hulse = Broker::start(&tool, &place.scratch("beside-hulse")?)?;
        let sides = [
            Side {
                url: pulsar.url.clone(),
                web: pulsar.web.clone(),
                pid: pulsar.pid()?,
            },
            Side {
                url: hulse.url.clone(),
                web: hulse.http.trim_start_matches("http://").to_owned(),
                pid: hulse.pid(),
            },
        ];
        let mut figures = Figures::default();
        for round in 0..=much.rounds {
            println!("turn {round} of {}", much.rounds);
            for (at, side) in sides.iter().enumerate() {
                let _alone = Alone::beside(&sides[1 - at])?;
                let mut found = Vec::new();
                bench(place, &tool, side, &mut found)?;
                perf(&pulsar, side, round, much.messages, &mut found)?;
                if round > 0 {
                    found.into_iter().for_each(|one| figures.add(at, one));
                }
            }
        }
        print!("{}", figures.table());
        // What both have stored is many gigabytes.
        drop((pulsar, hulse));
        place.scratch("oracle-pulsar")?;
        place.scratch("beside-hulse")?;
        Ok(())
    });
    Ok(())
}

/// A name, its value and its unit.
type Found = (String, f64, String);

/// `pulsar-perf` publishes a backlog and consumes it, with four producers and four consumers, each on a connection of its own:
/// one alone cannot fill two cores.
fn perf(
    pulsar: &Pulsar,
    side: &Side,
    round: usize,
    messages: u64,
    found: &mut Vec<Found>,
) -> Result<()> {
    let topic = format!("persistent://public/default/beside-{round}");
    // The subscription is there first: what nobody has subscribed to need not be kept.
    let path = topic.replace("://", "/");
    for (path, body) in [
        (path.clone(), ""),
        (format!("{path}/subscription/s"), "\"earliest\""),
    ] {
        let said =
            hulse_admin_compare::call::call(&side.web, "PUT", &format!("/admin/v2/{path}"), body)?;
        ensure!(said.status < 300, "{path}: {}, {}", said.status, said.body);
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
        let mut command = pulsar.perf(&side.url, &side.web);
        let watch = Watch::start(side.pid);
        let said = must(command.args(task).args(both), LONG);
        let seen = watch.end();
        said?;
        // Not the rate that it says itself: it looks only every ten seconds whether it is done, and counts the wait.
        let rate = messages as f64 * seen.share_per_second;
        let mut add = |what: &str, value: f64, unit: &str| {
            found.push((format!("pulsar-perf, {name}{what}"), value, unit.to_owned()));
        };
        add("", rate, "messages/s");
        let each = seen.server.as_secs_f64() * 1e6 / messages as f64;
        add(", processor of the broker", each, "µs/message");
        add(", both cores busy", seen.busy * 100.0, "%");
        add(", of that the broker", seen.of_server * 100.0, "%");
    }
    Ok(())
}

/// The clients of `hulse bench`.
fn bench(place: &Place, tool: &PathBuf, side: &Side, found: &mut Vec<Found>) -> Result<()> {
    for (loads, names) in OF_BENCH {
        must(&mut Command::new("sync"), LONG)?;
        let mut command = Command::new(tool);
        command.args(["bench", "--json", "--seconds", "2", "--url", &side.url]);
        command.arg("--pid").arg(side.pid.to_string());
        command.arg("--dir").arg(place.scratch("beside-probe")?);
        command.args(loads.iter().flat_map(|load| ["--only", load]));
        let said = must(&mut command, LONG)?;
        let said: serde_json::Value = serde_json::from_str(&said)?;
        for name in names {
            let figure = &said["figures"][name];
            let value = figure["value"].as_f64();
            let value = value.with_context(|| format!("hulse bench did not say {name}"))?;
            let unit = figure["unit"].as_str().unwrap_or_default().to_owned();
            found.push((format!("hulse bench, {name}"), value, unit));
        }
    }
    Ok(())
}
