//! The rounds of the fault test in which an operator acts on Hulse's bookies and etcd. None of them
//! may lose a message, so a restore of the metadata store is left to `operators`.

use super::faults::LONG_OUTAGE;
use crate::support::cluster::{Cluster, service_url, set_no_space_alarm};
use crate::support::{disks, eventually};
use anyhow::{Context, Result, ensure};
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};

/// What an operator does, or fails to prevent.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    SwapAddresses,
    RollBackBookie,
    FlipBit,
    FillBookie,
    FillMetadataStore,
    StartInAnyOrder,
}

/// All of them.
pub const ACTIONS: [Action; 6] = [
    Action::SwapAddresses,
    Action::RollBackBookie,
    Action::FlipBit,
    Action::FillBookie,
    Action::FillMetadataStore,
    Action::StartInAnyOrder,
];

/// Carries out an action and its repair. `below` returns a random number, and `progress` waits until
/// messages flow.
pub fn run(
    cluster: &mut Cluster,
    action: Action,
    below: &mut dyn FnMut(usize) -> usize,
    progress: &mut dyn FnMut() -> Result<String>,
) -> Result<()> {
    let count = cluster.bookies.len();
    let bookie = below(count);
    match action {
        Action::SwapAddresses => swap(cluster, [bookie, (bookie + 1 + below(count - 1)) % count])?,
        Action::RollBackBookie => {
            disks::back_up(&cluster.bookies[bookie])?;
            progress()?;
            disks::roll_back(&mut cluster.bookies[bookie])?;
            cluster.bookies[bookie].restart()?;
            progress()?;
            eventually(|| {
                let status = run_command(cluster, &["status"])?;
                ensure!(!status.contains("rebuilding"), "{status}");
                Ok(())
            })?;
        }
        Action::FlipBit => flip_bit(cluster, &format!("<rotten {}>", below(usize::MAX)))?,
        Action::FillBookie => {
            for (quota, state) in [(1, "the disk is full"), (0, "problems: 0")] {
                cluster.bookies[bookie].set(&format!("hulse.diskSpaceMb={quota}"));
                cluster.bookies[bookie].terminate()?;
                cluster.bookies[bookie].restart()?;
                progress()?;
                eventually(|| {
                    let status = run_command(cluster, &["status"])?;
                    ensure!(status.contains(state), "{status}");
                    Ok(())
                })?;
            }
        }
        Action::FillMetadataStore => {
            set_no_space_alarm(&cluster.metadata, true)?;
            std::thread::sleep(LONG_OUTAGE);
            set_no_space_alarm(&cluster.metadata, false)?;
        }
        Action::StartInAnyOrder => {
            let brokers = cluster.brokers.iter_mut().map(|broker| &mut broker.server);
            let others = cluster
                .bookies
                .iter_mut()
                .chain(&mut cluster.metadata.servers);
            let mut stopped: Vec<_> = brokers.chain(others).collect();
            stopped.iter_mut().try_for_each(|server| server.kill())?;
            let mut started = Vec::new();
            while !stopped.is_empty() {
                let server = stopped.swap_remove(below(stopped.len()));
                server.spawn_again()?;
                started.push(server);
            }
            started
                .into_iter()
                .try_for_each(|it| it.wait_until_ready())?;
        }
    }
    Ok(())
}

/// Kills two bookies, and starts each with its id and its disk at the other's address.
fn swap(cluster: &mut Cluster, pair: [usize; 2]) -> Result<()> {
    let [one, other] = pair.map(|it| cluster.bookies[it].directory().join("data"));
    pair.iter().try_for_each(|it| cluster.bookies[*it].kill())?;
    let aside = one.with_extension("aside");
    for (from, to) in [(&one, &aside), (&other, &one), (&aside, &other)] {
        std::fs::rename(from, to)?;
    }
    for (bookie, data) in pair.into_iter().zip([one, other]) {
        let cookie = std::fs::read_to_string(data.join("COOKIE"))?;
        let id = cookie.split('"').nth(1).context("the cookie has no id")?;
        cluster.bookies[bookie].set(&format!("bookieId={id}"));
        cluster.bookies[bookie].spawn_again()?;
    }
    (pair.iter()).try_for_each(|it| cluster.bookies[*it].wait_until_ready())
}

/// Damages one copy of a message of its own, and has all ledgers checked and repaired under load.
fn flip_bit(cluster: &mut Cluster, text: &str) -> Result<()> {
    let mut produce = Command::new(&cluster.hulse);
    produce.args(["produce", "public/striped/rotten", "-m", text]);
    run_checked(
        produce.args(["--url", &service_url(&cluster.brokers)]),
        LONG_TIMEOUT,
    )?;
    let mut bookies = cluster.bookies.iter();
    let has_flipped = bookies.any(|bookie| disks::flip_bit(bookie, text).unwrap_or(false));
    ensure!(has_flipped, "no bookie has {text}");
    run_command(cluster, &["check", "--repair", "--rate", "0"]).map(drop)
}

fn run_command(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(&cluster.hulse);
    command.arg("cluster").args(arguments);
    command.args(["--metadata-store", cluster.metadata.url()]);
    run_checked(command.env_remove("PULSAR_BOOKKEEPER_CONF"), LONG_TIMEOUT)
}
