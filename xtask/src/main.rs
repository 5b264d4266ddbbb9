//! `cargo xtask`; `--help` lists the tasks.
//!
//! A task reports what it skipped and why, and ends with a line `N passed, N failed, N skipped`.
//! With `CI=true` a skip is a failure.

use anyhow::Result;
use std::process::ExitCode;
use std::time::Instant;
use xtask::cli::{Arguments, Selection, Task};
use xtask::report::Report;
use xtask::workspace::Workspace;
use xtask::{check, dist, generate, simulator, stages, system};

fn main() -> ExitCode {
    let (started, mut report) = (Instant::now(), Report::default());
    if let Err(error) = run(&Arguments::of_process(), &mut report) {
        report.fail("xtask", &format!("{error:#}"));
    }
    report.record_time("total", started);
    report.finish()
}

fn run(arguments: &Arguments, report: &mut Report) -> Result<()> {
    let workspace = &Workspace::find(arguments)?;
    match &arguments.task {
        Task::Check => check::all(workspace, report),
        Task::Test { words } => stages::run(workspace, &Selection::new(words, arguments)?, report)?,
        Task::Sim(options) => simulator::run(workspace, options, report),
        Task::Generate { what: None } => generate::write(workspace, report),
        Task::Dist { target, plain } => dist::build_all(workspace, target.as_deref(), *plain)?,
        Task::Bench { .. }
        | Task::Train
        | Task::Cluster { .. }
        | Task::Generate { what: Some(_) } => system::run(workspace, report)?,
    }
    Ok(())
}
