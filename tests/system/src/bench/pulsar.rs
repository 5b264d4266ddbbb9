//! `cargo xtask bench pulsar`: benchmarks Apache Pulsar 5.0.1 and Hulse alternately with the same clients.
//!
//! Pulsar runs with `journalSyncData=true` (its standalone.conf says false), because Hulse always
//! syncs, and with `managedLedgerNewEntriesCheckDelayInMillis=0` (default 10). `hulse bench` runs
//! first, with cheaper clients and microsecond resolution, then `pulsar-perf`. The first round is a
//! warm-up; the median of the others is reported. While one broker is measured, the others are
//! suspended and their writes are synced, so that neither wakeups nor writeback interfere.
//!
//! `hulse bench` writes as much as the disk takes, so the topics are deleted after each load, and the
//! next load starts when their space is free.

use super::bare_relay::BareRelay;
use super::monitor::{self, Monitor};
use super::runner::{self, Round, WARM_UP};
use super::suspend::SuspendGuard;
use super::syncs;
use crate::support::admin::call_v2;
use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::pulsar::{self, Endpoints, Pulsar};
use crate::support::secrets::Secrets;
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{free_port, wait_until};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use xtask::report::Report;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

/// Timeout of one client run.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);

const SIDES: [&str; 3] = ["Apache Pulsar", "Hulse", "Second Hulse"];
const HULSE_SIDE: usize = 1;

/// The end of the names of the rows with the CPU time per message.
const CPU_ROW: &str = ", broker CPU";

/// What Pulsar may keep on disk between loads. Its open journal and entry log take up to 3 GiB.
const PULSAR_KEPT_MIB: u64 = 8192;
/// Hulse keeps up to 2 GiB of spare segments after a burst.
pub const HULSE_KEPT_MIB: u64 = 3072;

/// The `hulse bench` workloads and the measurements taken from them. Workloads that write gigabytes
/// run last, because they keep the disk busy afterwards.
const BENCH_MEASUREMENTS: [(&str, &[&str]); 4] = [
    (
        "through",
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
    ("latency", &["one at a time, p50", "one at a time, p99"]),
    ("publish", &["publish", "publish, processor of the broker"]),
    ("consume", &["consume", "consume, processor of the broker"]),
];

/// Options of `cargo xtask bench pulsar`.
#[derive(clap::Args)]
pub struct Options {
    /// Number of measured rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Messages that `pulsar-perf` publishes and consumes per round; half as many without batches.
    #[arg(long, default_value_t = 2_000_000)]
    messages: u64,
    /// Another build of Hulse, which takes its own turns and gets its own column.
    #[arg(long, value_name = "BINARY")]
    second_hulse: Option<PathBuf>,
    /// Also run `pulsar-perf` against a relay that only parses, checksums, syncs and forwards.
    #[arg(long, conflicts_with = "secure")]
    floor: bool,
    /// Connect with TLS and a token, and enable authorization.
    #[arg(long)]
    secure: bool,
    /// Run only `pulsar-perf`.
    #[arg(long)]
    perf_only: bool,
    /// The loads of `pulsar-perf`.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "batched,unbatched,telemetry"
    )]
    loads: Vec<Load>,
    /// The same as `--loads unbatched`.
    #[arg(long, conflicts_with = "loads")]
    unbatched: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Load {
    /// Four producers publish a backlog of 1 KiB messages, and then four consumers take it.
    Batched,
    /// The same without batches.
    Unbatched,
    /// 500 producers on 50 connections send 128 B with random keys and without batches, while 20
    /// Key_Shared consumers receive.
    Telemetry,
}

/// A broker under test.
struct Target<'a> {
    url: String,
    /// `HOST:PORT` of the admin API, with TLS if there are secrets.
    web: String,
    pid: u32,
    data: PathBuf,
    kept_mib: u64,
    secrets: Option<&'a Secrets>,
    /// Set if this is the bare relay, which has no admin API.
    relay: Option<&'a BareRelay>,
}

impl<'a> Target<'a> {
    fn new(Endpoints { url, web }: Endpoints, pid: u32, data: PathBuf, kept_mib: u64) -> Self {
        Target {
            url,
            web,
            pid,
            data,
            kept_mib,
            secrets: None,
            relay: None,
        }
    }

    fn of_relay(relay: &'a BareRelay, data: PathBuf) -> Self {
        let url = format!("pulsar://{}", relay.address());
        let endpoints = Endpoints::new(&url, relay.address());
        Target {
            relay: Some(relay),
            ..Target::new(endpoints, relay.pid(), data, 0)
        }
    }

    /// Creates a topic with the subscription `s`, because messages without one need not be retained.
    fn create_topic(&self, topic_path: &str) -> Result<()> {
        if self.relay.is_none() {
            self.call("PUT", topic_path, "")?;
            let subscription = format!("{topic_path}/subscription/s");
            self.call("PUT", &subscription, "\"earliest\"")?;
        }
        Ok(())
    }

    fn secure(&mut self, secrets: &'a Secrets, [binary, web]: [u16; 2]) -> Result<()> {
        self.url = format!("pulsar+ssl://localhost:{binary}");
        self.web = format!("localhost:{web}");
        self.secrets = Some(secrets);
        // Apache Pulsar answers 401 before it has created the namespace.
        wait_until(LONG_TIMEOUT, || {
            secrets.grant(&format!("https://{}", self.web))
        })
    }

    fn call(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        let Some(secrets) = self.secrets else {
            return call_v2(&Endpoints::new(&self.url, &self.web), method, path, body);
        };
        let url = format!("https://{}/admin/v2/{path}", self.web);
        let response = secrets.request(method, &url, body)?;
        Ok(serde_json::from_str(&response.body).unwrap_or_default())
    }

    /// The messages that a topic has received plus those that it has delivered.
    fn count_messages(&self, topic_path: &str) -> Result<u64> {
        if let Some(relay) = self.relay {
            return relay.count_messages();
        }
        let stats = self.call("GET", &format!("{topic_path}/stats"), "")?;
        let counter = |name: &str| {
            let count = stats[name].as_u64();
            count.with_context(|| format!("the stats of {topic_path} lack {name}"))
        };
        Ok(counter("msgInCounter")? + counter("msgOutCounter")?)
    }

    /// Records the peak memory since the broker's start, and frees the disk.
    fn finish_load(&self, round: &mut Round<'_>) -> Result<()> {
        let peak = monitor::memory_mib(self.pid, "VmHWM:")?;
        round.add_with(runner::highest, "peak memory", peak, "MiB");
        if self.relay.is_some() {
            return Ok(());
        }
        // The broker may delete an inactive topic at the same time.
        eventually(|| {
            let topics = self.call("GET", "persistent/public/default", "")?;
            let topics: Vec<String> = serde_json::from_value(topics)?;
            for topic in topics.iter().filter(|it| !it.contains("/__")) {
                self.call("DELETE", &(topic.replace("://", "/") + "?force=true"), "")?;
            }
            Ok(())
        })?;
        monitor::wait_until_smaller(&self.data, self.kept_mib)?;
        run_checked(&mut Command::new("sync"), LONG_TIMEOUT).map(drop)
    }
}

/// Measures the brokers and prints a table.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if !pulsar::can_run("bench pulsar", report) {
        return Ok(());
    }
    let tool = workspace.hulse()?;
    let relay_data = workspace.scratch("beside-relay")?;
    let relay = (options.floor).then(|| BareRelay::start(workspace, &relay_data));
    let relay = relay.transpose()?;
    report.step("Apache Pulsar and Hulse under the same clients", || {
        let secrets = options
            .secure
            .then(|| Secrets::new(&workspace.scratch("beside-secrets")?));
        let secrets = secrets.transpose()?;
        let ports = SIDES.iter().map(|_| Ok([free_port()?, free_port()?]));
        let ports = ports.collect::<Result<Vec<_>>>()?;
        let security = |ports: &[u16; 2]| secrets.as_ref().map(|it| it.broker_settings(*ports));
        let security = Vec::from_iter(ports.iter().map(security));
        let settings =
            |side: usize| Vec::from_iter(security[side].iter().flatten().map(String::as_str));
        let mut of_pulsar = settings(0);
        of_pulsar.extend([
            "journalSyncData=true",
            "managedLedgerNewEntriesCheckDelayInMillis=0",
            // By default, it keeps 10 GiB of old journals, and deleted ledgers for five minutes.
            "journalMaxBackups=0",
            "gcWaitTime=30000",
        ]);
        let pulsar = Pulsar::start_for_benchmark(workspace, pulsar::CURRENT, &of_pulsar)?;
        let (pid, data) = (pulsar.pid()?, pulsar.directory.clone());
        let mut targets = vec![Target::new(pulsar.endpoints(), pid, data, PULSAR_KEPT_MIB)];
        let scratch = tempfile::tempdir_in(workspace.scratch("beside-hulse")?)?;
        let mut running = Vec::new();
        for (side, binary) in (1..).zip(std::iter::once(&tool).chain(&options.second_hulse)) {
            println!("{}: {}", SIDES[side], binary.display());
            let data = scratch.path().join(side.to_string());
            let it = Broker::start_with(binary, &data, &settings(side))?;
            targets.push(Target::new(it.endpoints(), it.pid(), data, HULSE_KEPT_MIB));
            running.push(it);
        }
        let credentials = secrets.as_ref().map(Secrets::hulse_options);
        for (side, target) in targets.iter_mut().enumerate() {
            if let Some(secrets) = &secrets {
                target.secure(secrets, ports[side])?;
            }
            let mut connection = vec!["--url", &target.url];
            connection.extend(credentials.iter().flatten().map(String::as_str));
            syncs::verify_broker(SIDES[side], &[target.pid], &tool, &connection)?;
        }
        let mut sides = SIDES[..targets.len()].to_vec();
        if let Some(relay) = &relay {
            sides.push("Bare relay");
            targets.push(Target::of_relay(relay, relay_data));
        }
        let pids = Vec::from_iter(targets.iter().map(|it| it.pid));
        runner::compare(&sides, |runner| {
            runner.alternate(WARM_UP..=options.rounds, |round| {
                let _suspended = SuspendGuard::all_but(&pids, round.side)?;
                let target = &targets[round.side];
                if !options.perf_only && target.relay.is_none() {
                    bench(workspace, &tool, target, round)?;
                }
                let loads = match options.unbatched {
                    true => &[Load::Unbatched],
                    false => &options.loads[..],
                };
                (loads.iter())
                    .try_for_each(|it| perf(&pulsar, target, *it, options.messages, round))
            })?;
            if options.floor {
                for (name, ratio) in runner.ratios(CPU_ROW, HULSE_SIDE, sides.len() - 1) {
                    println!("{name}: Hulse takes {ratio:.2} times the bare relay's");
                }
            }
            Ok(())
        })
    });
    Ok(())
}

/// Runs one load. Each of the four clients of a backlog has its own connection, because one cannot
/// fill two cores.
fn perf(
    pulsar: &Pulsar,
    target: &Target<'_>,
    load: Load,
    messages: u64,
    round: &mut Round<'_>,
) -> Result<()> {
    let name = format!("{load:?}").to_lowercase();
    let topic = format!("persistent://public/default/{name}-{}", round.number);
    let path = topic.replace("://", "/");
    target.create_topic(&path)?;
    let produce = "produce -r 10000000 -s 1024 -n 4 -c 4 -o 10000";
    let consume = (
        "consume + ack",
        vec!["consume -ss s -st Shared -n 4 -c 4".to_owned()],
    );
    // The clients of a phase run at the same time.
    let (messages, phases) = match load {
        Load::Batched => (
            messages,
            vec![("publish", vec![produce.to_owned()]), consume],
        ),
        Load::Unbatched => (
            messages / 2,
            vec![("publish", vec![format!("{produce} -db")]), consume],
        ),
        Load::Telemetry => {
            let clients = [
                "produce -r 10000000 -s 128 -n 500 -c 50 -db -mk random -p 20000",
                "consume -ss s -st Key_Shared -n 20 -c 20",
            ];
            (
                messages / 2,
                vec![("publish and consume", clients.map(str::to_owned).into())],
            )
        }
    };
    for (phase, clients) in phases {
        let run = |client: &String| {
            let mut command = pulsar.perf(&target.url, &target.web);
            command.args(client.split(' '));
            command.args(
                target
                    .secrets
                    .map(Secrets::perf_options)
                    .unwrap_or_default(),
            );
            command.args(["-ioThreads", "2", "-m", &messages.to_string(), &topic]);
            run_checked(&mut command, LONG_TIMEOUT).map(drop)
        };
        let before = target.count_messages(&path)?;
        let monitor = Monitor::start(target.pid);
        let outcome = std::thread::scope(|scope| {
            let threads = Vec::from_iter(clients.iter().map(|it| scope.spawn(|| run(it))));
            (threads.into_iter()).try_for_each(|it| it.join().ok().context("a client panicked")?)
        });
        let usage = monitor.finish();
        outcome?;
        // pulsar-perf sends more than it is asked to, by an amount that depends on timing. A phase with
        // two clients counts each message twice, on its way in and out.
        let counted = (target.count_messages(&path)? - before) / clients.len() as u64;
        ensure!(
            counted >= messages,
            "the broker counted {counted} of {messages} messages in {name} {phase}"
        );
        // Ignore the rate that pulsar-perf reports: it checks for completion only every ten seconds
        // and includes the wait.
        let rate = counted as f64 * usage.share_per_second;
        let mut add = |what: &str, value: f64, unit: &str| {
            round.add(&format!("pulsar-perf, {name} {phase}{what}"), value, unit);
        };
        add("", rate, "messages/s");
        let each = usage.micros_each(counted);
        add(CPU_ROW, each, "µs/message");
        let excess = (counted - messages) as f64 / messages as f64;
        add(", messages beyond those asked for", excess * 100.0, "%");
        add(", both cores busy", usage.busy * 100.0, "%");
        add(
            ", broker share of both cores",
            usage.server_share * 100.0,
            "%",
        );
    }
    target.finish_load(round)
}

/// Runs the `hulse bench` workloads.
fn bench(
    workspace: &Workspace,
    tool: &PathBuf,
    target: &Target<'_>,
    round: &mut Round<'_>,
) -> Result<()> {
    for (load, names) in BENCH_MEASUREMENTS {
        let mut command = Command::new(tool);
        command.args(["bench", "--json", "--seconds", "2", "--url", &target.url]);
        command.args(
            target
                .secrets
                .map(Secrets::hulse_options)
                .unwrap_or_default(),
        );
        command.arg("--pid").arg(target.pid.to_string());
        command.arg("--dir").arg(workspace.scratch("beside-probe")?);
        command.args(["--only", load]);
        let output = run_checked(&mut command, LONG_TIMEOUT)?;
        let output: Value = serde_json::from_str(&output)?;
        for name in names {
            let measurement = &output["figures"][name];
            let value = measurement["value"].as_f64();
            let value = value.with_context(|| format!("hulse bench did not report {name}"))?;
            let unit = measurement["unit"].as_str().unwrap_or_default();
            round.add(&format!("hulse bench, {name}"), value, unit);
        }
        target.finish_load(round)?;
    }
    Ok(())
}
