//! Makes restored topics, cursors and schemas agree with the ledgers that the bookies have.

use super::new_topics::NewTopics;
use super::references::{Kind, References};
use bytes::Bytes;
use hulse_auto_recovery::ledger::StoredLedger;
use hulse_auto_recovery::restore::{Notes, Survey};
use hulse_auto_recovery::{Error, Store};
use hulse_events::cursor_role::DEDUPLICATION_CURSOR;
use hulse_events::transactions::{CURSOR_NAME as TRANSACTIONS_CURSOR, coordinator_of};
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::Expect;
use hulse_model::{Position, WallTime, paths};
use hulse_schema_registry::formats::Locator;
use hulse_transactions::Buffer;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// The label of a schema's ledger is this and the schema's id.
pub const SCHEMA_LABEL: &str = "schemaId ";

/// Puts back the schema versions that topics got after the backup, and returns their ledgers.
/// Messages that survive have these version numbers, which other schemas would otherwise get.
pub async fn keep_newer_schemas(
    [store, pulsar]: [&Store; 2],
    survey: &Survey,
    references: &References,
    new_topics: &NewTopics,
    listed: &[i64],
    is_dry_run: bool,
) -> Result<BTreeSet<i64>, Error> {
    let mut topics_created_ms = creation_times_by_schema_id(references);
    let (unusable, mut kept) = (survey.unusable(), BTreeSet::new());
    let is_usable = |ledger: &i64| {
        survey.salvage.contains_key(ledger)
            || listed.binary_search(ledger).is_ok() && !unusable.contains(ledger)
    };
    let ledgers = |it: &Locator| Vec::from_iter(it.locations.iter().map(|at| at.ledger));
    // The newest version lists all others since the last forced deletion.
    for (&ledger, newest) in survey.salvage.iter().rev() {
        let Some(id) = newest.label.strip_prefix(SCHEMA_LABEL) else {
            continue;
        };
        let Some(&topic_created_ms) = topics_created_ms.get(id) else {
            continue;
        };
        let Ok(mut later) = Locator::up_to(ledger, &newest.body) else {
            continue;
        };
        let path = pulsar.pulsar_path(&paths::schema(id));
        let old = pulsar.get(&path).await?;
        let mut old = old
            .and_then(|(value, _)| Locator::decode(&value).ok())
            .unwrap_or_default();
        // Without a history to continue, it may be the schema of an earlier topic of that name.
        let follows_topic = topic_created_ms > 0 && newest.created_ms() >= topic_created_ms;
        if !newest.is_current && old.locations.is_empty() && !follows_topic {
            continue;
        }
        // A lost version must not free the numbers of those after it.
        for locator in [&mut old, &mut later] {
            locator
                .locations
                .retain(|version| is_usable(&version.ledger));
        }
        let locator = match old.continued_by(&later) {
            Some(locator) => locator,
            // The old versions were deleted with the topic that had the name before.
            None if newest.is_current
                && new_topics.restarts_schema(id)
                && ledgers(&later).first() > ledgers(&old).last() =>
            {
                later
            }
            None => continue,
        };
        let all = ledgers(&locator);
        topics_created_ms.remove(id);
        if !is_dry_run {
            let mut replaced = ledgers(&old);
            replaced.retain(|ledger| !all.contains(ledger));
            if !replaced.is_empty() {
                note_droppable(store, replaced).await?;
            }
            // In this order, because a repetition takes a listed version without metadata for a deleted one.
            for version in all.iter().filter_map(|it| survey.salvage.get(it)) {
                version.keep(store).await?;
            }
            pulsar
                .write(&path, locator.encode(), Expect::Anything)
                .await?;
        }
        kept.extend(all);
    }
    Ok(kept)
}

/// When the topic of each schema id was created, or its first partition.
fn creation_times_by_schema_id(references: &References) -> BTreeMap<String, u64> {
    let mut times = BTreeMap::new();
    for (path, _) in references.of_kind(Kind::Topic) {
        if let (Some(id), Some(created_ms)) = (schema_id(path), references.created_ms(path)) {
            let earliest = times.entry(id).or_insert(created_ms);
            *earliest = created_ms.min(*earliest);
        }
    }
    times
}

/// The schema id of the topic whose key is `…/tenant/namespace/persistent/name`.
pub fn schema_id(path: &str) -> Option<String> {
    let mut parts = path.rsplit('/');
    let (name, namespace, tenant) = (parts.next()?, parts.nth(1)?, parts.next()?);
    let partition = name.rsplit_once("-partition-");
    let partition = partition.filter(|(_, index)| index.parse::<u32>().is_ok());
    let name = partition.map_or(name, |(base, _)| base);
    Some(format!("{tenant}/{namespace}/{name}"))
}

/// Has each topic compare itself with what is newer than the backup when it next loads: with its object
/// store, and with its entries for transactions that it did not know. `extends` tells if it gets newer ledgers.
pub async fn mark_topics(
    pulsar: &Store,
    references: &References,
    may_have_transactions: bool,
    extends: impl Fn(&str) -> bool,
) -> Result<(), Error> {
    for (path, _) in references.of_kind(Kind::Topic) {
        let found = pulsar.get(path).await?;
        let Some(list) = found.and_then(|(value, _)| LedgerList::decode(&value).ok()) else {
            continue;
        };
        // A coordinator's topic has no entries, so it must not wait for an object store.
        if is_coordinator(path) {
            continue;
        }
        let has_grown = extends(path) || list.ledgers.iter().any(|it| it.entries == 0);
        if may_have_transactions && has_grown {
            let snapshot =
                Buffer::first_record(list.last_sealed_entry().unwrap_or(Position::EARLIEST));
            let node = CursorNode::Inline {
                snapshot,
                previous: Vec::new(),
            }
            .encode(WallTime(0));
            pulsar
                .write(
                    &format!("{path}/{TRANSACTIONS_CURSOR}"),
                    node,
                    Expect::Absent,
                )
                .await?;
        }
        let mark = |value: Bytes| {
            let Ok(mut list) = LedgerList::decode(&value) else {
                return Some(value);
            };
            list.mark_restored();
            Some(list.encode())
        };
        update(pulsar, path, mark).await?;
    }
    Ok(())
}

/// Whether this is the key of a transaction coordinator's topic, or of its cursor.
pub fn is_coordinator(path: &str) -> bool {
    let log = path
        .trim_end_matches(TRANSACTIONS_CURSOR)
        .trim_end_matches('/');
    let topic = log
        .find(paths::MANAGED_LEDGERS)
        .and_then(|at| paths::topic_of_log(&log[at..]));
    topic.is_some_and(|topic| coordinator_of(&topic).is_some())
}

/// Makes topics, cursors and schemas go on without what is lost, and deletes the ledgers that they give up.
pub async fn remove_lost(
    [store, pulsar]: [&Store; 2],
    survey: &Survey,
    references: &References,
) -> Result<(), Error> {
    let droppable = note_droppable(store, droppable_ledgers(survey, references)).await?;
    remove_references(pulsar, survey, references).await?;
    let remaining = References::read(pulsar).await?;
    if remaining.has_unreadable() {
        return Ok(());
    }
    for &id in droppable.difference(&remaining.ledgers()) {
        if let Some(stored) = StoredLedger::read(store, id).await? {
            stored.delete(store).await?;
        }
    }
    Ok(())
}

/// Has [`remove_lost`] delete these ledgers if nothing refers to them then. A repetition would no longer find
/// them in their keys. Returns all that were noted.
pub async fn note_droppable(
    store: &Store,
    ledgers: impl IntoIterator<Item = i64>,
) -> Result<BTreeSet<i64>, Error> {
    let mut droppable = Notes::read(store, "droppable").await?;
    let notes = Vec::from_iter(ledgers.into_iter().map(|id| json!({"id": id})));
    droppable.add(store, notes, false).await?;
    Ok(droppable.ledgers())
}

/// The ledgers whose references [`remove_references`] may remove although they still exist.
fn droppable_ledgers(survey: &Survey, references: &References) -> BTreeSet<i64> {
    let (mut ledgers, unusable) = (references.ledgers(), survey.unusable());
    ledgers.retain(|ledger| survey.ends.contains_key(ledger) || unusable.contains(ledger));
    for (path, of_cursor) in references.of_kind(Kind::Cursor) {
        let (topic, name) = path.rsplit_once('/').unwrap_or_default();
        if name == DEDUPLICATION_CURSOR || is_coordinator(path) || !references.has(topic) {
            ledgers.extend(of_cursor);
        }
    }
    ledgers
}

async fn remove_references(
    pulsar: &Store,
    survey: &Survey,
    references: &References,
) -> Result<(), Error> {
    let lost = survey.unusable();
    let is_shortened = |ledger: &i64| survey.ends.contains_key(ledger);
    let is_affected = |ledger: &i64| lost.contains(ledger) || is_shortened(ledger);
    for (path, ledgers) in references.of_kind(Kind::Topic) {
        let is_incomplete = ledgers.iter().any(is_shortened);
        let cursor = format!("{path}/{DEDUPLICATION_CURSOR}");
        update(pulsar, &cursor, |value| {
            rewind_deduplication(value).filter(|_| !is_incomplete)
        })
        .await?;
        if ledgers.iter().any(is_affected) {
            let change = |value: Bytes| {
                let Ok(mut list) = LedgerList::decode(&value) else {
                    return Some(value);
                };
                list.remove_lost(&lost);
                for (ledger, end) in ledgers
                    .iter()
                    .filter_map(|it| survey.ends.get_key_value(it))
                {
                    list.shorten(*ledger, end.entries, end.length.cast_signed());
                }
                Some(list.encode())
            };
            update(pulsar, path, change).await?;
        }
    }
    for (path, ledgers) in references.of_kind(Kind::Cursor) {
        // A broker that ran through the restore may have created it for a topic that the backup lacks.
        let topic = path.rsplit_once('/').map_or(path, |it| it.0);
        if !references.has(topic) && pulsar.get(topic).await?.is_none() {
            update(pulsar, path, |_| None).await?;
        } else if ledgers.iter().any(|it| lost.contains(it)) {
            update(pulsar, path, |value| fall_back(path, value, &lost)).await?;
        }
    }
    for (path, ledgers) in references.of_kind(Kind::Schema) {
        if ledgers.iter().any(is_affected) {
            let change = |value: Bytes| {
                let mut locator = Locator::decode(&value).ok()?;
                locator.remove_lost(|ledger| lost.contains(&ledger));
                match locator.locations.is_empty() {
                    false => Some(locator.encode()),
                    // Unless a user has deleted them, the versions must not start again unnoticed.
                    true => ledgers.iter().any(is_shortened).then_some(value),
                }
            };
            update(pulsar, path, change).await?;
        }
    }
    Ok(())
}

/// Gives a cursor whose ledger is lost the older state in its node, so that it opens as an intact one.
fn fall_back(path: &str, value: Bytes, lost: &BTreeSet<i64>) -> Option<Bytes> {
    let (fallback, previous) = match CursorNode::decode(&value) {
        Ok(CursorNode::InLedger {
            ledger,
            fallback,
            previous,
        }) if lost.contains(&ledger) => (fallback, previous),
        _ => return Some(value),
    };
    let snapshot = match fallback {
        Some(snapshot) => snapshot,
        None if is_coordinator(path) => return None,
        None if path.ends_with(&format!("/{TRANSACTIONS_CURSOR}")) => {
            Buffer::first_record(Position::EARLIEST)
        }
        // A subscription starts again at the first entry.
        None => return Some(value),
    };
    Some(CursorNode::Inline { snapshot, previous }.encode(WallTime(0)))
}

/// The cursor's ledger may have the sequence ids of lost messages, whose replay would be confirmed
/// and dropped. Its node is as old as the backup.
fn rewind_deduplication(value: Bytes) -> Option<Bytes> {
    let Ok(CursorNode::InLedger {
        ledger,
        fallback,
        mut previous,
    }) = CursorNode::decode(&value)
    else {
        return Some(value);
    };
    previous.push(ledger);
    let snapshot = fallback?;
    Some(CursorNode::Inline { snapshot, previous }.encode(WallTime(0)))
}

/// Changes a key if it exists, or deletes it if `change` returns `None`.
pub async fn update(
    store: &Store,
    path: &str,
    change: impl Fn(Bytes) -> Option<Bytes>,
) -> Result<(), Error> {
    while let Some((old, stat)) = store.get(path).await? {
        let expect = Expect::Version(stat.version);
        match change(old.clone()) {
            None => _ = store.delete(path, expect).await?,
            Some(new) if new == old => break,
            Some(new) => {
                if store.write(path, new, expect).await?.is_some() {
                    break;
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
