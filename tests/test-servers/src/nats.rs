//! A NATS server.

use crate::network::free_port;
use crate::script;
use crate::server::Server;
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// A `nats-server` that keeps its data across restarts.
pub struct Nats {
    /// The process.
    pub server: Server,
    /// The directory of JetStream's files.
    pub data: PathBuf,
}

impl Nats {
    /// The program: `$HULSE_TEST_NATS_SERVER`, or else `nats-server` on the `PATH`, where Debian
    /// installs it, or where `cargo xtask` unpacks it.
    pub fn binary() -> Result<PathBuf> {
        if let Some(binary) = std::env::var_os("HULSE_TEST_NATS_SERVER") {
            return Ok(binary.into());
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let cache = std::env::var_os("ORACLE_CACHE").filter(|cache| !cache.is_empty());
        let cache = (cache.map(PathBuf::from))
            .or_else(|| Some(std::env::home_dir()?.join(".cache/pulsar-oracle")));
        let unpacked = cache.map(|cache| cache.join("nats-server/usr/sbin"));
        let directories = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
        let directories = directories.chain(unpacked);
        let mut candidates = directories.map(|directory| directory.join("nats-server"));
        let found = candidates.find(|candidate| candidate.is_file());
        found.context("nats-server is not installed; Debian's package has the same name")
    }

    /// Starts a server with JetStream.
    pub fn start() -> Result<Nats> {
        Nats::start_with("jetstream { store_dir: data }")
    }

    /// Starts a server with this configuration file. Its `store_dir` must be `data`.
    pub fn start_with(configuration: &str) -> Result<Nats> {
        let directory = script::directory("nats")?;
        let address = format!("127.0.0.1:{}", free_port()?);
        let file = directory.path().join("nats.conf");
        std::fs::write(&file, format!("listen: {address}\n{configuration}\n"))?;
        let mut command = Command::new(Nats::binary()?);
        command.arg("--config").arg(file);
        let data = directory.path().join("data");
        let is_ready = Box::new(|log: &str| log.contains("Server is ready"));
        let mut server = Server::spawn(command, directory, address, Vec::new(), is_ready)?;
        server.wait_until_ready()?;
        Ok(Nats { server, data })
    }

    /// `nats://127.0.0.1:PORT`
    pub fn url(&self) -> String {
        format!("nats://{}", self.server.address())
    }
}
