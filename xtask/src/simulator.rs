//! Power cuts and the city, from the release build.

use crate::report::Report;
use crate::run::run_cargo;
use crate::workspace::Workspace;
use anyhow::{Result, bail};
use std::process::Command;

/// Builds the simulator and the broker.
pub fn build(workspace: &Workspace) -> Result<()> {
    run_cargo(
        workspace,
        &[
            "build",
            "--locked",
            "--release",
            "--package",
            "hulse",
            "--package",
            "hulse-simulator",
        ],
        &[],
    )
}

/// Cuts the power `count` times, and shows that each sync is needed.
pub fn power_cuts(workspace: &Workspace, count: u64, report: &mut Report) -> Result<()> {
    build(workspace)?;
    let count = count.to_string();
    report.step(&format!("{count} power cuts"), || {
        run_simulator(workspace, &["cuts", "--count", &count])
    });
    report.step("each sync is needed", || {
        run_simulator(workspace, &["syncs"])
    });
    Ok(())
}

/// Which seeds, and how.
pub struct SeedRange {
    /// How many.
    pub seeds: u64,
    /// The first.
    pub from: u64,
    /// Threads.
    pub threads: u64,
    /// Where it is written down how far the run has come.
    pub state: Option<std::path::PathBuf>,
}

impl SeedRange {
    /// So many from the first, on all processors.
    pub fn first(seeds: u64) -> SeedRange {
        SeedRange {
            seeds,
            from: 1,
            threads: 2,
            state: None,
        }
    }
}

/// Runs the city from many seeds.
pub fn run_seeds(workspace: &Workspace, range: &SeedRange, report: &mut Report) -> Result<()> {
    build(workspace)?;
    let (seeds, from) = (range.seeds.to_string(), range.from.to_string());
    let threads = range.threads.to_string();
    let mut arguments = vec!["run", "--seeds", &seeds, "--from", &from];
    arguments.extend(["--threads", &threads]);
    let state = range.state.as_ref().map(|path| path.to_string_lossy());
    if let Some(state) = &state {
        arguments.extend(["--state", state]);
    }
    report.step(&format!("city, {seeds} seeds"), || {
        run_simulator(workspace, &arguments)
    });
    Ok(())
}

/// Runs the city from one seed.
pub fn seed(workspace: &Workspace, seed: u64, report: &mut Report) -> Result<()> {
    build(workspace)?;
    let seed = seed.to_string();
    report.step(&format!("city, seed {seed}"), || {
        run_simulator(workspace, &["run", "--seed", &seed])
    });
    Ok(())
}

fn run_simulator(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let status = Command::new(workspace.release("hulse-simulator"))
        .args(arguments)
        .status()?;
    if !status.success() {
        bail!("city {} ended with {status}", arguments.join(" "));
    }
    Ok(())
}
