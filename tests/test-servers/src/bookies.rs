//! The bookies of Apache BookKeeper and of Hulse, and BookKeeper's shell.

use crate::metadata::{Metadata, MetadataKind};
use crate::network::{free_port, http};
use crate::script;
use crate::server::{Server, all_ready};
use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::path::Path;
use std::process::Command;

impl Metadata {
    /// Starts `count` bookies in parallel, after [`Metadata::initialize`]. `settings` are
    /// `key=value` lines of `bookkeeper.conf`, such as `autoRecoveryDaemonEnabled=true`.
    ///
    /// The registration of a killed bookie expires after `zkTimeout`, 10 s. See
    /// [`Metadata::restart_bookie`].
    pub fn start_bookies(&self, count: usize, settings: &[&str]) -> Result<Vec<Server>> {
        let bookies = (0..count).map(|_| self.spawn_bookie(settings));
        all_ready(bookies.collect::<Result<_>>()?)
    }

    fn spawn_bookie(&self, settings: &[&str]) -> Result<Server> {
        let (options, port) = (self.options(), free_port()?);
        let directory = script::directory("bookie")?;
        let mut command = options.command("bookie", directory.path());
        let mut host = "127.0.0.1";
        if options.proxied {
            host = "localhost";
            options.resolve_own_name(&mut command, directory.path(), host, &[])?;
        }
        command.args([&port.to_string(), self.url(), "zkTimeout=10000"]);
        command.arg(format!("advertisedAddress={host}"));
        command.args(settings);
        let is_ready =
            |log: &str| log.contains("Started component") && !log.contains("Couldn't register");
        let (address, proxies) = (format!("{host}:{port}"), options.proxies(&[port])?);
        Server::spawn(command, directory, address, proxies, Box::new(is_ready))
    }

    /// Like [`Metadata::start_bookies`], for `hulse bookie`. It has an HTTP port only if `settings`
    /// ask for one, and keeps its data in `data` below [`Server::directory`].
    pub fn start_hulse_bookies(
        &self,
        binary: &Path,
        count: usize,
        settings: &[&str],
    ) -> Result<Vec<Server>> {
        let bookies = (0..count).map(|_| self.spawn_hulse_bookie(binary, free_port()?, settings));
        all_ready(bookies.collect::<Result<_>>()?)
    }

    /// Starts `hulse bookie` on a given port, without waiting until it is ready.
    pub fn spawn_hulse_bookie(
        &self,
        binary: &Path,
        port: u16,
        settings: &[&str],
    ) -> Result<Server> {
        let options = self.options();
        let mut command = Command::new(std::path::absolute(binary)?);
        command.args(["bookie", "--data-dir", "data"]);
        command.env_remove("PULSAR_BOOKKEEPER_CONF");
        let defaults = [
            &format!("bookiePort={port}"),
            &format!("metadataServiceUri={}", self.ledgers_uri()),
            &format!("hulse.bindAddress={}", options.listen_address()),
            "advertisedAddress=127.0.0.1",
            "enableStatistics=false",
            "zkTimeout=10000",
            "diskUsageThreshold=0.999",
        ];
        for setting in defaults.iter().chain(settings) {
            command.args(["--set", setting]);
        }
        let is_ready = Box::new(|log: &str| log.contains("hulse is ready"));
        let (address, proxies) = (format!("127.0.0.1:{port}"), options.proxies(&[port])?);
        Server::spawn(
            command,
            script::directory("bookie")?,
            address,
            proxies,
            is_ready,
        )
    }

    /// The bookies' `metadataServiceUri`, as `oracle/cluster` sets it.
    pub fn ledgers_uri(&self) -> String {
        let url = self.url().replace(',', ";");
        match url.strip_prefix("zk:") {
            Some(hosts) => format!("zk+null://{hosts}/ledgers"),
            None => format!("metadata-store:{url}"),
        }
    }

    /// Starts a killed bookie again. On ZooKeeper, Apache's bookie waits for its old registration
    /// to expire. On etcd it would give up, so the registration is deleted first.
    pub fn restart_bookie(&self, bookie: &mut Server) -> Result<()> {
        if self.url().starts_with("etcd:") && script::is_run_by(bookie.command()) {
            let key = STANDARD.encode(format!("/ledgers/available/{}", bookie.address()));
            let body = format!(r#"{{"key":"{key}"}}"#);
            let delete = |address: &String| http(address, "POST /v3/kv/deleterange", &body);
            (self.addresses().iter().find_map(delete))
                .context("no etcd server deleted the bookie's registration")?;
        }
        bookie.restart()
    }

    /// Runs a command of BookKeeper's shell and returns its output.
    pub fn bookkeeper_shell(&self, arguments: &[&str]) -> Result<String> {
        script::run("shell", &[&[self.url()], arguments].concat())
    }

    /// Runs a Java source file with Apache's jars and returns its output. The program's argument is
    /// the configuration file of a BookKeeper client.
    pub fn run_bookkeeper_program(&self, source: &str) -> Result<String> {
        script::run("program", &[self.url(), source])
    }
}

/// An initialized metadata store and its bookies.
pub struct Storage {
    /// The processes; none if the bookies are running ones that the environment names.
    pub bookies: Vec<Server>,
    /// The metadata store.
    pub metadata: Metadata,
    running_bookies: Vec<String>,
}

impl Storage {
    /// The running store and bookies that the environment names, or else new ones. There are at
    /// least four bookies.
    pub fn shared(kind: MetadataKind) -> Result<Storage> {
        let Ok(bookies) = std::env::var(format!("{}_BOOKIES", kind.variable())) else {
            return Storage::start(kind, 4);
        };
        Ok(Storage {
            bookies: Vec::new(),
            metadata: Metadata::shared(kind)?,
            running_bookies: bookies.split(',').map(str::to_owned).collect(),
        })
    }

    /// Starts a single metadata server, initializes it with Apache's tool and starts bookies.
    pub fn start(kind: MetadataKind, bookies: usize) -> Result<Storage> {
        let metadata = Metadata::start(kind, 1)?;
        metadata.initialize()?;
        Ok(Storage {
            bookies: metadata.start_bookies(bookies, &[])?,
            metadata,
            running_bookies: Vec::new(),
        })
    }

    /// `HOST:PORT` of each bookie.
    pub fn bookie_addresses(&self) -> Vec<String> {
        let own = self
            .bookies
            .iter()
            .map(|bookie| bookie.address().to_owned());
        own.chain(self.running_bookies.iter().cloned()).collect()
    }
}
