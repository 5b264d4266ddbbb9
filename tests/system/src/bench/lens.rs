//! `cargo xtask lens-bench`: the throughput through the proxy beside a direct connection, and the
//! time and memory of `hulse lens explain` on a large recording.

use crate::broker::Broker;
use crate::run::{LONG_TIMEOUT, drain, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_transcript::command::push_hex;
use serde_json::Value;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const SCRATCH: &str = "lens-bench";

/// The workloads of `hulse bench`, which are also the names of their rates.
const WORKLOADS: [&str; 2] = ["publish", "consume"];

/// Options of `cargo xtask lens-bench`.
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
    /// Use this binary instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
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

/// Kills the process when dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Prints the measurements.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let hulse = workspace.hulse(options.hulse.as_deref())?;
    if options.seconds > 0 {
        let rates = |proxy| rates(&hulse, &workspace.scratch(SCRATCH)?, proxy, options.seconds);
        let direct = rates(None)?;
        for proxy in &options.through {
            for ((name, rate), direct) in WORKLOADS.iter().zip(rates(Some(*proxy))?).zip(&direct) {
                let ratio = rate / direct;
                println!(
                    "{name} through {proxy:?}: {rate:.0} messages/s, {ratio:.2} of {direct:.0} directly"
                );
            }
        }
    }
    if options.megabytes > 0 {
        let file = workspace.scratch(SCRATCH)?.join("recording.txt");
        let frames = generate(&file, options.megabytes * 1_000_000)?;
        let (seconds, peak) = explain(&hulse, &file, frames)?;
        let size = options.megabytes;
        println!(
            "explain of {size} MB, {frames} frames: {seconds:.1} s, {peak} MB of memory at most"
        );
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
fn start_proxy(hulse: &Path, folder: &Path, proxy: Relay, to: &str) -> Result<(Running, String)> {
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

/// Starts a proxy's command on a free port, and returns the process and its URL.
pub fn start_listening(command: &mut Command, to: &str) -> Result<(Running, String)> {
    command.args(["--listen", "127.0.0.1:0", "--to", to]);
    let mut running = Running(
        command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?,
    );
    let mut log = BufReader::new(running.0.stderr.take().context("no stderr")?);
    let mut line = String::new();
    log.read_line(&mut line)?;
    drain(Some(log));
    let url = line
        .split_whitespace()
        .find(|word| word.starts_with("pulsar://"));
    Ok((
        running,
        url.with_context(|| format!("the proxy printed {line:?}"))?
            .to_owned(),
    ))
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

/// Returns the seconds and the peak of resident memory in MB.
fn explain(hulse: &Path, file: &Path, frames: u64) -> Result<(f64, u64)> {
    let started = Instant::now();
    let mut command = Command::new(hulse);
    command.args(["lens", "explain", "--json"]).arg(file);
    let mut running = Running(command.stdout(Stdio::piped()).spawn()?);
    let output = drain(running.0.stdout.take());
    let mut peak_kib = 0;
    while running.0.try_wait()?.is_none() {
        let status = std::fs::read_to_string(format!("/proc/{}/status", running.0.id()))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let peak = peak.and_then(|text| text.split_whitespace().next()?.parse().ok());
        peak_kib = peak.unwrap_or(peak_kib);
        std::thread::sleep(Duration::from_millis(10));
    }
    let seconds = started.elapsed().as_secs_f64();
    let report: Value = serde_json::from_str(&output.join().unwrap_or_default())?;
    ensure!(
        report["frames"] == frames && report["problems"] == 0,
        "explain printed {report}"
    );
    Ok((seconds, peak_kib * 1024 / 1_000_000))
}
