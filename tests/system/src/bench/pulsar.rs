//! `cargo xtask bench pulsar`: benchmarks Apache Pulsar 5.0.1 and Hulse alternately with the same clients.
//!
//! Pulsar runs with `journalSyncData=true` (its standalone.conf says false), because Hulse always
//! syncs, and with `managedLedgerNewEntriesCheckDelayInMillis=0` (default 10). `hulse bench` runs
//! first, with cheaper clients and microsecond resolution, then `pulsar-perf`. The first round is a
//! warm-up; the median of the others is reported. While one broker is measured, the other is
//! suspended and its writes are synced, so that neither its wakeups nor its writeback interfere.

use super::monitor::Monitor;
use super::runner::{self, PULSAR_AND_HULSE, Round, WARM_UP};
use super::suspend::SuspendGuard;
use super::syncs;
use crate::support::broker::Broker;
use crate::support::pulsar::{self, Pulsar};
use crate::support::secrets::Secrets;
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{free_port, wait_until};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use xtask::report::Report;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

/// Timeout of one client run.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);

/// The `hulse bench` workloads and the measurements taken from them. Workloads that write gigabytes
/// run last, because they keep the disk busy afterwards.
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

/// Options of `cargo xtask bench pulsar`.
#[derive(clap::Args)]
pub struct Options {
    /// Number of measured rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Messages that `pulsar-perf` publishes and consumes per round; half as many without batches.
    #[arg(long, default_value_t = 2_000_000)]
    messages: u64,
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
    secrets: Option<&'a Secrets>,
}

impl<'a> Target<'a> {
    fn secure(self, secrets: &'a Secrets, [binary, web]: [u16; 2]) -> Result<Target<'a>> {
        let web = format!("localhost:{web}");
        // Apache Pulsar answers 401 before it has created the namespace.
        wait_until(LONG_TIMEOUT, || secrets.grant(&format!("https://{web}")))?;
        Ok(Target {
            url: format!("pulsar+ssl://localhost:{binary}"),
            web,
            pid: self.pid,
            secrets: Some(secrets),
        })
    }

    fn put(&self, path: &str, body: &str) -> Result<()> {
        if let Some(secrets) = self.secrets {
            let url = format!("https://{}{path}", self.web);
            return secrets.request("PUT", &url, body).map(drop);
        }
        let output = hulse_admin_compare::http::call(&self.web, "PUT", path, body)?;
        ensure!(
            output.status < 300,
            "{path}: {}, {}",
            output.status,
            output.body
        );
        Ok(())
    }
}

/// Measures both and prints a table.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if !pulsar::can_run("bench pulsar", report) {
        return Ok(());
    }
    let tool = workspace.hulse()?;
    report.step("Apache Pulsar and Hulse under the same clients", || {
        let secrets = options
            .secure
            .then(|| Secrets::new(&workspace.scratch("beside-secrets")?));
        let secrets = secrets.transpose()?;
        let ports = [[free_port()?, free_port()?], [free_port()?, free_port()?]];
        let security = ports.map(|ports| {
            secrets
                .as_ref()
                .map(|secrets| secrets.broker_settings(ports))
        });
        let [mut settings, hulse_settings] = (security.each_ref())
            .map(|all| all.iter().flatten().map(String::as_str).collect::<Vec<_>>());
        settings.extend([
            "journalSyncData=true",
            "managedLedgerNewEntriesCheckDelayInMillis=0",
        ]);
        let pulsar = Pulsar::start_for_benchmark(workspace, pulsar::CURRENT, &settings)?;
        let hulse =
            Broker::start_with(&tool, &workspace.scratch("beside-hulse")?, &hulse_settings)?;
        let mut targets = [
            Target {
                url: pulsar.url.clone(),
                web: pulsar.web.clone(),
                pid: pulsar.pid()?,
                secrets: None,
            },
            Target {
                url: hulse.url.clone(),
                web: hulse.http.trim_start_matches("http://").to_owned(),
                pid: hulse.pid(),
                secrets: None,
            },
        ];
        if let Some(secrets) = &secrets {
            let [first, second] = targets;
            targets = [
                first.secure(secrets, ports[0])?,
                second.secure(secrets, ports[1])?,
            ];
        }
        let security = secrets.as_ref().map(Secrets::hulse_options);
        for (name, target) in PULSAR_AND_HULSE.iter().zip(&targets) {
            let mut connection = vec!["--url", &target.url];
            connection.extend(security.iter().flatten().map(String::as_str));
            syncs::verify_broker(name, &[target.pid], &tool, &connection)?;
        }
        runner::compare(PULSAR_AND_HULSE, |runner| {
            runner.alternate(WARM_UP..=options.rounds, |round| {
                let _suspended = SuspendGuard::suspend(targets[1 - round.side].pid)?;
                if !options.perf_only {
                    bench(workspace, &tool, &targets[round.side], round)?;
                }
                let loads = match options.unbatched {
                    true => &[Load::Unbatched],
                    false => &options.loads[..],
                };
                loads.iter().try_for_each(|load| {
                    perf(
                        &pulsar,
                        &targets[round.side],
                        *load,
                        options.messages,
                        round,
                    )
                })
            })
        })?;
        // Delete the data, which is many gigabytes.
        drop((pulsar, hulse));
        workspace.scratch("oracle-pulsar")?;
        workspace.scratch("beside-hulse")?;
        Ok(())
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
    // Subscribe first, because messages without a subscription need not be retained.
    let path = topic.replace("://", "/");
    for (path, body) in [
        (path.clone(), ""),
        (format!("{path}/subscription/s"), "\"earliest\""),
    ] {
        target.put(&format!("/admin/v2/{path}"), body)?;
    }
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
        let monitor = Monitor::start(target.pid);
        let outcome = std::thread::scope(|scope| {
            let threads = Vec::from_iter(clients.iter().map(|it| scope.spawn(|| run(it))));
            (threads.into_iter()).try_for_each(|it| it.join().ok().context("a client panicked")?)
        });
        let usage = monitor.finish();
        outcome?;
        // Ignore the rate that pulsar-perf reports: it checks for completion only every ten seconds
        // and includes the wait.
        let rate = messages as f64 * usage.share_per_second;
        let mut add = |what: &str, value: f64, unit: &str| {
            round.add(&format!("pulsar-perf, {name} {phase}{what}"), value, unit);
        };
        add("", rate, "messages/s");
        let each = usage.micros_each(messages);
        add(", broker CPU", each, "µs/message");
        add(", both cores busy", usage.busy * 100.0, "%");
        add(
            ", broker share of both cores",
            usage.server_share * 100.0,
            "%",
        );
    }
    Ok(())
}

/// Runs the `hulse bench` workloads.
fn bench(
    workspace: &Workspace,
    tool: &PathBuf,
    target: &Target<'_>,
    round: &mut Round<'_>,
) -> Result<()> {
    for (loads, names) in BENCH_MEASUREMENTS {
        run_checked(&mut Command::new("sync"), LONG_TIMEOUT)?;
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
        command.args(loads.iter().flat_map(|load| ["--only", load]));
        let output = run_checked(&mut command, LONG_TIMEOUT)?;
        let output: serde_json::Value = serde_json::from_str(&output)?;
        for name in names {
            let measurement = &output["figures"][name];
            let value = measurement["value"].as_f64();
            let value = value.with_context(|| format!("hulse bench did not report {name}"))?;
            let unit = measurement["unit"].as_str().unwrap_or_default();
            round.add(&format!("hulse bench, {name}"), value, unit);
        }
    }
    Ok(())
}
