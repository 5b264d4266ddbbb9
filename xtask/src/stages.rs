//! `cargo xtask test`: all test stages, cheapest first, in a short and a long tier.

use crate::report::Report;
use crate::run::run_cargo;
use crate::workspace::Workspace;
use crate::{
    authorization, check, check_client, client_compat, client_test, cluster, console, deploy, dist,
    lessons, mutants, nats, offload, prepare, pulsar_compare, readme, replication, security,
    simulator, strace,
};
use anyhow::{Result, anyhow};
use std::time::Instant;

/// The repetitions of a test run.
pub struct Tier {
    /// Simulated power cuts.
    cuts: u64,
    /// Simulator seeds.
    seeds: u64,
    /// Simulator seeds with a cluster.
    cluster_seeds: u64,
    /// Simulator seeds with geo-replication.
    region_seeds: u64,
    /// Seeds of each simulation of `hulse-client`'s staging.
    staging_seeds: &'static str,
    /// Kills under load.
    kills: u32,
    /// Faults under load in a cluster, on each metadata store.
    cluster_faults: u32,
    /// Whether all clients run against the cluster, not only Java's.
    all_clients_on_cluster: bool,
    /// Whether to check Apache Pulsar's recorded authorization outcomes, which needs another Pulsar.
    authorization_of_pulsar: bool,
    /// Whether to run the stages that compile the workspace once more.
    rebuilds: bool,
}

/// The tier that CI runs.
pub const SHORT: Tier = Tier {
    cuts: 2000,
    seeds: 150,
    cluster_seeds: 50,
    region_seeds: 50,
    staging_seeds: "2",
    kills: 30,
    cluster_faults: cluster::EACH_FAULT_ONCE,
    all_clients_on_cluster: false,
    authorization_of_pulsar: false,
    rebuilds: false,
};

/// The tier to run before a release.
pub const LONG: Tier = Tier {
    cuts: 20_000,
    seeds: 2000,
    cluster_seeds: 1000,
    region_seeds: 1000,
    staging_seeds: "100",
    kills: 200,
    cluster_faults: 200,
    all_clients_on_cluster: true,
    authorization_of_pulsar: true,
    rebuilds: true,
};

/// Runs all stages of a tier.
pub fn all(workspace: &Workspace, tier: &Tier, report: &mut Report) -> Result<()> {
    prepare::install_system_tools();
    let finished = prepare::in_background(workspace, || {
        check::all(workspace, report);
        let test = ["test", "--locked", "--workspace", "--no-fail-fast"];
        // The short tier's build includes clippy; see `run_cargo`.
        report.step("cargo test: build", || {
            let build = ["--no-run", "--all-targets"];
            run_cargo(workspace, &[&test[..], &build].concat(), &[])
        });
        let seeds = [("HULSE_STAGING_SEEDS", tier.staging_seeds)];
        report.step("cargo test", || run_cargo(workspace, &test, &seeds));
        Instant::now()
    });
    report.record_time("waiting for downloads", finished);
    workspace.build_binaries()?;
    // The simulator only computes. At its low priority it gets the time that the other stages wait.
    std::thread::scope(|scope| {
        let simulations = scope.spawn(|| simulate(workspace, tier));
        let result = with_real_processes(workspace, tier, report);
        let finished = Instant::now();
        let simulated = simulations.join();
        report.merge(simulated.map_err(|_| anyhow!("the simulations panicked"))??);
        report.record_time("waiting for the simulator", finished);
        result
    })?;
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
        check::lints(workspace, report);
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

fn simulate(workspace: &Workspace, tier: &Tier) -> Result<Report> {
    let mut report = Report::default();
    simulator::power_cuts(workspace, tier.cuts, &mut report)?;
    let seeds = simulator::SeedRange::first(tier.seeds);
    simulator::run_seeds(workspace, simulator::Mode::Standalone, &seeds, &mut report)?;
    let seeds = simulator::SeedRange::first(tier.cluster_seeds);
    simulator::run_seeds(workspace, simulator::Mode::Cluster, &seeds, &mut report)?;
    let seeds = simulator::SeedRange::first(tier.region_seeds);
    simulator::run_seeds(workspace, simulator::Mode::Regions, &seeds, &mut report)?;
    Ok(report)
}

fn with_real_processes(workspace: &Workspace, tier: &Tier, report: &mut Report) -> Result<()> {
    strace::receipts_after_syncs(workspace, report)?;
    client_compat::run(workspace, &[], false, report)?;
    check_client::run(
        workspace,
        &check_client::Options::of_tier(tier.rebuilds),
        report,
    )?;
    let options = pulsar_compare::Options::of_tier(tier.rebuilds);
    let pulsar = pulsar_compare::run(workspace, options, report)?;
    let options = client_test::Options::of_tier(tier.rebuilds, pulsar.as_ref());
    client_test::run(workspace, &options, report)?;
    let options = replication::Options::of_tier(tier.rebuilds, pulsar.as_ref());
    replication::run(workspace, &options, report)?;
    drop(pulsar);
    if tier.authorization_of_pulsar {
        authorization::run(workspace, &authorization::Options::default(), report);
    }
    security::run(
        workspace,
        &security::Options::of_tier(tier.rebuilds),
        report,
    )?;
    client_compat::kills(workspace, tier.kills, 1, report)?;
    readme::tour(workspace, None, &[], report)?;
    lessons::run(workspace, &lessons::Options::default(), report)?;
    console::run(workspace, &console::Options::default(), report);
    let options = nats::Options {
        long: tier.rebuilds,
        ..Default::default()
    };
    // The recovery tests mostly wait for sessions to expire.
    std::thread::scope(|scope| {
        let recovery = scope.spawn(|| {
            let options = cluster::recovery::Options::of_tier(tier.rebuilds);
            let mut report = Report::default();
            cluster::recovery::run(workspace, &options, &mut report).map(|()| report)
        });
        nats::run(workspace, &options, report)?;
        offload::tests::run(workspace, &offload::tests::Options::default(), report)?;
        deploy::run(workspace, &deploy::Options::default(), report)?;
        let recovered = recovery.join();
        report.merge(recovered.map_err(|_| anyhow!("the recovery tests panicked"))??);
        anyhow::Ok(())
    })?;
    if tier.rebuilds {
        cluster::newer_etcd::run(workspace, report);
        cluster::upgrade::run(workspace, &cluster::upgrade::Options::default(), report)?;
        let options = cluster::tests::Options::faults_on_mixed_bookies();
        cluster::tests::run(workspace, &options, report)?;
    }
    let options =
        cluster::tests::Options::of_tier(tier.cluster_faults, tier.all_clients_on_cluster);
    cluster::tests::run(workspace, &options, report)
}
