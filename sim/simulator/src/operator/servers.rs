//! What an operator does to brokers, bundles and bookies.

use super::provisioning::{IDLE_NAMESPACE, NAMESPACE};
use crate::client::admin::{self, call};
use crate::deployment::{Machine, Role, Site, WEB_PORT, quorum};
use crate::exceptions;
use crate::switches::Switch;
use crate::world::{Phase, World, eventually};
use crate::{dice, faults, outcome};
use hulse_auto_recovery::{decommission, rebuild};
use hulse_bookkeeper_wire::metadata;
use hulse_bookkeeper_wire::recovery_keys::generation_path;
use hulse_io::Disk;
use hulse_model::paths::ledgers::ROOT;
use hulse_model::paths::ledgers::{PathKind, path_kind};
use hulse_reference_model::{TOPICS, topic_name};
use hulse_sim_io::SimDisk;
use serde_json::Value;
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::time::sleep;

/// How long repairs may take after the last fault.
const REPAIR_SECONDS: u64 = 150;

/// Returns `None` if the action was refused, or found nothing to do.
pub async fn act(world: &'static World, site: &'static Site, action: Switch) -> Option<()> {
    let broker = dice::pick(&site.all(Role::Broker));
    let bookie = || dice::pick(&site.all(Role::Bookie));
    let move_request = match action {
        Switch::Unloads => {
            let (topic, asked_at) = (dice::below(TOPICS), world.now());
            request(
                world,
                site,
                &format!("PUT persistent/{}/unload", topic_name(topic)),
            )
            .await?;
            world.model(|it| it.see_unload(site.number, topic, asked_at));
            return Some(());
        }
        Switch::BundleMoves | Switch::BundleSplits => {
            let namespace = match dice::below(4) {
                0 if world.has(Switch::Transactions) => "pulsar/system",
                1 | 2 if world.has(Switch::IdleTopics) => IDLE_NAMESPACE,
                _ => NAMESPACE,
            };
            let bundles = admin::get(
                world,
                site.number,
                &format!("namespaces/{namespace}/bundles"),
            )
            .await
            .ok()?;
            let bounds = bundles["boundaries"].as_array()?;
            let at = dice::below(bounds.len() - 1);
            let bundle = format!(
                "namespaces/{namespace}/{}_{}",
                bounds[at].as_str()?,
                bounds[at + 1].as_str()?
            );
            match (action, dice::one_in(2)) {
                (Switch::BundleSplits, unloads) => format!("PUT {bundle}/split?unload={unloads}"),
                (_, true) => format!(
                    "PUT {bundle}/unload?destinationBroker={}:{WEB_PORT}",
                    broker.host()
                ),
                (_, false) => format!("PUT {bundle}/unload"),
            }
        }
        Switch::BrokerRestarts => {
            let _held = broker.try_hold()?;
            faults::provoke(world, site.number);
            broker.stop().await;
            dice::pause(1000).await;
            return Some(());
        }
        Switch::AddressSwaps => {
            let (first, second) = (bookie(), bookie());
            let _held = (first.try_hold()?, second.try_hold()?);
            tokio::join!(end(first), end(second));
            first.swap_hosts(second);
            return Some(());
        }
        Switch::DiskReplacement => return replace_disk(world, site, bookie()).await,
        Switch::Decommissioning => return decommission(world, site, bookie()).await,
        _ => unreachable!("{action} is not about a server"),
    };
    request(world, site, &move_request).await
}

async fn request(world: &'static World, site: &Site, request: &str) -> Option<()> {
    faults::provoke(world, site.number);
    call(world, site.number, request, Value::Null)
        .await
        .accept(&[])
        .ok()
        .map(drop)
}

/// Stops or kills a program.
pub(super) async fn end(machine: &Machine) {
    match dice::one_in(2) {
        true => machine.stop().await,
        false => machine.kill(),
    }
}

/// The right to take one copy of every entry away. A restore would bring back ledgers whose copies
/// were on an earlier victim, so there is only one before it.
fn begin_damage<'a>(world: &World, site: &'a Site) -> Option<MutexGuard<'a, usize>> {
    let mut victims = site.repairs.try_lock().ok()?;
    (*victims == 0 || !world.has(Switch::Restore)).then_some(())?;
    *victims += 1;
    Some(victims)
}

/// Gives a bookie an empty disk, an older copy of its files, or an older snapshot.
async fn replace_disk(
    world: &'static World,
    site: &'static Site,
    bookie: &'static Machine,
) -> Option<()> {
    let _damage = begin_damage(world, site)?;
    let generation = || {
        site.metadata
            .as_ref()?
            .version(&generation_path(ROOT, &bookie.name))
    };
    let (snapshot, taken_at) = (bookie.disk().snapshot(), generation()?);
    dice::pause(5000).await;
    let held = bookie.try_hold()?;
    end(bookie).await;
    // A snapshot from the last generation passes for a crash.
    match dice::below(3) {
        0 if generation()? > taken_at + 1 => bookie.replace_disk(snapshot),
        1 if generation()? > taken_at + 1 => bookie.replace_disk(snapshot.copy_of_files()),
        _ => install_empty_disk(site, bookie).await,
    }
    trace!("{} has another disk", bookie.name);
    drop(held);
    wait_for_repair(world, site).await;
    Some(())
}

async fn install_empty_disk(site: &'static Site, bookie: &'static Machine) {
    let allow = async || {
        site.command(async |store, _| rebuild::allow(store, &bookie.name).await)
            .await
    };
    if let Err(error) = eventually(REPAIR_SECONDS, allow).await {
        outcome::fail("cannot rebuild a bookie", error.to_string());
    }
    bookie.replace_disk(SimDisk::new());
    // A restore may take the permission back before the bookie has used it.
    tokio::task::spawn_local(async move {
        sleep(Duration::from_secs(3)).await;
        while !bookie.is_ready() && !bookie.is_retired() {
            let _ = site
                .command(async |store, _| rebuild::allow(store, &bookie.name).await)
                .await;
            sleep(Duration::from_secs(3)).await;
        }
    });
}

/// Damages a stored entry that later writes have followed, and waits for its repair.
pub async fn flip_bit(world: &'static World, site: &'static Site, bookie: &Machine) -> Option<()> {
    let _damage = begin_damage(world, site)?;
    let disk = bookie.disk();
    let mut files = disk.list("log/segments").ok()?;
    files.retain(|it| it.ends_with(".seg"));
    let path = format!("log/segments/{}", files.get(dice::below(files.len()))?);
    let (bytes, marker) = (disk.bytes_of(&path)?, crate::client::MARKER.as_bytes());
    let found = Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at..].starts_with(marker)));
    let (at, operations) = (*found.get(dice::below(found.len()))?, disk.operations());
    sleep(Duration::from_millis(1500)).await;
    // Damage to the last write passes for a torn write.
    let is_followed = disk.operations() > operations + 20 && bookie.is_ready();
    (is_followed && disk.bytes_of(&path)?.get(at..)?.starts_with(marker)).then_some(())?;
    trace!("a bit flips at {at} of {path} on {}", bookie.name);
    disk.flip_bits(&path, at as u64, 1 << dice::below(8));
    wait_for_repair(world, site).await;
    Some(())
}

async fn decommission(world: &'static World, site: &Site, bookie: &Machine) -> Option<()> {
    let _damage = begin_damage(world, site)?;
    // It may also be lost for good.
    let held = if dice::one_in(2) {
        Some(bookie.try_hold()?)
    } else {
        None
    };
    (!bookie.is_retired()).then_some(())?;
    // Only its ledgers tell the command that the cluster cannot do without it.
    let is_safe_to_ask = || {
        let left = site
            .all(Role::Bookie)
            .into_iter()
            .filter(|it| !it.is_retired());
        let mut keys = site.metadata_keys().into_iter();
        let is_named = keys.any(|(path, value)| {
            matches!(path_kind(&path), PathKind::Ledger(_)) && metadata::names(&value, &bookie.name)
        });
        is_named || left.count() > quorum(&world.plan).ensemble as usize
    };
    is_safe_to_ask().then_some(())?;
    held.iter().for_each(|_| bookie.kill());
    let run = async || {
        is_safe_to_ask().then_some(()).ok_or(())?;
        faults::provoke(world, site.number);
        let run = async |store: &_, settings: &_| {
            decommission::run(store, settings, &bookie.name, &mut |_| {}).await
        };
        site.command(run)
            .await
            .map_err(|error| trace!("decommissioning {}: {error}", bookie.name))
    };
    if eventually(20, run).await.is_err() {
        let cancel = async || {
            site.command(async |store, _| decommission::cancel(store, &bookie.name).await)
                .await
        };
        // If nothing was left to cancel, it has been completed.
        if eventually(REPAIR_SECONDS, cancel).await.is_err() || has_cookie(site, bookie) {
            return None;
        }
    }
    bookie.retire();
    bookie.stop().await;
    Some(())
}

fn has_cookie(site: &Site, bookie: &Machine) -> bool {
    let path = format!("{ROOT}/cookies/{}", bookie.name);
    site.metadata
        .as_ref()
        .is_some_and(|it| it.version(&path).is_some())
}

/// Waits until auto-recovery, the scrub and rebuilds have restored every copy, without help.
async fn wait_for_repair(world: &'static World, site: &'static Site) {
    sleep(Duration::from_secs(2)).await;
    let repaired = async || {
        replace_damaged_disks(site).await?;
        check_ledgers(world, site, false).await.map(drop)
    };
    while world.phase() == Phase::Faults && eventually(2, repaired).await.is_err() {}
    // After a restore, the manual asks for a check with repair.
    if world.has(Switch::Restore) {
        return;
    }
    if let Err(error) = eventually(REPAIR_SECONDS, repaired).await {
        outcome::fail("copies are not repaired", error);
    }
}

/// Gives a new disk to each bookie whose log has opened as damaged. Fails unless all bookies are whole.
pub async fn replace_damaged_disks(site: &'static Site) -> Result<(), String> {
    let read = async |store: &_, settings: &_| {
        hulse_cluster::status::read(store, store, settings, false).await
    };
    let status = site
        .command(read)
        .await
        .map_err(|error| error.to_string())?;
    for bookie in site
        .all(Role::Bookie)
        .into_iter()
        .filter(|it| !it.is_retired())
    {
        let mut problems = status["problems"].as_array().into_iter().flatten();
        let is_damaged = |it: &Value| {
            let text = it["message"].as_str().unwrap_or_default();
            it["kind"] == "bookieReadOnly" && text.contains(&bookie.name) && text.contains("lost")
        };
        if problems.any(is_damaged)
            && let Some(_held) = bookie.try_hold()
        {
            bookie.stop().await;
            install_empty_disk(site, bookie).await;
        }
        let mut listed = status["bookies"].as_array().into_iter().flatten();
        if !bookie.is_ready()
            || !listed.any(|it| {
                it["id"] == *bookie.name && it["state"] != "down" && it["rebuilding"] == false
            })
        {
            return Err(format!("{} is not whole: {status}", bookie.name));
        }
    }
    Ok(())
}

/// The JSON of `hulse cluster check`, if that finds every copy intact.
pub async fn check_ledgers(world: &World, site: &Site, repairs: bool) -> Result<Value, String> {
    let check = async |repairs| {
        let run = async |store: &_, settings: &_| {
            hulse_cluster::check::run([store, store], settings, repairs, &mut |_| {}).await
        };
        let report = site.command(run).await.map_err(|error| error.to_string());
        report.inspect(|it| trace!("check: {:?}", it.lines))
    };
    let mut report = check(repairs).await?;
    let (text, quorum) = (report.lines.join("; "), quorum(&world.plan));
    let is_absent = |line: &String| !line.contains("bad copies") || line.contains("no such ");
    if !report.is_success
        && quorum.ack < quorum.write
        && report.lines.iter().all(is_absent)
        && world.phase() > Phase::Faults
    {
        // Auto-recovery gets its time first.
        sleep(Duration::from_secs(30)).await;
        let ids = |all: &Value| {
            Vec::from_iter(
                all.as_array()
                    .into_iter()
                    .flatten()
                    .map(|it| it["id"].clone()),
            )
        };
        let damaged = ids(&report.json["damaged"]);
        report = check(true).await?;
        if ids(&report.json["repaired"])
            .iter()
            .any(|it| damaged.contains(it))
        {
            outcome::violated(
                "copies are missing",
                text,
                world
                    .has(Switch::ApacheBookies)
                    .then_some(exceptions::MISSING_COPY_ON_APACHE),
            );
        }
    }
    report
        .is_success
        .then_some(report.json)
        .ok_or_else(|| report.lines.join("; "))
}
