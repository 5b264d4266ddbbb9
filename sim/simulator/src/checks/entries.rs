//! The entry metadata that affects dispatch, parsed by the simulator from the raw bytes.

use foldhash::fast::FixedState;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::hash::BuildHasher;

/// The dispatch-related metadata of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Number of messages.
    pub messages: u32,
    /// Publish time in Unix milliseconds.
    pub published_ms: u64,
    /// Earliest delivery time in Unix milliseconds.
    pub due_ms: Option<u64>,
    /// Hash of the ordering or partition key, if any.
    pub key: Option<u64>,
    /// Whether the entry is a chunk.
    pub is_chunk: bool,
}

impl Entry {
    /// Parses an entry. An unreadable one counts as a single message without metadata.
    #[must_use]
    pub fn parse(entry: &[u8]) -> Entry {
        let headers = EntryHeaders::parse(entry).ok();
        let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
        let metadata = metadata.unwrap_or_default();
        let key = metadata.ordering_key.or(metadata.partition_key);
        let messages = metadata.num_messages_in_batch.unwrap_or(1);
        let due_ms = metadata.deliver_at_time_ms;
        Entry {
            messages: messages.unsigned_abs(),
            published_ms: metadata.publish_time_ms,
            due_ms: due_ms.and_then(|due_ms| u64::try_from(due_ms).ok()),
            key: key.map(|key| FixedState::default().hash_one(key)),
            is_chunk: metadata.uuid.is_some(),
        }
    }
}
