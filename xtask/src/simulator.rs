//! Runs the simulator.

use crate::report::Report;
use crate::run::{at_low_priority, run_shown};
use crate::workspace::Workspace;
use std::process::Command;

/// The simulator's package and program.
pub const PROGRAM: &str = "hulse-simulator";

/// The simulator cuts the power this often in each seed.
const CUTS_PER_SEED: u64 = 10;

/// A rare known violation that the long search must find by itself, which shows that it gets that far.
const EXPECTED: &str = "LostWithBookies";

/// Options of `cargo xtask sim`.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct Options {
    /// The simulator's arguments. Without a command they are those of `run`.
    #[arg(allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Passes the options on.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    let arguments = options.arguments.iter().map(String::as_str);
    let has_command = arguments
        .clone()
        .next()
        .is_some_and(|it| !it.starts_with('-'));
    let command = (!has_command).then_some("run");
    step(
        workspace,
        &Vec::from_iter(command.into_iter().chain(arguments)),
        report,
    );
}

/// Runs the first seeds.
pub fn search(workspace: &Workspace, seeds: u64, report: &mut Report) {
    step(workspace, &["run", "--seeds", &seeds.to_string()], report);
}

/// Runs the seeds of the long tier.
pub fn long_search(workspace: &Workspace, report: &mut Report) {
    let strict = [
        "run",
        "--seeds",
        "5000",
        "--coverage",
        "--min-held",
        "90",
        "--expect",
        EXPECTED,
    ];
    step(workspace, &strict, report);
    // Few of those seeds discard messages.
    for (first, switches) in [
        ("10000", "ttl,quotas,skip,seek-by-time"),
        ("20000", "subscription-deletion,topic-deletion"),
        ("30000", "namespace-deletion,termination"),
    ] {
        step(
            workspace,
            &["run", "--seeds", "500", "--from", first, "--with", switches],
            report,
        );
    }
}

/// Cuts the power `count` times. The long tier also shows that each sync is needed.
pub fn power_cuts(workspace: &Workspace, count: u64, long: bool, report: &mut Report) {
    let seeds = count.div_ceil(CUTS_PER_SEED).to_string();
    step(workspace, &["cuts", "--seeds", &seeds], report);
    if long {
        step(workspace, &["syncs"], report);
    }
}

fn step(workspace: &Workspace, arguments: &[&str], report: &mut Report) {
    let name = format!("{PROGRAM} {}", arguments.join(" "));
    if !cfg!(target_os = "linux") {
        return report.skip(&name, "the simulator needs Linux");
    }
    report.step(&name, || {
        let mut command = Command::new(workspace.simulator()?);
        run_shown(&mut at_low_priority(command.args(arguments)))
    });
}
