//! Works out what a rollback of the metadata store may lose, from what was written since the backup.

use crate::client::DEAD_LETTER_TOPIC;
use crate::deployment::stored_keys::{self, Keys, Ledger, log_at, topic_named};
use crate::deployment::{Machine, Site, Write, quorum, write_sets};
use crate::switches::Switch;
use crate::world::World;
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::label::{Contents, Label};
use hulse_model::paths::topic_of_log;
use hulse_reference_model::{CursorWrite, LedgerContents, LossCause, LostLedger, RestoreLosses};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The cursor in which coordinators and topics keep their transactions.
const TRANSACTIONS_CURSOR: &str = "transaction.subscription";

/// To be called just after the rollback. `before` are the keys just before it.
pub fn expect(world: &World, site: &Site, before: &Keys, lost: &[&Machine]) -> RestoreLosses {
    let server = site.metadata.as_ref().expect("the site is a cluster");
    let by_id = |ledger: Ledger| (ledger.id, ledger);
    let restored = BTreeMap::from_iter(stored_keys::ledgers(&server.keys()).map(by_id));
    let mut losses = RestoreLosses::default();
    // The backup also needs the ledgers that were deleted since.
    let mut ledgers = BTreeMap::from_iter(stored_keys::ledgers(&server.keys()).map(by_id));
    ledgers.extend(stored_keys::ledgers(before).map(by_id));
    let mut newer_logs = BTreeSet::new();
    server.history(|history| {
        let rollback = history
            .rollbacks()
            .last()
            .expect("the store is rolled back");
        for write in history.writes_since(rollback.backup) {
            // This adds the ledgers that were deleted since, which the restored cursors may need again.
            ledgers.extend(write.ledger().map(by_id));
            if write.is_creation
                && let Some(log) = log_at(site.number, &write.path)
                // An added partition shares the schema of the first.
                && log.partition <= Some(0)
            {
                losses.lost_topics.insert(log.topic);
            }
            if write.is_creation && topic_of_log(&write.path).is_some() {
                newer_logs.insert(write.path.clone());
            }
            if is_coordinator_state(write) {
                losses.coordinator_writes.push(write.at);
            }
            losses.cursor_writes.extend(cursor_write(site, write));
        }
    });
    let listed = stored_keys::listed_ledgers(&server.keys());
    let owners =
        BTreeSet::from_iter(stored_keys::ledgers(before).filter_map(|ledger| ledger.owner()));
    let is_all_offloaded = |log: String| {
        world.has(Switch::Offload) && newer_logs.contains(&log) && !owners.contains(&log)
    };
    for (id, ledger) in ledgers {
        if !listed.contains(&id) {
            losses.newer_ledgers.insert(id.cast_unsigned());
        }
        let is_as_in_backup =
            (restored.get(&id)).is_some_and(|old| old.ensembles() == ledger.ensembles());
        let cause = if world.has(Switch::ApacheBookies) && !is_as_in_backup {
            LossCause::Unlabelled
        } else if ledger.owner().is_some_and(is_all_offloaded) {
            LossCause::Offloaded
        } else if lost_copies(&ledger, lost) < quorum(&world.plan).ack as usize {
            continue;
        } else if is_as_in_backup {
            LossCause::Reported
        } else {
            LossCause::Newer
        };
        losses
            .cursor_writes
            .extend(last_write_to(site, &ledger, world.now()));
        if let Some(contents) = contents(site, &ledger) {
            let id = id.cast_unsigned();
            losses.ledgers.push(LostLedger {
                id,
                contents,
                cause,
            });
        }
    }
    trace!("the restore may lose: {losses:?}");
    losses
}

/// Adds what `accept-restore` has reported. A ledger may be lost only if the report names it, unless neither
/// the backup nor a kept ledger says where it ends. The report must then warn of such losses.
pub fn add_report(losses: &mut RestoreLosses, report: &Value, site: &Site) {
    losses.next_ledger = report["nextLedgerId"].as_u64();
    let kept_topics = report["newerTopics"].as_array().into_iter().flatten();
    for name in kept_topics.filter_map(Value::as_str) {
        if let Some(topic) = name.strip_prefix("persistent://").and_then(topic_named) {
            losses.lost_topics.remove(&topic);
        }
    }
    let has = |list: &str, id: u64| {
        let mut listed = report[list].as_array().into_iter().flatten();
        listed.any(|ledger| ledger["id"] == id)
    };
    let keys = site.metadata_keys();
    let kept = stored_keys::ledgers(&keys).filter(|ledger| has("kept", ledger.id as u64));
    let sealed = kept.filter_map(|ledger| Label::parse(&ledger.label())?.birth.last_sealed);
    let with_known_end = BTreeSet::from_iter(sealed.map(|last| last.ledger as u64));
    losses.ledgers.retain_mut(|ledger| match ledger.cause {
        LossCause::Unlabelled => true,
        LossCause::Offloaded => !has("kept", ledger.id),
        _ if has("ledgers", ledger.id) => {
            ledger.cause = LossCause::Reported;
            true
        }
        LossCause::Reported => false,
        LossCause::Newer => {
            report["mayLackNewerLedgers"] == true && !with_known_end.contains(&ledger.id)
        }
    });
}

/// The most copies that any entry of a ledger has on the lost bookies.
fn lost_copies(ledger: &Ledger, lost: &[&Machine]) -> usize {
    let ensembles = ledger.ensembles().into_iter();
    let sets = ensembles.flat_map(|ensemble| write_sets(ensemble, ledger.quorum().write));
    let count_lost = |set: Vec<&String>| {
        lost.iter()
            .filter(|bookie| set.contains(&&bookie.name))
            .count()
    };
    sets.map(count_lost).max().unwrap_or(0)
}

/// `None` for a ledger whose loss breaks no promise, such as a subscription's.
fn contents(site: &Site, ledger: &Ledger) -> Option<LedgerContents> {
    if let Some(schema) = ledger.schema() {
        if schema == DEAD_LETTER_TOPIC {
            return Some(LedgerContents::DeadLetterSchema);
        }
        return topic_named(schema).map(LedgerContents::Schema);
    }
    let owner = ledger.owner()?;
    let log = log_at(site.number, &owner);
    let is_dead_letters = topic_of_log(&owner)?
        .to_string()
        .ends_with(DEAD_LETTER_TOPIC);
    match Label::parse(&ledger.label())?.contents {
        Contents::Entries if is_dead_letters => Some(LedgerContents::DeadLetters),
        Contents::Entries => log.map(LedgerContents::Messages),
        Contents::Compacted => log.map(LedgerContents::Table),
        Contents::Cursor(name) => {
            (name == TRANSACTIONS_CURSOR).then_some(LedgerContents::Transactions)
        }
    }
}

/// Whether a coordinator has stored its state in its key, and not in a ledger.
fn is_coordinator_state(write: &Write) -> bool {
    write.path.contains("/transaction_coordinator_assign")
        && write.path.ends_with(TRANSACTIONS_CURSOR)
        && is_inline_cursor(write)
}

/// `None` unless an existing subscription has stored its state in its key.
fn cursor_write(site: &Site, write: &Write) -> Option<CursorWrite> {
    let (log, name) = write.path.rsplit_once('/')?;
    let log = log_at(site.number, log)?;
    (!write.is_creation && is_inline_cursor(write)).then(|| CursorWrite {
        log,
        name: name.to_owned(),
        at: write.at,
    })
}

/// `None` unless it is a cursor's ledger, which may have been written until `now`.
fn last_write_to(site: &Site, ledger: &Ledger, now: Duration) -> Option<CursorWrite> {
    let Contents::Cursor(name) = Label::parse(&ledger.label())?.contents else {
        return None;
    };
    let log = log_at(site.number, &ledger.owner()?)?;
    Some(CursorWrite { log, name, at: now })
}

fn is_inline_cursor(write: &Write) -> bool {
    let is_inline = |value| matches!(CursorNode::decode(value), Ok(CursorNode::Inline { .. }));
    write.value.as_ref().is_some_and(is_inline)
}
