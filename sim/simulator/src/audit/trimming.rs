//! Once the clients have left, everything that retention allows is deleted. The check waits for that
//! in the stores, because a request would load a topic and so do a broker's work for it.

use crate::client::admin;
use crate::deployment::Site;
use crate::deployment::stored_keys::log_at;
use crate::operator::IDLE_NAMESPACE;
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{dice, exceptions, faults, outcome};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::paths::topic_of_log;
use hulse_pulsar_wire::replication::REPLICATOR_PREFIX;
use hulse_reference_model::{Log, SubscriptionKind};
use std::collections::BTreeMap;
use tokio::time::sleep;

const SECONDS: u64 = 150;

/// A ledger and an entry, which is -1 before the first.
type Position = (i64, i64);

/// A cursor that nothing moves on, and that therefore keeps the entries after its position.
struct Holder {
    log: Log,
    position: Position,
}

/// A topic that keeps a ledger although no [`Holder`] needs it.
struct Untrimmed {
    /// The model's log, and the end of that ledger.
    end: Option<(Log, Position)>,
    text: String,
}

/// No topic keeps entries that are acknowledged and older than its retention.
pub async fn check_trimming(world: &'static World) {
    let Some(retention) = world.plan.retention() else {
        return;
    };
    let holders = find_holders(world).await;
    sleep(retention).await;
    let are_trimmed = async || {
        let sites = world.sites.iter();
        let found = Vec::from_iter(sites.flat_map(|site| find_untrimmed(site, &holders)));
        if found.is_empty() { Ok(()) } else { Err(found) }
    };
    // Full disks must not keep topics from freeing them.
    let is_full = world.has(Switch::FullDisks) && dice::one_in(2);
    let full = if is_full {
        faults::with_disks(&world.sites[0])
    } else {
        Vec::new()
    };
    let result = faults::fill_disks(&full, 0, eventually(SECONDS, are_trimmed)).await;
    for Untrimmed { end, text } in result.err().unwrap_or_default() {
        let could_not_save =
            |log: Log| (is_full && log.site == 0) || world.model(|it| it.has_failed_save(log));
        let is_unsaved = match end {
            Some((log, end)) if could_not_save(log) => has_lost_acks(world, log, end).await,
            _ => false,
        };
        outcome::violated(
            "not trimmed",
            text,
            is_unsaved.then_some(exceptions::UNSAVED_ACKS),
        );
    }
    [Switch::Retention, Switch::IdleTopics]
        .into_iter()
        .filter(|switch| world.has(*switch))
        .for_each(outcome::exercised);
}

/// Asks the topics, which the clients have only just left, where such cursors are.
async fn find_holders(world: &World) -> Vec<Holder> {
    let mut holders = Vec::new();
    if !world.has(Switch::Compaction) && world.sites.len() == 1 {
        return holders;
    }
    for site in &world.sites {
        let keys = site.metadata_keys();
        for log in keys
            .iter()
            .filter_map(|(path, _)| log_at(site.number, path))
        {
            let cursors = cursors(world, log).await.into_iter();
            holders.extend(cursors.filter_map(|(name, at)| as_holder(world, log, &name, at)));
        }
    }
    holders
}

/// `None` for a cursor that must reach the end of its log.
fn as_holder(world: &World, log: Log, cursor: &str, position: Position) -> Option<Holder> {
    // A terminated topic refuses the messages and markers of other sites.
    let is_terminated = |site| world.model(|model| model.may_be_terminated(site, log.topic));
    let stays = if let Some(remote) = cursor.strip_prefix(REPLICATOR_PREFIX) {
        // The edge link's remote has no site's name, and is the first site.
        let site = world.sites.iter().position(|site| site.name() == remote);
        is_terminated(site.unwrap_or(0))
    } else {
        let mut subscriptions = world.model(|model| model.subscriptions()).into_iter();
        let subscription = subscriptions.find(|subscription| subscription.name == cursor)?;
        match subscription.kind {
            // What is not compacted yet must be kept.
            SubscriptionKind::Table => true,
            SubscriptionKind::Edge => world.plan.edge().is_some_and(is_terminated),
            _ => subscription.is_replicated && (0..world.plan.regions()).any(is_terminated),
        }
    };
    stays.then_some(Holder { log, position })
}

fn find_untrimmed(site: &Site, holders: &[Holder]) -> Vec<Untrimmed> {
    let mut found = Vec::new();
    for (path, value) in site.metadata_keys() {
        let log = log_at(site.number, &path);
        // A hand-back writes the topic policies to `__change_events`, where Pulsar's compaction keeps them.
        let is_idle = topic_of_log(&path).is_some_and(|topic| {
            topic.namespace().as_str() == IDLE_NAMESPACE && topic.local() != "__change_events"
        });
        if log.is_none() && !is_idle {
            continue;
        }
        let list = LedgerList::decode(&value)
            .unwrap_or_else(|error| outcome::fail("not trimmed", format!("{path}: {error}")));
        // A ledger that is open is listed without entries.
        let oldest = list.ledgers.iter().find(|listed| listed.entries > 0);
        let end = oldest.map(|listed| (listed.ledger, listed.last_entry()));
        // A hand-back drops the record of the last trim.
        let was_trimmed =
            list.highest_removed.is_some() || list.excludes_pulsar && list.ledgers.is_empty();
        if end.is_none() && (was_trimmed || !is_idle) {
            continue;
        }
        let ledgers = Vec::from_iter(
            list.ledgers
                .iter()
                .map(|listed| (listed.ledger, listed.entries)),
        );
        let text = format!("{path} in site {} keeps {ledgers:?}", site.number);
        let is_held = holders
            .iter()
            .any(|holder| Some(holder.log) == log && Some(holder.position) < end);
        if !is_held {
            found.push(Untrimmed {
                end: log.zip(end),
                text,
            });
        }
    }
    found
}

/// Whether a subscription has fallen back before `end`, and has messages whose acks got no receipt.
async fn has_lost_acks(world: &World, log: Log, end: Position) -> bool {
    let (cursors, now) = (cursors(world, log).await, world.now());
    let subscriptions = world.model(|model| model.subscriptions());
    subscriptions
        .iter()
        .enumerate()
        .any(|(number, subscription)| {
            subscription.kind.has_consumers()
                && cursors
                    .get(&subscription.name)
                    .is_some_and(|position| *position < end)
                && *world.model(|model| model.backlog(number, log, now)).end() > 0
        })
}

/// The mark-delete position of each cursor. A log that does not answer has none to excuse it.
async fn cursors(world: &World, log: Log) -> BTreeMap<String, Position> {
    let path = format!("persistent/{}/internalStats", log.name());
    let stats = eventually(5, async || admin::get(world, log.site, &path).await).await;
    let stats = stats.unwrap_or_default();
    let cursors = stats["cursors"].as_object().into_iter().flatten();
    let positions = cursors.filter_map(|(name, cursor)| {
        let (ledger, entry) = cursor["markDeletePosition"].as_str()?.split_once(':')?;
        Some((name.clone(), (ledger.parse().ok()?, entry.parse().ok()?)))
    });
    positions.collect()
}
