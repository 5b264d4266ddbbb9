//! The test stages, benchmarks and other tasks that start servers. Read [`stages`] or [`mod@bench`]
//! first.
//!
//! `cargo xtask` calls this program with its own command line, and prints the summary.

mod bench;
mod local_cluster;
mod stages;
mod support;
mod training;
mod transcripts;

use anyhow::{Context, Result, bail};
use clap::Parser;
use xtask::cli::{Arguments, Generate, Selection, Task};
use xtask::report::Report;
use xtask::system::{PACKAGE, REPORT_VARIABLE};
use xtask::workspace::Workspace;

fn main() -> Result<()> {
    let file = std::env::var_os(REPORT_VARIABLE).context("run this through `cargo xtask`")?;
    let mut report = Report::default();
    if let Err(error) = run(&Arguments::of_process(), &mut report) {
        report.fail(PACKAGE, &format!("{error:#}"));
    }
    Ok(report.save(file.as_ref())?)
}

fn run(arguments: &Arguments, report: &mut Report) -> Result<()> {
    let workspace = &Workspace::find(arguments)?;
    match &arguments.task {
        Task::Test { words } => {
            stages::run(workspace, &Selection::new(words, arguments)?, report);
            Ok(())
        }
        Task::Bench { words } => bench::run(workspace, &Parser::parse_from(words), report),
        Task::Cluster { options } => local_cluster::run(workspace, &Parser::parse_from(options)),
        Task::Train => training::run(workspace),
        Task::Generate {
            what: Some(Generate::Transcripts { client, scenarios }),
        } => transcripts::record(workspace, client, scenarios),
        _ => bail!("this task starts no server"),
    }
}

#[cfg(test)]
mod tests;
