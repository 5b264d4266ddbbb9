//! Power cuts and the city, from the release build.

use crate::place::Place;
use crate::report::Report;
use crate::run::cargo_shown;
use anyhow::{Result, bail};
use std::process::Command;

/// Builds the simulator and the broker.
pub fn build(place: &Place) -> Result<()> {
    cargo_shown(
        place,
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
pub fn cuts(place: &Place, count: u64, report: &mut Report) -> Result<()> {
    build(place)?;
    let count = count.to_string();
    report.step(&format!("{count} power cuts"), || {
        city_program(place, &["cuts", "--count", &count])
    });
    report.step("each sync is needed", || city_program(place, &["syncs"]));
    Ok(())
}

/// Which seeds, and how.
pub struct Range {
    /// How many.
    pub seeds: u64,
    /// The first.
    pub from: u64,
    /// Threads.
    pub threads: u64,
    /// Where it is written down how far the run has come.
    pub state: Option<std::path::PathBuf>,
}

impl Range {
    /// So many from the first, on all processors.
    pub fn first(seeds: u64) -> Range {
        Range {
            seeds,
            from: 1,
            threads: 2,
            state: None,
        }
    }
}

/// Runs the city from many seeds.
pub fn city(place: &Place, range: &Range, report: &mut Report) -> Result<()> {
    build(place)?;
    let (seeds, from) = (range.seeds.to_string(), range.from.to_string());
    let threads = range.threads.to_string();
    let mut arguments = vec!["run", "--seeds", &seeds, "--from", &from];
    arguments.extend(["--threads", &threads]);
    let state = range.state.as_ref().map(|path| path.to_string_lossy());
    if let Some(state) = &state {
        arguments.extend(["--state", state]);
    }
    report.step(&format!("city, {seeds} seeds"), || {
        city_program(place, &arguments)
    });
    Ok(())
}

/// Runs the city from one seed.
pub fn seed(place: &Place, seed: u64, report: &mut Report) -> Result<()> {
    build(place)?;
    let seed = seed.to_string();
    report.step(&format!("city, seed {seed}"), || {
        city_program(place, &["run", "--seed", &seed])
    });
    Ok(())
}

fn city_program(place: &Place, arguments: &[&str]) -> Result<()> {
    let status = Command::new(place.release("hulse-simulator"))
        .args(arguments)
        .status()?;
    if !status.success() {
        bail!("city {} ended with {status}", arguments.join(" "));
    }
    Ok(())
}
