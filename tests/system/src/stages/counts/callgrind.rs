//! Runs `hulse-replay` under callgrind, and reads the profile.

use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};

const COUNTED_FUNCTION: &str = "hulse_replay::meter::counted";

#[derive(Clone, Copy, Debug)]
pub struct Counts {
    pub instructions: f64,
    pub allocations: f64,
}

pub fn per_message(program: &Path, arguments: [&str; 2], profile: &Path) -> Result<Counts> {
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--quiet"]);
    command.arg(format!("--toggle-collect={COUNTED_FUNCTION}"));
    command.arg(format!("--callgrind-out-file={}", profile.display()));
    let output = run_checked(command.arg(program).args(arguments), LONG_TIMEOUT)?;
    let (messages, allocations) = output.trim().split_once(' ').context("no two numbers")?;
    let (messages, allocations): (f64, f64) = (messages.parse()?, allocations.parse()?);
    let profile = std::fs::read_to_string(profile)?;
    let total = profile
        .lines()
        .find_map(|line| line.strip_prefix("totals: "));
    let instructions: f64 = total.context("the profile has no total")?.parse()?;
    ensure!(
        instructions > 0.0,
        "callgrind has not seen {COUNTED_FUNCTION} run"
    );
    Ok(Counts {
        instructions: instructions / messages,
        allocations: allocations / messages,
    })
}
