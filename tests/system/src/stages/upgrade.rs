//! `cargo xtask test upgrade`: a rolling upgrade from each release with a cluster and back, under the load of
//! the fault test.

use super::cluster::{faults, transfers};
use crate::support::cluster::{Cluster, Store, initialize};
use crate::support::{admin, eventually, java, release};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Metadata, MetadataKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

const RELEASES: [&str; 3] = [
    release::FIRST_CLUSTER,
    release::FIRST_TRANSACTIONS,
    release::BEFORE_GENERATE,
];

const BOOKIE_SETTINGS: [&str; 3] = ["zkTimeout=4000", "gcWaitTime=2000", "hulse.segmentSizeMb=1"];

/// Options of `cargo xtask test upgrade`.
#[derive(clap::Args)]
pub struct Options {
    /// Only from this commit.
    #[arg(long, value_parser = RELEASES)]
    from: Option<String>,
    /// Use this binary instead of building that commit, by default the oldest, from the repository's history.
    #[arg(long)]
    released: Option<PathBuf>,
}

/// Runs the test.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let (new, driver) = (
        workspace.hulse()?,
        workspace.program("hulse-client-driver")?,
    );
    let only = options
        .from
        .as_deref()
        .or(options.released.as_ref().map(|_| RELEASES[0]));
    let is_selected = |commit: &&str| only.is_none_or(|it| it == *commit);
    for commit in RELEASES.into_iter().filter(is_selected) {
        let name = format!("a rolling upgrade from {commit} and back");
        let old = Store::Etcd
            .check_programs()
            .and_then(|()| match &options.released {
                Some(binary) => Ok(std::path::absolute(binary)?),
                None => release::program(workspace, commit, "hulse", false),
            });
        let driver = (commit != release::FIRST_CLUSTER).then_some(driver.as_path());
        match old {
            Err(reason) => report.skip(&name, &format!("{reason:#}")),
            Ok(old) => report.step(&name, || roll(workspace, &old, &new, driver)),
        }
    }
    Ok(())
}

/// With a `driver`, the load has transactions.
fn roll(workspace: &Workspace, old: &Path, new: &Path, driver: Option<&Path>) -> Result<()> {
    let (class_path, directory) = (java::build(workspace)?, workspace.scratch("upgrade")?);
    // Every process starts through this link, so a restart gives it the version of the moment.
    let link = directory.join("hulse");
    symlink(old, &link)?;
    let metadata = Metadata::start(MetadataKind::Etcd, 1)?;
    initialize(&link, &metadata)?;
    let bookies = metadata.start_hulse_bookies(&link, 4, &BOOKIE_SETTINGS)?;
    let mut cluster = Cluster::new(link.clone(), metadata, bookies);
    let transactions = driver.map(|_| "transactionCoordinatorEnabled=true");
    let settings = Vec::from_iter(faults::BROKER_SETTINGS.into_iter().chain(transactions));
    cluster.start_brokers(3, &settings)?;
    let mut client = faults::start_load(&cluster, &class_path)?;
    let mut load = driver
        .map(|it| transfers::start(&cluster, it))
        .transpose()?;
    let (bookies, brokers) = (0..4, 4..7);
    let bookies_first: Vec<usize> = bookies.clone().chain(brokers.clone()).collect();
    let brokers_first: Vec<usize> = brokers.chain(bookies).collect();
    let mut roll_all = || {
        for (binary, order) in [
            (new, &bookies_first),
            (old, &bookies_first),
            (new, &brokers_first),
        ] {
            std::fs::remove_file(&link)?;
            symlink(binary, &link)?;
            for &index in order {
                client.request("surge")?;
                let brokers = cluster.brokers.iter_mut().map(|broker| &mut broker.server);
                let server = cluster.bookies.iter_mut().chain(brokers).nth(index);
                let server = server.context("no such server")?;
                ensure!(
                    server.terminate()?,
                    "{} did not exit cleanly",
                    server.address()
                );
                client.request("progress")?;
                server.restart()?;
                admin::wait_until_joined(&cluster.brokers)?;
                load.as_mut().map(|it| it.request("progress")).transpose()?;
                println!(
                    "{}: server {index}: {}",
                    binary.display(),
                    client.request("check")?
                );
            }
        }
        println!("{}", client.request("finish")?);
        if let Some(load) = load.take() {
            println!("{}", transfers::finish(&cluster, load)?);
        }
        for arguments in [&["check", "--repair"][..], &["status"]] {
            let mut command = Command::new(new);
            command.arg("cluster").args(arguments);
            command.args(["--metadata-store", cluster.metadata.url()]);
            command.env_remove("PULSAR_BOOKKEEPER_CONF");
            eventually(|| {
                let output = run_checked(&mut command, LONG_TIMEOUT)?;
                ensure!(
                    output.contains("problems: 0") || arguments[0] == "check",
                    "{output}"
                );
                Ok(())
            })?;
        }
        anyhow::Ok(())
    };
    let result = roll_all();
    for (name, server) in cluster.servers() {
        let log = server.log();
        std::fs::write(directory.join(format!("{name}.log")), &log)?;
        // An upgrade must not pass for a restore.
        ensure!(
            !log.contains("a backup"),
            "see {name}.log in {}",
            directory.display()
        );
    }
    result.with_context(|| format!("the servers' logs are in {}", directory.display()))?;
    cluster.stop_brokers()
}
