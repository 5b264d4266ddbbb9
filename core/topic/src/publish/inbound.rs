//! Entries from the replicator of another cluster: a producer whose name starts with
//! `pulsar.repl.`.

use super::deduplication::sources::SourceMark;
use hulse_events::replication::EDGE_REMOTE;
use hulse_events::{AddProducer, BrokerError, ErrorCode};
use hulse_model::Instant;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_pulsar_wire::replication::{
    MARKER_RECEIPT, Origin, is_replication_marker, origin, source_cluster,
};
use std::time::Duration;

/// How long a rejected entry holds up later ones if it is not resent. Its source may have dropped
/// it.
const HOLD_AFTER_REJECTION: Duration = Duration::from_secs(30);

/// Whether a producer is the replicator of another cluster.
pub(crate) fn is_replicator(add: &AddProducer) -> bool {
    add.name.as_deref().and_then(source_cluster).is_some()
}

/// Whether a producer has a name like the edge link's for pulling: `EDGE@TOPIC`.
pub(crate) fn is_puller(name: &str) -> bool {
    name.contains("@persistent://")
}

/// The metadata of a replicated entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicatedEntry<'a> {
    pub metadata: MetadataPeek<'a>,
    pub origin: Origin<'a>,
}

impl<'a> ReplicatedEntry<'a> {
    pub fn parse(entry: &'a [u8]) -> Option<ReplicatedEntry<'a>> {
        let encoded = EntryHeaders::parse(entry).ok()?.metadata;
        Some(ReplicatedEntry {
            metadata: peek(encoded).ok()?,
            origin: origin(encoded),
        })
    }

    pub fn is_marker(&self) -> bool {
        self.metadata.marker_type.is_some_and(is_replication_marker)
    }

    /// The source cluster and the entry's place there, if the entry states both.
    pub fn source(&self) -> Option<(&'a str, SourceMark)> {
        let (source, position) = match self.is_pulled() {
            true => (self.metadata.producer_name, (0, self.metadata.sequence_id)),
            false => (self.origin.cluster?, self.origin.position?),
        };
        let published_ms = self.metadata.publish_time_ms;
        Some((
            source,
            SourceMark {
                position,
                published_ms,
            },
        ))
    }

    /// The edge link names its producer after the service's topic, and numbers entries by their positions.
    pub fn is_pulled(&self) -> bool {
        self.origin.cluster == Some(EDGE_REMOTE) && is_puller(self.metadata.producer_name)
    }
}

/// What a topic keeps for a connected replicator.
#[derive(Debug)]
pub(super) struct InboundReplicator {
    uses_source_positions: bool,
    /// The source position of a rejected entry, and until when later entries are rejected too.
    held: Option<((u64, u64), Instant)>,
}

impl InboundReplicator {
    pub fn of(name: &str, add: &AddProducer) -> Option<Box<InboundReplicator>> {
        source_cluster(name).map(|_| {
            Box::new(InboundReplicator {
                uses_source_positions: add.uses_source_positions,
                held: None,
            })
        })
    }

    /// Reads one of this replicator's entries. The replicators of older brokers add no
    /// source position, so one that they send is stale.
    pub fn parse<'a>(&self, entry: &'a [u8]) -> Option<ReplicatedEntry<'a>> {
        let mut entry = ReplicatedEntry::parse(entry)?;
        entry.origin.position = entry.origin.position.filter(|_| self.uses_source_positions);
        Some(entry)
    }

    /// The sequence id and highest sequence id of the receipt, if they are not those of the SEND.
    pub fn receipt_ids(&self, entry: &ReplicatedEntry<'_>, sequence_id: u64) -> Option<(u64, u64)> {
        match self.uses_source_positions && entry.is_marker() {
            true => Some((sequence_id, MARKER_RECEIPT)),
            false => entry.origin.position,
        }
    }

    /// Extends the rejection of an entry to those after it. If they were stored, the resent entry
    /// would be out of order, or be dropped as a duplicate.
    pub fn keep_order(
        &mut self,
        entry: &ReplicatedEntry<'_>,
        error: Option<BrokerError>,
        now: Instant,
    ) -> Option<BrokerError> {
        let Some(position) = entry.origin.position else {
            return error;
        };
        let held = self.held.filter(|(_, until)| now < *until);
        match (held, &error) {
            (Some(((ledger, entry), _)), _) if (ledger, entry) < position => {
                let text = format!("The earlier entry {ledger}:{entry} of the source was rejected");
                return Some(BrokerError::new(ErrorCode::NotAllowedError, text));
            }
            (_, Some(_)) => self.held = Some((position, now.after(HOLD_AFTER_REJECTION))),
            (_, None) => self.held = held.filter(|(rejected, _)| *rejected != position),
        }
        error
    }
}
