//! What an operator does to brokers, bundles and bookies.

use super::provisioning::{IDLE_NAMESPACE, NAMESPACE};
use crate::client::admin::{self, call};
use crate::deployment::{Machine, Role, Site, WEB_PORT, quorum, stored_keys};
use crate::exceptions;
use crate::switches::Switch;
use crate::world::{Phase, World, eventually};
use crate::{dice, faults, outcome};
use hulse_auto_recovery::rebuild;
use hulse_bookkeeper_wire::recovery_keys::{generation_path, mark_path};
use hulse_io::Disk;
use hulse_model::bundle::{BundleRange, topic_hash};
use hulse_model::paths::ledgers::ROOT;
use hulse_reference_model::{TOPICS, topic_name};
use hulse_sim_io::SimDisk;
use serde_json::Value;
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::time::sleep;

/// How long repairs may take after the last fault.
pub(super) const REPAIR_SECONDS: u64 = 150;

/// Returns `None` if the action was refused, or found nothing to do.
pub async fn act(world: &'static World, site: &'static Site, action: Switch) -> Option<()> {
    let broker = dice::pick(&site.all(Role::Broker));
    let bookie = || dice::pick(&site.all(Role::Bookie));
    match action {
        Switch::Unloads => {
            let (topic, asked_at) = (dice::below(TOPICS), world.now());
            request(
                world,
                site,
                &format!("PUT persistent/{}/unload", topic_name(topic)),
            )
            .await?;
            world.model(|it| it.see_unload(site.number, topic, asked_at));
            outcome::exercised_in(site.number, topic, action);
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
            let range = format!("{}_{}", bounds[at].as_str()?, bounds[at + 1].as_str()?);
            let bundle = format!("namespaces/{namespace}/{range}");
            let move_request = match (action, dice::one_in(2)) {
                (Switch::BundleSplits, unloads) => format!("PUT {bundle}/split?unload={unloads}"),
                (_, true) => format!(
                    "PUT {bundle}/unload?destinationBroker={}:{WEB_PORT}",
                    broker.host()
                ),
                (_, false) => format!("PUT {bundle}/unload"),
            };
            request(world, site, &move_request).await?;
            for log in world.logs_in(site.number) {
                let hash = topic_hash(&format!("persistent://{}", log.name()));
                if namespace == NAMESPACE && BundleRange::parse(&range)?.contains(hash) {
                    outcome::exercised_on(log, action);
                }
            }
        }
        Switch::BrokerRestarts => {
            let _held = broker.try_hold()?;
            faults::provoke(world, site.number);
            for log in world.logs_at(broker) {
                outcome::exercised_on(log, action);
            }
            broker.stop().await;
            dice::pause(1000).await;
        }
        Switch::AddressSwaps => {
            let (first, second) = (bookie(), bookie());
            let _held = (first.try_hold()?, second.try_hold()?);
            tokio::join!(end(first), end(second));
            first.swap_hosts(second);
        }
        Switch::DiskReplacement => return replace_disk(world, site, bookie()).await,
        Switch::Decommissioning => return super::decommissioning::run(world, site, bookie()).await,
        _ => unreachable!("{action} is not about a server"),
    }
    Some(())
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
pub(super) fn begin_damage<'a>(world: &World, site: &'a Site) -> Option<MutexGuard<'a, usize>> {
    let mut victims = site.repairs.try_lock().ok()?;
    (*victims == 0 || !world.has(Switch::Restore)).then_some(())?;
    if has_single_copies(world, site) {
        return None;
    }
    *victims += 1;
    Some(victims)
}

/// Whether a restore has left ledgers that may have one copy until their repair. Nothing is promised if
/// that copy is destroyed.
fn has_single_copies(world: &World, site: &Site) -> bool {
    if !world.model(|model| model.was_restored(site.number)) {
        return false;
    }
    let keys = site.metadata_keys();
    stored_keys::ledgers(&keys).any(|ledger| {
        let mark = mark_path(ROOT, ledger.id);
        keys.iter().any(|(path, _)| *path == mark)
    })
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
    if has_single_copies(world, site) {
        return None;
    }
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

pub(super) async fn install_empty_disk(site: &'static Site, bookie: &'static Machine) {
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
            // Without one, the bookie has only been restarted, and would not see a second permission.
            let always = Duration::ZERO..Duration::MAX;
            if site.disturbances.overlaps(&[Switch::Restore], always) {
                let _ = site
                    .command(async |store, _| rebuild::allow(store, &bookie.name).await)
                    .await;
            }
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
    if has_single_copies(world, site) {
        return None;
    }
    trace!("a bit flips at {at} of {path} on {}", bookie.name);
    disk.flip_bits(&path, at as u64, 1 << dice::below(8));
    wait_for_repair(world, site).await;
    Some(())
}

/// Waits until auto-recovery, the scrub and rebuilds have restored every copy, without help.
async fn wait_for_repair(world: &'static World, site: &'static Site) {
    sleep(Duration::from_secs(2)).await;
    let repaired = async || {
        replace_damaged_disks(site).await?;
        check_ledgers(site, false).await.map(drop)
    };
    while world.phase() == Phase::Faults && eventually(2, repaired).await.is_err() {}
    // After a restore, the manual asks for a check with repair.
    let repaired_or_restored = async || {
        if world.model(|model| model.was_restored(site.number)) {
            return Ok(());
        }
        repaired().await
    };
    if let Err(error) = eventually(REPAIR_SECONDS, repaired_or_restored).await {
        outcome::fail("copies are not repaired", error);
    }
}

/// Gives a new disk to each bookie whose log has opened as damaged. Fails unless all bookies are whole.
async fn replace_damaged_disks(site: &'static Site) -> Result<(), String> {
    let read = async |store: &_, settings: &_| {
        hulse_cluster_operations::status::read(store, store, settings, false).await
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
pub async fn check_ledgers(site: &Site, repairs: bool) -> Result<Value, String> {
    let run = async |store: &_, settings: &_| {
        hulse_cluster_operations::check::run([store, store], settings, repairs, &mut |_| {}).await
    };
    let report = site.command(run).await.map_err(|error| error.to_string())?;
    trace!("check: {:?}", report.lines);
    if report.is_success {
        Ok(report.json)
    } else {
        Err(report.lines.join("; "))
    }
}

/// Like [`check_ledgers`], with only the repairs that the manual asks for.
pub async fn check_copies(world: &World, site: &'static Site) -> Result<Value, String> {
    replace_damaged_disks(site).await?;
    let is_restored = world.model(|model| model.was_restored(site.number));
    let report = check_ledgers(site, is_restored || world.has(Switch::ApacheBookies)).await?;
    if is_restored {
        return Ok(report);
    }
    let quorum = quorum(&world.plan);
    for ledger in report["repaired"].as_array().into_iter().flatten() {
        // An entry is confirmed without the bookies beyond its ack quorum.
        let was_missed = |bookie: &Value| {
            let reason = bookie["reason"].as_str().unwrap_or_default();
            quorum.ack < quorum.write && reason.contains("no such ")
        };
        let mut bookies = ledger["bookies"].as_array().into_iter().flatten();
        let known = bookies
            .all(was_missed)
            .then_some(exceptions::MISSING_COPY_ON_APACHE);
        outcome::violated("copies are missing", ledger.to_string(), known);
    }
    Ok(report)
}
