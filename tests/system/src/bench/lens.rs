//! `cargo xtask bench lens`: the throughput through the proxy beside a direct connection, and the
//! time and memory of `hulse lens explain` on a large recording.

use super::monitor::memory_mib;
use super::runner::{self, Round};
use crate::support::broker::Broker;
use crate::support::proxy::start_listening;
use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_test_servers::{Process, wait_until};
use hulse_transcript::command::push_hex;
use serde_json::Value;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;
use xtask::run::{LONG_TIMEOUT, drain, run_checked};
use xtask::workspace::Workspace;

const SCRATCH: &str = "lens-bench";

/// The workloads of `hulse bench`, which are also the names of their rates.
const WORKLOADS: [&str; 2] = ["publish", "consume"];

/// Options of `cargo xtask bench lens`.
#[derive(clap::Args)]
pub struct Options {
    /// The proxies to compare with a direct connection.
    #[arg(long, value_delimiter = ',', default_value = "proxy,faults")]
    through: Vec<Relay>,
    /// Duration of each round of publishing; 0 skips the proxies.
    #[arg(long, default_value_t = 1)]
    seconds: u32,
    /// Size of the recording to explain; 0 skips it.
    #[arg(long, default_value_t = 1000)]
    megabytes: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Relay {
    /// `hulse lens proxy` without rules.
    Proxy,
    /// `hulse lens proxy` with a rule that delays lookups.
    Faults,
    /// `hulse record`, writing to /dev/null.
    Record,
}

/// Prints the measurements.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let hulse = workspace.hulse()?;
    if options.seconds > 0 {
        let names = Vec::from_iter(options.through.iter().map(|it| format!("{it:?}")));
        let sides = ["Direct"]
            .into_iter()
            .chain(names.iter().map(String::as_str));
        runner::compare(&Vec::from_iter(sides), |runner| {
            runner.alternate(1..=1, |round| {
                let proxy = round.side.checked_sub(1).map(|at| options.through[at]);
                let rates = rates(&hulse, &workspace.scratch(SCRATCH)?, proxy, options.seconds)?;
                for (name, rate) in WORKLOADS.iter().zip(rates) {
                    round.add(name, rate, "messages/s");
                }
                Ok(())
            })
        })?;
    }
    if options.megabytes > 0 {
        let file = workspace.scratch(SCRATCH)?.join("recording.txt");
        let frames = generate(&file, options.megabytes * 1_000_000)?;
        println!("explain of {} MB, {frames} frames", options.megabytes);
        runner::once(|round| explain(&hulse, &file, frames, round))?;
    }
    // Deletes the large files.
    workspace.scratch(SCRATCH).map(drop)
}

/// Runs `hulse bench` against a new broker.
fn rates(hulse: &Path, folder: &Path, proxy: Option<Relay>, seconds: u32) -> Result<Vec<f64>> {
    let broker = Broker::start(hulse, &folder.join("data"))?;
    let proxy = proxy
        .map(|proxy| start_proxy(hulse, folder, proxy, &broker.url))
        .transpose()?;
    let url = proxy.as_ref().map_or(&broker.url, |(_, url)| url);
    let mut bench = Command::new(hulse);
    bench.args([
        "bench",
        "--json",
        "--url",
        url,
        "--pid",
        &broker.pid().to_string(),
    ]);
    bench
        .args(["--seconds", &seconds.to_string(), "--dir"])
        .arg(folder);
    bench.args(WORKLOADS.iter().flat_map(|name| ["--only", name]));
    let result: Value = serde_json::from_str(&run_checked(&mut bench, LONG_TIMEOUT)?)?;
    let rate = |name: &&str| result["figures"][name]["value"].as_f64().context("no rate");
    WORKLOADS.iter().map(rate).collect()
}

/// Returns the process and its URL.
fn start_proxy(hulse: &Path, folder: &Path, proxy: Relay, to: &str) -> Result<(Process, String)> {
    let rules = folder.join("faults.txt");
    std::fs::write(&rules, "delay LOOKUP time=1ms\n")?;
    let mut command = Command::new(hulse);
    match proxy {
        Relay::Proxy => command.args(["lens", "proxy"]),
        Relay::Faults => command.args(["lens", "proxy", "--faults"]).arg(rules),
        Relay::Record => command.arg("record"),
    };
    start_listening(&mut command, to)
}

/// Writes a recording of small messages, and returns its number of frames. It fills the analysis'
/// largest tables: the second consumer gets every other entry and acknowledges nothing.
fn generate(path: &Path, bytes: u64) -> Result<u64> {
    let metadata = MessageMetadata {
        producer_name: Some("producer".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(0),
        ..MessageMetadata::default()
    };
    let mut entry = String::new();
    push_hex(&mut entry, &encode_entry(&metadata, &[7; 100]));
    let mut file = BufWriter::new(File::create(path)?);
    writeln!(file, "0 1 opened")?;
    let (mut written, mut frames, mut id) = (0, 0, 0_u64);
    while written < bytes {
        let position = format!("{{ledgerId=1 entryId={id}}}");
        let mut lines = Vec::new();
        for consumer in (1..=2).filter(|_| id == 0) {
            lines.push(format!(
                "C SUBSCRIBE topic=\"t\" subscription=\"s{consumer}\" subType=Shared consumer_id={consumer} request_id=1"
            ));
            lines.push("B SUCCESS request_id=1".to_owned());
            lines.push(format!("C FLOW consumer_id={consumer} messagePermits=1000"));
        }
        lines.push(format!("C SEND producer_id=1 sequence_id={id} + {entry}"));
        lines.push(format!(
            "B SEND_RECEIPT producer_id=1 sequence_id={id} message_id={position}"
        ));
        for consumer in (1..=2).filter(|consumer| (id + 1) % consumer == 0) {
            lines.push(format!(
                "B MESSAGE consumer_id={consumer} message_id={position} + {entry}"
            ));
            if (id + 1) % (500 * consumer) == 0 {
                lines.push(format!("C FLOW consumer_id={consumer} messagePermits=500"));
            }
        }
        lines.push(format!(
            "C ACK consumer_id=1 ack_type=Individual message_id=[{position}]"
        ));
        for line in lines {
            let line = format!("{} 1 {line}\n", id / 100);
            file.write_all(line.as_bytes())?;
            written += line.len() as u64;
            frames += 1;
        }
        id += 1;
    }
    file.flush()?;
    Ok(frames)
}

fn explain(hulse: &Path, file: &Path, frames: u64, round: &mut Round<'_>) -> Result<()> {
    let started = Instant::now();
    let mut command = Command::new(hulse);
    command.args(["lens", "explain", "--json"]).arg(file);
    let mut process = Process::spawn(command.stdout(Stdio::piped()))?;
    let (output, mut peak) = (drain(process.child.stdout.take()), 0.0);
    wait_until(LONG_TIMEOUT, || {
        peak = memory_mib(process.pid(), "VmHWM:").unwrap_or(peak);
        !process.is_running()
    })?;
    let seconds = started.elapsed().as_secs_f64();
    let report: Value = serde_json::from_str(&output.join().unwrap_or_default())?;
    ensure!(
        report["frames"] == frames && report["problems"] == 0,
        "explain printed {report}"
    );
    round.add("explain: time", seconds, "s");
    round.add("explain: peak memory", peak, "MiB");
    Ok(())
}
