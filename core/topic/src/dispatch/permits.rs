//! What delivering an entry costs: settled once, here, and then used for everything (PIP-491).

use super::chunks::Chunk;
use super::key_shared::selector::KeyHasher;
use hulse_model::AckSet;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_pulsar_wire::sticky_key::NONE_KEY;
use std::hash::{DefaultHasher, Hash, Hasher};

/// What an entry turned out to be when its turn came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Disposition {
    /// To be delivered at this price.
    Deliver(PermitCost),
    /// No message but a marker for servers: acknowledged by us, at no permit.
    Marker,
    /// Every message of it is acknowledged already, bit by bit.
    FullyAcked,
}

/// P of one entry, and what it was made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PermitCost {
    /// P: messages still to be delivered, at least 1.
    pub permits: u32,
    /// Messages of the entry.
    pub batch_size: u32,
    /// Which of them are still to be delivered; `None`: all.
    pub ack_set: Option<AckSet>,
    /// If it is part of a chunked message.
    pub chunk: Option<Chunk>,
    /// Not to be delivered before, milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// Where its key belongs; 0: nobody asked.
    pub hash: u16,
}

/// Settles an entry's price. An entry whose metadata cannot be read costs 1: the client decides what to do with it.
/// `slots`: how keys become slots, where that matters.
pub(crate) fn compute_cost(
    entry: &[u8],
    remaining: Option<AckSet>,
    hasher: Option<KeyHasher>,
) -> Disposition {
    let headers = EntryHeaders::parse(entry).ok();
    let Some(metadata) = headers.and_then(|headers| peek(headers.metadata).ok()) else {
        return Disposition::Deliver(PermitCost {
            permits: 1,
            batch_size: 1,
            ack_set: remaining,
            chunk: None,
            due_ms: None,
            hash: hasher.map_or(0, |hasher| hasher.hash(NONE_KEY)),
        });
    };
    if metadata.marker_type.is_some() {
        return Disposition::Marker;
    }
    let batch_size = metadata.message_count();
    // Who acknowledged a part need not have known how many there are.
    let remaining = remaining.map(|mut remaining| {
        remaining.truncate(batch_size);
        remaining
    });
    let permits = remaining
        .as_ref()
        .map_or(batch_size, |remaining| remaining.count_within(batch_size));
    match permits {
        0 => Disposition::FullyAcked,
        _ => Disposition::Deliver(PermitCost {
            permits,
            batch_size,
            ack_set: remaining,
            chunk: chunk_of(&metadata),
            due_ms: metadata
                .deliver_at_time_ms
                .and_then(|due_ms| u64::try_from(due_ms).ok()),
            hash: hasher.map_or(0, |hasher| hasher.hash(&metadata.sticky_key())),
        }),
    }
}

/// Always the same for the same text.
fn hash_of(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

fn chunk_of(metadata: &MetadataPeek<'_>) -> Option<Chunk> {
    let (uuid, count) = (metadata.uuid?, metadata.num_chunks_from_msg?);
    let id = metadata.chunk_id?;
    let is_last = id >= count.saturating_sub(1);
    (count > 1).then(|| Chunk {
        message: hash_of(uuid),
        is_first: id <= 0,
        is_last,
    })
}
