//! The permit cost of delivering an entry. It is computed once and used for all accounting
//! (PIP-491).

use hulse_hash_ranges::KeyHasher;
use hulse_model::AckSet;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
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
    /// Earliest delivery time, in Unix milliseconds.
    pub due_ms: Option<u64>,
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
        due_ms: None,
        hash: 0,
    };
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
            due_ms: metadata
                .deliver_at_time_ms
                .and_then(|due_ms| u64::try_from(due_ms).ok()),
            hash: hasher.map_or(0, |hasher| hasher.hash(&metadata.sticky_key())),
        }),
    }
}
