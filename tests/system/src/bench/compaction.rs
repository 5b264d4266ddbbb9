//! `cargo xtask bench compaction`: the time of a compaction beside Apache Pulsar's, and Hulse's
//! memory while it compacts many keys.
//!
//! The Java client fills a topic and afterwards verifies the compacted view. A compaction is timed
//! from the request until its status is `SUCCESS`. The brokers run one after the other, each with
//! a warm-up on a smaller topic. Memory is measured on a restarted broker, so that it cannot reuse
//! what it allocated for publishing.

use super::monitor::memory_mib;
use super::runner::{self, PULSAR_AND_HULSE, Round, Runner, WARM_UP};
use super::syncs;
use crate::support::broker::Broker;
use crate::support::pulsar::{self, Endpoints, Pulsar};
use anyhow::{Result, ensure};
use hulse_test_servers::wait_until;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use xtask::client_setup;
use xtask::report::Report;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

/// Timeout of one client run or compaction.
const LONG_TIMEOUT: Duration = Duration::from_secs(900);
const SCRATCH: &str = "compaction-bench";

/// Options of `cargo xtask bench compaction`.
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
    /// Use a running Pulsar instead of starting one. Its syncs cannot be verified, and the table
    /// says so.
    #[arg(long, num_args = 2, value_names = ["URL", "WEB"])]
    reference: Vec<String>,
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
        let status = wait_until(LONG_TIMEOUT, || {
            sample();
            let status = self.admin(broker, "GET", "/compaction", "");
            Some(status).filter(|it| !it.as_ref().is_ok_and(|it| it.contains("RUNNING")))
        })??;
        ensure!(
            status.contains("SUCCESS"),
            "the compaction did not succeed: {status}"
        );
        Ok(started.elapsed())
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
    if !pulsar::can_run("bench compaction", report) {
        return Ok(());
    }
    let hulse = workspace.hulse()?;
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
            runner::once(|round| measure_memory(workspace, &hulse, &load, round))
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
    let time = |runner: &mut Runner, side, broker: Endpoints| {
        runner.alone(side, WARM_UP..=1, |round| {
            let divisor = if round.number == WARM_UP { 10 } else { 1 };
            let (messages, keys) = (messages / divisor, keys.div_ceil(divisor));
            let time = Load::new(class_path, messages, keys, batch).time(&broker)?;
            let name = format!("{messages} messages over {keys} keys in batches of {batch}");
            round.add(&name, time.as_secs_f64(), "s");
            Ok(())
        })
    };
    let sides = match options.reference.is_empty() {
        true => PULSAR_AND_HULSE,
        false => &["Reference, not known to sync", "Hulse"],
    };
    runner::compare(sides, |runner| {
        if let [url, web] = &options.reference[..] {
            time(runner, 0, Endpoints::new(url, web))?;
        } else {
            let pulsar = Pulsar::start_for_benchmark(
                workspace,
                pulsar::REFERENCE,
                &["journalSyncData=true"],
            )?;
            syncs::verify_broker(sides[0], &[pulsar.pid()?], hulse, &["--url", &pulsar.url])?;
            time(runner, 0, pulsar.endpoints())?;
            drop(pulsar);
            workspace.scratch("oracle-pulsar")?;
        }
        let broker = Broker::start(hulse, &workspace.scratch(SCRATCH)?)?;
        syncs::verify_broker(sides[1], &[broker.pid()], hulse, &["--url", &broker.url])?;
        time(runner, 1, broker.endpoints())
    })
}

fn measure_memory(
    workspace: &Workspace,
    hulse: &Path,
    load: &Load<'_>,
    round: &mut Round<'_>,
) -> Result<()> {
    let data = workspace.scratch(SCRATCH)?;
    let broker = Broker::start(hulse, &data)?;
    load.publish(&broker.endpoints())?;
    broker.stop()?;
    let broker = Broker::start(hulse, &data)?;
    let endpoints = broker.endpoints();
    let before = memory_mib(broker.pid(), "RssAnon:")?;
    let mut peak = before;
    let time = load.compact(&endpoints, || {
        peak = peak.max(memory_mib(broker.pid(), "RssAnon:").unwrap_or_default());
    })?;
    load.run_client(&endpoints, "verify")?;
    round.add("memory before", before, "MiB");
    round.add("peak memory", peak, "MiB");
    round.add("time", time.as_secs_f64(), "s");
    Ok(())
}
