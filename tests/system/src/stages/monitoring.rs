//! `cargo xtask test monitoring`: Prometheus scrapes a standalone broker and a cluster. Every query of
//! the dashboard must have data, and the main alerts must fire when their causes occur.

mod prometheus;

use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, initialize};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Metadata, MetadataKind, Process, free_port};
use prometheus::{Prometheus, items, read_yaml};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use xtask::prepare;
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

/// A quota makes the disks independent of the machine's, and a sparse file fills one.
const DISK: [&str; 2] = ["hulse.diskSpaceMb=200", "hulse.segmentSizeMb=2"];

/// The series that the dashboards of StreamNative and of Apache's Helm chart take from Pulsar's
/// managed ledger cache and its default load manager.
const PUBLIC_SERIES: [&str; 14] = [
    "pulsar_lb_bandwidth_in_usage",
    "pulsar_lb_bandwidth_out_usage",
    "pulsar_lb_bundles_split_total",
    "pulsar_lb_cpu_usage",
    "pulsar_lb_directMemory_usage > 0",
    "pulsar_lb_memory_usage > 0",
    "pulsar_lb_unload_broker_total",
    "pulsar_lb_unload_bundle_total",
    "pulsar_ml_cache_evictions",
    "max_over_time(pulsar_ml_cache_hits_rate[5m]) > 0",
    "max_over_time(pulsar_ml_cache_hits_throughput[5m]) > 0",
    "max_over_time(pulsar_ml_cache_misses_rate[5m]) > 0",
    "max_over_time(pulsar_ml_cache_misses_throughput[5m]) > 0",
    "pulsar_ml_cache_used_size",
];

pub fn run(workspace: &Workspace, report: &mut Report) {
    let program = match prepare::etcd().and_then(|()| prepare::prometheus()) {
        Ok(program) => program,
        Err(reason) => return report.skip("monitoring", &format!("{reason:#}")),
    };
    report.step("monitoring: queries have data, and alerts fire", || {
        let mut system = System::start(workspace, &program)?;
        system.use_without_alerts()?;
        system.cause_topic_alerts()?;
        system.check_queries(workspace)?;
        system.expire_token()?;
        system.stall_disk()?;
        system.cause_server_alerts()
    });
}

struct System {
    prometheus: Prometheus,
    cluster: Cluster,
    standalone: Option<Broker>,
    /// Of the standalone broker and of the cluster.
    urls: [String; 2],
    data: PathBuf,
    /// The own token of the cluster's broker.
    token: PathBuf,
}

fn write_token(path: &Path, seconds_left: i64) -> Result<()> {
    let claims = json!({"sub": "broker", "exp": hulse_util::expiry::now() + seconds_left});
    let key = jsonwebtoken::EncodingKey::from_secret(b"nobody verifies it, but it has 32 bytes")?;
    let token = jsonwebtoken::encode(&jsonwebtoken::Header::default(), &claims, &key)?;
    Ok(std::fs::write(path, token)?)
}

impl System {
    fn start(workspace: &Workspace, program: &Path) -> Result<System> {
        let (hulse, scratch) = (workspace.hulse()?, workspace.scratch("monitoring")?);
        let data = scratch.join("data");
        let standalone = Broker::start_with(
            &hulse,
            &data,
            &[&DISK[..], &["maxMessageSize=100000"]].concat(),
        )?;
        let metadata = Metadata::start(MetadataKind::Etcd, 1)?;
        initialize(&hulse, &metadata)?;
        let (mut bookies, mut bookie_targets) = (Vec::new(), Vec::new());
        for port in [free_port()?, free_port()?] {
            let http = ["httpServerEnabled=true", &format!("httpServerPort={port}")];
            let settings = [&DISK[..], &http, &["lostBookieRecoveryDelay=0"]].concat();
            bookies.extend(metadata.start_hulse_bookies(&hulse, 1, &settings)?);
            bookie_targets.push(format!("127.0.0.1:{port}"));
        }
        let mut cluster = Cluster::new(hulse, metadata, bookies);
        let token = scratch.join("broker.jwt");
        write_token(&token, 86_400 * 365)?;
        let settings = [
            "metadataStoreSessionTimeoutMillis=10000",
            "brokerClientAuthenticationPlugin=org.apache.pulsar.client.impl.auth.AuthenticationToken",
            &format!(
                "brokerClientAuthenticationParameters=file://{}",
                token.display()
            ),
        ];
        cluster.start_brokers(1, &settings)?;
        let urls = [standalone.http.clone(), cluster.brokers[0].http.clone()];
        let brokers = urls.iter().map(|it| it.replace("http://", "")).collect();
        let directories = (&*workspace.root.join("deploy"), &*scratch);
        Ok(System {
            prometheus: Prometheus::start(program, directories, [brokers, bookie_targets])?,
            cluster,
            standalone: Some(standalone),
            urls,
            data,
            token,
        })
    }

    /// Runs commands of `hulse`, which are separated by `; `.
    fn hulse(&self, url: &str, lines: &str) -> Result<()> {
        for line in lines.split("; ") {
            let mut command = Command::new(&self.cluster.hulse);
            run_checked(
                command.args(line.split(' ')).args(["--url", url]),
                LONG_TIMEOUT,
            )?;
        }
        Ok(())
    }

    fn use_without_alerts(&self) -> Result<()> {
        // Rates begin at the first scrape.
        self.prometheus.expect_data("sum(up) == 4")?;
        for url in &self.urls {
            // The first consumer reads from the cache, and the second from storage.
            let lines = "topics create t; subscriptions create t a; subscriptions create t b; \
                produce t -m m -n 9; consume t -s a -n 9; topics unload t; consume t -s b -n 9";
            self.hulse(url, lines)?;
        }
        crate::support::eventually(|| {
            self.prometheus
                .expect_data("count(hulse_subscription_lag_seconds == 0) == 4")?;
            let mut firing = self.prometheus.firing()?;
            // That depends on the machine.
            firing.remove("HulseWritesSlow");
            ensure!(firing.is_empty(), "{firing:?} fire without a cause");
            Ok(())
        })
    }

    fn cause_topic_alerts(&self) -> Result<()> {
        let port = free_port()?;
        let lines = format!(
            "clusters create far http://127.0.0.1:{port} pulsar://127.0.0.1:{port}; \
             tenants update public --clusters standalone,far; \
             policies set t replication standalone,far; produce t -m {} -n 9; \
             policies set t backlog-quota size=1KiB policy=producer-exception; \
             produce t-a-DLQ -m m -p REAL_TOPIC=t -p REAL_SUBSCRIPTION=a",
            "m".repeat(100)
        );
        self.hulse(&self.urls[0], &lines)?;
        let alerts = [
            "HulseSubscriptionStalled",
            "HulseDeadLettersWaiting",
            "HulseBacklogQuotaNear",
            "HulseReplicationStalled",
        ];
        self.prometheus.expect_alerts(&alerts, true)
    }

    fn check_queries(&self, workspace: &Workspace) -> Result<()> {
        let source = workspace.root.join("deploy/helm/hulse/monitoring");
        let dashboard: Value =
            serde_json::from_slice(&std::fs::read(source.join("dashboard.json"))?)?;
        let targets = items(&dashboard["panels"])
            .iter()
            .flat_map(|it| items(&it["targets"]));
        let mut queries = Vec::from_iter(targets.map(|it| &it["expr"]).filter_map(Value::as_str));
        ensure!(queries.len() > 30, "the dashboard has {queries:?}");
        for variable in &items(&dashboard["templating"]["list"])[1..] {
            let query = variable["query"]
                .as_str()
                .and_then(|it| it.strip_prefix("label_values("));
            queries.push(
                query
                    .and_then(|it| it.rsplit_once(", "))
                    .context("an unknown variable")?
                    .0,
            );
        }
        let rules = read_yaml(&source.join("alerts.yaml"))?;
        let page = std::fs::read_to_string(workspace.root.join("docs/operate/monitoring.md"))?;
        for rule in items(&rules["groups"])
            .iter()
            .flat_map(|it| items(&it["rules"]))
        {
            let [name, expression] =
                ["alert", "expr"].map(|it| rule[it].as_str().unwrap_or_default());
            ensure!(
                page.contains(&format!("| `{name}`")),
                "the manual lacks {name}"
            );
            let words = expression.split(|it: char| !it.is_alphanumeric() && it != '_');
            let prefixes = ["hulse_", "pulsar_", "bookie_", "process_"];
            queries.extend(words.filter(|word| prefixes.iter().any(|it| word.starts_with(it))));
        }
        for query in queries.into_iter().chain(PUBLIC_SERIES) {
            let query = query.replace("$cluster", ".+").replace("$namespace", ".*");
            // The fallback would hide a wrong name.
            let query = query
                .replace("$__rate_interval", "1m")
                .replace(" or vector(0)", "");
            (self.prometheus).expect_data(&query.replace("[2m]", "[5s]"))?;
        }
        Ok(())
    }

    /// The alert fires, and both the status and the health details name the problem.
    fn expect_problem(&self, alert: &str, kind: &str) -> Result<()> {
        self.prometheus.expect_alerts(&[alert], true)?;
        let mut status = Command::new(&self.cluster.hulse);
        status.args(["cluster", "status", "--json", "--metadata-store"]);
        status.arg(self.cluster.metadata.url());
        let mut health = Command::new("curl");
        health.args(["--silent", "--noproxy", "*"]);
        health.arg(format!(
            "{}/admin/v2/brokers/health?details=true",
            self.urls[1]
        ));
        for mut command in [status, health] {
            crate::support::eventually(|| {
                let text = run_checked(&mut command, LONG_TIMEOUT)?;
                ensure!(text.contains(kind), "{kind} is not in {text}");
                Ok(())
            })?;
        }
        Ok(())
    }

    fn expire_token(&self) -> Result<()> {
        write_token(&self.token, -1)?;
        self.expect_problem("HulseCredentialsExpiring", "credentialsExpiring")?;
        write_token(&self.token, 86_400 * 365)?;
        (self.prometheus).expect_alerts(&["HulseCredentialsExpiring"], false)
    }

    fn stall_disk(&self) -> Result<()> {
        let mut strace = Command::new("strace");
        strace.args([
            "-f",
            "-qq",
            "-o",
            "/dev/null",
            "-e",
            "trace=fsync,fdatasync",
        ]);
        strace.args(["-e", "inject=fsync,fdatasync:delay_enter=300s", "-p"]);
        let strace = Process::spawn(strace.arg(self.cluster.bookies[0].pid().to_string()))?;
        let mut produce = Command::new(&self.cluster.hulse);
        produce.args(["produce", "unread", "-m", "m"]);
        let _producer =
            Process::spawn(produce.args(["--url", &self.urls[1]]).stdout(Stdio::null()))?;
        self.expect_problem("HulseBookieDiskStalled", "bookieDiskStalled")?;
        drop(strace);
        let alerts = ["HulseBookieDiskStalled", "HulseWritesBlocked"];
        self.prometheus.expect_alerts(&alerts, false)
    }

    fn cause_server_alerts(&mut self) -> Result<()> {
        let prometheus = &self.prometheus;
        self.hulse(
            &self.urls[0],
            "subscriptions skip t a --all -y; subscriptions skip t b --all -y; \
             consume t-a-DLQ -s audit -p earliest -n 1",
        )?;
        let alerts = ["HulseSubscriptionStalled", "HulseDeadLettersWaiting"];
        prometheus.expect_alerts(&alerts, false)?;

        let ballast = self.data.join("ballast");
        std::fs::File::create(&ballast)?.set_len(200 << 20)?;
        let alerts = ["HulseDiskLow", "HulseWritesBlocked"];
        prometheus.expect_alerts(&alerts, true)?;
        std::fs::remove_file(ballast)?;
        prometheus.expect_alerts(&alerts, false)?;

        self.cluster.bookies[0].kill()?;
        let alerts = [
            "HulseBookieDown",
            "HulseUnderReplicated",
            "HulseWritesBlocked",
        ];
        prometheus.expect_alerts(&alerts, true)?;
        let ballast = self.cluster.bookies[1].directory().join("data/ballast");
        std::fs::File::create(ballast)?.set_len(200 << 20)?;
        prometheus.expect_alerts(&["HulseBookieDiskLow", "HulseBookieReadOnly"], true)?;

        self.cluster.metadata.servers[0].kill()?;
        prometheus.expect_alerts(&["HulseBrokerNotJoined"], true)?;
        self.cluster.brokers[0].server.kill()?;
        prometheus.expect_alerts(&["HulseBrokerDown"], true)?;
        prometheus.expect_alerts(&["HulseNoBroker"], false)?;
        self.standalone.take().map(Broker::stop).transpose()?;
        prometheus.expect_alerts(&["HulseNoBroker"], true)
    }
}
