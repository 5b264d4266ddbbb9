//! Reads a log's node, or finds out whether the log may be created.

use crate::procedure::Stores;
use crate::store::StoreError;
use bytes::Bytes;
use hulse_events::LogError;
use hulse_events::topic_state::TopicState;
use hulse_events::transactions::coordinator_of;
use hulse_model::metadata::{Condition, Expect, Stat};
use hulse_model::{TopicName, deleted_topics, paths};
use serde::Deserialize;

pub(super) enum Found {
    List {
        value: Bytes,
        stat: Stat,
        /// Its topic is closing or deleting.
        is_closed: bool,
        /// The partition count of its topic, if the log is loaded for the first time. Otherwise 0.
        partitions: u32,
    },
    /// The log may be created while these conditions hold.
    Missing {
        conditions: Vec<Condition>,
        /// The partition count of its topic, or 0.
        partitions: u32,
    },
}

/// The part of Pulsar's `PartitionedTopicMetadata` that says which partitions exist.
#[derive(Debug, Deserialize)]
pub struct Partitioned {
    /// The partition count.
    pub partitions: u32,
    /// The topic is being deleted, perhaps by another cluster or an older release.
    #[serde(default)]
    pub deleted: bool,
}

impl Partitioned {
    /// Reads the node at `path`.
    pub fn decode(path: &str, value: &[u8]) -> Result<Partitioned, LogError> {
        serde_json::from_slice(value).map_err(|error| LogError::Damaged(format!("{path}: {error}")))
    }
}

pub(super) async fn find(
    stores: Stores,
    topic: TopicName,
    create: bool,
) -> Result<Found, LogError> {
    let (name, mut conditions) = (|| topic.to_string(), Vec::new());
    let list = get(&stores, &topic, paths::log(&topic), &mut Vec::new()).await?;
    if list.is_none() && !create {
        return Err(LogError::NoSuchTopic(name()));
    }
    let state = get(&stores, &topic, paths::topic_state(&topic), &mut conditions).await?;
    let state = state.and_then(|(value, _)| serde_json::from_slice::<TopicState>(&value).ok());
    let is_closed = state.is_some_and(|it| it.deletion.is_some());
    // An expansion loads its partitions before it stores their count.
    let mut partitions = state.and_then(|state| state.partitions).unwrap_or(0);
    match list {
        Some((value, stat)) => {
            let is_first_load = value.is_empty() && topic.partition().is_some();
            if is_first_load {
                partitions = partitions.max(stored_count(&stores, &topic).await?);
            }
            return Ok(Found::List {
                value,
                stat,
                is_closed,
                partitions: if is_first_load { partitions } else { 0 },
            });
        }
        None if is_closed => return Err(LogError::BeingDeleted(name())),
        None => {}
    }
    let namespace = topic.namespace();
    if get(&stores, &topic, paths::policies(namespace), &mut conditions)
        .await?
        .is_none()
    {
        return Err(LogError::NoSuchNamespace(namespace.to_string()));
    }
    let base = TopicName::parse(topic.base()).map_err(|_| LogError::NoParent(name()))?;
    let path = paths::partitioned(&base);
    let parent = get(&stores, &topic, path.clone(), &mut conditions).await?;
    // In each of these cases, a producer would get receipts for messages that no new consumer finds.
    let error = match (topic.partition(), parent) {
        (None, None) => None,
        (None, Some(_)) => Some(LogError::IsPartitioned(name())),
        (Some(_), None) if needs_parent(&stores, &topic).await? => Some(LogError::NoParent(name())),
        (Some(_), None) => None,
        (Some(index), Some((value, _))) => match Partitioned::decode(&path, &value)? {
            parent if parent.deleted => Some(LogError::BeingDeleted(name())),
            parent => {
                partitions = partitions.max(parent.partitions);
                (index >= parent.partitions).then(|| LogError::NoSuchTopic(name()))
            }
        },
    };
    let missing = Found::Missing {
        conditions,
        partitions,
    };
    error.map_or(Ok(missing), Err)
}

/// The stored partition count of a partition's topic. It is 0 if that node is missing or damaged.
async fn stored_count(stores: &Stores, partition: &TopicName) -> Result<u32, LogError> {
    let Ok(whole) = TopicName::parse(partition.base()) else {
        return Ok(0);
    };
    let path = paths::partitioned(&whole);
    let node = get(stores, partition, path.clone(), &mut Vec::new()).await?;
    let parent = node.and_then(|(value, _)| Partitioned::decode(&path, &value).ok());
    Ok(parent.map_or(0, |parent| parent.partitions))
}

/// Whether a partition may be created only as part of a partitioned topic. Call after finding none: a deletion
/// records the name before it removes that topic's node.
async fn needs_parent(stores: &Stores, partition: &TopicName) -> Result<bool, LogError> {
    if coordinator_of(partition).is_some() {
        return Ok(true);
    }
    let path = deleted_topics::path(partition);
    let node = get(stores, partition, path, &mut Vec::new()).await?;
    Ok(node.is_some_and(|(value, _)| deleted_topics::contains(&value, partition)))
}

/// Reads a node, and adds the condition that it has not changed.
async fn get(
    stores: &Stores,
    topic: &TopicName,
    path: String,
    conditions: &mut Vec<Condition>,
) -> Result<Option<(Bytes, Stat)>, LogError> {
    let node = stores.retry(|| stores.get(&path)).await;
    let node = node.map_err(|error| error.to_log_error(topic.as_str()))?;
    let expect = node
        .as_ref()
        .map_or(Expect::Absent, |it| Expect::Version(it.1.version));
    conditions.push(Condition::Key(path, expect));
    Ok(node)
}
