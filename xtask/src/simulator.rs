//! Runs power cut tests and seeded simulations.

use crate::report::Report;
use crate::workspace::Workspace;
use anyhow::{Result, bail};
use std::process::Command;

/// Cuts the power `count` times, and shows that each sync is needed.
pub fn power_cuts(workspace: &Workspace, count: u64, report: &mut Report) -> Result<()> {
    workspace.build_binaries()?;
    let count = count.to_string();
    report.step(&format!("{count} power cuts"), || {
        run_simulator(workspace, &["cuts", "--count", &count])
    });
    report.step("each sync is needed", || {
        run_simulator(workspace, &["syncs"])
    });
    Ok(())
}

/// What a seed simulates.
#[derive(Clone, Copy)]
pub enum Mode {
    /// One broker with its own disk.
    Standalone,
    /// Several brokers with modelled bookies and metadata.
    Cluster,
    /// Standalone brokers that replicate to each other.
    Regions,
}

impl Mode {
    fn command(self) -> &'static str {
        match self {
            Mode::Standalone => "run",
            Mode::Cluster => "cluster",
            Mode::Regions => "regions",
        }
    }

    fn stage(self) -> &'static str {
        match self {
            Mode::Standalone => "simulator",
            Mode::Cluster => "cluster simulator",
            Mode::Regions => "replication simulator",
        }
    }
}

/// The seeds to run and how to run them.
pub struct SeedRange {
    /// Number of seeds.
    pub seeds: u64,
    /// The first seed.
    pub from: u64,
    /// Number of threads.
    pub threads: u64,
    /// The progress file for resuming.
    pub state: Option<std::path::PathBuf>,
}

impl SeedRange {
    /// The first `seeds` seeds, on two threads.
    pub fn first(seeds: u64) -> SeedRange {
        SeedRange {
            seeds,
            from: 1,
            threads: 2,
            state: None,
        }
    }
}

/// Runs the simulator for a range of seeds.
pub fn run_seeds(
    workspace: &Workspace,
    mode: Mode,
    range: &SeedRange,
    report: &mut Report,
) -> Result<()> {
    workspace.build_binaries()?;
    let (seeds, from) = (range.seeds.to_string(), range.from.to_string());
    let threads = range.threads.to_string();
    let mut arguments = vec![mode.command(), "--seeds", &seeds, "--from", &from];
    arguments.extend(["--threads", &threads]);
    let state = range.state.as_ref().map(|path| path.to_string_lossy());
    if let Some(state) = &state {
        arguments.extend(["--state", state]);
    }
    report.step(&format!("{}, {seeds} seeds", mode.stage()), || {
        run_simulator(workspace, &arguments)
    });
    Ok(())
}

/// Runs the simulator for one seed.
pub fn seed(workspace: &Workspace, mode: Mode, seed: u64, report: &mut Report) -> Result<()> {
    workspace.build_binaries()?;
    let seed = seed.to_string();
    report.step(&format!("{}, seed {seed}", mode.stage()), || {
        run_simulator(workspace, &[mode.command(), "--seed", &seed])
    });
    Ok(())
}

/// Runs at the lowest priority, because tests with timeouts may run at the same time.
fn run_simulator(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    let status = Command::new("nice")
        .args(["-n", "19"])
        .arg(workspace.binary("hulse-simulator"))
        .args(arguments)
        .status()?;
    if !status.success() {
        bail!(
            "hulse-simulator {} exited with {status}",
            arguments.join(" ")
        );
    }
    Ok(())
}
