//! What each fault does. It ends by itself.

mod schedule;

pub use schedule::{provoke, start};

use crate::deployment::{
    BINARY_PORT, BUCKET_HOST, CLIENT_HOST, DISK_BYTES, KEEP_ALIVE_INTERVAL, Machine, Role, Site,
};
use crate::plan::CLOCK_OFFSET_MAX;
use crate::power_cuts::Cut;
use crate::switches::Switch;
use crate::world::{Activity, World};
use crate::{dice, operator, outcome};
use futures_util::future::join_all;
use hulse_io::Disk;
use hulse_reference_model::{Answer, Effect, Scope};
use hulse_sim_os::network::{self, Connection};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::sleep;

/// The outcome counts the requests that the stores have failed under these names.
pub const METADATA_TIMEOUTS: &str = "metadata timeouts";
pub const OBJECT_STORE_ERRORS: &str = "object store errors";

/// The longest brief fault.
const BRIEF_MILLIS: usize = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Length {
    /// It fails or reorders the requests under way, and is over before any timeout.
    Brief,
    /// It can outlast timeouts and metadata sessions.
    Long,
}

/// How a machine is lost.
#[derive(Clone, Copy, Debug)]
enum Loss {
    Power,
    Network,
    Freeze,
}

/// A fault of a store or of the whole network hits the victim among others.
async fn inject(world: &'static World, victim: &'static Machine, fault: Switch, length: Length) {
    let site = &world.sites[victim.site];
    let _busy = world.disturb(fault);
    let _period = site.disturbances.begin(fault);
    trace!(
        "fault {fault} in site {} ({length:?}, {})",
        site.number, victim.name
    );
    let hits_all = matches!(
        fault,
        Switch::PartialWrites
            | Switch::Latency
            | Switch::FullDisks
            | Switch::MetadataTimeouts
            | Switch::MetadataStalls
            | Switch::FullMetadataStore
            | Switch::ObjectStoreErrors
    );
    let logs = if hits_all {
        world.logs_in(victim.site)
    } else {
        world.logs_at(victim)
    };
    if cause(world, victim, fault, length).await.is_some() {
        for log in logs {
            outcome::exercised_on(log, fault);
        }
        outcome::count("faults");
        if length == Length::Brief {
            outcome::count("faults that were brief");
        }
    }
    trace!("fault {fault} in site {} is over", site.number);
}

/// Returns `None` if the fault has found nothing to hit.
async fn cause(
    world: &'static World,
    victim: &'static Machine,
    fault: Switch,
    length: Length,
) -> Option<()> {
    let site = &world.sites[victim.site];
    let session_millis = world.plan.session_timeout().as_millis() as usize;
    let duration = match length {
        Length::Brief => dice::millis(BRIEF_MILLIS),
        Length::Long => dice::millis(dice::pick(&[300, 1500, 2 * session_millis])),
    };
    let longer_by = |more: Duration| match length {
        Length::Brief => duration,
        Length::Long => duration + more,
    };
    match fault {
        Switch::ConnectionResets => {
            let all = Connection::all()
                .into_iter()
                .filter(|it| *it.server.ip() == victim.host());
            let count = all
                .filter(|_| !dice::one_in(3))
                .map(Connection::reset)
                .count();
            (count > 0).then_some(())?;
        }
        Switch::HalfOpenConnections => {
            let mut all = Connection::all();
            all.retain(|it| it.server.port() == BINARY_PORT && *it.server.ip() == victim.host());
            all.get(dice::below(all.len()))?.silence();
        }
        Switch::PartialWrites => {
            network::set_partial_writes(true);
            sleep(longer_by(Duration::from_secs(1))).await;
            network::set_partial_writes(false);
        }
        Switch::Latency => {
            network::set_jitter(dice::millis(80));
            sleep(longer_by(Duration::from_secs(1))).await;
            network::set_jitter(Duration::ZERO);
        }
        Switch::SlowLink => {
            let _delay = world.busy(Activity::Delay, fault);
            let peers = peers_of(victim.host());
            let peer = *peers.get(dice::below(peers.len()))?;
            let (outward, inward) = ((victim.host(), peer), (peer, victim.host()));
            let links = dice::pick(&[vec![outward], vec![inward], vec![outward, inward]]);
            if dice::one_in(4) {
                // An entry of a kilobyte takes more than two keep-alive intervals.
                slow_down(&links, 100, sleep(3 * KEEP_ALIVE_INTERVAL)).await;
            } else {
                let end = sleep(longer_by(Duration::from_secs(1)));
                slow_down(&links, dice::pick(&[2000, 10_000, 50_000]), end).await;
            }
        }
        Switch::NetworkPartitions => {
            let _delay = world.busy(Activity::Delay, fault);
            let hosts = world
                .machines()
                .map(Machine::host)
                .chain([CLIENT_HOST, BUCKET_HOST])
                .chain(world.has(Switch::Takeover).then(|| site.command_host()));
            let others = Vec::from_iter(hosts.filter(|it| *it != victim.host() && dice::one_in(2)));
            if others.is_empty() {
                return None;
            }
            partition(&[victim.host()], &others, sleep(duration)).await;
        }
        Switch::UnreachableBookies => {
            let _delay = world.busy(Activity::Delay, fault);
            let brokers = Vec::from_iter(site.all(Role::Broker).into_iter().map(Machine::host));
            partition(&[victim.host()], &brokers, sleep(duration)).await;
        }
        Switch::MetadataPartitions => {
            let hosts = ([victim.host()], [site.metadata.as_ref()?.host]);
            risk_leases(
                world,
                site,
                length,
                partition(&hosts.0, &hosts.1, sleep(duration)),
            )
            .await;
        }
        Switch::ClockJumps => {
            let limit = CLOCK_OFFSET_MAX.as_millis() as usize;
            hulse_sim_os::set_clock_offset(
                victim.host(),
                dice::below(2 * limit) as i64 - limit as i64,
            );
        }
        Switch::BrokerKills => crash(site, victim, false, length).await?,
        Switch::BookieKills if world.has(Switch::Racks) && dice::one_in(3) => {
            let racks = world.plan.racks();
            let rack = site
                .all(Role::Bookie)
                .into_iter()
                .skip(dice::below(racks))
                .step_by(racks);
            let outlasts_repairs = length == Length::Long && dice::one_in(2);
            let fail = async |bookie: &Machine| {
                crash(site, bookie, false, length).await?;
                if outlasts_repairs {
                    let _held = bookie.try_hold();
                    sleep(world.plan.session_timeout() + Duration::from_secs(6)).await;
                }
                Some(())
            };
            join_all(rack.map(&fail)).await.into_iter().max()??;
        }
        Switch::BookieKills => crash(site, victim, false, length).await?,
        Switch::PowerCuts => crash(site, victim, true, length).await?,
        Switch::MachineLosses => {
            lose_machine(world, site, victim, sleep(longer_by(dice::millis(6000)))).await?
        }
        Switch::BrokerPauses => {
            let (_held, process) = (victim.try_hold()?, victim.process()?);
            trace!("{} is paused", victim.name);
            process.set_paused(true);
            risk_leases(world, site, length, sleep(duration)).await;
            process.set_paused(false);
        }
        Switch::DiskStalls => {
            let _delay = world.busy(Activity::Delay, fault);
            let duration = match length {
                Length::Brief => duration,
                Length::Long => dice::millis(3000),
            };
            victim.stall_disk(duration);
            sleep(duration).await;
        }
        Switch::FullDisks => {
            let mut machines = with_disks(site);
            let spared = dice::below(2 * machines.len() + 1);
            machines.retain(|it| {
                site.machines
                    .get(spared)
                    .is_none_or(|spared| spared.name != it.name)
            });
            if machines.is_empty() {
                return None;
            }
            let free = match length {
                Length::Brief => 0,
                Length::Long => dice::below(60_000) as u64,
            };
            fill_disks(&machines, free, sleep(longer_by(dice::millis(3000)))).await;
        }
        Switch::StaleHostNames => {
            let hosts = [victim.host(), dice::pick(&site.all(Role::Bookie)).host()];
            (hosts[0] != hosts[1]).then_some(())?;
            (0..2).for_each(|it| network::redirect(hosts[it], hosts[1 - it]));
            let to_bookies = Connection::all()
                .into_iter()
                .filter(|it| hosts.contains(it.server.ip()));
            to_bookies.for_each(Connection::reset);
            sleep(duration).await;
            hosts.into_iter().for_each(|it| network::redirect(it, it));
        }
        Switch::BitFlips if site.metadata.is_none() => {
            let _delay = world.busy(Activity::Delay, fault);
            if world.has(Switch::BrokerKills) && dice::one_in(2) {
                // The topics' loads meet the damage. The log's recovery would drop the entries for good.
                crash(site, victim, false, length).await?;
                let started = async {
                    while !victim.is_ready() {
                        sleep(Duration::from_millis(1)).await;
                    }
                };
                tokio::time::timeout(Duration::from_secs(2), started)
                    .await
                    .ok()?;
            }
            let _held = victim.try_hold()?;
            if !victim.is_ready() {
                return None;
            }
            let count = flip_markers(victim, 0, || dice::one_in(4));
            sleep(duration).await;
            flip_markers(victim, 1, || true);
            (count > 0).then_some(())?;
        }
        Switch::BitFlips => operator::flip_bit(world, site, victim).await?,
        Switch::MetadataTimeouts => {
            let server = site.metadata.as_ref()?;
            let per_thousand = match length {
                Length::Brief => 500,
                Length::Long => dice::pick(&[10, 50, 300]),
            };
            let before = counted(METADATA_TIMEOUTS);
            server.set_faults(|it| it.timeouts = per_thousand);
            sleep(longer_by(Duration::from_secs(1))).await;
            server.set_faults(|it| it.timeouts = 0);
            (counted(METADATA_TIMEOUTS) > before).then_some(())?;
        }
        Switch::MetadataStalls => {
            let server = site.metadata.as_ref()?;
            server.set_faults(|it| it.stalls += 1);
            risk_leases(world, site, length, sleep(longer_by(dice::millis(2000)))).await;
            server.set_faults(|it| it.stalls -= 1);
        }
        Switch::FullMetadataStore => fill_metadata_store(site, sleep(duration)).await,
        Switch::ObjectStoreErrors => {
            let before = counted(OBJECT_STORE_ERRORS);
            world.bucket.as_ref()?.set_failing(true);
            sleep(longer_by(Duration::from_secs(2))).await;
            world.bucket.as_ref()?.set_failing(false);
            (counted(OBJECT_STORE_ERRORS) > before).then_some(())?;
        }
        _ => unreachable!("{fault} is not a fault"),
    }
    Some(())
}

fn counted(what: &str) -> u64 {
    outcome::current().counts.get(what).copied().unwrap_or(0)
}

/// The other hosts with which a host has a connection.
fn peers_of(host: Ipv4Addr) -> Vec<Ipv4Addr> {
    let mut peers = BTreeSet::new();
    for connection in Connection::all() {
        let ends = [*connection.client.ip(), *connection.server.ip()];
        if ends.contains(&host) {
            peers.extend(ends);
        }
    }
    peers.remove(&host);
    Vec::from_iter(peers)
}

/// Limits the bandwidth from the first to the second host of each link until `end`.
pub async fn slow_down<T>(
    links: &[(Ipv4Addr, Ipv4Addr)],
    bytes_per_second: u64,
    end: impl Future<Output = T>,
) -> T {
    trace!("limited to {bytes_per_second} bytes/s: {links:?}");
    for &(from, to) in links {
        network::set_bandwidth(from, to, Some(bytes_per_second));
    }
    let result = end.await;
    for &(from, to) in links {
        network::set_bandwidth(from, to, None);
    }
    result
}

/// Flips a bit in chosen payloads of which it is intact (0) or flipped (1), and counts them. A standalone
/// broker has no other copy, so flipping it back stands for a repair.
fn flip_markers(broker: &Machine, state: u8, is_chosen: fn() -> bool) -> usize {
    let (disk, mut marker, mut count) =
        (broker.disk(), crate::client::MARKER.as_bytes().to_vec(), 0);
    // Not the first byte: a chunk can begin with the rest of a marker, after any byte of its metadata.
    let middle = marker.len() / 2;
    marker[middle] ^= state;
    for file in disk.list("log/segments").unwrap_or_default() {
        let path = format!("log/segments/{file}");
        let bytes = disk.bytes_of(&path).unwrap_or_default();
        for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(&marker) && is_chosen()) {
            disk.flip_bits(&path, (at + middle) as u64, 1);
            count += 1;
        }
    }
    count
}

/// Ends a program now, at one of its next disk operations, or after one of its next changes of
/// metadata.
async fn crash(site: &Site, machine: &Machine, is_power_cut: bool, length: Length) -> Option<()> {
    let (held, process) = (machine.try_hold()?, machine.process()?);
    match (&site.metadata, machine.role) {
        _ if length == Length::Brief || dice::one_in(3) => {}
        (Some(server), Role::Broker) => {
            server.set_faults(|it| it.kill = Some((process, 1 + dice::below(8))));
            machine.wait_for_end(Duration::from_secs(1)).await;
        }
        _ => {
            Cut::random(&mut dice::fork()).arm(&machine.disk());
            machine.wait_for_end(Duration::from_secs(1)).await;
        }
    }
    if is_power_cut {
        machine.cut_power();
    } else {
        machine.kill();
        machine.disk().cut_when(Box::new(|_| false));
        machine.disk().kill();
    }
    if length == Length::Long {
        dice::pause(dice::pick(&[100, 1000, 6000])).await;
    }
    drop(held);
    Some(())
}

/// Takes a bookie away until `end`, together with the broker that counts as on its machine. They lose their
/// power, are cut off or freeze.
pub async fn lose_machine(
    world: &'static World,
    site: &Site,
    bookie: &Machine,
    end: impl Future<Output = ()>,
) -> Option<()> {
    let brokers = site.all(Role::Broker);
    let mut bookies = site.all(Role::Bookie).into_iter();
    let broker = brokers[bookies.position(|other| other.name == bookie.name)? % brokers.len()];
    let _held = [bookie.try_hold()?, broker.try_hold()?];
    let processes = [bookie.process()?, broker.process()?];
    let lose = async {
        let loss = dice::pick(&[Loss::Power, Loss::Network, Loss::Freeze]);
        trace!(
            "the machine of {} and {} is lost: {loss:?}",
            bookie.name, broker.name
        );
        match loss {
            Loss::Power => {
                bookie.cut_power();
                broker.cut_power();
                end.await;
            }
            Loss::Network => {
                let lost = [bookie.host(), broker.host()];
                let mut others = Vec::from_iter(world.machines().map(Machine::host));
                others.extend([CLIENT_HOST, BUCKET_HOST]);
                others.extend(site.metadata.as_ref().map(|server| server.host));
                others.retain(|host| !lost.contains(host));
                partition(&lost, &others, end).await;
            }
            Loss::Freeze => {
                processes
                    .iter()
                    .for_each(|process| process.set_paused(true));
                end.await;
                processes
                    .iter()
                    .for_each(|process| process.set_paused(false));
            }
        }
    };
    risk_leases(world, site, Length::Long, lose).await;
    Some(())
}

/// Holds back the traffic between two groups of hosts, in one direction or both, until `end`.
pub async fn partition<T>(
    first: &[Ipv4Addr],
    second: &[Ipv4Addr],
    end: impl Future<Output = T>,
) -> T {
    let is_mutual = !dice::one_in(3);
    let links = first
        .iter()
        .flat_map(|a| second.iter().map(move |b| (*a, *b)));
    let links = Vec::from_iter(
        links
            .flat_map(|(a, b)| [Some((a, b)), is_mutual.then_some((b, a))])
            .flatten(),
    );
    trace!("blocked: {links:?}");
    links
        .iter()
        .for_each(|(from, to)| network::block(*from, *to));
    let result = end.await;
    links
        .iter()
        .for_each(|(from, to)| network::unblock(*from, *to));
    result
}

/// The machines that store entries.
pub fn with_disks(site: &Site) -> Vec<&Machine> {
    site.all(if site.metadata.is_some() {
        Role::Bookie
    } else {
        Role::Broker
    })
}

/// Another program takes all but `free` bytes of the disks until `end`.
pub async fn fill_disks<T>(machines: &[&Machine], free: u64, end: impl Future<Output = T>) -> T {
    let disks = Vec::from_iter(machines.iter().map(|it| it.disk()));
    disks
        .iter()
        .for_each(|it| it.limit_bytes(Some(it.used_bytes() + free)));
    let result = end.await;
    disks.iter().for_each(|it| it.limit_bytes(Some(DISK_BYTES)));
    result
}

pub async fn fill_metadata_store<T>(site: &Site, end: impl Future<Output = T>) -> T {
    let set = |is_full| {
        (site.metadata.iter()).for_each(|server| server.set_faults(|it| it.is_full = is_full))
    };
    set(true);
    let result = end.await;
    set(false);
    result
}

/// During a long `fault`, and until they have noticed, brokers may lose their leases.
async fn risk_leases(
    world: &'static World,
    site: &Site,
    length: Length,
    fault: impl Future<Output = ()>,
) {
    let delay = world.busy(Activity::Delay, "a fault of the leases");
    if length == Length::Brief {
        return fault.await;
    }
    let change = world.model(|it| it.begin_change(Scope::site(site.number), Effect::LeaseLoss));
    fault.await;
    spawn_local(async move {
        sleep(Duration::from_secs(2)).await;
        world.model(|it| it.end_change(change, Answer::Done));
        drop(delay);
    });
}
