//! `cargo xtask client-test`: tests `hulse-client` with real processes and both brokers.

pub mod bench;
mod boot_storm;
mod exchange;
mod external_project;
mod memory_limit;
mod plot;
pub mod programs;

use crate::broker::Broker;
use crate::pulsar::{self, Endpoints, Pulsar};
use crate::report::Report;
use crate::run::run_cargo;
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::PathBuf;

/// A part of the test.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Consumers start against a deep backlog under a memory limit.
    BootStorm,
    /// Messages go to and from the Java client, on both brokers.
    Java,
    /// The crate's feature tests run against Apache Pulsar.
    Features,
    /// A project elsewhere depends on the last commit by git URL and runs the README's example.
    ExternalProject,
}

/// The options of `cargo xtask client-test`.
#[derive(clap::Args, Default)]
pub struct Options {
    /// Only these parts.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Runs all parts, and the boot storm with 2 GiB and the `pulsar` crate. The default is the boot
    /// storm with 256 MiB and the Java client.
    #[arg(long)]
    long: bool,
    /// Limits memory with RLIMIT_DATA even if a child cgroup can be created.
    #[arg(long)]
    rlimit: bool,
    /// Writes the boot storm's plot to docs/client-boot-storm.svg.
    #[arg(long)]
    write: bool,
    /// Use this binary instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
    /// Use this running Pulsar standalone instead of starting one.
    #[arg(long, num_args = 2, value_names = ["SERVICE_URL", "WEB_URL"])]
    reference: Vec<String>,
}

impl Options {
    /// The options of a test tier, which may have a running Pulsar.
    pub fn of_tier(long: bool, pulsar: Option<&Pulsar>) -> Options {
        let reference = pulsar.map(|pulsar| vec![pulsar.url.clone(), pulsar.web.clone()]);
        Options {
            long,
            reference: reference.unwrap_or_default(),
            ..Options::default()
        }
    }

    fn includes(&self, part: Part) -> bool {
        match self.only.is_empty() {
            true => self.long || matches!(part, Part::BootStorm | Part::Java),
            false => self.only.contains(&part),
        }
    }
}

/// Runs the selected parts.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let binary = workspace.hulse(options.hulse.as_deref())?;
    let data = workspace.scratch("client-test")?;
    let broker = Broker::start(&binary, &data)?;
    let hulse = Endpoints::new(&broker.url, &broker.http);
    if options.includes(Part::BootStorm) {
        report.step("hulse-client: boot storm", || {
            boot_storm::run(workspace, &hulse, options)
        });
    }
    let needs_pulsar = options.includes(Part::Java) || options.includes(Part::Features);
    if needs_pulsar && pulsar::can_run("hulse-client: Java and Apache Pulsar", report) {
        with_both_brokers(workspace, &hulse, options, report)?;
    }
    if options.includes(Part::ExternalProject) {
        report.step("hulse-client: a project that depends on it by git", || {
            external_project::run(workspace, &hulse)
        });
    }
    drop(broker);
    Ok(std::fs::remove_dir_all(data)?)
}

fn with_both_brokers(
    workspace: &Workspace,
    hulse: &Endpoints,
    options: &Options,
    report: &mut Report,
) -> Result<()> {
    let started;
    let pulsar = match &options.reference[..] {
        [url, web] => Endpoints::new(url, web),
        _ => {
            started = Pulsar::start(workspace, &[])?;
            Endpoints::new(&started.url, &started.web)
        }
    };
    if options.includes(Part::Java) {
        report.step("hulse-client: messages to and from the Java client", || {
            exchange::run(workspace, &[("Hulse", hulse), ("Apache Pulsar", &pulsar)])
        });
    }
    if options.includes(Part::Features) {
        report.step("hulse-client: features against Apache Pulsar", || {
            let admin = format!("http://{}", pulsar.web);
            let environment = [
                ("HULSE_TEST_SERVICE_URL", &pulsar.url[..]),
                ("HULSE_TEST_ADMIN_URL", &admin),
            ];
            // Selecting only the package would change features and compile everything again.
            let test = ["test", "--locked", "--workspace", "--test", "client"];
            // The ignored test starts an Apache Pulsar that requires credentials. All mostly wait.
            let selection = ["--", "--include-ignored", "--test-threads", "6"];
            run_cargo(workspace, &[&test[..], &selection].concat(), &environment)
        });
    }
    Ok(())
}

/// Calls `/admin/v2/PATH`. A status other than 2xx is an error.
fn admin(broker: &Endpoints, method: &str, path: &str, body: &str) -> Result<Value> {
    let path = format!("/admin/v2/{path}");
    let response = hulse_admin_compare::http::call(&broker.web, method, &path, body)
        .with_context(|| format!("{method} {path}"))?;
    let (status, body) = (response.status, response.body);
    ensure!(status / 100 == 2, "{method} {path}: {status} {body}");
    Ok(serde_json::from_str(&body).unwrap_or_default())
}

/// Creates `persistent://public/default/NAME` with subscriptions and returns its full name.
fn create_topic(
    broker: &Endpoints,
    name: &str,
    partitions: u64,
    subscriptions: &[&str],
) -> Result<String> {
    let path = format!("persistent/public/default/{name}");
    let count = partitions.to_string();
    admin(broker, "PUT", &format!("{path}/partitions"), &count)?;
    for subscription in subscriptions {
        let path = format!("{path}/subscription/{subscription}");
        admin(broker, "PUT", &path, "")?;
    }
    Ok(format!("persistent://public/default/{name}"))
}
