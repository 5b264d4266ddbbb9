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
    },
    /// The log may be created while these conditions hold.
    Missing(Vec<Condition>),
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
    match list {
        Some((value, stat)) => {
            return Ok(Found::List {
                value,
                stat,
                is_closed,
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
            parent => (index >= parent.partitions).then(|| LogError::NoSuchTopic(name())),
        },
    };
    error.map_or(Ok(Found::Missing(conditions)), Err)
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
