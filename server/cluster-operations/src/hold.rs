//! The [`Hold`] that follows a restore, and what `hulse cluster status` says about all holds.
//!
//! The node `paths::RESTORE_HOLD` exists from before the first topic is held until after the last is released.

use crate::reconcile::{is_coordinator, update};
use crate::references::{Kind, References, below};
use bytes::Bytes;
use hulse_auto_recovery::ledger::BATCH_LEDGERS;
use hulse_auto_recovery::{Error, PlacementPolicy, Store, restore};
use hulse_metadata_store::Expect;
use hulse_model::paths::{self, RESTORE_HOLD, TAKEOVER, TOPIC_POLICIES};
use hulse_model::{NamespaceName, TopicName};
use hulse_resources::hold::Hold;
use hulse_resources::takeover::Phase;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

const SECONDS_PER_DAY: f64 = 86_400.0;

/// Holds every topic of `references`. Can be repeated.
pub(crate) async fn begin(pulsar: &Store, references: &References) -> Result<(), Error> {
    let marker = pulsar.pulsar_path(RESTORE_HOLD);
    pulsar.write(&marker, Bytes::new(), Expect::Absent).await?;
    let mut nodes = BTreeSet::new();
    for (path, _) in references.of_kind(Kind::Topic) {
        if let Some(topic) = own_path(pulsar, path).and_then(paths::topic_of_log)
            && let Ok(whole) = TopicName::parse(topic.base())
            && !is_coordinator(path)
        {
            nodes.insert(pulsar.pulsar_path(&paths::topic_policies(&whole)));
        }
    }
    let alone = Bytes::from(json!({Hold::Restore.field(): true}).to_string());
    for path in nodes {
        let created = pulsar.write(&path, alone.clone(), Expect::Absent).await?;
        if created.is_none() {
            update(pulsar, &path, |value| with_hold(value, true)).await?;
        }
    }
    Ok(())
}

/// A path of `pulsar` without the prefix of its cluster.
fn own_path<'a>(pulsar: &Store, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(&pulsar.pulsar_path(""))
}

/// A topic's stored policies with or without the hold; `None` if nothing is left. Damaged ones stay as they are,
/// because they keep their topic from loading.
fn with_hold(value: Bytes, is_held: bool) -> Option<Bytes> {
    let Ok(mut stored) = serde_json::from_slice::<Map<String, Value>>(&value) else {
        return Some(value);
    };
    if is_held {
        stored.insert(Hold::Restore.field().to_owned(), true.into());
    } else {
        stored.remove(Hold::Restore.field());
    }
    (!stored.is_empty()).then(|| Value::from(stored).to_string().into())
}

/// A topic that has a hold.
struct Held {
    hold: Hold,
    namespace: NamespaceName,
    path: String,
}

async fn read_all(pulsar: &Store) -> Result<Vec<Held>, Error> {
    let mut all = Vec::new();
    let nodes = below(pulsar, vec![pulsar.pulsar_path(TOPIC_POLICIES)], 4).await?;
    for batch in nodes.chunks(BATCH_LEDGERS) {
        for (path, found) in batch.iter().zip(pulsar.get_all(batch.to_vec()).await?) {
            let topic = own_path(pulsar, path).and_then(paths::topic_of_policies);
            let stored = found.and_then(|(value, _)| serde_json::from_slice(&value).ok());
            let (Some(topic), Some(stored)) = (topic, stored) else {
                continue;
            };
            all.extend(Hold::all_in(&stored).map(|hold| Held {
                hold,
                namespace: topic.namespace().clone(),
                path: path.clone(),
            }));
        }
    }
    Ok(all)
}

/// `hulse cluster finish-restore`: ends the hold in these namespaces, or without any in all. Returns what it has done.
///
/// # Errors
/// The restore is not accepted yet, a namespace has no held topic, or the metadata store has failed.
pub async fn finish(
    [store, pulsar]: [&Store; 2],
    namespaces: &[NamespaceName],
) -> Result<String, Error> {
    if restore::evidence(store).await?.is_some() {
        let text = "the restore is not accepted yet: run 'hulse cluster accept-restore' first";
        return Err(Error::Failed(text.to_owned()));
    }
    let mut held = read_all(pulsar).await?;
    held.retain(|topic| topic.hold == Hold::Restore);
    let (chosen, others): (Vec<_>, Vec<_>) = held
        .into_iter()
        .partition(|topic| namespaces.is_empty() || namespaces.contains(&topic.namespace));
    for namespace in namespaces {
        if !chosen.iter().any(|topic| topic.namespace == *namespace) {
            return Err(Error::Failed(format!(
                "no topic of {namespace} is held after a restore; 'hulse cluster status' lists those that are"
            )));
        }
    }
    for topic in &chosen {
        update(pulsar, &topic.path, |value| with_hold(value, false)).await?;
    }
    if others.is_empty() {
        let marker = pulsar.pulsar_path(RESTORE_HOLD);
        pulsar.delete(&marker, Expect::Anything).await?;
    }
    Ok(format!(
        "topics that follow their policies again: {}; still held: {}",
        chosen.len(),
        others.len()
    ))
}

/// The holds by namespace, each with the bytes that its inflow adds to the bookies in a day. `reports` are the
/// brokers' load reports.
pub(crate) async fn status(
    pulsar: &Store,
    reports: &[Value],
    policies: &[PlacementPolicy],
) -> Result<Vec<Value>, Error> {
    let takeover = pulsar.get(&pulsar.pulsar_path(TAKEOVER)).await?;
    let phase = takeover.and_then(|(value, _)| Phase::decode(&value).ok());
    let marker = pulsar.get(&pulsar.pulsar_path(RESTORE_HOLD)).await?;
    if marker.is_none() && !matches!(phase, Some(Phase::Converted | Phase::Held)) {
        return Ok(Vec::new());
    }
    let mut counts = BTreeMap::<_, u64>::new();
    for topic in read_all(pulsar).await? {
        let key = (topic.hold.command(), topic.namespace);
        *counts.entry(key).or_default() += 1;
    }
    let copies = policies.iter().map(|policy| policy.quorum.write).max();
    let mut holds = Vec::new();
    for ((command, namespace), topics) in counts {
        let per_day =
            inflow(reports, &namespace) * SECONDS_PER_DAY * f64::from(copies.unwrap_or(1));
        holds.push(json!({
            "namespace": namespace.as_str(),
            "topics": topics,
            "endedBy": command,
            "bytesPerDay": per_day as u64,
        }));
    }
    Ok(holds)
}

/// The bytes per second that the brokers have last reported for the bundles of a namespace.
fn inflow(reports: &[Value], namespace: &NamespaceName) -> f64 {
    let prefix = format!("{namespace}/");
    let bundles = reports
        .iter()
        .filter_map(|report| report["lastStats"].as_object())
        .flatten();
    let own = bundles.filter(|(bundle, _)| bundle.starts_with(&prefix));
    own.filter_map(|(_, stats)| stats["msgThroughputIn"].as_f64())
        .sum()
}

/// The result of [`status`] as text.
pub(crate) fn lines(holds: &[Value]) -> Vec<String> {
    let mut lines = Vec::new();
    if !holds.is_empty() {
        lines.push("namespaces that keep all data:".to_owned());
    }
    for hold in holds {
        let text = |field: &str| hold[field].as_str().unwrap_or_default();
        let gigabytes = hold["bytesPerDay"].as_f64().unwrap_or(0.0) / 1e9;
        lines.push(format!(
            "  {}  topics: {}, growing by {gigabytes:.1} GB a day on the bookies, until '{}'",
            text("namespace"),
            hold["topics"],
            text("endedBy")
        ));
    }
    lines
}

#[cfg(test)]
mod tests;
