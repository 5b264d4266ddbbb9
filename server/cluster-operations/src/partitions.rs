//! Completes the partitioned topics after a restore.
//!
//! A partition that never had an entry has no ledger, and a subscription has one only where it has stored
//! acks. So what one partition shows is applied to the others: the partition count, and the subscriptions.

use crate::references::References;
use crate::roll_forward::Plan;
use bytes::Bytes;
use hulse_auto_recovery::restore::Survey;
use hulse_auto_recovery::{Error, Store};
use hulse_cursor::Cursor;
use hulse_events::transactions::coordinator_of;
use hulse_events::{CursorProperty, CursorRole};
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::record;
use hulse_metadata_store::Expect;
use hulse_model::name::url_decode;
use hulse_model::{Position, TopicName, WallTime, paths};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Whether the store has the configuration too: clusters, tenants, namespaces and partition counts.
pub async fn has_configuration(pulsar: &Store) -> Result<bool, Error> {
    let clusters = pulsar.pulsar_path(paths::CLUSTERS);
    Ok(!pulsar.children(&clusters).await?.is_empty())
}

/// Completes each partitioned topic that gets newer ledgers. Call it before `plan` is applied. Can be repeated.
pub async fn complete(
    pulsar: &Store,
    references: &References,
    plan: &Plan,
    survey: &Survey,
) -> Result<(), Error> {
    let has_configuration = has_configuration(pulsar).await?;
    let mut counts = BTreeMap::<TopicName, u32>::new();
    for (log, partitions) in plan.logs() {
        let log = format!("{}/{log}", paths::MANAGED_LEDGERS);
        if let Some(partition) = paths::topic_of_log(&log)
            && partition.partition().is_some()
            && coordinator_of(&partition).is_none()
            && let Ok(whole) = TopicName::parse(partition.base())
        {
            let count = counts.entry(whole).or_default();
            *count = partitions.max(*count);
        }
    }
    for (topic, mut count) in counts {
        if has_configuration {
            count = raise_count(pulsar, &topic, count).await?;
        }
        let logs = Vec::from_iter(
            topic
                .partitions(count)
                .map(|partition| pulsar.pulsar_path(&paths::log(&partition))),
        );
        copy_subscriptions(pulsar, references, plan, survey, &logs).await?;
    }
    Ok(())
}

/// Gives a topic at least `count` partitions, and returns how many it has.
async fn raise_count(pulsar: &Store, topic: &TopicName, count: u32) -> Result<u32, Error> {
    let path = pulsar.pulsar_path(&paths::partitioned(topic));
    loop {
        let (mut record, expect) = match pulsar.get(&path).await? {
            None => (Map::new(), Expect::Absent),
            Some((value, stat)) => match serde_json::from_slice(&value) {
                Ok(record) => (record, Expect::Version(stat.version)),
                Err(_) => return Ok(count),
            },
        };
        let stored = record.get("partitions").and_then(Value::as_u64);
        let stored = u32::try_from(stored.unwrap_or(0)).unwrap_or(0);
        if stored >= count {
            return Ok(stored);
        }
        record.insert("partitions".to_owned(), json!(count));
        record.entry("deleted").or_insert(json!(false));
        let value = Value::from(record).to_string().into();
        if pulsar.write(&path, value, expect).await?.is_some() {
            return Ok(count);
        }
    }
}

/// A subscription that some partition has.
#[derive(Default)]
struct Subscription {
    /// Its key on a partition of the backup, if there is one.
    stored_at: Option<String>,
    /// The first snapshot in a newer ledger of it, if there is one.
    newer_snapshot: Option<Bytes>,
    /// Only a newer ledger shows it on some partition.
    is_new: bool,
}

/// Gives each new subscription to all partitions, and all subscriptions to each partition that had no entries.
/// The copies start at the earliest position, as they do when partitions are added.
async fn copy_subscriptions(
    pulsar: &Store,
    references: &References,
    plan: &Plan,
    survey: &Survey,
    logs: &[String],
) -> Result<(), Error> {
    let mut subscriptions = BTreeMap::<&str, Subscription>::new();
    for log in logs {
        for path in references.cursors_of(log) {
            let subscription = subscriptions.entry(leaf(path)).or_default();
            subscription.stored_at.get_or_insert(path.to_owned());
        }
        for (path, ledger) in plan.cursors_of(log) {
            let subscription = subscriptions.entry(leaf(path)).or_default();
            subscription.is_new |= !references.has(path);
            let first = survey.salvage[&ledger].first_body.clone();
            if let Some(Ok(state)) = first.map(|body| record::assemble(0, vec![body])) {
                subscription.newer_snapshot = Some(state.snapshot);
            }
        }
    }
    // A partition creates the other cursors when it needs them.
    subscriptions.retain(|name, _| {
        let role = url_decode(name).map(|name| CursorRole::of(&name));
        matches!(role, Some(CursorRole::User | CursorRole::Compaction))
    });
    for (name, subscription) in subscriptions {
        let mut snapshot = subscription.newer_snapshot;
        if let (None, Some(path)) = (&snapshot, &subscription.stored_at) {
            snapshot = stored_snapshot(pulsar, path).await?;
        }
        let node = copy_of(snapshot);
        for log in logs {
            let path = format!("{log}/{name}");
            let is_wanted = subscription.is_new || !references.has_had_entries(log);
            let exists =
                references.has(&path) || plan.cursors_of(log).any(|(kept, _)| kept == path);
            if is_wanted && !exists {
                pulsar.write(log, Bytes::new(), Expect::Absent).await?;
                pulsar.write(&path, node.clone(), Expect::Absent).await?;
            }
        }
    }
    Ok(())
}

fn leaf(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

async fn stored_snapshot(pulsar: &Store, path: &str) -> Result<Option<Bytes>, Error> {
    let stored = pulsar.get(path).await?;
    Ok(match stored.map(|(value, _)| CursorNode::decode(&value)) {
        Some(Ok(CursorNode::Inline { snapshot, .. })) => Some(snapshot),
        Some(Ok(CursorNode::InLedger { fallback, .. })) => fallback,
        _ => None,
    })
}

/// The node of a subscription at the earliest position, with the settings of the one in `snapshot`.
pub fn copy_of(snapshot: Option<Bytes>) -> Bytes {
    let mut copy = Cursor::at(Position::EARLIEST);
    if let Some(Ok(original)) = snapshot.map(|snapshot| Cursor::restore(&snapshot, &[])) {
        for (key, value) in original.string_properties() {
            if CursorProperty::of(key).is_none_or(CursorProperty::is_setting) {
                copy.set_string_property(key, Some(value.clone()));
            }
        }
        for (key, value) in original.properties() {
            if CursorProperty::of(key).is_some_and(CursorProperty::is_setting) {
                copy.set_property(key, Some(*value));
            }
        }
    }
    let node = CursorNode::Inline {
        snapshot: copy.snapshot_bytes(),
        previous: Vec::new(),
    };
    node.encode(WallTime(0))
}
