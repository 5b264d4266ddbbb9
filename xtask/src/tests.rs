//! `cargo xtask test`: all test stages, cheapest first.

use crate::report::Report;
use crate::run::run_cargo;
use crate::workspace::Workspace;
use crate::{check, client_compat, prefetch, pulsar_compare, readme, simulator, strace};
use anyhow::Result;

/// Power cuts in a run on CI.
const CUTS: u64 = 20_000;
/// Simulator seeds in a run on CI.
const SEEDS: u64 = 2000;
/// Kills under load in a run on CI.
const KILLS: u32 = 200;

/// Runs all stages.
pub fn all(workspace: &Workspace, report: &mut Report) -> Result<()> {
    prefetch::while_fetching(workspace, || check::all(workspace, report));
    report.step("cargo test", || {
        run_cargo(
            workspace,
            &["test", "--locked", "--workspace", "--no-fail-fast"],
            &[],
        )
    });
    simulator::power_cuts(workspace, CUTS, report)?;
    simulator::run_seeds(workspace, &simulator::SeedRange::first(SEEDS), report)?;
    strace::receipts_after_syncs(workspace, report)?;
    client_compat::run(workspace, &[], false, report)?;
    pulsar_compare::run(workspace, pulsar_compare::Options::default(), report)?;
    client_compat::kills(workspace, KILLS, 1, report)?;
    readme::tour(workspace, report)
}
