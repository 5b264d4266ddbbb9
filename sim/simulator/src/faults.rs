//! Injects the faults that are switched on, at random times and into the middle of an operator's
//! requests. Each ends by itself.

use crate::deployment::{BINARY_PORT, BUCKET_HOST, CLIENT_HOST, DISK_BYTES, Machine, Role, Site};
use crate::plan::CLOCK_OFFSET_MAX;
use crate::power_cuts::Cut;
use crate::switches::{Kind, Switch};
use crate::world::{Activity, Phase, World};
use crate::{dice, operator, outcome};
use futures_util::future::join_all;
use hulse_io::Disk;
use hulse_reference_model::{Answer, Effect, Scope};
use hulse_sim_os::network::{self, Connection};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::sleep;

/// Starts a task for each fault.
pub fn start(world: &'static World) {
    for fault in switched_on(world) {
        let interval =
            world.plan.fault_millis() / world.plan.choose(&fault.to_string(), &[1, 1, 2, 3]);
        spawn_local(async move {
            dice::pause(interval).await;
            while world.phase() == Phase::Faults {
                let site = if dice::one_in(2) {
                    0
                } else {
                    dice::below(world.sites.len())
                };
                inject(world, &world.sites[site], fault).await;
                dice::pause(interval).await;
            }
        });
    }
}

/// Often lets a fault hit within the next milliseconds.
pub fn provoke(world: &'static World, site: usize) {
    let faults = switched_on(world);
    if world.phase() == Phase::Faults && !faults.is_empty() && dice::one_in(2) {
        let busy = world.busy(Activity::Disturbance, "a provoked fault");
        spawn_local(async move {
            dice::pause(dice::pick(&[2, 10, 40])).await;
            inject(world, &world.sites[site], dice::pick(&faults)).await;
            drop(busy);
        });
    }
}

fn switched_on(world: &World) -> Vec<Switch> {
    Vec::from_iter(
        world
            .plan
            .switches
            .iter()
            .copied()
            .filter(|it| it.kind() == Kind::Fault),
    )
}

async fn inject(world: &'static World, site: &'static Site, fault: Switch) {
    let _busy = world.disturb(fault);
    if fault.needs() == Some(Switch::Cluster) && site.metadata.is_none() {
        return;
    }
    trace!("fault {fault} in site {}", site.number);
    // These are counted where they show.
    let is_latent = matches!(fault, Switch::MetadataTimeouts | Switch::ObjectStoreErrors);
    if cause(world, site, fault).await.is_some() && !is_latent {
        outcome::exercised(fault);
    }
    trace!("fault {fault} in site {} is over", site.number);
}

/// Returns `None` if the fault has found nothing to hit.
async fn cause(world: &'static World, site: &'static Site, fault: Switch) -> Option<()> {
    // Shorter or longer than a metadata session.
    let duration = dice::millis(dice::pick(&[
        300,
        1500,
        2 * world.plan.session_timeout().as_millis() as usize,
    ]));
    let (broker, any) = (
        dice::pick(&site.all(Role::Broker)),
        &site.machines[dice::below(site.machines.len())],
    );
    let bookie = || dice::pick(&site.all(Role::Bookie));
    match fault {
        Switch::ConnectionResets => {
            let all = Connection::all()
                .into_iter()
                .filter(|it| *it.server.ip() == any.host());
            let count = all
                .filter(|_| !dice::one_in(3))
                .map(Connection::reset)
                .count();
            (count > 0).then_some(())?;
        }
        Switch::HalfOpenConnections => {
            let mut all = Connection::all();
            all.retain(|it| it.server.port() == BINARY_PORT && *it.server.ip() == broker.host());
            all.get(dice::below(all.len()))?.silence();
        }
        Switch::PartialWrites => {
            network::set_partial_writes(true);
            sleep(duration + Duration::from_secs(1)).await;
            network::set_partial_writes(false);
        }
        Switch::Latency => {
            network::set_jitter(dice::millis(80));
            sleep(duration + Duration::from_secs(1)).await;
            network::set_jitter(Duration::ZERO);
        }
        Switch::SlowLink => return None,
        Switch::NetworkPartitions => {
            let _delay = world.busy(Activity::Delay, fault);
            let hosts = world
                .machines()
                .map(Machine::host)
                .chain([CLIENT_HOST, BUCKET_HOST])
                .chain(world.has(Switch::Takeover).then(|| site.command_host()));
            let others = hosts.filter(|it| *it != any.host() && dice::one_in(2));
            partition(&[any.host()], &Vec::from_iter(others), sleep(duration)).await;
        }
        Switch::UnreachableBookies => {
            let _delay = world.busy(Activity::Delay, fault);
            let brokers = Vec::from_iter(site.all(Role::Broker).into_iter().map(Machine::host));
            partition(&[bookie().host()], &brokers, sleep(duration)).await;
        }
        Switch::MetadataPartitions => {
            let hosts = ([any.host()], [site.metadata.as_ref()?.host]);
            risk_leases(world, site, partition(&hosts.0, &hosts.1, sleep(duration))).await;
        }
        Switch::ClockJumps => {
            let limit = CLOCK_OFFSET_MAX.as_millis() as usize;
            hulse_sim_os::set_clock_offset(
                any.host(),
                dice::below(2 * limit) as i64 - limit as i64,
            );
        }
        Switch::BrokerKills => crash(site, broker, false).await?,
        Switch::BookieKills if world.has(Switch::Racks) && dice::one_in(3) => {
            let racks = world.plan.racks();
            let rack = site
                .all(Role::Bookie)
                .into_iter()
                .skip(dice::below(racks))
                .step_by(racks);
            join_all(rack.map(|it| crash(site, it, false)))
                .await
                .into_iter()
                .max()??;
        }
        Switch::BookieKills => crash(site, bookie(), false).await?,
        Switch::PowerCuts => crash(site, any, true).await?,
        Switch::BrokerPauses => {
            let (_held, process) = (broker.try_hold()?, broker.process()?);
            trace!("{} is paused", broker.name);
            process.set_paused(true);
            risk_leases(world, site, sleep(duration)).await;
            process.set_paused(false);
        }
        Switch::DiskStalls => {
            let _delay = world.busy(Activity::Delay, fault);
            let duration = dice::millis(3000);
            dice::pick(&with_disks(site)).stall_disk(duration);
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
            fill_disks(
                &machines,
                dice::below(60_000) as u64,
                sleep(duration + dice::millis(3000)),
            )
            .await;
        }
        Switch::StaleHostNames => {
            let hosts = [bookie().host(), bookie().host()];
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
                crash(site, broker, false).await?;
                let started = async {
                    while !broker.is_ready() {
                        sleep(Duration::from_millis(1)).await;
                    }
                };
                tokio::time::timeout(Duration::from_secs(2), started)
                    .await
                    .ok()?;
            }
            let _held = broker.try_hold().filter(|_| broker.is_ready())?;
            let count = flip_markers(broker, 0, || dice::one_in(4));
            sleep(duration).await;
            flip_markers(broker, 1, || true);
            (count > 0).then_some(())?;
        }
        Switch::BitFlips => operator::flip_bit(world, site, bookie()).await?,
        Switch::MetadataTimeouts => {
            let server = site.metadata.as_ref()?;
            server.set_faults(|it| it.timeouts = dice::pick(&[10, 50, 300]));
            sleep(duration + Duration::from_secs(1)).await;
            server.set_faults(|it| it.timeouts = 0);
        }
        Switch::MetadataStalls => {
            let server = site.metadata.as_ref()?;
            server.set_faults(|it| it.stalls += 1);
            risk_leases(world, site, sleep(duration + dice::millis(2000))).await;
            server.set_faults(|it| it.stalls -= 1);
        }
        Switch::FullMetadataStore => fill_metadata_store(site, sleep(duration)).await,
        Switch::ObjectStoreErrors => {
            world.bucket.as_ref()?.set_failing(true);
            sleep(duration + Duration::from_secs(2)).await;
            world.bucket.as_ref()?.set_failing(false);
        }
        _ => unreachable!("{fault} is not a fault"),
    }
    Some(())
}

/// Flips a bit in chosen payloads of which it is intact (0) or flipped (1), and counts them. A standalone
/// broker has no other copy, so flipping it back stands for a repair.
fn flip_markers(broker: &Machine, state: u8, is_chosen: fn() -> bool) -> usize {
    let (disk, mut marker, mut count) =
        (broker.disk(), crate::client::MARKER.as_bytes().to_vec(), 0);
    marker[0] ^= state;
    for file in disk.list("log/segments").unwrap_or_default() {
        let path = format!("log/segments/{file}");
        let bytes = disk.bytes_of(&path).unwrap_or_default();
        for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(&marker) && is_chosen()) {
            disk.flip_bits(&path, at as u64, 1);
            count += 1;
        }
    }
    count
}

/// Ends a program now, at one of its next disk operations, or after one of its next changes of
/// metadata.
async fn crash(site: &Site, machine: &Machine, is_power_cut: bool) -> Option<()> {
    let (held, process) = (machine.try_hold()?, machine.process()?);
    match (&site.metadata, machine.role) {
        _ if dice::one_in(3) => {}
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
    dice::pause(dice::pick(&[100, 1000, 6000])).await;
    drop(held);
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

/// During `fault`, and until they have noticed, brokers may lose their leases.
async fn risk_leases(world: &'static World, site: &Site, fault: impl Future<Output = ()>) {
    let delay = world.busy(Activity::Delay, "a fault of the leases");
    let change = world.model(|it| it.begin_change(Scope::site(site.number), Effect::LeaseLoss));
    fault.await;
    spawn_local(async move {
        sleep(Duration::from_secs(2)).await;
        world.model(|it| it.end_change(change, Answer::Done));
        drop(delay);
    });
}
