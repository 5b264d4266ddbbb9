//! `cargo xtask replication-test`: geo-replication with Apache Pulsar and with a cluster.
//!
//! The scenarios are the ignored tests in `app/hulse/tests/process/replication.rs`.

pub mod bench;
mod delay_proxy;

use crate::pulsar::{self, Endpoints, Pulsar};
use crate::report::Report;
use crate::run::run_cargo;
use crate::workspace::Workspace;
use anyhow::Result;

/// The options of `cargo xtask replication-test`.
#[derive(clap::Args, Default)]
pub struct Options {
    /// Also kills Apache Pulsar, and moves bundles in a cluster.
    #[arg(long)]
    long: bool,
    /// Use this running Pulsar standalone instead of starting one.
    #[arg(long, num_args = 2, value_names = ["SERVICE_URL", "WEB_URL"])]
    reference: Vec<String>,
}

impl Options {
    /// The options of a test tier, which may have a running Pulsar.
    pub fn of_tier(long: bool, pulsar: Option<&Pulsar>) -> Options {
        let reference = pulsar.map(|pulsar| vec![pulsar.url.clone(), pulsar.web.clone()]);
        let reference = reference.unwrap_or_default();
        Options { long, reference }
    }
}

/// Runs the scenarios.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if !pulsar::can_run("replication with Apache Pulsar", report) {
        return Ok(());
    }
    let (started, pulsar) = match &options.reference[..] {
        [url, web] => (None, Endpoints::new(url, web)),
        _ => {
            let started = Pulsar::start(workspace, &[])?;
            let endpoints = Endpoints::new(&started.url, &started.web);
            (Some(started), endpoints)
        }
    };
    report.step("replication with Apache Pulsar", || {
        let environment = [
            ("HULSE_TEST_SERVICE_URL", &pulsar.url[..]),
            ("HULSE_TEST_ADMIN_URL", &pulsar.web),
        ];
        // These tests mostly wait.
        run_tests(workspace, "replication::apache_", "6", &environment)
    });
    drop(started);
    if options.long {
        report.step("replication with a killed Pulsar and a cluster", || {
            run_tests(workspace, "replication::long_", "1", &[])
        });
    }
    Ok(())
}

fn run_tests(
    workspace: &Workspace,
    filter: &str,
    threads: &str,
    environment: &[(&str, &str)],
) -> Result<()> {
    // Selecting only the package would change features and compile everything again.
    let test = ["test", "--locked", "--workspace", "--test", "process"];
    let selection = ["--", "--ignored", filter, "--test-threads", threads];
    run_cargo(workspace, &[test, selection].concat(), environment)
}
