//! Lists and creates topics and manages their partitions.

use crate::namespaces;
use crate::paths;
use crate::topic_state;
use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject, respond};
use bytes::Bytes;
use hulse_events::TOO_MANY_TOPICS;
use hulse_events::transactions::COORDINATOR_TOPIC;
use hulse_metadata_store::{Condition, Expect};
use hulse_model::name::{url_decode, url_encode};
use hulse_model::{Domain, NamespaceName, TopicName, deleted_topics};
use serde_json::{Value, json};

/// Name suffixes of system topics (Pulsar's `SystemTopicNames`).
const SYSTEM_SUFFIXES: [&str; 5] = [
    "__change_events",
    "__transaction_buffer_snapshot",
    "__transaction_buffer_snapshot_indexes",
    "__transaction_buffer_snapshot_segments",
    "__transaction_pending_ack",
];

/// Hard limit on a topic's partitions, regardless of `maxNumPartitionsPerPartitionedTopic`: all
/// their names must fit in one response.
pub const PARTITIONS_MAX: u32 = 100_000;

/// Pulsar's reason for refusing to create a topic over another.
pub const TOPIC_EXISTS: &str = "This topic already exists";

/// The partitions and non-partitioned topics of a namespace, sorted. A missing namespace is an error if
/// `must_exist`, and empty otherwise.
pub fn list(
    view: &mut View,
    namespace: &NamespaceName,
    with_system_topics: bool,
    must_exist: bool,
) -> Result<Vec<String>, Halt> {
    if must_exist {
        namespaces::check_exists(view, namespace, "Namespace does not exist")?;
    }
    let logs = view.children(&paths::logs_of(namespace))?;
    let names = logs.iter().filter_map(|leaf| url_decode(leaf));
    let topics = names
        .filter(|local| with_system_topics || !is_system_topic(local))
        .map(|local| format!("persistent://{namespace}/{local}"))
        .filter(|name| with_system_topics || !is_coordinator(name));
    let mut topics: Vec<String> = topics.collect();
    topics.sort();
    Ok(topics)
}

/// The non-persistent topics of a namespace that were created explicitly.
pub fn list_non_persistent(
    view: &mut View,
    namespace: &NamespaceName,
) -> Result<Vec<String>, Halt> {
    let leaves = view.children(&paths::non_persistent_of(namespace))?;
    let names = leaves.iter().filter_map(|leaf| url_decode(leaf));
    let topics = names.map(|local| format!("non-persistent://{namespace}/{local}"));
    Ok(topics.collect())
}

/// Whether a local name is that of a system topic.
#[must_use]
pub fn is_system_topic(local: &str) -> bool {
    let base = local
        .rsplit_once("-partition-")
        .map_or(local, |(base, _)| base);
    SYSTEM_SUFFIXES.iter().any(|suffix| base.ends_with(suffix))
}

/// Whether a full name is that of a transaction coordinator's partition, which is a system topic.
#[must_use]
pub fn is_coordinator(name: &str) -> bool {
    name.strip_prefix(COORDINATOR_TOPIC)
        .is_some_and(|rest| rest.starts_with("-partition-"))
}

/// The partitioned topics of a namespace, sorted.
pub fn list_partitioned(
    view: &mut View,
    namespace: &NamespaceName,
    persistent: bool,
) -> Result<Vec<String>, Halt> {
    namespaces::check_exists(view, namespace, "Namespace does not exist")?;
    let domain = match persistent {
        true => Domain::Persistent,
        false => Domain::NonPersistent,
    };
    let leaves = view.children(&paths::partitioned_of(namespace, domain))?;
    let names = leaves.iter().filter_map(|leaf| url_decode(leaf));
    let mut topics: Vec<String> = names
        .map(|local| format!("{}://{namespace}/{local}", domain.as_str()))
        .collect();
    topics.sort();
    Ok(topics)
}

/// Creates a non-partitioned topic.
pub fn create(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    namespaces::check_accepts_topics(view, topic.namespace())?;
    if let Some((parent, index)) = parent_of(topic).zip(topic.partition()) {
        let (name, parent_name) = (topic.local(), parent.local());
        let refusal = match partitioned(view, &parent)? {
            Some(found) if index < found.partitions => match topic.domain() {
                Domain::Persistent => None,
                // These partitions exist with their topic.
                Domain::NonPersistent => return reject(ResourceErrorKind::Conflict, TOPIC_EXISTS),
            },
            Some(_) => Some(format!(
                "a number smaller than number of partition of partitioned topic {parent_name}"
            )),
            None => Some(format!(
                "numeric value if there isn't a partitioned topic {parent_name} created."
            )),
        };
        if let Some(refusal) = refusal {
            let text =
                format!("Can't create topic {name} with \"-partition-\" followed by {refusal}");
            return reject(ResourceErrorKind::Precondition, text);
        }
    }
    check_absent(view, topic)?;
    if topic.domain() == Domain::Persistent {
        check_topic_limit(view, topic, 1, ResourceErrorKind::Conflict)?;
    }
    change(vec![Write {
        only_if: vec![
            view.unchanged(paths::policies(topic.namespace()))?,
            view.unchanged(paths::partitioned(topic))?,
            topic_state::check_open(view, topic)?,
        ],
        ..Write::new(paths::log(topic), Bytes::new())
    }])
}

/// Creates a partitioned topic and all its partitions. With `adopts_partitions`, those below the count may
/// exist already, as after a remote's replicator has auto-created them.
///
/// Refuses a topic whose partitions are left from a deleted topic: messages published to partitions
/// beyond the new count would never be consumed. A failed creation by an older version can leave some, which
/// have no ledger list yet, and must not refuse its repetition.
pub fn create_partitioned(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
    limit: u32,
    properties: &Value,
    adopts_partitions: bool,
) -> Result<Outcome, Halt> {
    let created = write_partitioned(view, topic, partitions, limit, properties)?;
    if topic.domain() == Domain::Persistent {
        let prefix = format!("{}-partition-", url_encode(topic.local()));
        let directory = paths::logs_of(topic.namespace());
        for leaf in view.children(&directory)? {
            let index = leaf
                .strip_prefix(&prefix)
                .and_then(|index| index.parse::<u32>().ok());
            let Some(index) = index.filter(|index| leaf == format!("{prefix}{index}")) else {
                continue;
            };
            if index >= partitions
                || !adopts_partitions && has_ledger_list(view, &format!("{directory}/{leaf}"))?
            {
                return reject(ResourceErrorKind::Conflict, TOPIC_EXISTS);
            }
        }
    }
    Ok(created)
}

fn has_ledger_list(view: &mut View, log: &str) -> Result<bool, Halt> {
    Ok(view.node(log)?.is_some_and(|(value, _)| !value.is_empty()))
}

fn write_partitioned(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
    limit: u32,
    properties: &Value,
) -> Result<Outcome, Halt> {
    if topic.partition().is_some() {
        let text = "Partitioned Topic Name should not contain '-partition-'";
        return reject(ResourceErrorKind::Precondition, text);
    }
    check_partition_count(partitions, limit)?;
    check_partition_names(topic, partitions)?;
    namespaces::check_accepts_topics(view, topic.namespace())?;
    check_absent(view, topic)?;
    check_topic_limit(view, topic, partitions, ResourceErrorKind::Precondition)?;
    let mut record = json!({"partitions": partitions, "deleted": false});
    if properties.as_object().is_some_and(|all| !all.is_empty()) {
        crate::policies::put_field(&mut record, "properties", properties.clone());
    }
    // Guard against concurrent creation of a non-partitioned topic and deletion of the namespace.
    let mut only_if = vec![
        view.unchanged(paths::policies(topic.namespace()))?,
        view.unchanged(paths::log(topic))?,
        topic_state::check_open(view, topic)?,
    ];
    let mut writes = vec![Write {
        only_if: only_if.clone(),
        ..Write::new(paths::partitioned(topic), Bytes::from(record.to_string()))
    }];
    // A batch is not atomic. Without its topic, a partition that a client has used would refuse every retry.
    only_if.push(Condition::Key(
        paths::partitioned(topic),
        Expect::Version(0),
    ));
    let partitions = logs(topic, 0..partitions);
    writes.extend(partitions.map(|log| Write {
        only_if: only_if.clone(),
        ..log
    }));
    Ok(Outcome {
        new_topic: Some(topic.clone()),
        ..change(writes)?
    })
}

/// Auto-creates a partitioned topic and all its partitions. Responds with the partition count, which is that of
/// the existing topic if one was created meanwhile (0 if non-partitioned).
pub fn auto_create_partitioned(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
    limit: u32,
) -> Result<Outcome<u32>, Halt> {
    topic_state::check_open(view, topic)?;
    if let Some(found) = partitioned(view, topic)? {
        return respond(found.partitions);
    }
    if view.node(&paths::log(topic))?.is_some() {
        return respond(0);
    }
    let limit = match limit {
        0 => partitions,
        limit => limit,
    };
    let count = partitions.min(limit);
    let created = write_partitioned(view, topic, count, limit, &Value::Null)?;
    Ok(created.with_response(count))
}

/// Creates a topic's new partitions and records the target count. They stay unused until [`update_partitions`].
/// Responds with the count that clients see until then.
pub fn prepare_partitions(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
    limit: u32,
) -> Result<Outcome<u32>, Halt> {
    if topic.partition().is_some() {
        let text = "Partitioned Topic Name should not contain '-partition-'";
        return reject(ResourceErrorKind::Precondition, text);
    }
    let Some(found) = partitioned(view, topic)? else {
        let text = format!("Topic {topic} is not the partitioned topic.");
        return reject(ResourceErrorKind::Conflict, text);
    };
    if is_deleted(view, topic, &found)? {
        return reject(
            ResourceErrorKind::Conflict,
            format!("Topic {topic} is being deleted."),
        );
    }
    // An interrupted increase may already have created more partitions.
    let current = found
        .partitions
        .max(topic_state::target_partitions(view, topic)?);
    if partitions < current {
        let text = format!(
            "Desired partitions {partitions} can't be less than the current partitions {current}."
        );
        return reject(ResourceErrorKind::Unprocessable, text);
    }
    let limit = partitions_max(limit);
    if partitions > limit {
        let text = format!(
            "Desired partitions {partitions} can't be greater than the maximum partitions per topic {limit}."
        );
        return reject(ResourceErrorKind::Unprocessable, text);
    }
    check_partition_names(topic, partitions)?;
    // This also recreates partitions that were deleted individually.
    let mut writes = topic_state::write(view, topic, |state| state.partitions = Some(partitions))?;
    writes.extend(logs(topic, 0..partitions));
    Ok(change(writes)?.with_response(found.partitions))
}

/// Creates the partitions that a partitioned topic lacks.
pub fn create_missed_partitions(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    match partitioned(view, topic)? {
        Some(found) if !is_deleted(view, topic, &found)? => {
            let only_if = vec![
                view.unchanged(paths::partitioned(topic))?,
                topic_state::check_open(view, topic)?,
            ];
            let guard = |log| Write {
                only_if: only_if.clone(),
                ..log
            };
            change(logs(topic, 0..found.partitions).map(guard).collect())
        }
        _ => reject(
            ResourceErrorKind::NotFound,
            format!("Topic {topic} does not exist"),
        ),
    }
}

/// Sets the partition count of a partitioned topic.
pub fn update_partitions(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
) -> Result<Outcome, Halt> {
    let found = require_partitioned(view, topic)?;
    let mut record = found.record;
    crate::policies::put_field(&mut record, "partitions", json!(partitions));
    change(vec![Write::update(
        paths::partitioned(topic),
        found.version,
        Bytes::from(record.to_string()),
    )])
}

/// Fails unless a topic is of the kind that a deletion expects.
pub fn check_kind(view: &mut View, topic: &TopicName, is_partitioned: bool) -> Result<(), Halt> {
    if is_partitioned {
        require_partitioned(view, topic)?;
    } else if view.node(&paths::partitioned(topic))?.is_some() {
        let text = format!(
            "{topic} is a partitioned topic, instead of calling delete topic, please call delete-partitioned-topic."
        );
        return reject(ResourceErrorKind::Conflict, text);
    }
    Ok(())
}

/// The partition count, including that of an unfinished expansion. 0 without a partitioned topic.
pub fn all_partitions(view: &mut View, topic: &TopicName) -> Result<u32, Halt> {
    Ok(match partitioned(view, topic)? {
        Some(found) => found
            .partitions
            .max(topic_state::target_partitions(view, topic)?),
        None => 0,
    })
}

/// Whether the topic or one of its partitions has a log.
pub fn has_logs(view: &mut View, topic: &TopicName) -> Result<bool, Halt> {
    let partitions = all_partitions(view, topic)?;
    let mut logs = std::iter::once(topic.clone()).chain(topic.partitions(partitions));
    // Evaluating all before the first result lets one batch read them.
    let nodes = Vec::from_iter(logs.by_ref().map(|log| view.node(&paths::log(&log))));
    let nodes = nodes.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(nodes.iter().any(Option::is_some))
}

/// Sets or clears Pulsar's `deleted` flag, if the topic is partitioned.
pub fn mark_partitioned_deleted(
    view: &mut View,
    topic: &TopicName,
    deleted: bool,
) -> Result<Outcome, Halt> {
    let Some(mut found) = partitioned(view, topic)?.filter(|it| is_marked(&it.record) != deleted)
    else {
        return change(Vec::new());
    };
    crate::policies::put_field(&mut found.record, "deleted", json!(deleted));
    let value = Bytes::from(found.record.to_string());
    change(vec![Write::update(
        paths::partitioned(topic),
        found.version,
        value,
    )])
}

/// Adds a topic to [`deleted_topics`], if it is persistent and partitioned.
pub fn record_deleted_name(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    if topic.domain() != Domain::Persistent || view.node(&paths::partitioned(topic))?.is_none() {
        return change(Vec::new());
    }
    let path = deleted_topics::path(topic);
    let write = match view.node(&path)? {
        Some((value, version)) => {
            Write::update(path, version, deleted_topics::add(&value, topic).into())
        }
        None => Write::new(path, deleted_topics::add(&[], topic).into()),
    };
    change(vec![write])
}

/// Deletes the node of a partitioned or non-persistent topic, if it has one.
pub fn delete_node(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    let log = (topic.domain() == Domain::NonPersistent).then(|| paths::log(topic));
    let mut writes = Vec::new();
    for path in log.into_iter().chain([paths::partitioned(topic)]) {
        writes.extend(
            view.node(&path)?
                .map(|(_, version)| Write::delete(path, version)),
        );
    }
    change(writes)
}

fn is_deleted(view: &mut View, topic: &TopicName, found: &Partitioned) -> Result<bool, Halt> {
    let state = topic_state::read(view, topic)?;
    Ok(is_marked(&found.record) || state.is_some_and(|(state, _)| state.deletion.is_some()))
}

pub(crate) fn require_partitioned(view: &mut View, topic: &TopicName) -> Result<Partitioned, Halt> {
    if let Some(found) = partitioned(view, topic)? {
        return Ok(found);
    }
    if view.node(&paths::log(topic))?.is_some() {
        let text = format!(
            "{topic} is a non-partitioned topic. Instead of calling delete-partitioned-topic please call delete."
        );
        return reject(ResourceErrorKind::Conflict, text);
    }
    reject(
        ResourceErrorKind::NotFound,
        format!("Topic {topic} not found."),
    )
}

/// Whether a partitioned topic's `deleted` flag is set.
pub(crate) fn is_marked(record: &Value) -> bool {
    record.get("deleted") == Some(&json!(true))
}

/// A partitioned topic as it is stored.
pub(crate) struct Partitioned {
    pub partitions: u32,
    pub record: Value,
    pub version: i64,
}

pub(crate) fn partitioned(view: &mut View, topic: &TopicName) -> Result<Option<Partitioned>, Halt> {
    let path = paths::partitioned(topic);
    let Some((record, version)) = view.json(&path)? else {
        return Ok(None);
    };
    let partitions = record.get("partitions").and_then(Value::as_u64);
    match partitions.and_then(|partitions| u32::try_from(partitions).ok()) {
        Some(partitions) => Ok(Some(Partitioned {
            partitions,
            record,
            version,
        })),
        None => reject(
            ResourceErrorKind::Storage,
            format!("{path} has no valid partition count"),
        ),
    }
}

fn check_absent(view: &mut View, topic: &TopicName) -> Result<(), Halt> {
    let has_log = view.node(&paths::log(topic))?.is_some();
    if has_log || view.node(&paths::partitioned(topic))?.is_some() {
        return reject(ResourceErrorKind::Conflict, TOPIC_EXISTS);
    }
    Ok(())
}

/// Enforces `maxTopicsPerNamespace`, which counts persistent topics and partitions. Concurrent
/// creations can exceed it, as in Pulsar.
fn check_topic_limit(
    view: &mut View,
    topic: &TopicName,
    added: u32,
    kind: ResourceErrorKind,
) -> Result<(), Halt> {
    let (policies, _) = crate::policies::stored(view, topic.namespace())?;
    let max = policies.get("max_topics_per_namespace");
    let max = max
        .and_then(Value::as_u64)
        .unwrap_or(view.default_topics_max);
    if max == 0 || is_system_topic(topic.local()) {
        return Ok(());
    }
    let logs = view.children(&paths::logs_of(topic.namespace()))?;
    let count = logs.iter().filter(|leaf| !is_system_topic(leaf)).count();
    match count as u64 + u64::from(added) > max {
        true => reject(kind, TOO_MANY_TOPICS),
        false => Ok(()),
    }
}

/// The writes that undo the partitions of a creation that lost a conflict. Those that belong to
/// the winner's topic are kept.
pub(crate) fn delete_extra_partitions(
    view: &mut View,
    logs: &[String],
) -> Result<Vec<Write>, Halt> {
    let mut cleanup = Vec::new();
    for path in logs {
        let topic = paths::topic_of_log(path);
        let Some((parent, index)) =
            topic.and_then(|topic| parent_of(&topic).zip(topic.partition()))
        else {
            continue;
        };
        let found = partitioned(view, &parent)?.filter(|found| !is_marked(&found.record));
        if found.is_none_or(|found| index >= found.partitions) {
            // Opening a log changes its version.
            cleanup.push(Write {
                only_if: vec![view.unchanged(paths::partitioned(&parent))?],
                ..Write::delete(path.clone(), 0)
            });
        }
    }
    Ok(cleanup)
}

/// The effective partition limit for a configured `limit`, where 0 means unset.
#[must_use]
pub fn partitions_max(limit: u32) -> u32 {
    match limit {
        0 => PARTITIONS_MAX,
        limit => limit.min(PARTITIONS_MAX),
    }
}

fn check_partition_count(partitions: u32, limit: u32) -> Result<(), Halt> {
    if partitions == 0 {
        let text = "Number of partitions should be more than 0";
        return reject(ResourceErrorKind::NotAcceptable, text);
    }
    let limit = partitions_max(limit);
    if partitions > limit {
        let text = format!("Number of partitions should be less than or equal to {limit}");
        return reject(ResourceErrorKind::NotAcceptable, text);
    }
    Ok(())
}

/// Fails if the last partition's name would be too long.
fn check_partition_names(topic: &TopicName, partitions: u32) -> Result<(), Halt> {
    match topic.partition_name(partitions.saturating_sub(1)) {
        Ok(_) => Ok(()),
        Err(error) => reject(ResourceErrorKind::Precondition, error.to_string()),
    }
}

/// The writes that create partitions as empty logs. Existing ones are left unchanged.
fn logs(topic: &TopicName, indexes: std::ops::Range<u32>) -> impl Iterator<Item = Write> {
    let is_persistent = topic.domain() == Domain::Persistent;
    let names = indexes.filter(move |_| is_persistent);
    let names = names.filter_map(|index| topic.partition_name(index).ok());
    names.map(|name| Write {
        may_exist: true,
        ..Write::new(paths::log(&name), Bytes::new())
    })
}

/// The name of a partition's partitioned topic.
pub(crate) fn parent_of(topic: &TopicName) -> Option<TopicName> {
    topic.partition()?;
    TopicName::parse(topic.base()).ok()
}
