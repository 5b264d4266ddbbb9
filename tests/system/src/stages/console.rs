//! `cargo xtask console-test` and `console-bench`: run the scripts in `server/console/test`, which
//! start their own brokers and drive the console in headless Chromium.

use crate::report::Report;
use crate::run::{LONG_TIMEOUT, is_installed, run_captured, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Options of `cargo xtask console-test`.
#[derive(clap::Args, Default)]
pub struct Options {
    /// Use this binary instead of a release build.
    #[arg(long)]
    pub hulse: Option<PathBuf>,
    /// Writes a screenshot of every page to this directory.
    #[arg(long, value_name = "DIRECTORY")]
    pub screenshots: Option<PathBuf>,
}

/// Options of `cargo xtask console-bench`.
#[derive(clap::Args)]
pub struct BenchOptions {
    /// Use this binary instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
    /// A build without the console, whose idle memory is measured too.
    #[arg(long, value_name = "BINARY")]
    baseline: Option<PathBuf>,
    /// The number of topics with which the topic list is timed; 0 skips that.
    #[arg(long, default_value_t = 100_000)]
    topics: u32,
}

/// Runs the type checker and eslint.
pub fn lint(workspace: &Workspace, report: &mut Report) {
    const NAME: &str = "tsc and eslint on the console";
    if has_programs(NAME, &["node", "npm"], report) {
        report.step(NAME, || {
            let mut npm = command(workspace, "npm")?;
            run_shown(npm.args(["run", "--silent", "lint"]))
        });
    }
}

/// Tests the console on standalone brokers.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    const NAME: &str = "the console in Chromium";
    if has_programs(NAME, &["node", "npm", "chromium"], report) {
        report.step(NAME, || {
            let hulse = workspace.hulse(options.hulse.as_deref())?;
            let mut node = command(workspace, "node")?;
            node.env("HULSE", std::path::absolute(hulse)?);
            if let Some(directory) = &options.screenshots {
                node.env("SCREENSHOTS", std::path::absolute(directory)?);
            }
            run_shown(node.args(["--test-reporter=spec", "test/standalone.js"]))
        });
    }
}

/// Tests the console on a running cluster without authentication.
pub fn run_on_cluster(workspace: &Workspace, web_urls: &[&str], report: &mut Report) {
    const NAME: &str = "the console on a cluster";
    if has_programs(NAME, &["node", "npm", "chromium"], report) {
        report.step(NAME, || {
            let mut node = command(workspace, "node")?;
            node.env("BROKERS", web_urls.join(" "));
            run_shown(node.args(["--test-reporter=spec", "test/cluster.js"]))
        });
    }
}

/// Measures the idle broker's memory and the topic list.
pub fn measure(workspace: &Workspace, options: &BenchOptions) -> Result<()> {
    let hulse = workspace.hulse(options.hulse.as_deref())?;
    let mut node = command(workspace, "node")?;
    node.env("HULSE", std::path::absolute(hulse)?);
    node.env("TOPICS", options.topics.to_string());
    if let Some(baseline) = &options.baseline {
        node.env("BASELINE", std::path::absolute(baseline)?);
    }
    run_shown(node.arg("test/bench.js"))
}

fn has_programs(step: &str, programs: &[&str], report: &mut Report) -> bool {
    let missing = programs.iter().find(|program| !is_installed(program));
    if let Some(program) = missing {
        report.skip(step, &format!("{program} is not on the PATH"));
    }
    missing.is_none()
}

fn run_shown(command: &mut Command) -> Result<()> {
    let outcome = run_captured(command, LONG_TIMEOUT)?;
    print!("{}", outcome.output);
    ensure!(outcome.success, "see the output above. {}", outcome.errors);
    Ok(())
}

/// A command in the console's directory, where the pinned packages have been installed.
fn command(workspace: &Workspace, program: &str) -> Result<Command> {
    // Stages run on several threads.
    static INSTALLING: Mutex<()> = Mutex::new(());
    let _guard = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = workspace.root.join("server/console");
    let lock = std::fs::read_to_string(directory.join("package-lock.json"))?;
    let done = directory.join("node_modules/.complete");
    if std::fs::read_to_string(&done).ok().as_ref() != Some(&lock) {
        let mut npm = Command::new("npm");
        npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]);
        run_checked(npm.current_dir(&directory), LONG_TIMEOUT)
            .context("the console's test tools could not be installed with npm")?;
        std::fs::write(done, lock)?;
    }
    let mut command = Command::new(program);
    command.current_dir(directory);
    Ok(command)
}
