//! Identifier types.

use crate::TopicName;
use crate::hash::murmur3_32;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Identifies a client connection. Never reused within a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub u64);

/// Identifies a shard, the event loop that owns a subset of the topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId(pub u32);

impl ShardId {
    /// The shard that owns `topic`. Stable for a given shard count; a count of 0 is treated as 1.
    #[must_use]
    pub fn for_topic(topic: &TopicName, shards: usize) -> ShardId {
        if shards <= 1 {
            return ShardId(0);
        }
        let hash = murmur3_32(topic.base().as_bytes());
        // Partitions take turns, because hashing spreads a few of them unevenly.
        let turn = u64::from(hash) + u64::from(topic.partition().unwrap_or(0));
        ShardId((turn % shards as u64) as u32)
    }

    /// The index in a list of all shards.
    #[must_use]
    pub fn index(self) -> usize {
        self.0 as usize
    }
}

/// Chosen by the client, unique within its connection only.
pub type ProducerId = u64;
/// Chosen by the client, unique within its connection only.
pub type ConsumerId = u64;
/// Chosen by the client, echoed by the broker, never interpreted.
pub type RequestId = u64;

/// Correlates a storage request with its reply. Chosen by the caller and opaque to the store.
pub type OpId = u64;

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "session {}", self.0)
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {}", self.0)
    }
}

#[cfg(test)]
mod tests;
