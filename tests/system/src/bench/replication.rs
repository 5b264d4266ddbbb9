//! `cargo xtask bench replication`: the cost of draining a replicator's backlog.
//!
//! | Part | Measures |
//! | --- | --- |
//! | `cpu` | The CPU time of Hulse and of Apache Pulsar, as the sender and as the receiver. The other end is a Hulse. |
//! | `window` | The throughput over a round trip of 100 ms, by `hulse.replication.windowBytes` |
//! | `edge` | The peak memory of a restarted edge broker |
//!
//! Messages are not batched. The receiver is suspended while the backlog builds up, and only the
//! time after that is measured.

mod delay_proxy;

use super::monitor::{Monitor, Usage, memory_mib};
use super::runner::{self, PULSAR_AND_HULSE, Round, Runner, WARM_UP};
use super::suspend::SuspendGuard;
use super::syncs;
use crate::support::admin::call_url;
use crate::support::broker::Broker;
use crate::support::pulsar::{self, Pulsar};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Proxy, wait_until_every};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use xtask::report::Report;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

const LONG_TIMEOUT: Duration = Duration::from_secs(900);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(300);
/// More frequent requests would add to the CPU time that is measured.
const STATS_INTERVAL: Duration = Duration::from_millis(100);
const ROUND_TRIP: Duration = Duration::from_millis(100);
const MESSAGE_BYTES: u64 = 1024;
const MIB: u64 = 1 << 20;

/// A part of the benchmark.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// CPU time per message beside Apache Pulsar's.
    Cpu,
    /// Throughput over a round trip of 100 ms.
    Window,
    /// Memory of an edge broker that drains its backlog.
    Edge,
}

/// Options of `cargo xtask bench replication`.
#[derive(clap::Args)]
pub struct Options {
    /// Only these parts.
    #[arg(long, value_delimiter = ',', default_value = "cpu,window,edge")]
    only: Vec<Part>,
    /// Messages of 1 KiB for the CPU time. As many warm each broker up.
    #[arg(long, default_value_t = 200_000)]
    messages: u64,
    /// The windows to measure, in KiB. The backlog is forty windows.
    #[arg(long, value_delimiter = ',', default_value = "256,2048,8192")]
    window_kib: Vec<u64>,
    /// The edge broker's backlog, in MiB.
    #[arg(long, default_value_t = 5120)]
    edge_mib: u64,
}

/// A running broker.
struct Region {
    name: String,
    url: String,
    http: String,
    pid: u32,
}

impl Region {
    fn admin(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        call_url(format!("{}/admin/v2/{path}", self.http), method, &body)
    }

    /// Waits for a statistic of the only replicator of `NAMESPACE/t`, and returns it.
    fn wait_for(&self, namespace: &str, field: &str, is_met: fn(&Value) -> bool) -> Result<Value> {
        let path = format!("persistent/{namespace}/t/stats");
        wait_until_every(STATS_INTERVAL, DRAIN_TIMEOUT, || {
            let stats = self.admin("GET", &path, &Value::Null)?;
            let replicator = stats["replication"]
                .as_object()
                .and_then(|all| all.values().next());
            let value = replicator.map(|it| &it[field]).filter(|it| is_met(it));
            value
                .cloned()
                .with_context(|| format!("{path}: {replicator:?}"))
        })
    }
}

struct Bench {
    hulse: PathBuf,
    data: PathBuf,
}

/// What draining a backlog took.
struct Drain {
    entries: u64,
    time: Duration,
    sender: Usage,
    receiver: Usage,
}

impl Bench {
    fn start(&self, name: &str, settings: &[&str]) -> Result<(Broker, Region)> {
        let cluster = format!("clusterName={name}");
        let settings = [&[&cluster[..]], settings].concat();
        let broker = Broker::start_with(&self.hulse, &self.data.join(name), &settings)?;
        let region = Region {
            name: name.to_owned(),
            url: broker.url.clone(),
            http: broker.http.clone(),
            pid: broker.pid(),
        };
        Ok((broker, region))
    }

    fn publish(&self, to: &Region, namespace: &str, count: u64) -> Result<()> {
        let mut command = Command::new(&self.hulse);
        command.args(["produce", &format!("{namespace}/t"), "--url", &to.url]);
        command.args([
            "-m",
            &"x".repeat(MESSAGE_BYTES as usize),
            "-n",
            &count.to_string(),
        ]);
        run_checked(&mut command, LONG_TIMEOUT).map(drop)
    }

    /// Replicates `count` messages in the namespace `TENANT/n` of a new tenant.
    fn drain(&self, tenant: &str, from: &Region, to: &Region, count: u64) -> Result<Drain> {
        let (namespace, clusters) = (format!("{tenant}/n"), json!([from.name, to.name]));
        for (region, listed) in [(to, json!([to.name])), (from, clusters.clone())] {
            let allowed = json!({"adminRoles": [], "allowedClusters": listed});
            region.admin("PUT", &format!("tenants/{tenant}"), &allowed)?;
            let policies = json!({"replication_clusters": listed});
            region.admin("PUT", &format!("namespaces/{namespace}"), &policies)?;
        }
        self.publish(from, &namespace, 1)?;
        from.wait_for(&namespace, "connected", |it| *it == true)?;
        from.wait_for(&namespace, "replicationBacklog", |it| *it == 0)?;
        let suspended = SuspendGuard::suspend(to.pid)?;
        self.publish(from, &namespace, count)?;
        let backlog = from.wait_for(&namespace, "replicationBacklog", Value::is_number)?;
        let [sender, receiver] = [from.pid, to.pid].map(Monitor::start);
        let started = Instant::now();
        drop(suspended);
        from.wait_for(&namespace, "replicationBacklog", |it| *it == 0)?;
        Ok(Drain {
            entries: backlog.as_u64().unwrap_or_default(),
            time: started.elapsed(),
            sender: sender.finish(),
            receiver: receiver.finish(),
        })
    }

    /// Measures `region` as the sender and as the receiver.
    fn measure_cpu(
        &self,
        runner: &mut Runner,
        side: usize,
        region: &Region,
        count: u64,
    ) -> Result<()> {
        let (_broker, peer) = self.start(&format!("peer-of-{}", region.name), &[])?;
        register(region, &peer, &peer.url)?;
        register(&peer, region, &region.url)?;
        for (name, it) in [(PULSAR_AND_HULSE[side], region), ("The other end", &peer)] {
            syncs::verify_broker(name, &[it.pid], &self.hulse, &["--url", &it.url])?;
        }
        runner.alone(side, WARM_UP..=1, |round| {
            let sent = self.drain(&format!("out-{}", round.number), region, &peer, count)?;
            let received = self.drain(&format!("in-{}", round.number), &peer, region, count)?;
            let sending = sent.sender.micros_each(sent.entries);
            let receiving = received.receiver.micros_each(received.entries);
            round.add("sending", sending, "µs/message");
            round.add("receiving", receiving, "µs/message");
            round.add("both", sending + receiving, "µs/message");
            Ok(())
        })
    }

    fn compare_cpu(&self, workspace: &Workspace, count: u64, runner: &mut Runner) -> Result<()> {
        let pulsar =
            Pulsar::start_for_benchmark(workspace, pulsar::REFERENCE, &["journalSyncData=true"])?;
        let apache = Region {
            name: "standalone".to_owned(),
            url: pulsar.url.clone(),
            http: format!("http://{}", pulsar.web),
            pid: pulsar.pid()?,
        };
        self.measure_cpu(runner, 0, &apache, count)?;
        drop(pulsar);
        workspace.scratch("oracle-pulsar")?;
        let (_broker, hulse) = self.start("hulse", &[])?;
        self.measure_cpu(runner, 1, &hulse, count)
    }

    fn measure_window(&self, kib: u64, round: &mut Round<'_>) -> Result<()> {
        let window = format!("hulse.replication.windowBytes={}", kib * 1024);
        let (_sender, from) = self.start(&format!("from-{kib}"), &[&window])?;
        let (_receiver, to) = self.start(&format!("to-{kib}"), &[])?;
        let link = delay_proxy::start(&to.url.replace("pulsar://", ""), ROUND_TRIP)?;
        register(&from, &to, &format!("pulsar://{link}"))?;
        let drain = self.drain("window", &from, &to, 40 * kib * 1024 / MESSAGE_BYTES)?;
        let per_second = drain.entries as f64 / drain.time.as_secs_f64();
        let trip = ROUND_TRIP.as_secs_f64();
        for (what, value, unit) in [
            (
                "rate",
                per_second * MESSAGE_BYTES as f64 / MIB as f64,
                "MiB/s",
            ),
            ("allowed rate", kib as f64 / 1024.0 / trip, "MiB/s"),
            ("per round trip", per_second * trip, "entries"),
        ] {
            round.add(&format!("window {kib} KiB: {what}"), value, unit);
        }
        Ok(())
    }

    fn measure_edge(&self, mib: u64, round: &mut Round<'_>) -> Result<()> {
        const NAMESPACE: &str = "public/default";
        let (_cloud, cloud) = self.start("cloud", &[])?;
        let link = Proxy::start(&cloud.url.replace("pulsar://", ""))?;
        link.cut();
        let url = format!("hulse.edge.serviceUrl=pulsar://{}", link.address());
        let settings = [&url, "hulse.edge.name=edge", "hulse.edge.forwardTopics=t"];
        let (broker, edge) = self.start("edge", &settings)?;
        let count = mib * MIB / MESSAGE_BYTES;
        self.publish(&edge, NAMESPACE, count)?;
        broker.stop()?;
        link.heal();
        let started = Instant::now();
        let (_broker, edge) = self.start("edge", &settings)?;
        edge.wait_for(NAMESPACE, "replicationBacklog", |it| *it == 0)?;
        let seconds = started.elapsed().as_secs_f64();
        let stats = cloud.admin(
            "GET",
            &format!("persistent/{NAMESPACE}/t/stats"),
            &Value::Null,
        )?;
        let arrived = &stats["msgInCounter"];
        ensure!(*arrived == count, "{arrived} of {count} messages arrived");
        round.add(&format!("edge: draining {mib} MiB"), seconds, "s");
        round.add("edge: peak memory", memory_mib(edge.pid, "VmHWM:")?, "MiB");
        Ok(())
    }
}

/// Tells a region how to reach another.
fn register(region: &Region, remote: &Region, url: &str) -> Result<()> {
    let record = json!({"serviceUrl": remote.http, "brokerServiceUrl": url});
    (region.admin("PUT", &format!("clusters/{}", remote.name), &record)).map(drop)
}

/// Measures and prints the results.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    const SCRATCH: &str = "replication-bench";
    let bench = Bench {
        hulse: workspace.hulse()?,
        data: workspace.scratch(SCRATCH)?,
    };
    if options.only.contains(&Part::Cpu) && pulsar::can_run("bench replication: cpu", report) {
        report.step("CPU time per replicated message", || {
            runner::compare(PULSAR_AND_HULSE, |runner| {
                bench.compare_cpu(workspace, options.messages, runner)
            })
        });
    }
    if options.only.contains(&Part::Window) {
        report.step("catching up over a round trip of 100 ms", || {
            runner::once(|round| {
                (options.window_kib.iter()).try_for_each(|kib| bench.measure_window(*kib, round))
            })
        });
    }
    if options.only.contains(&Part::Edge) {
        report.step("memory of an edge broker", || {
            runner::once(|round| bench.measure_edge(options.edge_mib, round))
        });
    }
    workspace.scratch(SCRATCH).map(drop)
}
