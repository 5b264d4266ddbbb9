//! ZooKeeper and etcd, alone or as an ensemble.

use crate::network::{exchange, free_port, http_get};
use crate::proxy::Proxy;
use crate::server::{Server, all_ready};
use crate::{CLUSTER_NAME, script};
use anyhow::{Context, Result};
use std::path::Path;
use std::process::Command;

/// The loopback address on which a server behind a proxy listens. The proxy has the same port on
/// 127.0.0.1.
const BEHIND_PROXY: &str = "127.0.0.2";

/// A metadata store product.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataKind {
    /// Apache ZooKeeper, with a tick of 100 ms.
    ZooKeeper,
    /// etcd from the `PATH`.
    Etcd,
}

impl MetadataKind {
    /// The environment variable with the URL of a running store.
    pub fn variable(self) -> &'static str {
        match self {
            MetadataKind::ZooKeeper => "HULSE_TEST_ZOOKEEPER",
            MetadataKind::Etcd => "HULSE_TEST_ETCD",
        }
    }
}

/// How a metadata store and the servers that use it are started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Puts a [`Proxy`] in front of each port of the metadata servers and the bookies.
    pub proxied: bool,
    /// Runs the JVMs with their default compiler and garbage collector, at a higher start-up cost.
    pub for_benchmark: bool,
    /// The release of Apache Pulsar, if it is not the script's default.
    pub release: Option<&'static str>,
}

/// A metadata store.
pub struct Metadata {
    kind: MetadataKind,
    url: String,
    options: Options,
    /// The processes; none if the store is a running one that the environment names.
    pub servers: Vec<Server>,
}

impl Metadata {
    /// The running store that [`MetadataKind::variable`] names, or else a new single server.
    pub fn shared(kind: MetadataKind) -> Result<Metadata> {
        let Ok(url) = std::env::var(kind.variable()) else {
            return Metadata::start(kind, 1);
        };
        Ok(Metadata {
            kind,
            url,
            options: Options::default(),
            servers: Vec::new(),
        })
    }

    /// Starts an empty store of `count` servers.
    pub fn start(kind: MetadataKind, count: usize) -> Result<Metadata> {
        Metadata::start_with(kind, count, Options::default())
    }

    /// Like [`Metadata::start`], with options.
    pub fn start_with(kind: MetadataKind, count: usize, options: Options) -> Result<Metadata> {
        let ports: Vec<[u16; 3]> = (0..count)
            .map(|_| Ok([free_port()?, free_port()?, free_port()?]))
            .collect::<Result<_>>()?;
        let servers = (0..count).map(|index| match kind {
            MetadataKind::ZooKeeper => spawn_zookeeper(index, &ports, options),
            MetadataKind::Etcd => spawn_etcd(index, &ports, options, &[]),
        });
        let servers = all_ready(servers.collect::<Result<_>>()?)?;
        let addresses: Vec<&str> = servers.iter().map(Server::address).collect();
        let url = match kind {
            MetadataKind::ZooKeeper => format!("zk:{}", addresses.join(",")),
            MetadataKind::Etcd => format!("etcd:http://{}", addresses.join(",http://")),
        };
        Ok(Metadata {
            kind,
            url,
            options,
            servers,
        })
    }

    pub(crate) fn of_servers(kind: MetadataKind, url: String, servers: Vec<Server>) -> Metadata {
        Metadata {
            kind,
            url,
            options: Options::default(),
            servers,
        }
    }

    /// The value of `metadataStoreUrl`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// `HOST:PORT` of each server.
    pub fn addresses(&self) -> Vec<String> {
        let (_, list) = self.url.split_once(':').unwrap_or_default();
        let list = list.replace("http://", "");
        list.split(',').map(str::to_owned).collect()
    }

    /// The index of the server that leads the ensemble.
    pub fn leader(&self) -> Result<usize> {
        let is_leader = |address: &String| match self.kind {
            MetadataKind::ZooKeeper => exchange(address, "srvr")
                .is_ok_and(|status| status.contains("Mode: ") && !status.contains("follower")),
            MetadataKind::Etcd => http_get(address, "/metrics")
                .is_some_and(|metrics| metrics.contains("\netcd_server_is_leader 1")),
        };
        let leader = self.addresses().iter().position(is_leader);
        leader.context("no metadata server is the leader")
    }

    /// Creates cluster [`CLUSTER_NAME`] with Apache's `initialize-cluster-metadata`.
    pub fn initialize(&self) -> Result<()> {
        self.initialize_with(&[])
    }

    /// Creates a second cluster in a chroot of this initialized ZooKeeper. Returns its store, and the
    /// broker setting that makes it use the first cluster's bookies.
    pub fn initialize_chroot(&self, name: &str) -> Result<(Metadata, String)> {
        let chroot = Metadata {
            url: format!("{}/{name}", self.url),
            servers: Vec::new(),
            ..*self
        };
        let ledgers = format!("zk+null://{}/ledgers", self.addresses().join(";"));
        chroot.initialize_with(&["--existing-bk-metadata-service-uri", &ledgers])?;
        Ok((chroot, format!("bookkeeperMetadataServiceUri={ledgers}")))
    }

    fn initialize_with(&self, flags: &[&str]) -> Result<()> {
        // The URLs are only stored, for peer clusters and replication.
        let urls = ["-uw", "http://127.0.0.1:1", "-ub", "pulsar://127.0.0.1:1"];
        script::run_with(
            "init",
            &[&[self.url(), CLUSTER_NAME], &urls[..], flags].concat(),
            self.options.environment().as_slice(),
        )
        .map(drop)
    }

    pub(crate) fn options(&self) -> Options {
        self.options
    }
}

impl Options {
    pub(crate) fn command(self, task: &str, directory: &Path) -> Command {
        let mut command = script::command(task, directory, !self.for_benchmark);
        command.envs(self.environment());
        command
    }

    fn environment(self) -> Option<(&'static str, &'static str)> {
        self.release.map(|it| ("PULSAR_VERSION", it))
    }

    /// The address on which a server listens.
    pub(crate) fn listen_address(self) -> &'static str {
        match self.proxied {
            true => BEHIND_PROXY,
            false => "127.0.0.1",
        }
    }

    pub(crate) fn proxies(self, ports: &[u16]) -> Result<Vec<Proxy>> {
        let proxy = |port: &u16| Proxy::start_on(*port, &format!("{BEHIND_PROXY}:{port}"));
        ports.iter().filter(|_| self.proxied).map(proxy).collect()
    }

    /// Bookies and ZooKeeper's peers listen on the host name that they advertise. This gives the JVM
    /// a hosts file in which `name` is the listen address and `others` are 127.0.0.1.
    pub(crate) fn resolve_own_name(
        self,
        command: &mut Command,
        directory: &Path,
        name: &str,
        others: &[String],
    ) -> Result<()> {
        let machine = std::fs::read_to_string("/proc/sys/kernel/hostname")?;
        let (own, others) = (self.listen_address(), others.join(" "));
        let hosts = directory.join("hosts");
        let lines = format!("{own} {name}\n127.0.0.1 localhost {others} {machine}");
        std::fs::write(&hosts, lines)?;
        let option = format!("-Djdk.net.hosts.file={}", hosts.display());
        command.env("JAVA_OPTS", option);
        Ok(())
    }
}

/// `ports` has the client, quorum and election port of each server.
fn spawn_zookeeper(index: usize, ports: &[[u16; 3]], options: Options) -> Result<Server> {
    let directory = script::directory("zookeeper")?;
    let address = format!("127.0.0.1:{}", ports[index][0]);
    let mut command = options.command("zookeeper", directory.path());
    command.args([&ports[index][0].to_string(), "tickTime=100"]);
    command.arg(format!("clientPortAddress={}", options.listen_address()));
    if ports.len() > 1 {
        let mut names: Vec<String> = (0..ports.len()).map(|id| format!("zk{id}")).collect();
        for (id, [_, quorum, election]) in ports.iter().enumerate() {
            command.arg(format!("server.{id}={}:{quorum}:{election}", names[id]));
        }
        command.args([&format!("myid={index}"), "initLimit=50", "syncLimit=20"]);
        let name = names.remove(index);
        options.resolve_own_name(&mut command, directory.path(), &name, &names)?;
    }
    let probed = address.clone();
    let is_ready = move |_: &str| exchange(&probed, "srvr").is_ok_and(|s| s.contains("Mode: "));
    let proxies = options.proxies(&ports[index])?;
    Server::spawn(command, directory, address, proxies, Box::new(is_ready))
}

/// `ports` begins with the client and peer port of each server.
pub(crate) fn spawn_etcd(
    index: usize,
    ports: &[[u16; 3]],
    options: Options,
    flags: &[&str],
) -> Result<Server> {
    let directory = script::directory("etcd")?;
    let [client, peer, _] = ports[index];
    let (address, host) = (format!("127.0.0.1:{client}"), options.listen_address());
    let members: Vec<String> = (ports.iter().enumerate())
        .map(|(id, [_, peer, _])| format!("etcd{id}=http://127.0.0.1:{peer}"))
        .collect();
    let mut command = options.command("etcd", directory.path());
    command.args([
        client.to_string(),
        format!("--name=etcd{index}"),
        format!("--listen-client-urls=http://{host}:{client}"),
        format!("--listen-peer-urls=http://{host}:{peer}"),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-cluster={}", members.join(",")),
    ]);
    command.args(flags);
    let probed = address.clone();
    let is_ready = move |_: &str| http_get(&probed, "/health").is_some();
    let proxies = options.proxies(&[client, peer])?;
    Server::spawn(command, directory, address, proxies, Box::new(is_ready))
}
