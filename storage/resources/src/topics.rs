//! Topics by name: lists of them, their making, their partitions.

use crate::namespaces;
use crate::paths;
use crate::unfinished;
use crate::view::{Halt, Verdict, View, Why, Write, answer, change, no};
use bytes::Bytes;
use hulse_model::name::url_decode;
use hulse_model::{Domain, NamespaceName, TopicName};
use serde_json::{Value, json};

/// Topics that brokers keep for themselves (Pulsar's SystemTopicNames), by how their names end.
const SYSTEM_ENDINGS: [&str; 5] = [
    "__change_events",
    "__transaction_buffer_snapshot",
    "__transaction_buffer_snapshot_indexes",
    "__transaction_buffer_snapshot_segments",
    "__transaction_pending_ack",
];

/// Most partitions of one topic, whatever `maxNumPartitionsPerPartitionedTopic` says: each is a name in one answer.
pub const PARTITIONS_MAX: u32 = 100_000;

pub(crate) fn list(
    view: &mut View,
    namespace: &NamespaceName,
    with_system_topics: bool,
    must_exist: bool,
) -> Result<Verdict, Halt> {
    if must_exist {
        namespaces::expect(view, namespace, "Namespace does not exist")?;
    }
    let logs = view.children(&paths::logs_of(namespace))?;
    let names = logs.iter().filter_map(|leaf| url_decode(leaf));
    let topics = names
        .filter(|local| with_system_topics || !is_system_topic(local))
        .map(|local| format!("persistent://{namespace}/{local}"));
    let mut topics: Vec<String> = topics.collect();
    topics.sort();
    answer(topics)
}

/// Whether a topic is a broker's own, by the part of its name after the namespace.
#[must_use]
pub fn is_system_topic(local: &str) -> bool {
    let base = local
        .rsplit_once("-partition-")
        .map_or(local, |(base, _)| base);
    SYSTEM_ENDINGS.iter().any(|ending| base.ends_with(ending))
}

pub(crate) fn list_partitioned(
    view: &mut View,
    namespace: &NamespaceName,
    persistent: bool,
) -> Result<Verdict, Halt> {
    namespaces::expect(view, namespace, "Namespace does not exist")?;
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
    answer(topics)
}

pub(crate) fn create(view: &mut View, topic: &TopicName) -> Result<Verdict, Halt> {
    namespaces::expect(view, topic.namespace(), "Namespace not found")?;
    if topic.domain() == Domain::NonPersistent {
        // It exists while it is used; there is nothing to be made.
        return answer(Value::Null);
    }
    if let Some(parent) = parent_of(topic) {
        match partitioned(view, &parent)? {
            Some(found)
                if topic
                    .partition()
                    .is_some_and(|index| index < found.partitions) => {}
            _ => {
                let text = format!(
                    "Can't create topic {} with \"-partition-\" followed by a number smaller than number of \
                     partition of partitioned topic {}",
                    topic.local(),
                    parent.local()
                );
                return no(Why::Precondition, text);
            }
        }
    }
    expect_free(view, topic)?;
    change(vec![Write {
        only_if: vec![
            view.unchanged(paths::policies(topic.namespace()))?,
            view.unchanged(paths::partitioned(topic))?,
        ],
        ..Write::new(paths::log(topic), Bytes::new())
    }])
}

pub(crate) fn create_partitioned(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
    most: u32,
    properties: &Value,
) -> Result<Verdict, Halt> {
    if topic.partition().is_some() {
        let text = "Partitioned Topic Name should not contain '-partition-'";
        return no(Why::Precondition, text);
    }
    expect_count(partitions, most)?;
    namespaces::expect(view, topic.namespace(), "Namespace not found")?;
    expect_free(view, topic)?;
    let mut record = json!({"partitions": partitions, "deleted": false});
    if properties.as_object().is_some_and(|all| !all.is_empty()) {
        crate::policies::put_field(&mut record, "properties", properties.clone());
    }
    // A client may make a topic without partitions at any moment, and somebody else end the namespace.
    let mut only_if = vec![view.unchanged(paths::policies(topic.namespace()))?];
    if topic.domain() == Domain::Persistent {
        only_if.push(view.unchanged(paths::log(topic))?);
    }
    let mut writes = vec![Write {
        only_if: only_if.clone(),
        ..Write::new(paths::partitioned(topic), Bytes::from(record.to_string()))
    }];
    let partitions = logs(topic, 0..partitions);
    writes.extend(partitions.map(|log| Write {
        only_if: only_if.clone(),
        ..log
    }));
    change(writes)
}

pub(crate) fn use_partitioned(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
    most: u32,
) -> Result<Verdict, Halt> {
    if let Some(found) = partitioned(view, topic)? {
        return answer(found.partitions);
    }
    if topic.domain() == Domain::Persistent && view.node(&paths::log(topic))?.is_some() {
        return answer(0);
    }
    let most = match most {
        0 => partitions,
        most => most,
    };
    let count = partitions.min(most);
    let made = create_partitioned(view, topic, count, most, &Value::Null)?;
    Ok(Verdict {
        answer: json!(count),
        ..made
    })
}

pub(crate) fn prepare_partitions(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
    most: u32,
) -> Result<Verdict, Halt> {
    if topic.partition().is_some() {
        let text = "Partitioned Topic Name should not contain '-partition-'";
        return no(Why::Precondition, text);
    }
    let Some(found) = partitioned(view, topic)? else {
        let text = format!("Topic {topic} is not the partitioned topic.");
        return no(Why::Conflict, text);
    };
    if is_marked(&found.record) {
        return no(Why::Conflict, format!("Topic {topic} is being deleted."));
    }
    // Those that somebody wanted before are there already, if that was interrupted.
    let current = found
        .partitions
        .max(unfinished::wanted_partitions(view, topic)?);
    if partitions < current {
        let text = format!(
            "Desired partitions {partitions} can't be less than the current partitions {current}."
        );
        return no(Why::Unprocessable, text);
    }
    let most = partitions_max(most);
    if partitions > most {
        let text = format!(
            "Desired partitions {partitions} can't be greater than the maximum partitions per topic {most}."
        );
        return no(Why::Unprocessable, text);
    }
    // Also old ones that somebody deleted alone.
    let mut writes = vec![unfinished::note_partitions(view, topic, partitions)?];
    writes.extend(logs(topic, 0..partitions));
    change(writes)
}

pub(crate) fn update_partitions(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
) -> Result<Verdict, Halt> {
    let found = expect_partitioned(view, topic)?;
    let mut record = found.record;
    crate::policies::put_field(&mut record, "partitions", json!(partitions));
    change(vec![Write::over(
        paths::partitioned(topic),
        found.version,
        Bytes::from(record.to_string()),
    )])
}

pub(crate) fn expect_plain(view: &mut View, topic: &TopicName) -> Result<Verdict, Halt> {
    if view.node(&paths::partitioned(topic))?.is_some() {
        let text = format!(
            "{topic} is a partitioned topic, instead of calling delete topic, please call delete-partitioned-topic."
        );
        return no(Why::Conflict, text);
    }
    answer(Value::Null)
}

pub(crate) fn mark_partitioned(
    view: &mut View,
    topic: &TopicName,
    deleted: bool,
) -> Result<Verdict, Halt> {
    let found = expect_partitioned(view, topic)?;
    let mut record = found.record;
    let was_marked = is_marked(&record);
    let partitions = found
        .partitions
        .max(unfinished::wanted_partitions(view, topic)?);
    let known = json!({"partitions": partitions, "wasMarked": was_marked});
    if was_marked == deleted {
        return answer(known);
    }
    crate::policies::put_field(&mut record, "deleted", json!(deleted));
    Ok(Verdict {
        writes: vec![Write::over(
            paths::partitioned(topic),
            found.version,
            Bytes::from(record.to_string()),
        )],
        answer: known,
    })
}

pub(crate) fn forget_partitioned(view: &mut View, topic: &TopicName) -> Result<Verdict, Halt> {
    let found = expect_partitioned(view, topic)?;
    if !is_marked(&found.record) {
        let text = format!("{topic} is not being deleted any more: somebody else changed it");
        return no(Why::Conflict, text);
    }
    change(vec![Write::removal(
        paths::partitioned(topic),
        found.version,
    )])
}

pub(crate) fn expect_partitioned(view: &mut View, topic: &TopicName) -> Result<Partitioned, Halt> {
    if let Some(found) = partitioned(view, topic)? {
        return Ok(found);
    }
    let is_plain = topic.domain() == Domain::Persistent && view.node(&paths::log(topic))?.is_some();
    if is_plain {
        let text = format!(
            "{topic} is a non-partitioned topic. Instead of calling delete-partitioned-topic please call delete."
        );
        return no(Why::Conflict, text);
    }
    no(Why::NotFound, format!("Topic {topic} not found."))
}

pub(crate) fn is_stored(view: &mut View, topic: &TopicName) -> Result<Verdict, Halt> {
    let is_log = topic.domain() == Domain::Persistent && view.node(&paths::log(topic))?.is_some();
    answer(is_log || view.node(&paths::partitioned(topic))?.is_some())
}

/// Whether the record of a partitioned topic says that it is being deleted.
pub(crate) fn is_marked(record: &Value) -> bool {
    record.get("deleted") == Some(&json!(true))
}

/// A partitioned topic as it is stored.
pub(crate) struct Partitioned {
    pub partitions: u32,
    pub record: Value,
    pub version: i64,
}

fn partitioned(view: &mut View, topic: &TopicName) -> Result<Option<Partitioned>, Halt> {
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
        None => no(
            Why::Storage,
            format!("{path} names no number of partitions"),
        ),
    }
}

fn expect_free(view: &mut View, topic: &TopicName) -> Result<(), Halt> {
    match is_stored(view, topic)?.answer {
        Value::Bool(true) => no(Why::Conflict, "This topic already exists"),
        _ => Ok(()),
    }
}

/// How many partitions a topic may have where the settings say `most`; 0: nothing.
#[must_use]
pub fn partitions_max(most: u32) -> u32 {
    match most {
        0 => PARTITIONS_MAX,
        most => most.min(PARTITIONS_MAX),
    }
}

fn expect_count(partitions: u32, most: u32) -> Result<(), Halt> {
    if partitions == 0 {
        let text = "Number of partitions should be more than 0";
        return no(Why::NotAcceptable, text);
    }
    let most = partitions_max(most);
    if partitions > most {
        let text = format!("Number of partitions should be less than or equal to {most}");
        return no(Why::NotAcceptable, text);
    }
    Ok(())
}

/// Empty logs for partitions: with them the partitions exist. One that is there already is left alone.
fn logs(topic: &TopicName, indexes: std::ops::Range<u32>) -> impl Iterator<Item = Write> {
    let is_kept = topic.domain() == Domain::Persistent;
    let names = indexes.filter(move |_| is_kept);
    let names = names.filter_map(|index| topic.partition_name(index).ok());
    names.map(|name| Write {
        may_be_there: true,
        ..Write::new(paths::log(&name), Bytes::new())
    })
}

/// The topic that has this one as a partition, by name.
fn parent_of(topic: &TopicName) -> Option<TopicName> {
    topic.partition()?;
    TopicName::parse(topic.base()).ok()
}
