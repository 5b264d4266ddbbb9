//! What an entry says of itself, as far as it matters to whom and when it may go. Read by the city, from the bytes.

use foldhash::fast::FixedState;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::hash::BuildHasher;

/// An entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// How many messages it has.
    pub messages: u32,
    /// When they were published, milliseconds since 1970.
    pub published_ms: u64,
    /// When they may be delivered, milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// A number that stands for their key, if they have one.
    pub key: Option<u64>,
    /// It is part of a message in chunks.
    pub is_chunk: bool,
}

impl Entry {
    /// One that cannot be read counts as a message of which nothing is known.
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
