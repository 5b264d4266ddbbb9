//! `cargo xtask test replication`: geo-replication with Apache Pulsar and with a cluster.
//!
//! The scenarios are the ignored tests in `app/hulse/tests/it/process/replication.rs`.

use crate::support::pulsar::{self, SharedPulsar};
use anyhow::Result;
use xtask::artifacts::Tests;
use xtask::report::Report;
use xtask::workspace::Workspace;

/// Options of `cargo xtask test replication`.
///
/// `--long` also kills Apache Pulsar, and moves bundles in a cluster.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,

    /// Use this running Pulsar standalone instead of starting one.
    #[arg(long, num_args = 2, value_names = ["SERVICE_URL", "WEB_URL"])]
    reference: Vec<String>,
}

/// Runs the scenarios.
pub fn run(
    workspace: &Workspace,
    options: &Options,
    shared: &mut SharedPulsar,
    report: &mut Report,
) -> Result<()> {
    if !pulsar::can_run("replication with Apache Pulsar", report) {
        return Ok(());
    }
    let pulsar = shared.endpoints(workspace, &options.reference)?;
    report.step("replication with Apache Pulsar", || {
        let environment = [
            ("HULSE_TEST_SERVICE_URL", &pulsar.url[..]),
            ("HULSE_TEST_ADMIN_URL", &pulsar.web),
        ];
        // These tests mostly wait.
        run_tests(workspace, "replication::apache_", "6", &environment)
    });
    if options.long {
        // These tests start their own servers.
        drop(std::mem::take(shared));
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
    workspace.test_build()?.run(&Tests {
        beside: &[],
        packages: &["hulse"],
        module: "process::",
        filters: &[filter],
        options: &["--ignored", "--test-threads", threads],
        environment,
    })
}
