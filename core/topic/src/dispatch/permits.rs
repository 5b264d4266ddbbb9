//! The permit cost of delivering an entry. It is computed once and used for all accounting
//! (PIP-491). Only `Consumer::debit` can charge more, for a library that returns more.

use hulse_hash_ranges::KeyHasher;
use hulse_model::AckSet;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_pulsar_wire::sticky_key::NONE_KEY;

/// What dispatch does with an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Disposition {
    /// Deliver at this cost.
    Deliver(PermitCost),
    /// A server-side marker, or a dead letter that has returned to another subscription. The broker
    /// acknowledges it, and it costs no permits.
    Marker,
    /// All messages were already acknowledged by batch index.
    FullyAcked,
}

/// The permit cost of one entry, and the metadata that dispatch needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PermitCost {
    /// Messages still to be delivered, at least 1.
    pub permits: u32,
    /// Number of messages in the entry.
    pub batch_size: u32,
    /// The messages still to be delivered; `None` means all.
    pub ack_set: Option<AckSet>,
    pub is_chunk: bool,
    /// The size of all chunks of its message, as its producer states it; otherwise 0.
    pub message_bytes: u32,
    /// Earliest delivery time, in Unix milliseconds.
    pub due_ms: Option<u64>,
    /// The publish time by the producer's clock, in Unix milliseconds.
    pub published_ms: Option<u64>,
    /// Sticky key hash; 0 if not computed.
    pub hash: u16,
}

impl PermitCost {
    /// An entry whose metadata does not matter.
    pub const ONE: PermitCost = PermitCost {
        permits: 1,
        batch_size: 1,
        ack_set: None,
        is_chunk: false,
        message_bytes: 0,
        due_ms: None,
        published_ms: None,
        hash: 0,
    };

    pub fn chunk() -> PermitCost {
        PermitCost {
            is_chunk: true,
            ..PermitCost::ONE
        }
    }
}

fn metadata_of(entry: &[u8]) -> Option<MetadataPeek<'_>> {
    peek(EntryHeaders::parse(entry).ok()?.metadata).ok()
}

/// An entry's earliest delivery time, in Unix milliseconds.
pub(super) fn due_time(entry: &[u8]) -> Option<u64> {
    u64::try_from(metadata_of(entry)?.deliver_at_time_ms?).ok()
}

fn message_bytes(metadata: &MetadataPeek<'_>) -> u32 {
    match metadata.total_chunk_msg_size {
        Some(bytes) if metadata.is_chunk() => bytes.unsigned_abs(),
        _ => 0,
    }
}

/// A replicator gets every entry for one permit, also markers and delayed messages.
pub(super) fn replication_cost(entry: &[u8]) -> PermitCost {
    match metadata_of(entry) {
        Some(metadata) if metadata.is_chunk() => PermitCost {
            message_bytes: message_bytes(&metadata),
            ..PermitCost::chunk()
        },
        _ => PermitCost::ONE,
    }
}

/// Computes an entry's cost, and its key hash if `hasher` is given. An entry with unreadable
/// metadata costs 1 and is left for the client to handle.
pub(crate) fn compute_cost(
    entry: &[u8],
    remaining: Option<AckSet>,
    hasher: Option<KeyHasher>,
    subscription: &str,
) -> Disposition {
    let headers = EntryHeaders::parse(entry).ok();
    let Some(metadata) = headers.and_then(|headers| peek(headers.metadata).ok()) else {
        return Disposition::Deliver(PermitCost {
            ack_set: remaining,
            hash: hasher.map_or(0, |hasher| hasher.hash(NONE_KEY)),
            ..PermitCost::ONE
        });
    };
    if metadata.marker_type.is_some()
        || metadata
            .only_for
            .is_some_and(|name| name != subscription.as_bytes())
    {
        return Disposition::Marker;
    }
    let batch_size = metadata.message_count();
    // The sender of a partial ack may not have known the batch size.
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
            is_chunk: metadata.is_chunk(),
            message_bytes: message_bytes(&metadata),
            due_ms: metadata
                .deliver_at_time_ms
                .and_then(|due_ms| u64::try_from(due_ms).ok()),
            published_ms: Some(metadata.publish_time_ms),
            hash: hasher.map_or(0, |hasher| hasher.hash(&metadata.sticky_key())),
        }),
    }
}
