//! A cluster of Hulse brokers on real bookies and a real metadata store, and `cargo xtask cluster`,
//! which runs one until Ctrl-C.

pub mod admin;
pub mod bench;
pub mod bookie_bench;
mod disks;
mod faults;
mod full_stores;
pub mod java;
mod moves;
pub mod newer_etcd;
pub mod offload;
mod operator_faults;
mod operators;
pub mod recovery;
pub mod tests;
pub mod upgrade;
mod whole_bench;

pub use faults::EACH_FAULT_ONCE;

pub use java::FAST_START;

use crate::prepare;
use crate::run::{LONG_TIMEOUT, is_installed, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail, ensure};
use hulse_test_servers::{Broker, CLUSTER_NAME, Metadata, MetadataKind, Server};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long a healthy cluster may take to reach an expected state.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// A metadata store product.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Store {
    /// Apache ZooKeeper.
    Zookeeper,
    /// etcd.
    Etcd,
}

impl Store {
    fn kind(self) -> MetadataKind {
        match self {
            Store::Zookeeper => MetadataKind::ZooKeeper,
            Store::Etcd => MetadataKind::Etcd,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Store::Zookeeper => "ZooKeeper",
            Store::Etcd => "etcd",
        }
    }

    /// Fails if a program that the store or the bookies need is missing.
    fn check_programs(self) -> Result<()> {
        for program in ["java", "mvn"] {
            ensure!(
                is_installed(program),
                "{program} is needed to run Apache's servers and is not on the PATH"
            );
        }
        match self {
            Store::Zookeeper => Ok(()),
            Store::Etcd => prepare::etcd(),
        }
    }
}

/// Whose bookies a cluster has.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum BookieKind {
    /// Apache BookKeeper's.
    Apache,
    /// `hulse bookie`.
    Hulse,
    /// Half of each.
    Mixed,
}

impl BookieKind {
    /// Starts bookies, Apache's first. Each kind gets its own settings.
    fn start(
        self,
        hulse: &Path,
        metadata: &Metadata,
        count: usize,
        [of_apache, of_hulse]: [&[&str]; 2],
    ) -> Result<Vec<Server>> {
        let apache_count = match self {
            BookieKind::Apache => count,
            BookieKind::Hulse => 0,
            BookieKind::Mixed => count / 2,
        };
        let mut bookies = metadata.start_bookies(apache_count, of_apache)?;
        bookies.extend(metadata.start_hulse_bookies(hulse, count - apache_count, of_hulse)?);
        Ok(bookies)
    }
}

/// Options of `cargo xtask cluster`.
#[derive(clap::Args)]
pub struct Options {
    /// The metadata store.
    #[arg(long, value_enum, default_value = "zookeeper")]
    metadata: Store,
    /// Number of brokers.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..))]
    brokers: u8,
    /// Number of bookies.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    bookies: u8,
    /// Whose bookies to start. Hulse's on etcd need no Java.
    #[arg(long, value_enum, default_value = "apache")]
    bookie_kind: BookieKind,
    /// A broker setting.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Use this binary instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
}

/// Starts a cluster and prints its URLs. The servers are killed when this process ends.
pub fn run(workspace: &Workspace, options: &Options) -> Result<()> {
    match (options.metadata, options.bookie_kind) {
        (Store::Etcd, BookieKind::Hulse) => prepare::etcd()?,
        (store, _) => store.check_programs()?,
    }
    let hulse = workspace.hulse(options.hulse.as_deref())?;
    println!("starting {}", options.metadata.name());
    let metadata = Metadata::start(options.metadata.kind(), 1)?;
    initialize(&hulse, &metadata)?;
    println!("starting the bookies and brokers");
    let count = options.bookies.into();
    let bookies = options
        .bookie_kind
        .start(&hulse, &metadata, count, [&[], &[]])?;
    let mut settings = Vec::new();
    if options.bookies == 1 {
        settings.extend([
            "managedLedgerDefaultEnsembleSize=1",
            "managedLedgerDefaultWriteQuorum=1",
            "managedLedgerDefaultAckQuorum=1",
        ]);
    }
    settings.extend(options.set.iter().map(String::as_str));
    let mut cluster = Cluster::new(hulse, metadata, bookies);
    cluster.start_brokers(options.brokers.into(), &settings)?;
    for (name, server) in cluster.servers() {
        let (address, pid, log) = (server.address(), server.pid(), server.log_path());
        println!("{name:<10} {address}  pid {pid}  {}", log.display());
    }
    let web: Vec<&str> = cluster.brokers.iter().map(|b| b.http.as_str()).collect();
    println!("\nmetadata store  {}", cluster.metadata.url());
    println!("service URL     {}", service_url(&cluster.brokers));
    println!("admin URLs      {}", web.join(" "));
    println!("\nCtrl-C stops cluster '{CLUSTER_NAME}' and deletes its data.");
    loop {
        std::thread::park();
    }
}

/// Runs `hulse initialize-cluster-metadata`.
fn initialize(hulse: &Path, metadata: &Metadata) -> Result<()> {
    let mut command = Command::new(hulse);
    command.args(["initialize-cluster-metadata", "--cluster", CLUSTER_NAME]);
    command.args(["--metadata-store", metadata.url()]);
    command.args(["--configuration-metadata-store", metadata.url()]);
    // The URLs are only stored, for peer clusters and replication.
    command.args(["--web-service-url", "http://127.0.0.1:1"]);
    command.args(["--broker-service-url", "pulsar://127.0.0.1:1"]);
    run_checked(&mut command, LONG_TIMEOUT).map(drop)
}

/// The running servers of a cluster.
struct Cluster {
    hulse: PathBuf,
    brokers: Vec<Broker>,
    bookies: Vec<Server>,
    metadata: Metadata,
}

impl Cluster {
    fn new(hulse: PathBuf, metadata: Metadata, bookies: Vec<Server>) -> Cluster {
        Cluster {
            hulse,
            brokers: Vec::new(),
            bookies,
            metadata,
        }
    }

    fn start_brokers(&mut self, count: usize, settings: &[&str]) -> Result<()> {
        for _ in 0..count {
            let broker = self.metadata.start_hulse_broker(&self.hulse, settings)?;
            self.brokers.push(broker);
        }
        admin::wait_until_joined(&self.brokers)
    }

    /// Stops the brokers with SIGTERM. Fails if one does not exit cleanly or has ever panicked.
    fn stop_brokers(&mut self) -> Result<()> {
        for broker in &mut self.brokers {
            let is_clean = broker.server.is_running() && broker.server.terminate()?;
            if let Some(line) = broker.server.log().lines().find(|l| l.contains("panicked")) {
                bail!("{}: {line}", broker.url);
            }
            ensure!(is_clean, "{} did not exit cleanly", broker.url);
        }
        self.brokers.clear();
        Ok(())
    }

    /// All servers, with names such as `bookie-2`.
    fn servers(&self) -> Vec<(String, &Server)> {
        let brokers = self.brokers.iter().map(|broker| &broker.server);
        let groups: [(&str, Vec<&Server>); 3] = [
            ("metadata", self.metadata.servers.iter().collect()),
            ("bookie", self.bookies.iter().collect()),
            ("broker", brokers.collect()),
        ];
        let mut servers = Vec::new();
        for (role, group) in groups {
            let names = (0..).map(|index| format!("{role}-{index}"));
            servers.extend(names.zip(group));
        }
        servers
    }
}

/// `pulsar://HOST:PORT,HOST:PORT,...`
fn service_url(brokers: &[Broker]) -> String {
    let addresses: Vec<&str> = brokers.iter().map(|b| b.server.address()).collect();
    format!("pulsar://{}", addresses.join(","))
}

/// Repeats `attempt` until it succeeds, for at most [`RECOVERY_TIMEOUT`].
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(_) if started.elapsed() < RECOVERY_TIMEOUT => {
                std::thread::sleep(Duration::from_millis(100));
            }
            result => return result.with_context(|| format!("after {RECOVERY_TIMEOUT:?}")),
        }
    }
}
