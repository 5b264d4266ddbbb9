//! What one Hulse broker tells another about an entry, so that the receiver stores it once.

use bytes::{Buf, BufMut};
use hulse_model::Position;
use hulse_model::hash::murmur3_32;
use serde::{Deserialize, Serialize};

/// The consumer property with which the edge link asks its service to stamp the entries that it
/// pulls. The value is the name that the service's topic has as a source at the edge broker.
pub const STAMP_FOR_PROPERTY: &str = "hulse.stamp-for";

/// Where an entry's message is in the log of its source.
///
/// The sender of a stamped chunk keeps the whole message until its last chunk is confirmed, and
/// starts it again after any failure. So the receiver may abandon an incomplete one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceStamp {
    /// The position of the message's last entry, which rises from message to message.
    pub position: Position,
    /// The epoch of that entry.
    pub epoch: SourceEpoch,
}

/// Tells a position that is resent from one that is used again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceEpoch {
    /// Changes when the topic is created again, or its storage is replaced.
    pub log_created_ms: u64,
    /// Changes when an operator resets the link's cursor.
    pub rewinds: u64,
    /// The id of the log's opening during which the entry was written, or 0 if it is unknown. Ids have
    /// no order. A restored broker uses positions again, but in a new opening.
    pub opening: u64,
}

impl SourceStamp {
    /// Encodes the stamp for the hop from `source`. Receivers store these bytes.
    #[must_use]
    pub fn encode(&self, source: &str) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(44);
        bytes.put_u32(murmur3_32(source.as_bytes()));
        bytes.put_i64(self.position.ledger);
        bytes.put_i64(self.position.entry);
        bytes.put_u64(self.epoch.log_created_ms);
        bytes.put_u64(self.epoch.rewinds);
        bytes.put_u64(self.epoch.opening);
        bytes
    }

    /// `None` if the bytes are malformed, or are from an earlier hop: older brokers pass stamps on.
    #[must_use]
    pub fn decode(mut bytes: &[u8], source: &str) -> Option<SourceStamp> {
        if bytes.try_get_u32().ok()? != murmur3_32(source.as_bytes()) {
            return None;
        }
        let position = Position::new(bytes.try_get_i64().ok()?, bytes.try_get_i64().ok()?);
        let epoch = SourceEpoch {
            log_created_ms: bytes.try_get_u64().ok()?,
            rewinds: bytes.try_get_u64().ok()?,
            opening: bytes.try_get_u64().ok()?,
        };
        Some(SourceStamp { position, epoch })
    }
}

/// What a replicator needs to know of a delivered entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliverySource {
    /// For a Hulse receiver.
    pub stamp: SourceStamp,
    /// Other entries lie between the chunks of its message, and may have been sent before it. A
    /// receiver that expects rising positions would then drop its earlier chunks.
    pub is_interleaved: bool,
}

/// When a log was created, and which openings wrote its ledgers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogHistory {
    /// In Unix milliseconds; 0 if it is unknown.
    pub created_ms: u64,
    /// The lowest ledger and the id of each opening that has ledgers, and last of the current one.
    pub openings: Vec<(i64, u64)>,
    /// The current opening is the first since the metadata store was restored.
    pub follows_restore: bool,
}

impl LogHistory {
    /// The epoch of a ledger's entries.
    #[must_use]
    pub fn epoch_of(&self, ledger: i64, rewinds: u64) -> SourceEpoch {
        let count = self.openings.partition_point(|(first, _)| *first <= ledger);
        let opening = self.openings.split_at(count).0.last();
        SourceEpoch {
            log_created_ms: self.created_ms,
            rewinds,
            opening: opening.map_or(0, |(_, id)| *id),
        }
    }
}
