//! The names of deleted partitioned topics.
//!
//! A client may create `jobs-partition-2` although `jobs` does not exist. The producers of a deleted `jobs`
//! ask for the same when they reconnect, and would get receipts for messages that no consumer of `jobs` finds.
//! These records tell the two cases apart. They outlive the namespace, as its producers can.
//!
//! The names are spread over a fixed number of nodes, each of which keeps its newest:
//!
//! ```text
//! version:u8 = 1 | fingerprint*     oldest first
//! fingerprint                       the CRC-32 and the Murmur3 hash of the full name, big-endian
//! ```

use crate::bundle::topic_hash;
use crate::hash::murmur3_32;
use crate::{TopicName, paths};

const VERSION: u8 = 1;
const NODES: u32 = 256;
const NAMES_PER_NODE_MAX: usize = 512;

type Fingerprint = [u8; 8];

/// The node that can list a topic. Here and below, a partition stands for its partitioned topic.
#[must_use]
pub fn path(topic: &TopicName) -> String {
    let node = topic_hash(topic.base()) % NODES;
    format!("{}/{node}", paths::DELETED_PARTITIONED_TOPICS)
}

/// Whether the value of a node lists the topic.
#[must_use]
pub fn contains(value: &[u8], topic: &TopicName) -> bool {
    fingerprints(value).contains(&fingerprint(topic))
}

/// The value of a node with the topic as its newest name. A missing node has an empty value.
#[must_use]
pub fn add(value: &[u8], topic: &TopicName) -> Vec<u8> {
    let added = fingerprint(topic);
    let mut names = fingerprints(value).to_vec();
    names.retain(|name| *name != added);
    names.push(added);
    names.drain(..names.len().saturating_sub(NAMES_PER_NODE_MAX));
    [&[VERSION], names.as_flattened()].concat()
}

fn fingerprints(value: &[u8]) -> &[Fingerprint] {
    match value {
        [VERSION, names @ ..] => names.as_chunks().0,
        _ => &[],
    }
}

fn fingerprint(topic: &TopicName) -> Fingerprint {
    let name = topic.base();
    (u64::from(topic_hash(name)) << 32 | u64::from(murmur3_32(name.as_bytes()))).to_be_bytes()
}

#[cfg(test)]
mod tests;
