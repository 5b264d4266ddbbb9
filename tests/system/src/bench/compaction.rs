//! `cargo xtask compaction-bench`: the time of a compaction beside Apache Pulsar's, and Hulse's
//! memory while it compacts many keys.
//!
//! The Java client fills a topic and afterwards verifies the compacted view. A compaction is timed
//! from the request until its status is `SUCCESS`. The brokers run one after the other, each with
//! a warm-up on a smaller topic. Memory is measured on a restarted broker, so that it cannot reuse
//! what it allocated for publishing.

use crate::broker::Broker;
use crate::client_setup;
use crate::pulsar::{self, Endpoints, Pulsar};
use crate::report::Report;
use crate::run::run_checked;
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Timeout of one client run or compaction.
const LONG_TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const SCRATCH: &str = "compaction-bench";

/// Options of `cargo xtask compaction-bench`.
#[derive(clap::Args)]
pub struct Options {
    /// Messages in the timed topic; 0 skips the timing.
    #[arg(long, default_value_t = 5_000_000)]
    messages: u32,
    /// Keys in the timed topic.
    #[arg(long, default_value_t = 1_000_000)]
    keys: u32,
    /// Messages per batch; 1 disables batching.
    #[arg(long, default_value_t = 100)]
    batch: u32,
    /// The key counts at which memory is measured; 0 skips that.
    #[arg(long, value_delimiter = ',', default_value = "1000000,10000000")]
    memory_keys: Vec<u32>,
    /// Use a running Pulsar instead of starting one.
    #[arg(long, num_args = 2, value_names = ["URL", "WEB"])]
    reference: Vec<String>,
    /// Use this binary instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
}

/// A topic and its contents.
struct Load<'a> {
    class_path: &'a str,
    topic: String,
    messages: u32,
    keys: u32,
    batch: u32,
}

impl<'a> Load<'a> {
    fn new(class_path: &'a str, messages: u32, keys: u32, batch: u32) -> Load<'a> {
        let process = std::process::id();
        Load {
            class_path,
            topic: format!("persistent://public/default/compaction-{process}-{messages}"),
            messages,
            keys,
            batch,
        }
    }

    fn admin(&self, broker: &Endpoints, method: &str, route: &str, body: &str) -> Result<String> {
        let path = format!("/admin/v2/{}{route}", self.topic.replace("://", "/"));
        let response = hulse_admin_compare::http::call(&broker.web, method, &path, body)?;
        let (status, body) = (response.status, response.body);
        ensure!(status < 300, "{method} {path}: {status}, {body}");
        Ok(body)
    }

    fn run_client(&self, broker: &Endpoints, task: &str) -> Result<()> {
        let mut java = Command::new("java");
        java.args(["-cp", self.class_path, "CompactionLoad"])
            .args([task, &broker.url, &self.topic])
            .args([self.messages, self.keys, self.batch].map(|number| number.to_string()));
        run_checked(&mut java, LONG_TIMEOUT).map(drop)
    }

    fn publish(&self, broker: &Endpoints) -> Result<()> {
        self.admin(broker, "PUT", "", "")?;
        // Messages without a subscription need not be retained.
        self.admin(broker, "PUT", "/subscription/s", "\"earliest\"")?;
        self.run_client(broker, "publish")?;
        run_checked(&mut Command::new("sync"), LONG_TIMEOUT).map(drop)
    }

    /// Calls `sample` regularly until the compaction has finished.
    fn compact(&self, broker: &Endpoints, mut sample: impl FnMut()) -> Result<Duration> {
        let started = Instant::now();
        self.admin(broker, "PUT", "/compaction", "")?;
        loop {
            sample();
            let status = self.admin(broker, "GET", "/compaction", "")?;
            if status.contains("SUCCESS") {
                return Ok(started.elapsed());
            }
            ensure!(
                status.contains("RUNNING") && started.elapsed() < LONG_TIMEOUT,
                "the compaction did not succeed: {status}"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn time(&self, broker: &Endpoints) -> Result<Duration> {
        self.publish(broker)?;
        let time = self.compact(broker, || {})?;
        self.run_client(broker, "verify")?;
        self.admin(broker, "DELETE", "?force=true", "")?;
        Ok(time)
    }
}

/// Measures and prints the results.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if !pulsar::can_run("compaction-bench", report) {
        return Ok(());
    }
    let hulse = workspace.hulse(options.hulse.as_deref())?;
    let class_path = client_setup::java(workspace)?;
    if options.messages > 0 {
        report.step("compaction beside Apache Pulsar", || {
            compare_times(workspace, options, &hulse, &class_path)
        });
    }
    for &keys in options.memory_keys.iter().filter(|&&keys| keys > 0) {
        // A tenth of the keys have two values.
        let load = Load::new(&class_path, keys + keys / 10, keys, options.batch);
        report.step(&format!("memory with {keys} keys"), || {
            measure_memory(workspace, &hulse, &load)
        });
    }
    workspace.scratch(SCRATCH).map(drop)
}

fn compare_times(
    workspace: &Workspace,
    options: &Options,
    hulse: &Path,
    class_path: &str,
) -> Result<()> {
    let (messages, keys, batch) = (options.messages, options.keys, options.batch);
    let time = |broker: Endpoints| {
        Load::new(class_path, messages / 10, keys.div_ceil(10), batch).time(&broker)?;
        let time = Load::new(class_path, messages, keys, batch).time(&broker)?;
        anyhow::Ok(time.as_secs_f64())
    };
    let theirs = if let [url, web] = &options.reference[..] {
        time(Endpoints::new(url, web))?
    } else {
        let pulsar = Pulsar::start(workspace, &["journalSyncData=true"])?;
        let seconds = time(Endpoints::new(&pulsar.url, &pulsar.web))?;
        drop(pulsar);
        workspace.scratch("oracle-pulsar")?;
        seconds
    };
    let broker = Broker::start(hulse, &workspace.scratch(SCRATCH)?)?;
    let ours = time(Endpoints::new(&broker.url, &broker.http))?;
    println!(
        "{messages} messages over {keys} keys in batches of {batch}: Apache Pulsar {theirs:.2} s, \
         Hulse {ours:.2} s, ratio {:.2}",
        ours / theirs
    );
    Ok(())
}

fn measure_memory(workspace: &Workspace, hulse: &Path, load: &Load<'_>) -> Result<()> {
    let data = workspace.scratch(SCRATCH)?;
    let broker = Broker::start(hulse, &data)?;
    load.publish(&Endpoints::new(&broker.url, &broker.http))?;
    broker.stop()?;
    let broker = Broker::start(hulse, &data)?;
    let endpoints = Endpoints::new(&broker.url, &broker.http);
    let before = anonymous_megabytes(broker.pid())?;
    let mut peak = before;
    let time = load.compact(&endpoints, || {
        peak = peak.max(anonymous_megabytes(broker.pid()).unwrap_or_default());
    })?;
    load.run_client(&endpoints, "verify")?;
    println!(
        "{} keys: {before} MB before, {peak} MB at the peak, {:.2} s",
        load.keys,
        time.as_secs_f64()
    );
    Ok(())
}

/// The resident memory of a process, without mapped files.
fn anonymous_megabytes(pid: u32) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find(|line| line.starts_with("RssAnon:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().nth(1));
    Ok(kilobytes.context("no RssAnon line")?.parse::<u64>()? / 1024)
}
