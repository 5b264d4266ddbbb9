//! A cluster of Hulse brokers on real bookies and a real metadata store.

use super::admin;
use anyhow::{Result, bail, ensure};
use hulse_test_servers::{Broker, CLUSTER_NAME, Metadata, MetadataKind, Server};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, is_installed, run_checked};

/// A metadata store product.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Store {
    /// Apache ZooKeeper.
    Zookeeper,
    /// etcd.
    Etcd,
}

impl Store {
    pub fn kind(self) -> MetadataKind {
        match self {
            Store::Zookeeper => MetadataKind::ZooKeeper,
            Store::Etcd => MetadataKind::Etcd,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Store::Zookeeper => "ZooKeeper",
            Store::Etcd => "etcd",
        }
    }

    /// Fails if a program that the store or the bookies need is missing.
    pub fn check_programs(self) -> Result<()> {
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
pub enum BookieKind {
    /// Apache BookKeeper's.
    Apache,
    /// `hulse bookie`.
    Hulse,
    /// Half of each.
    Mixed,
}

impl BookieKind {
    /// Starts bookies, Apache's first. Each kind gets its own settings.
    pub fn start(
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

/// Runs `hulse initialize-cluster-metadata`.
pub fn initialize(hulse: &Path, metadata: &Metadata) -> Result<()> {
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
pub struct Cluster {
    pub hulse: PathBuf,
    pub brokers: Vec<Broker>,
    pub bookies: Vec<Server>,
    pub metadata: Metadata,
}

impl Cluster {
    pub fn new(hulse: PathBuf, metadata: Metadata, bookies: Vec<Server>) -> Cluster {
        Cluster {
            hulse,
            brokers: Vec::new(),
            bookies,
            metadata,
        }
    }

    pub fn start_brokers(&mut self, count: usize, settings: &[&str]) -> Result<()> {
        for _ in 0..count {
            let broker = self.metadata.start_hulse_broker(&self.hulse, settings)?;
            self.brokers.push(broker);
        }
        admin::wait_until_joined(&self.brokers)
    }

    /// Stops the brokers with SIGTERM. Fails if one does not exit cleanly or has ever panicked.
    pub fn stop_brokers(&mut self) -> Result<()> {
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
    pub fn servers(&self) -> Vec<(String, &Server)> {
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
pub fn service_url(brokers: &[Broker]) -> String {
    let addresses: Vec<&str> = brokers.iter().map(|b| b.server.address()).collect();
    format!("pulsar://{}", addresses.join(","))
}

/// Puts etcd into the state that it enters when it exceeds `--quota-backend-bytes`, or out of it.
pub fn set_no_space_alarm(metadata: &Metadata, is_full: bool) -> Result<()> {
    let address = metadata.servers[0].address();
    let action = if is_full { "ACTIVATE" } else { "DEACTIVATE" };
    let body = json!({"action": action, "alarm": "NOSPACE"}).to_string();
    let url = format!("http://{address}/v3/maintenance/alarm");
    admin::call_url(url, "POST", &body).map(drop)
}
