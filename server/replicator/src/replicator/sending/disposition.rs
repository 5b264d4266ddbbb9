//! Whether a delivered entry is sent, and with which ids.
//!
//! A Hulse receiver goes by the [stamp](hulse_events::source_stamp). Apache Pulsar and older versions
//! of Hulse drop an entry whose position or sequence id does not rise. The log `A0 x A1` is sent as
//! `x A0 A1`, so they would drop `A0`. The earlier chunks of such a message therefore travel like this:
//!
//! | To | Geo-replication | Edge link |
//! | --- | --- | --- |
//! | Hulse | Without a position | With the last chunk's sequence id, as a client sends them |
//! | Apache Pulsar | By a second producer, which has its own positions | Exempt from deduplication |

use super::Sending;
use crate::Context;
use crate::entry::{Changes, Entry, sequence_id_of};
use crate::replicator::acceptance::Demands;
use hulse_events::replication::EDGE_REMOTE;
use hulse_events::source_stamp::DeliverySource;
use hulse_model::Position;
use hulse_pulsar_wire::client::{EncodedEntry, Origin};
use hulse_pulsar_wire::peek::MetadataPeek;
use hulse_pulsar_wire::replication::is_replication_marker;
use std::time::Duration;

/// The bits of the second producer's entry ids that hold the chunk id.
const CHUNK_BITS: u32 = 31;

/// What becomes of a delivered entry.
pub(super) enum Disposition {
    Send(Outgoing),
    Skip,
    Expired(u32),
    /// This local schema version must be registered with the remote first.
    NeedsSchema(i64),
}

#[derive(Default)]
pub(super) struct Outgoing {
    pub entry: EncodedEntry,
    pub origin: Option<Origin>,
    pub demands: Demands,
    pub needs_second_producer: bool,
}

/// Where an entry comes from.
pub(super) struct Source {
    pub position: Position,
    /// `None` on a non-persistent topic.
    pub stored: Option<DeliverySource>,
    pub ttl: Duration,
    pub was_rejected: bool,
    pub has_hit_limit: bool,
}

impl Source {
    /// The position of the last entry of its message.
    fn end(&self) -> Option<Position> {
        Some(self.stored?.stamp.position)
    }

    /// The position of the last chunk, if the entry's message is interleaved with others.
    fn interleaved_end(&self) -> Option<Position> {
        let stored = self.stored?;
        stored.is_interleaved.then_some(stored.stamp.position)
    }
}

impl Sending {
    pub(super) fn decide(
        &mut self,
        entry: &Entry<'_>,
        source: &Source,
        remote: &str,
        ctx: &Context<'_>,
    ) -> Result<Disposition, String> {
        let (metadata, is_edge) = (&entry.metadata, remote == EDGE_REMOTE);
        let is_local_marker =
            (metadata.marker_type).is_some_and(|kind| is_edge || !is_replication_marker(kind));
        if entry.is_replicated || is_local_marker || !entry.is_for(remote) {
            return Ok(Disposition::Skip);
        }
        // A message that has begun is finished, so that the remote is not left with a part.
        let age = Duration::from_millis(ctx.now.wall.0.saturating_sub(metadata.publish_time_ms));
        let is_expired =
            !source.ttl.is_zero() && age > source.ttl && metadata.marker_type.is_none();
        if is_expired && !self.has_begun(source) {
            return Ok(Disposition::Expired(metadata.message_count()));
        }
        if metadata.chunk_id == Some(0) {
            self.begun = source.end();
        }
        if is_edge && self.has_apache_received(metadata, source)? {
            return Ok(Disposition::Skip);
        }
        let schema_version = match self.schemas.translate(entry.schema_version) {
            Ok(version) => version,
            Err(version) => return Ok(Disposition::NeedsSchema(version)),
        };
        let mut outgoing = Outgoing::default();
        outgoing.entry.messages = metadata.message_count();
        outgoing.entry.is_chunk = metadata.num_chunks_from_msg > Some(1);
        let mut changes = if source.stored.is_none() {
            outgoing.entry.sequence_id = self.sent;
            Changes::default()
        } else if is_edge {
            self.number_for_service(metadata, source, &mut outgoing.entry)?
        } else {
            self.number_for_cluster(metadata, source, &mut outgoing)
        };
        if self.is_remote_hulse {
            changes.stamp = source.stored.map(|stored| stored.stamp);
        }
        changes.replicated_from = (!is_edge).then_some(ctx.settings.cluster.as_str());
        changes.schema_version = schema_version;
        outgoing.entry.bytes = entry.rewrite(changes);
        outgoing.demands = Demands::of(metadata, &outgoing.entry);
        self.sent += 1;
        Ok(Disposition::Send(outgoing))
    }

    fn has_begun(&self, source: &Source) -> bool {
        self.begun.is_some() && self.begun == source.end()
    }

    /// Whether this is an earlier chunk that an Apache service has received, and might store again.
    /// Its write may still fail, but only the receipt of the last chunk acknowledges a message.
    fn has_apache_received(
        &self,
        metadata: &MetadataPeek<'_>,
        source: &Source,
    ) -> Result<bool, String> {
        if self.is_remote_hulse
            || source.stored.is_none()
            || source.was_rejected
            || !metadata.is_non_final_chunk()
        {
            return Ok(false);
        }
        let sequence_id = sequence_id_of(source.interleaved_end().unwrap_or(source.position))?;
        Ok(Some(sequence_id) <= self.stored_sequence_id)
    }

    fn number_for_service(
        &self,
        metadata: &MetadataPeek<'_>,
        source: &Source,
        sent: &mut EncodedEntry,
    ) -> Result<Changes<'_>, String> {
        let mut changes = Changes {
            producer_name: Some(&self.producer_name),
            ..Changes::default()
        };
        sent.sequence_id = sequence_id_of(source.position)?;
        match source.interleaved_end() {
            Some(end) if self.is_remote_hulse => sent.sequence_id = sequence_id_of(end)?,
            // An older version has sent and acknowledged its first chunks.
            Some(_) if !self.has_begun(source) => {}
            // An earlier attempt may have left some chunks. Python and C++ discard a message in
            // which a chunk repeats, so this attempt's chunks form another.
            Some(_) => {
                changes.uuid = metadata
                    .uuid
                    .map(|uuid| format!("{uuid}-{}", self.opened_ms))
            }
            None => {
                changes.has_own_sequence_id = true;
                // With this flag, Apache Pulsar exempts a non-final chunk from deduplication as well as
                // from the topic's size limit.
                sent.is_chunk &= !metadata.is_non_final_chunk() || source.has_hit_limit;
            }
        }
        changes.sequence_id = Some(sent.sequence_id);
        Ok(changes)
    }

    fn number_for_cluster(
        &self,
        metadata: &MetadataPeek<'_>,
        source: &Source,
        outgoing: &mut Outgoing,
    ) -> Changes<'_> {
        let mut changes = Changes {
            source_position: Some(source.position),
            ..Changes::default()
        };
        if metadata.is_non_final_chunk()
            && let Some(end) = source.interleaved_end()
        {
            if self.is_remote_hulse {
                changes.source_position = None;
                // Without a position, older versions compare the sequence id with that of a local
                // producer of the same name. They record only the last chunk's.
                changes.sequence_id = Some(i64::MAX.unsigned_abs());
            } else {
                let chunk_id = i64::from(metadata.chunk_id.unwrap_or(0).max(0));
                changes.source_position = Some(Position::new(
                    end.ledger,
                    end.entry << CHUNK_BITS | chunk_id,
                ));
                outgoing.needs_second_producer = true;
            }
        }
        outgoing.entry.sequence_id = metadata.sequence_id;
        outgoing.entry.highest_sequence_id =
            (metadata.highest_sequence_id).filter(|highest| *highest >= metadata.sequence_id);
        outgoing.origin = Some(Origin {
            position: changes.source_position.unwrap_or(source.position),
            is_marker: metadata.marker_type.is_some(),
        });
        changes
    }
}
