//! `cargo xtask test`: all test stages, cheapest first, in a short and a long tier.

use crate::report::Report;
use crate::run::run_cargo;
use crate::workspace::Workspace;
use crate::{
    check, client_compat, dist, mutants, prepare, pulsar_compare, readme, simulator, strace,
};
use anyhow::Result;
use std::time::Instant;

/// The repetitions of a test run.
pub struct Tier {
    /// Simulated power cuts.
    cuts: u64,
    /// Simulator seeds.
    seeds: u64,
    /// Kills under load.
    kills: u32,
    /// Whether to run the stages that compile the workspace once more.
    rebuilds: bool,
}

/// The tier that CI runs.
pub const SHORT: Tier = Tier {
    cuts: 4000,
    seeds: 300,
    kills: 30,
    rebuilds: false,
};

/// The tier to run before a release.
pub const LONG: Tier = Tier {
    cuts: 20_000,
    seeds: 2000,
    kills: 200,
    rebuilds: true,
};

/// Runs all stages of a tier.
pub fn all(workspace: &Workspace, tier: &Tier, report: &mut Report) -> Result<()> {
    prepare::install_system_tools();
    let finished = prepare::in_background(workspace, || {
        check::all(workspace, report);
        let test = ["test", "--locked", "--workspace", "--no-fail-fast"];
        report.step("cargo test: build", || {
            run_cargo(workspace, &[&test[..], &["--no-run"]].concat(), &[])
        });
        report.step("cargo test", || run_cargo(workspace, &test, &[]));
        Instant::now()
    });
    report.record_time("waiting for downloads", finished);
    simulator::power_cuts(workspace, tier.cuts, report)?;
    simulator::run_seeds(workspace, &simulator::SeedRange::first(tier.seeds), report)?;
    strace::receipts_after_syncs(workspace, report)?;
    client_compat::run(workspace, &[], false, report)?;
    pulsar_compare::run(workspace, pulsar_compare::Options::default(), report)?;
    client_compat::kills(workspace, tier.kills, 1, report)?;
    readme::tour(workspace, report)?;
    let started = Instant::now();
    let packages = dist::build(
        workspace,
        (!tier.rebuilds).then(|| workspace.binary("hulse")),
    );
    report.record_time("dist", started);
    match packages {
        Ok(packages) => dist::verify::all(&packages, report),
        Err(error) => report.fail("dist", &format!("{error:#}")),
    }
    if tier.rebuilds {
        report.step("cargo install --git", || {
            dist::verify::cargo_install(workspace)
        });
        report.step("every packaged crate builds", || {
            check::package(workspace, &[])
        });
        let started = Instant::now();
        mutants::run(workspace, &[], false, report)?;
        report.record_time("mutants", started);
    }
    Ok(())
}
