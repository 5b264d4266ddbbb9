//! `cargo xtask test recovery`: destroys the disks of bookies, one after another, and reads every
//! message again after each step.
//!
//! All ledgers start with two copies on the first two bookies, so messages survive the loss of both
//! only if they were copied.

mod all_features;
mod full_stores;
mod operators;
mod problems;

use crate::support::cluster::{Store, initialize};
use crate::support::java::{self, FAST_START, Program};
use crate::support::{admin, eventually};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Broker, Metadata, MetadataKind, Server, free_port};
use operators::{Mix, bit_rot, moved_bookies, restored_bookie, restored_bookies, restored_store};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use xtask::prepare;
use xtask::report::Report;
use xtask::run::{run_captured, run_checked};
use xtask::workspace::Workspace;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);
const TOPICS: [&str; 2] = ["public/kept/a", "public/kept/b"];
const MESSAGES: usize = 120;

/// For both kinds of bookie.
const BOOKIE_SETTINGS: [&str; 3] = [
    "zkTimeout=4000",
    "openLedgerRereplicationGracePeriod=500",
    "gcWaitTime=1000",
];

const BROKER_SETTINGS: [&str; 4] = [
    "metadataStoreSessionTimeoutMillis=4000",
    "managedLedgerMaxEntriesPerLedger=25",
    "managedLedgerMinLedgerRolloverTimeMinutes=0",
    "brokerDeleteInactiveTopicsEnabled=false",
];

/// Options of `cargo xtask test recovery`.
///
/// `--long` adds the parts with Apache's servers.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,

    /// Only these parts.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Only the scenarios whose names contain this text.
    #[arg(long)]
    name: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Lost disks, a rebuild and decommissioning. Needs no Java.
    Hulse,
    /// Full bookies and a full etcd. Needs no Java.
    FullStores,
    /// Moved and unreachable bookies, restored backups and bit rot. Needs no Java.
    Operators,
    /// Apache's broker and shell on ZooKeeper, with a mixed ensemble and Hulse's auto-recovery.
    ApacheBroker,
    /// Apache's auditor and worker repair ledgers from and onto Hulse's bookies.
    ApacheRecovery,
    /// Freeing space on Apache's read-only bookies.
    ApacheReadOnly,
    /// Moved bookies and restored backups with Apache's broker, and with Apache's bookies.
    ApacheOperators,
}

impl Part {
    const WITHOUT_JAVA: [Part; 3] = [Part::Hulse, Part::FullStores, Part::Operators];
}

type Scenario = fn(&mut Cluster, &Workspace) -> Result<()>;

/// Each runs on a new cluster: on etcd if it needs no Java, and otherwise on ZooKeeper.
#[rustfmt::skip]
const SCENARIOS: [(Part, &str, Scenario); 17] = [
    (Part::Hulse, "lost disks, a rebuild and decommissioning, without a JVM", |it, _| without_a_jvm(it)),
    (Part::FullStores, "full bookies and a full etcd", |it, _| full_stores::run(it)),
    (Part::Operators, "a restore with all features", |it, _| all_features::run(it)),
    (Part::Operators, "problems that only a broker sees", |it, _| problems::run(it)),
    (Part::Operators, "bookies at each other's address", |it, _| moved_bookies(it, Mix::Hulse)),
    (Part::Operators, "a restored bookie", |it, _| restored_bookie(it, Mix::Hulse)),
    (Part::Operators, "a restored etcd", |it, _| restored_store(it, Mix::Hulse)),
    (Part::Operators, "all bookies restored", |it, _| restored_bookies(it)),
    (Part::Operators, "bit rot", |it, _| bit_rot(it)),
    (Part::ApacheReadOnly, "Apache's read-only bookies", |it, _| full_stores::run_on_apache_bookies(it)),
    (Part::ApacheBroker, "Apache's broker and shell on Hulse's bookies", |it, workspace| apache_broker(it, &java::build(workspace)?)),
    (Part::ApacheRecovery, "Apache's auto-recovery on Hulse's bookies", |it, _| apache_recovery(it)),
    (Part::ApacheOperators, "moved bookies under Apache's broker", |it, _| moved_bookies(it, Mix::ApacheBroker)),
    (Part::ApacheOperators, "a restored bookie under Apache's broker", |it, _| restored_bookie(it, Mix::ApacheBroker)),
    (Part::ApacheOperators, "a restored ZooKeeper under Apache's broker", |it, _| restored_store(it, Mix::ApacheBroker)),
    (Part::ApacheOperators, "Apache's bookies at each other's address", |it, _| moved_bookies(it, Mix::ApacheBookies)),
    (Part::ApacheOperators, "a restored ZooKeeper over Apache's bookies", |it, _| restored_store(it, Mix::ApacheBookies)),
];

/// Runs the selected scenarios. They mostly wait, so those without a JVM run at the same time.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let hulse = &workspace.hulse()?;
    let selected = SCENARIOS.iter().filter(|(part, name, _)| {
        let is_default = options.long || Part::WITHOUT_JAVA.contains(part);
        (options.only.is_empty() && is_default || options.only.contains(part))
            && options.name.as_ref().is_none_or(|it| name.contains(it))
    });
    let (light, heavy): (Vec<_>, Vec<_>) =
        selected.partition(|it| Part::WITHOUT_JAVA.contains(&it.0));
    ensure!(light.len() + heavy.len() > 0, "no scenario is selected");
    let tools = &prepare::etcd().and_then(|()| prepare::etcdctl().map(drop));
    for group in light.chunks(3).chain(heavy.chunks(1)) {
        report.in_parallel(group, |scenario, report| {
            run_scenario(workspace, hulse, scenario, tools, report)
        });
    }
    Ok(())
}

fn run_scenario(
    workspace: &Workspace,
    hulse: &Path,
    (part, name, scenario): &(Part, &str, Scenario),
    tools: &Result<()>,
    report: &mut Report,
) {
    let name = format!("recovery: {name}");
    let (kind, java) = match Part::WITHOUT_JAVA.contains(part) {
        true => (MetadataKind::Etcd, Ok(())),
        false => (MetadataKind::ZooKeeper, Store::Zookeeper.check_programs()),
    };
    match tools.as_ref().and(java.as_ref()) {
        Err(reason) => report.skip(&name, &format!("{reason:#}")),
        Ok(()) => report.step(&name, || {
            let mut cluster = Cluster::start(hulse, kind)?;
            let result = scenario(&mut cluster, workspace);
            let logs = cluster.save_logs(workspace, &name)?;
            result.with_context(|| format!("the servers' logs are in {}", logs.display()))
        }),
    }
}

fn without_a_jvm(cluster: &mut Cluster) -> Result<()> {
    let http = free_port()?;
    cluster.add_hulse_bookie(&[])?;
    cluster.add_hulse_bookie(&[])?;
    cluster.start_hulse_broker()?;
    cluster.publish()?;
    cluster.add_hulse_bookie(&[])?;
    cluster.add_hulse_bookie(&["httpServerEnabled=true", &format!("httpServerPort={http}")])?;

    cluster.destroy(0)?;
    cluster.expect_refusal(0, "hulse cluster rebuild")?;
    cluster.wait_for_recovery_of(0)?;
    cluster.run(&["auto-recovery", "--disable"])?;
    cluster.destroy(1)?;
    cluster.wait_for(1, "state", "down")?;
    cluster.read_all()?;

    // Each bookie gets a new disk. The second is the only source for the other two.
    for bookie in 1..4 {
        if bookie > 1 {
            ensure!(
                cluster.bookies[bookie].terminate()?,
                "it has not stopped cleanly"
            );
            cluster.destroy(bookie)?;
        }
        cluster.run(&["rebuild", cluster.bookies[bookie].address()])?;
        cluster.bookies[bookie].restart()?;
        cluster.wait_for(bookie, "rebuilding", false)?;
    }
    cluster.run(&["auto-recovery", "--enable"])?;
    cluster.decommission(0)?;
    cluster.bookies[0].restart()?;

    // A running bookie leaves, and its directory cannot rejoin.
    cluster.decommission(2)?;
    eventually(|| {
        ensure!(!cluster.bookies[2].is_running(), "it still runs");
        Ok(())
    })?;
    cluster.expect_refusal(2, "it was decommissioned")?;
    cluster.read_all()?;

    let collected = || {
        let address = format!("127.0.0.1:{http}");
        let metrics = hulse_admin_compare::http::call(&address, "GET", "/metrics", "")?.body;
        let name = "hulse_bookie_collected_ledgers_total ";
        let value = metrics.lines().find_map(|line| line.strip_prefix(name));
        anyhow::Ok(value.context("the metric is missing")?.parse::<u64>()?)
    };
    // Only this bookie and the second remain, so it has a copy of every ledger.
    cluster.decommission(0)?;
    let before = collected()?;
    let path = format!("/admin/v2/persistent/{}?force=true", TOPICS[0]);
    admin::call(cluster.broker()?, "DELETE", &path, "")?;
    eventually(|| {
        ensure!(collected()? > before, "no ledger was collected");
        Ok(())
    })
}

fn apache_broker(cluster: &mut Cluster, class_path: &str) -> Result<()> {
    cluster.add_apache_bookie(&[])?;
    cluster.add_hulse_bookie(&[])?;
    // The load acknowledges single messages of a batch, which Pulsar 4.0 forgets by default.
    let batch_index_acks = ["acknowledgmentAtBatchIndexLevelEnabled=true"];
    let settings = [&BROKER_SETTINGS[..], &batch_index_acks].concat();
    cluster.broker = Some(cluster.metadata.start_apache_broker(&settings)?);
    cluster.publish()?;
    cluster.add_hulse_bookie(&[])?;
    cluster.add_hulse_bookie(&[])?;
    let ids: Vec<String> = cluster
        .bookies
        .iter()
        .map(|it| it.address().to_owned())
        .collect();
    let test = ["simpletest", "-e", "3", "-w", "2", "-a", "2", "-n", "100"];
    cluster.expect_from_shell(&test, "100 entries written")?;
    cluster.expect_from_shell(&["listbookies", "-rw"], &ids[2])?;
    cluster.expect_from_shell(&["whoisauditor"], &ids[1])?;
    cluster.expect_from_shell(&["bookieinfo"], "Total free disk space")?;

    let topics = ["public/kept/batched", "public/kept/single"];
    let arguments = [
        &FAST_START[..],
        &["FaultLoad", &cluster.broker()?.url],
        &topics,
    ]
    .concat();
    let mut client = Program::start(class_path, &arguments)?;
    for index in [1, 2, 1] {
        client.request("progress")?;
        client.request("surge")?;
        cluster.bookies[index].kill()?;
        client.request("progress")?;
        cluster.bookies[index].restart()?;
    }
    println!("{}", client.request("finish")?);
    drop(client);

    cluster.destroy(1)?;
    cluster.wait_for_recovery_of(1)?;

    // Hulse's bookie takes the place of Apache's, under the same id.
    cluster.run(&["auto-recovery", "--disable"])?;
    cluster.expect_from_shell(&["autorecovery", "-d"], "already disabled")?;
    cluster.bookies[0].kill()?;
    cluster.wait_for(0, "state", "down")?;
    cluster.run(&["rebuild", &ids[0]])?;
    let port = ids[0].rsplit(':').next().context("no port")?.parse()?;
    let successor = (cluster.metadata).spawn_hulse_bookie(&cluster.hulse, port, &BOOKIE_SETTINGS);
    cluster.bookies[0] = successor?;
    cluster.bookies[0].wait_until_ready()?;
    cluster.wait_for(0, "rebuilding", false)?;
    cluster.destroy(2)?;
    cluster.wait_for(2, "state", "down")?;
    cluster.read_all()
}

fn apache_recovery(cluster: &mut Cluster) -> Result<()> {
    let passive = ["autoRecoveryDaemonEnabled=false"];
    cluster.add_hulse_bookie(&[])?;
    cluster.add_hulse_bookie(&passive)?;
    cluster.start_hulse_broker()?;
    cluster.publish()?;

    // Without a spare, the marks of Hulse's auditor stay, and Apache's shell reads them.
    cluster.bookies[1].kill()?;
    eventually(|| {
        let status = cluster.status()?;
        ensure!(status["underReplicated"]["count"] != 0, "{status}");
        Ok(())
    })?;
    let list = ["listunderreplicated", "-printmissingreplica"];
    cluster.expect_from_shell(&list, cluster.bookies[1].address())?;

    // From here on, only Apache's auditor and worker run.
    cluster.destroy(0)?;
    cluster.bookies[1].restart()?;
    cluster.add_apache_bookie(&["autoRecoveryDaemonEnabled=true"])?;
    cluster.wait_for_recovery_of(0)?;
    let auditor = cluster.status()?["autoRecovery"]["auditor"].clone();
    ensure!(
        auditor == cluster.bookies[2].address(),
        "the auditor is {auditor}"
    );
    cluster.add_hulse_bookie(&passive)?;
    cluster.destroy(1)?;
    cluster.wait_for_recovery_of(1)?;
    cluster.add_hulse_bookie(&passive)?;
    cluster.bookies[2].kill()?;
    cluster.wait_for(2, "state", "down")?;
    cluster.read_all()
}

pub(super) struct Cluster {
    pub hulse: PathBuf,
    pub broker: Option<Broker>,
    pub bookies: Vec<Server>,
    pub metadata: Metadata,
    /// Counts the subscriptions.
    pub reads: usize,
}

impl Cluster {
    fn start(hulse: &Path, kind: MetadataKind) -> Result<Cluster> {
        let metadata = Metadata::start(kind, 1)?;
        initialize(hulse, &metadata)?;
        Ok(Cluster {
            hulse: hulse.to_owned(),
            broker: None,
            bookies: Vec::new(),
            metadata,
            reads: 0,
        })
    }

    pub fn add_hulse_bookie(&mut self, more: &[&str]) -> Result<()> {
        let settings = [&BOOKIE_SETTINGS[..], &["hulse.segmentSizeMb=1"], more].concat();
        let started = self.metadata.start_hulse_bookies(&self.hulse, 1, &settings);
        self.bookies.extend(started?);
        Ok(())
    }

    pub fn add_apache_bookie(&mut self, more: &[&str]) -> Result<()> {
        let settings = [&BOOKIE_SETTINGS[..], &["zkTimeout=8000"], more].concat();
        self.bookies
            .extend(self.metadata.start_bookies(1, &settings)?);
        Ok(())
    }

    fn start_hulse_broker(&mut self) -> Result<()> {
        self.broker = Some(
            self.metadata
                .start_hulse_broker(&self.hulse, &BROKER_SETTINGS)?,
        );
        Ok(())
    }

    pub fn broker(&self) -> Result<&Broker> {
        self.broker.as_ref().context("no broker runs")
    }

    /// `hulse produce` or `hulse consume` on `tenant/namespace/topic`.
    pub fn client(&self, verb: &str, topic: &str) -> Result<Command> {
        let mut command = Command::new(&self.hulse);
        command.args([verb, &format!("persistent://{topic}")]);
        command.args(["--url", &self.broker()?.url]);
        Ok(command)
    }

    /// Runs a subcommand of `hulse cluster`.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.hulse);
        let uri = format!("metadataServiceUri={}", self.metadata.ledgers_uri());
        command.arg("cluster").args(arguments).args(["--set", &uri]);
        command.args(["--set", BOOKIE_SETTINGS[1]]);
        command.env_remove("PULSAR_BOOKKEEPER_CONF");
        command
    }

    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        run_checked(&mut self.command(arguments), COMMAND_TIMEOUT)
    }

    pub fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&[
            "status",
            "--json",
            "--ledgers",
        ])?)?)
    }

    fn wait_for(&self, bookie: usize, field: &str, value: impl Into<Value>) -> Result<()> {
        let (id, value) = (self.bookies[bookie].address(), value.into());
        eventually(|| {
            let status = self.status()?;
            let mut all = status["bookies"].as_array().into_iter().flatten();
            let is_reached = all.any(|it| it["id"] == id && it[field] == value);
            ensure!(is_reached, "{field} of {id} is not {value}: {status}");
            Ok(())
        })
    }

    fn wait_for_recovery_of(&self, bookie: usize) -> Result<()> {
        self.wait_for(bookie, "ledgers", 0)?;
        eventually(|| {
            let status = self.run(&["status"])?;
            ensure!(status.contains("under-replicated ledgers: 0"), "{status}");
            Ok(())
        })
    }

    fn decommission(&self, bookie: usize) -> Result<()> {
        let mut command = self.command(&["decommission", self.bookies[bookie].address()]);
        let outcome = run_captured(&mut command, COMMAND_TIMEOUT)?;
        let progress = outcome.errors;
        ensure!(
            outcome.success && progress.contains("ledgers moved"),
            "{progress}"
        );
        Ok(())
    }

    /// Kills one of Hulse's bookies and deletes its data.
    fn destroy(&mut self, bookie: usize) -> Result<()> {
        self.bookies[bookie].kill()?;
        Ok(std::fs::remove_dir_all(
            self.bookies[bookie].directory().join("data"),
        )?)
    }

    fn expect_refusal(&mut self, bookie: usize, cause: &str) -> Result<()> {
        let error = self.bookies[bookie].restart().err();
        let error = format!("{:#}", error.context("the bookie has started")?);
        ensure!(error.contains(cause), "{error}");
        Ok(())
    }

    fn expect_from_shell(&self, arguments: &[&str], expected: &str) -> Result<()> {
        let output = self.metadata.bookkeeper_shell(arguments)?;
        ensure!(output.contains(expected), "{arguments:?}: {output}");
        Ok(())
    }

    fn publish(&self) -> Result<()> {
        let retention = json!({"retentionTimeInMinutes": -1, "retentionSizeInMB": -1});
        let policies = json!({"retention_policies": retention});
        admin::create_namespace(self.broker()?, "public/kept", 1, policies)?;
        for topic in TOPICS {
            let mut command = self.client("produce", topic)?;
            command.args((0..MESSAGES).map(|number| format!("-m{number}")));
            run_checked(&mut command, COMMAND_TIMEOUT)?;
        }
        Ok(())
    }

    /// Reads all messages through a restarted broker, which has nothing in its cache.
    fn read_all(&mut self) -> Result<()> {
        let broker = self.broker.as_mut().context("no broker runs")?;
        // A broker may be unable to save its cursors, so its exit code does not matter.
        broker.server.terminate()?;
        broker.server.restart()?;
        self.reads += 1;
        let expected: String = (0..MESSAGES).map(|number| format!("{number}\n")).collect();
        for topic in TOPICS {
            let mut command = Command::new(&self.hulse);
            command.args(["consume", &format!("persistent://{topic}")]);
            command.args(["--url", &broker.url, "-p", "earliest"]);
            command.args([format!("-sread-{}", self.reads), format!("-n{MESSAGES}")]);
            let output = run_checked(&mut command, COMMAND_TIMEOUT)?;
            ensure!(output == expected, "{topic} has returned {output:?}");
        }
        Ok(())
    }

    /// Fails if one of the servers has panicked.
    fn save_logs(&self, workspace: &Workspace, scenario: &str) -> Result<PathBuf> {
        let name = scenario.replace(|c: char| !c.is_alphanumeric(), "-");
        let directory = workspace.scratch(&format!("recovery-logs/{name}"))?;
        let brokers = self.broker.iter().map(|broker| ("broker", &broker.server));
        for (role, server) in brokers.chain(self.bookies.iter().map(|it| ("bookie", it))) {
            let (name, log) = (server.address().replace(':', "-"), server.log());
            let path = directory.join(format!("{role}-{name}.log"));
            std::fs::write(&path, &log)?;
            ensure!(!log.contains("panicked"), "see {}", path.display());
        }
        Ok(directory)
    }
}
