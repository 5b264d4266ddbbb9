//! Decides when faults hit: at random times, in the middle of an operator's requests, and just as a
//! server gets data.

use super::{Length, inject};
use crate::deployment::{Machine, Role, Site};
use crate::dice;
use crate::switches::{Kind, Switch};
use crate::world::{Activity, Phase, World};
use hulse_sim_os::network;
use std::time::Duration;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::{Instant, sleep_until};

/// How long a brief fault waits for data to reach its victim, before it chooses another.
const PATIENCE: Duration = Duration::from_millis(100);

/// About the time that a server needs to store an entry and to answer.
const REQUEST_MICROS: usize = 800;

/// Starts a task for each fault.
pub fn start(world: &'static World) {
    for fault in switched_on(world) {
        spawn_local(repeat(world, fault));
    }
}

/// Often lets a fault hit within the next milliseconds.
pub fn provoke(world: &'static World, site: usize) {
    let faults = switched_on(world);
    if world.phase() == Phase::Faults && !faults.is_empty() && dice::one_in(2) {
        let busy = world.busy(Activity::Disturbance, "a provoked fault");
        spawn_local(async move {
            dice::pause(dice::pick(&[2, 10, 40])).await;
            inject_long(world, &world.sites[site], dice::pick(&faults)).await;
            drop(busy);
        });
    }
}

fn switched_on(world: &World) -> Vec<Switch> {
    let switches = world.plan.switches.iter().copied();
    Vec::from_iter(switches.filter(|switch| switch.kind() == Kind::Fault))
}

/// Injects a fault a few times at full length, and briefly in between.
async fn repeat(world: &'static World, fault: Switch) {
    let interval = world.plan.long_fault_pause_millis(fault);
    loop {
        let due = Instant::now() + dice::millis(interval);
        repeat_briefly(world, fault, due).await;
        sleep_until(due).await;
        if world.phase() != Phase::Faults {
            return;
        }
        inject_long(world, choose_site(world), fault).await;
    }
}

async fn inject_long(world: &'static World, site: &'static Site, fault: Switch) {
    if let Some(victim) = choose_victim(site, fault) {
        inject(world, victim, fault, Length::Long).await;
    }
}

async fn repeat_briefly(world: &'static World, fault: Switch, until: Instant) {
    let Some(pause_millis) = brief_pause_millis(world, fault) else {
        return;
    };
    while world.phase() == Phase::Faults {
        let due = Instant::now() + dice::millis(pause_millis);
        if due >= until {
            return;
        }
        sleep_until(due).await;
        if let Some(victim) = choose_victim(choose_site(world), fault)
            && wait_for_request(victim).await
            && world.phase() == Phase::Faults
            // The end of a brief fault would also end a provoked one of its kind.
            && !world.activities(Activity::Disturbance).contains(&fault.to_string())
        {
            inject(world, victim, fault, Length::Brief).await;
        }
    }
}

/// The longest pause between two brief faults of a kind, if the run has any. It leaves clients the
/// time to recover and to get work done.
fn brief_pause_millis(world: &World, fault: Switch) -> Option<usize> {
    let factor = match fault {
        // These show only over seconds.
        Switch::HalfOpenConnections
        | Switch::PartialWrites
        | Switch::Latency
        | Switch::SlowLink
        | Switch::MachineLosses
        | Switch::BitFlips => return None,
        Switch::BrokerKills | Switch::BookieKills | Switch::PowerCuts => 20,
        Switch::ConnectionResets | Switch::StaleHostNames | Switch::FullDisks => 5,
        _ => 1,
    };
    Some(factor * world.plan.brief_fault_pause_millis()?)
}

/// Returns true while a server works on data that has just reached it, or false if none comes.
async fn wait_for_request(server: &Machine) -> bool {
    let host = server.host();
    let progress = Duration::from_micros(dice::below(REQUEST_MICROS) as u64);
    // The timers of tokio count whole milliseconds, in which a request is over.
    let waiting = spawn_blocking(move || {
        let has_data = network::wait_for_data(host, PATIENCE);
        std::thread::sleep(progress);
        has_data
    });
    waiting.await.expect("a panic ends the run")
}

/// The first site has the most subscriptions, and gets the most faults.
fn choose_site(world: &World) -> &Site {
    if dice::one_in(2) {
        &world.sites[0]
    } else {
        &world.sites[dice::below(world.sites.len())]
    }
}

/// Returns `None` if the fault needs a cluster, and the site is none.
fn choose_victim(site: &Site, fault: Switch) -> Option<&Machine> {
    if fault.needs() == Some(Switch::Cluster) && site.metadata.is_none() {
        return None;
    }
    let candidates = match fault {
        Switch::HalfOpenConnections
        | Switch::SlowLink
        | Switch::BrokerKills
        | Switch::BrokerPauses => site.all(Role::Broker),
        Switch::BookieKills
        | Switch::UnreachableBookies
        | Switch::StaleHostNames
        | Switch::MachineLosses => site.all(Role::Bookie),
        Switch::DiskStalls | Switch::FullDisks | Switch::BitFlips => super::with_disks(site),
        _ => Vec::from_iter(&site.machines),
    };
    Some(dice::pick(&candidates))
}
