//! `cargo xtask test kills`: `Kills.java` kills its broker under load and checks what it receives.

use super::guests::record_outcome;
use anyhow::Result;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use xtask::client_setup::java;
use xtask::report::Report;
use xtask::run::run_captured;
use xtask::workspace::Workspace;

/// Options of `cargo xtask test kills`.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,
    /// Number of kills [default: 30, or 200 with --long].
    #[arg(long)]
    count: Option<u32>,
    /// Seed for the timing of the kills.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Kills the broker repeatedly under load.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let count = options.count.unwrap_or(if options.long { 200 } else { 30 });
    run_on(workspace, &workspace.hulse()?, count, options.seed, report);
    Ok(())
}

/// The same for any program that becomes a broker.
pub(super) fn run_on(
    workspace: &Workspace,
    hulse: &Path,
    count: u32,
    seed: u64,
    report: &mut Report,
) {
    let classpath = match java(workspace) {
        Ok(classpath) => classpath,
        Err(reason) => {
            report.skip("kills", &format!("{reason:#}"));
            return;
        }
    };
    println!("\n== {count} kills under load");
    let mut command = Command::new("java");
    command
        .args(["-cp", &classpath, "Kills"])
        .arg(hulse)
        .arg(workspace.root.join("guests/keys"));
    command.args([count.to_string(), seed.to_string()]);
    let outcome = run_captured(&mut command, Duration::from_secs(60 + u64::from(count) * 3));
    if let Ok(outcome) = &outcome {
        print!("{}", outcome.output);
    }
    record_outcome("java", outcome, report);
}
