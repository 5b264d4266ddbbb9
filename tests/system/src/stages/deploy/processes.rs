//! Runs containers as local processes. Each gets a loopback address, which replaces its host name
//! and its own `0.0.0.0` and `127.0.0.1`. Ports are replaced with free ones, and volumes with a
//! temporary directory.

use crate::support::eventually;
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Server, free_port};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, run_checked};

/// The ports that the files in `deploy/` use.
const PORTS: [&str; 8] = [
    "2379", "2380", "3181", "6640", "6650", "6651", "8000", "8080",
];

/// A readiness, liveness or health check.
pub enum Probe {
    /// A port and a path.
    Http(String, String),
    /// A port.
    Tcp(String),
    /// A command in the container.
    Command(Vec<String>),
}

/// A service of the compose file, or a pod of the chart.
pub struct Container {
    pub host: String,
    pub command: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// The paths of its volumes.
    pub mounts: Vec<String>,
    /// The containers that must be healthy, or have succeeded, before it starts.
    pub after: Vec<String>,
    pub probes: Vec<Probe>,
    /// It is expected to end.
    pub is_job: bool,
}

/// All containers of a cluster.
pub struct Deployment {
    pub containers: Vec<Container>,
    /// Further host names, each with the container that it stands for.
    pub aliases: Vec<(String, String)>,
    /// What clients connect to.
    pub service_urls: Vec<String>,
}

/// The replacements of host names and ports.
struct Network<'a> {
    hulse: &'a Path,
    names: BTreeMap<String, String>,
}

impl Deployment {
    /// Starts everything, waits for the probes, and sends messages through the cluster.
    pub fn run(&self, hulse: &Path) -> Result<()> {
        let mut names = BTreeMap::new();
        for (index, container) in self.containers.iter().enumerate() {
            names.insert(container.host.clone(), format!("127.0.1.{}", index + 1));
        }
        for (alias, host) in &self.aliases {
            let address = names
                .get(host)
                .with_context(|| format!("there is no {host}"))?;
            names.insert(alias.clone(), address.clone());
        }
        for port in PORTS {
            names.insert(port.to_owned(), free_port()?.to_string());
        }
        let network = Network { hulse, names };
        let mut servers = self.start(&network)?;
        for container in &self.containers {
            network.wait_until_healthy(container, servers.get_mut(&container.host))?;
        }
        self.check(&network)?;
        self.repeat_job(&network)?;
        for role in ["broker", "bookie"] {
            for Container { host, .. } in self.containers.iter().filter(|it| it.is(role)) {
                let server = servers.get_mut(host).context("it has not started")?;
                ensure!(server.terminate()?, "{host} did not stop: {}", server.log());
            }
        }
        Ok(())
    }

    fn start(&self, network: &Network<'_>) -> Result<BTreeMap<String, Server>> {
        let (mut servers, mut started) = (BTreeMap::new(), Vec::new());
        let mut waiting: Vec<&Container> = self.containers.iter().collect();
        // Jobs are run to their ends, so what they wait for comes first.
        waiting.sort_by_key(|it| it.is_job);
        while !waiting.is_empty() {
            let is_due = |it: &&Container| it.after.iter().all(|host| started.contains(host));
            let due = waiting.iter().position(is_due);
            let container = waiting.remove(due.context("a dependency is missing")?);
            for other in self
                .containers
                .iter()
                .filter(|it| container.after.contains(&it.host))
            {
                network.wait_until_healthy(other, servers.get_mut(&other.host))?;
            }
            let mut command = network.command(container, &container.command)?;
            if container.is_job {
                run_checked(&mut command, LONG_TIMEOUT)?;
            } else {
                let server = Server::of_command(command, container.host.clone())?;
                servers.insert(container.host.clone(), server);
            }
            started.push(container.host.clone());
        }
        Ok(servers)
    }

    /// The job runs again with each upgrade, and must not undo an administrator's change.
    fn repeat_job(&self, network: &Network<'_>) -> Result<()> {
        let job = self.containers.iter().find(|it| it.is_job);
        let broker = self.containers.iter().find(|it| it.is("broker"));
        let (job, broker) = job.zip(broker).context("there is no job or no broker")?;
        let address = network.localize(broker, "127.0.0.1:8080")?;
        let path = "/admin/v2/namespaces/pulsar/system";
        let deleted = hulse_admin_compare::http::call(&address, "DELETE", path, "")?;
        ensure!(deleted.status == 204, "{path}: {}", deleted.body);
        run_checked(&mut network.command(job, &job.command)?, LONG_TIMEOUT)?;

        let mut list =
            Vec::from(["hulse", "metadata", "list", "/admin/policies/pulsar"].map(String::from));
        let is_store = |word: &&String| word.starts_with("--metadata-store=");
        list.extend(job.command.iter().find(is_store).cloned());
        let namespaces = run_checked(&mut network.command(job, &list)?, LONG_TIMEOUT)?;
        ensure!(namespaces.is_empty(), "the job has created {namespaces}");
        Ok(())
    }

    fn check(&self, network: &Network<'_>) -> Result<()> {
        let bookie = self.containers.iter().find(|it| it.is("bookie"));
        let bookie = bookie.context("there is no bookie")?;
        let exec = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            run_checked(
                &mut network.command(bookie, &words)?,
                Duration::from_secs(120),
            )
        };
        let status: Value =
            serde_json::from_str(&exec(&["hulse", "cluster", "status", "--json"])?)?;
        for (list, role) in [("bookies", "bookie"), ("brokers", "broker")] {
            let expected = self.containers.iter().filter(|it| it.is(role)).count();
            let found = status[list].as_array().map(Vec::len);
            ensure!(
                found == Some(expected),
                "expected {expected} {list}: {status}"
            );
        }
        // Several topics, so that lookups are redirected between the brokers.
        for (index, url) in self.service_urls.iter().cycle().take(6).enumerate() {
            let topic = format!("deployed-{index}");
            let consume = [
                "hulse", "consume", &topic, "-s", "s", "-p", "earliest", "-n", "1",
            ];
            exec(&["hulse", "produce", &topic, "-m", "hello", "--url", url])?;
            let output = exec(&[&consume[..], &["--url", url]].concat())?;
            ensure!(output == "hello\n", "{topic} returned {output:?}");
        }
        Ok(())
    }
}

impl Container {
    fn is(&self, subcommand: &str) -> bool {
        self.command.get(1).is_some_and(|word| word == subcommand)
    }
}

impl Network<'_> {
    /// Replaces the host names, ports and volumes in a container's text.
    fn localize(&self, container: &Container, text: &str) -> Result<String> {
        let mut text = text.to_owned();
        for mount in &container.mounts {
            text = text.replace(mount, "volume");
        }
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && !".-".contains(c);
        let mut local = String::new();
        for piece in text.split_inclusive(is_separator) {
            let word = piece.trim_end_matches(is_separator);
            let key = match word {
                "0.0.0.0" | "127.0.0.1" => &container.host,
                _ => word,
            };
            let replacement = self.names.get(key);
            let is_host = local.ends_with("://") && !word.is_empty();
            ensure!(
                replacement.is_some() || !is_host,
                "{text} names the unknown host {word}"
            );
            local.push_str(replacement.map_or(word, String::as_str));
            local.push_str(&piece[word.len()..]);
        }
        Ok(local)
    }

    fn command(&self, container: &Container, words: &[String]) -> Result<Command> {
        let (program, arguments) = words.split_first().context("an empty command")?;
        let mut command = match program.as_str() {
            "hulse" => Command::new(self.hulse),
            other => Command::new(other),
        };
        let directories = [
            self.hulse.parent().context("no directory")?.to_owned(),
            prepare::cache()?.join("etcd-server/usr/bin"),
        ];
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let path = directories
            .into_iter()
            .chain(std::env::split_paths(&inherited));
        command.env_clear().env("PATH", std::env::join_paths(path)?);
        for argument in arguments {
            command.arg(self.localize(container, argument)?);
        }
        for (key, value) in &container.environment {
            command.env(key, self.localize(container, value)?);
        }
        // A container has its own network. Here the default of all addresses must be narrowed.
        let key = match container.is("bookie") {
            true => "PULSAR_PREFIX_hulse.bindAddress",
            false => "PULSAR_PREFIX_bindAddress",
        };
        command.env(key, &self.names[&container.host]);
        // A bookie also has its own volume. Here it shares a disk, which may be nearly full.
        if container.is("bookie") {
            command.env("PULSAR_PREFIX_diskUsageThreshold", "0.999");
        }
        Ok(command)
    }

    fn wait_until_healthy(&self, container: &Container, server: Option<&mut Server>) -> Result<()> {
        let Some(server) = server else {
            return Ok(());
        };
        let address = |port: &str| self.localize(container, &format!("127.0.0.1:{port}"));
        let check = |probe: &Probe| -> Result<()> {
            match probe {
                Probe::Http(port, path) => {
                    let response =
                        hulse_admin_compare::http::call(&address(port)?, "GET", path, "")?;
                    ensure!(response.status == 200, "{path}: {}", response.body);
                }
                Probe::Tcp(port) => _ = TcpStream::connect(address(port)?)?,
                Probe::Command(words) => {
                    run_checked(&mut self.command(container, words)?, LONG_TIMEOUT)?;
                }
            }
            Ok(())
        };
        let result = eventually(|| match server.is_running() {
            true => container.probes.iter().try_for_each(check).map(|()| true),
            false => Ok(false),
        });
        let log = || format!("{} is not healthy:\n{}", container.host, server.log());
        ensure!(result.with_context(log)?, log());
        Ok(())
    }
}
