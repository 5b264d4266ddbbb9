//! Brokers of Hulse and Apache Pulsar, and Apache Pulsar's proxy.

use crate::metadata::Metadata;
use crate::network::{free_port, http_get};
use crate::server::Server;
use crate::{CLUSTER_NAME, Minio, script};
use anyhow::Result;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// A broker, or a proxy of brokers.
pub struct Broker {
    /// The process. Its address is that of the binary protocol.
    pub server: Server,
    /// `pulsar://127.0.0.1:PORT`
    pub url: String,
    /// `http://127.0.0.1:PORT`
    pub http: String,
}

impl Metadata {
    /// Starts `hulse broker`. `settings` are `key=value` lines of `broker.conf`.
    pub fn start_hulse_broker(&self, binary: &Path, settings: &[&str]) -> Result<Broker> {
        ready(self.spawn_hulse_broker(binary, settings)?)
    }

    /// Like [`Metadata::start_hulse_broker`], without waiting until it is ready.
    pub fn spawn_hulse_broker(&self, binary: &Path, settings: &[&str]) -> Result<Broker> {
        let mut command = Command::new(std::path::absolute(binary)?);
        command.arg("broker");
        let ports = [free_port()?, free_port()?];
        for setting in self.settings("brokerServicePort", ports, settings) {
            command.arg("--set").arg(setting);
        }
        spawn(command, script::directory("broker")?, ports)
    }

    /// Starts an Apache Pulsar broker. `settings` are `key=value` lines of `broker.conf`.
    pub fn start_apache_broker(&self, settings: &[&str]) -> Result<Broker> {
        self.start_apache("broker", "brokerServicePort", settings)
    }

    /// Starts Apache Pulsar's proxy, which needs a running broker to become ready. `settings` are
    /// `key=value` lines of `proxy.conf`.
    pub fn start_apache_proxy(&self, settings: &[&str]) -> Result<Broker> {
        self.start_apache("proxy", "servicePort", settings)
    }

    /// Starts an Apache Pulsar broker with exactly these settings, which name these ports. It has [`Minio`]'s
    /// credentials, and resolves no name outside this machine.
    pub fn start_apache_broker_on(
        &self,
        ports: [u16; 2],
        settings: &[String],
        heap_mib: usize,
    ) -> Result<Broker> {
        let directory = script::directory("broker")?;
        let mut command = self.options().command("broker", directory.path());
        command
            .arg(self.url())
            .args(settings)
            .env("HEAP", format!("{heap_mib}m"));
        command.envs([
            ("ACCESS_KEY_ID", Minio::KEY_ID),
            ("ACCESS_KEY_SECRET", Minio::SECRET),
        ]);
        self.options()
            .resolve_own_name(&mut command, directory.path(), "localhost", &[])?;
        ready(spawn(command, directory, ports)?)
    }

    fn start_apache(&self, task: &str, port_key: &str, settings: &[&str]) -> Result<Broker> {
        let directory = script::directory(task)?;
        let mut command = self.options().command(task, directory.path());
        let ports = [free_port()?, free_port()?];
        command.arg(self.url());
        command.args(self.settings(port_key, ports, settings));
        ready(spawn(command, directory, ports)?)
    }

    fn settings(&self, port_key: &str, [port, web]: [u16; 2], more: &[&str]) -> Vec<String> {
        let mut settings = vec![
            format!("clusterName={CLUSTER_NAME}"),
            format!("metadataStoreUrl={}", self.url()),
            format!("{port_key}={port}"),
            format!("webServicePort={web}"),
            "bindAddress=127.0.0.1".to_owned(),
            "advertisedAddress=127.0.0.1".to_owned(),
        ];
        settings.extend(more.iter().map(|setting| (*setting).to_owned()));
        settings
    }
}

impl Broker {
    /// Starts a command that runs a broker on these ports.
    pub fn start(command: Command, ports: [u16; 2]) -> Result<Broker> {
        ready(spawn(command, script::directory("broker")?, ports)?)
    }
}

fn ready(mut broker: Broker) -> Result<Broker> {
    broker.server.wait_until_ready()?;
    Ok(broker)
}

fn spawn(command: Command, directory: TempDir, ports: [u16; 2]) -> Result<Broker> {
    let [address, web] = ports.map(|port| format!("127.0.0.1:{port}"));
    let (url, http) = (format!("pulsar://{address}"), format!("http://{web}"));
    let is_ready = move |_: &str| http_get(&web, "/admin/v2/brokers/ready").is_some();
    let server = Server::spawn(command, directory, address, Vec::new(), Box::new(is_ready))?;
    Ok(Broker { server, url, http })
}
