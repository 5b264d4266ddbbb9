//! After the faults, everything that retention allows is deleted, and nothing leaks. These checks
//! read the stores, because a request would load a topic and so do a broker's work for it.

use super::stuck;
use crate::client::admin::{self, call};
use crate::deployment::Site;
use crate::exceptions;
use crate::operator::{self, IDLE_NAMESPACE, NAMESPACE};
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{dice, faults, outcome};
use hulse_bookkeeper_wire::metadata;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::paths::MANAGED_LEDGERS;
use hulse_model::paths::ledgers::{PathKind, path_kind};
use hulse_reference_model::Known;
use serde_json::{Value, json};
use tokio::time::sleep;

const SECONDS: u64 = 150;

/// No topic keeps entries that are acknowledged and older than its retention.
pub async fn check_trimming(world: &'static World) {
    let Some(retention) = world.plan.retention() else {
        return;
    };
    sleep(retention).await;
    let are_trimmed = async || {
        world
            .sites
            .iter()
            .try_for_each(|site| find_untrimmed(world, site))
    };
    // Full disks must not keep topics from freeing them.
    let is_full = world.has(Switch::FullDisks) && dice::one_in(2);
    let full = if is_full {
        faults::with_disks(&world.sites[0])
    } else {
        Vec::new()
    };
    if let Err((site, topic, text)) =
        faults::fill_disks(&full, 0, eventually(SECONDS, are_trimmed)).await
    {
        let is_unsaved =
            !topic.starts_with(IDLE_NAMESPACE) && has_lost_acks(world, site, &topic).await;
        let known = is_unsaved.then_some(exceptions::UNSAVED_ACKS);
        outcome::violated(
            "not trimmed",
            text,
            known.filter(|_| world.plan.is_disturbed()),
        );
    }
    [Switch::Retention, Switch::IdleTopics]
        .into_iter()
        .filter(|it| world.has(*it))
        .for_each(outcome::exercised);
}

/// Whether a backlog has returned that no receipt had ruled out.
async fn has_lost_acks(world: &World, site: usize, topic: &str) -> bool {
    let unconfirmed = [
        Switch::AcksWithoutReceipt,
        Switch::DeadLetters,
        Switch::Filters,
    ];
    let stats = admin::get(world, site, &format!("persistent/{topic}/stats")).await;
    let has_backlog = |it: Value| it["backlogSize"].as_u64() > Some(0);
    world.plan.has_any(&unconfirmed) && stats.is_ok_and(has_backlog)
}

/// Fails with the site, the topic and what it keeps.
fn find_untrimmed(world: &World, site: &Site) -> Result<(), (usize, String, String)> {
    for (path, value) in site.metadata_keys() {
        let Some(name) = path.strip_prefix(&format!("{MANAGED_LEDGERS}/sim/")) else {
            continue;
        };
        let [namespace, _, topic] = name.split('/').collect::<Vec<_>>()[..] else {
            continue;
        };
        // A hand-back writes the topic policies here, and Pulsar's compaction subscription keeps them.
        if topic == "__change_events" {
            continue;
        }
        let number = topic[1..2].parse().unwrap_or(0);
        let may_keep =
            world.has(Switch::Compaction) || world.model(|it| it.may_keep_backlog(number));
        let list = LedgerList::decode(&value);
        let list = list.unwrap_or_else(|it| outcome::fail("not trimmed", format!("{path}: {it}")));
        // A ledger that is open is listed without entries.
        let kept = Vec::from_iter(list.ledgers.iter().filter(|it| it.entries > 0));
        if !kept.is_empty()
            && world.has(Switch::ReplicatedSubscriptions)
            && site.number < world.plan.regions()
            && NAMESPACE.ends_with(namespace)
        {
            outcome::violated("not trimmed", path, Some(exceptions::MARKERS_KEEP_LEDGER));
            continue;
        }
        let has_entries = !kept.is_empty();
        let is_idle = IDLE_NAMESPACE.ends_with(namespace);
        // A hand-back drops the record of the last trim.
        let was_trimmed =
            list.highest_removed.is_some() || list.excludes_pulsar && list.ledgers.is_empty();
        if is_idle && !was_trimmed || has_entries && (is_idle || !may_keep) {
            let ledgers = Vec::from_iter(list.ledgers.iter().map(|it| (it.ledger, it.entries)));
            let text = format!("{path} in site {} keeps {ledgers:?}", site.number);
            return Err((site.number, format!("sim/{namespace}/{topic}"), text));
        }
    }
    Ok(())
}

/// Every copy of every ledger is intact, and deleting the namespace leaves no key, ledger or object.
pub async fn check_leaks(world: &'static World) {
    for site in world.sites.iter().filter(|it| it.metadata.is_some()) {
        // The manual asks for a repair after a restore. Apache's bookies run no auto-recovery here.
        let repairs = world
            .plan
            .has_any(&[Switch::Restore, Switch::ApacheBookies]);
        let is_intact = async || {
            operator::replace_damaged_disks(site).await?;
            operator::check_ledgers(world, site, repairs).await
        };
        if let Err(error) = eventually(SECONDS, is_intact).await {
            stuck(world, "copies are missing", error).await;
        }
    }
    // The edge broker is the last site, and would use the topics of the first again.
    for site in world.sites.iter().rev() {
        let request = format!("POST namespaces/{NAMESPACE}/replication");
        let stop = async || {
            call(world, site.number, &request, json!([site.name()]))
                .await
                .accept(&[])
        };
        if let Err(error) = eventually(30, stop).await {
            stuck(world, "cannot delete", error).await;
        }
    }
    for site in world.sites.iter().rev() {
        let request = format!("DELETE namespaces/{NAMESPACE}?force=true");
        let delete = async || {
            call(world, site.number, &request, Value::Null)
                .await
                .accept(&[404])
        };
        if let Err(error) = eventually(30, delete).await {
            stuck(world, "cannot delete", error).await;
        }
    }
    for site in &world.sites {
        // While it waits for a leak with a known cause, other topics delete ledgers too.
        let mut explained = None;
        let find = async || {
            let found = find_leak(world, site).await;
            explained = found
                .clone()
                .err()
                .filter(|it| it.1.is_some())
                .or(explained.take());
            found
        };
        if let Err(leak) = eventually(60, find).await {
            let (text, known) = explained.unwrap_or(leak);
            outcome::violated("leak", format!("site {} has {text}", site.number), known);
        }
    }
}

async fn find_leak(world: &World, site: &Site) -> Result<(), (String, Option<Known>)> {
    let mut ledger = None;
    for (path, value) in site.metadata_keys() {
        if path.contains(NAMESPACE) {
            return Err((format!("the key {path}"), None));
        }
        let label = metadata::decode(&value)
            .map(|it| metadata::label(&it))
            .unwrap_or_default();
        if matches!(path_kind(&path), PathKind::Ledger(_)) && label.contains(NAMESPACE) {
            ledger = Some(format!("the ledger {path} ({label})"));
        }
    }
    let leftovers = super::takeover::find_leftovers(world, site);
    if let Some(leftover) = leftovers.iter().find(|it| it.1.is_none()) {
        return Err(leftover.clone());
    }
    let objects = world.bucket.iter().flat_map(|it| it.objects());
    let mut objects = objects.filter(|it| !world.inherited.borrow().has_reported(&it.0));
    if let Some(object) =
        objects.find(|(key, log)| key.contains(&site.name()) && log.contains(NAMESPACE))
    {
        let creates_topics = [
            Switch::TopicDeletion,
            Switch::NamespaceDeletion,
            Switch::PartitionGrowth,
        ];
        let may_be_lost =
            world.model(|it| it.was_restored(site.number)) && world.plan.has_any(&creates_topics);
        return Err((
            format!("the object {object:?}"),
            may_be_lost.then_some(exceptions::OBJECT_OF_LOST_TOPIC),
        ));
    }
    if site.metadata.is_some() {
        let report = operator::check_ledgers(world, site, false)
            .await
            .map_err(|error| (error, None))?;
        if let Some(orphan) = report["orphanedOnBookies"].get(0) {
            return Err((format!("the entries of {orphan}"), None));
        }
    }
    leftovers.into_iter().try_for_each(Err)?;
    ledger.map_or(Ok(()), |text| {
        Err((
            text,
            world
                .plan
                .is_disturbed()
                .then_some(exceptions::ORPHAN_LEDGER),
        ))
    })
}
