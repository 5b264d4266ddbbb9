//! A replicator with an open producer: which entries it sends, and in what form.

mod registration;

use super::acceptance::{Acceptance, Demands};
use super::schema_history::SchemaHistory;
use super::{Replicator, Step};
use crate::Context;
use crate::entry::{Changes, Entry, sequence_id_of};
use crate::links::{Links, refused};
use crate::schemas::SchemaVersions;
use hulse_events::Delivery;
use hulse_events::replication::{
    EDGE_REMOTE, REPLICATOR_PREFIX, ReplicatorProgress, ReplicatorUpdate,
};
use hulse_model::{Domain, Position};
use hulse_pulsar_wire::client::{EncodedEntry, Origin};
use hulse_pulsar_wire::frame::max_frame_size;
use hulse_pulsar_wire::proto::{CommandSendError, ServerError};
use hulse_pulsar_wire::replication::is_replication_marker;
use std::collections::VecDeque;
use std::time::Duration;

/// More than a SEND adds to its entry.
const COMMAND_BYTES_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Sending {
    producer_name: String,
    /// The last sequence id that the remote had of this producer, if it deduplicates.
    stored_sequence_id: Option<u64>,
    /// Entries that wait for a schema, or for an entry that may be rejected.
    queue: VecDeque<Delivery>,
    pending: VecDeque<Pending>,
    schemas: SchemaVersions,
    history: SchemaHistory,
    sent: u64,
    acceptance: Acceptance,
    /// See [`Disposition::AlreadySent`].
    already_sent: Vec<Position>,
    /// Not yet reported to the topic.
    done: ReplicatorProgress,
}

/// An entry that waits for its receipt.
struct Pending {
    position: Position,
    bytes: u64,
    messages: u32,
    /// The first and the last.
    sequence_ids: [u64; 2],
    demands: Demands,
    /// Earlier chunks that its receipt confirms too.
    already_sent: Vec<Position>,
}

impl Sending {
    pub fn new(producer_name: String, last_sequence_id: i64) -> Sending {
        Sending {
            producer_name,
            stored_sequence_id: u64::try_from(last_sequence_id).ok(),
            ..Sending::default()
        }
    }

    fn finish(&mut self, position: Position, bytes: u64) {
        self.done.positions.push(position);
        self.done.bytes += bytes;
    }
}

/// What becomes of a delivered entry.
enum Disposition {
    Send(EncodedEntry, Option<Origin>, Demands),
    Skip,
    /// A chunk that the remote has received and may store again, if it deduplicates only a
    /// message's last chunk. Its write may still fail, so the next receipt confirms it.
    AlreadySent,
    Expired(u32),
    /// This local schema version must be registered with the remote first.
    NeedsSchema(i64),
}

impl Replicator {
    fn sending(&mut self) -> Option<&mut Sending> {
        match &mut self.step {
            Step::Sending(sending) => Some(sending),
            _ => None,
        }
    }

    /// Whether it holds any entry.
    pub fn is_busy(&self) -> bool {
        matches!(&self.step, Step::Sending(it) if !it.pending.is_empty() || !it.queue.is_empty())
    }

    /// Tells the topic which entries are done, and its window from now on.
    pub fn report_progress(&mut self, window_bytes: u64, links: &Links, ctx: &mut Context<'_>) {
        let has_progress = |it: &&mut Sending| it.done.bytes > 0 || !it.done.positions.is_empty();
        if let Some(sending) = self.sending().filter(has_progress) {
            let done = std::mem::take(&mut sending.done);
            let progress = ReplicatorProgress {
                consumer_id: self.id,
                window_bytes,
                ..done
            };
            self.update(links, ReplicatorUpdate::Progress(progress), ctx);
        }
    }

    pub(super) fn on_deliveries(
        &mut self,
        deliveries: Vec<Delivery>,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        if let Some(sending) = self.sending() {
            sending.queue.extend(deliveries);
        }
        self.send_queued(links, ctx)
    }

    /// `stored_at` is the entry's position on the remote.
    pub(super) fn on_receipt(
        &mut self,
        stored_at: Position,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let Some(sending) = self.sending() else {
            return Ok(());
        };
        let Some(sent) = sending.pending.pop_front() else {
            return Ok(());
        };
        sending.done.positions.extend(sent.already_sent);
        sending.finish(sent.position, sent.bytes);
        sending.done.messages_sent += u64::from(sent.messages);
        sending.done.bytes_sent += sent.bytes;
        let has_raised_limits = sending.acceptance.confirm(sent.demands);
        let is_unblocked = has_raised_limits || sending.pending.is_empty();
        self.failures = 0;
        if self.rejected.take_if(|it| *it == sent.position).is_some() && stored_at.ledger < 0 {
            let text = format!(
                "{} rejected entry {} and now takes it for a duplicate; it may be missing there",
                links.remote, sent.position
            );
            ctx.report(&self.topic, &text);
        }
        match is_unblocked {
            true => self.send_queued(links, ctx),
            false => Ok(()),
        }
    }

    /// Notes the entry that a SEND_ERROR is for, and returns the reason to end the attempt.
    pub fn on_send_error(&mut self, error: &CommandSendError) -> String {
        let rejected = self.sending().and_then(|sending| {
            let mut pending = sending.pending.iter();
            let found = pending.find(|it| it.sequence_ids.contains(&error.sequence_id()));
            found.map(|it| it.position)
        });
        match rejected.filter(|_| self.topic.domain() == Domain::Persistent) {
            Some(position) => {
                self.rejected = rejected;
                self.has_hit_limit |= error.error() == ServerError::NotAllowedError;
                refused(&format!("entry {position}"), error.message())
            }
            None => refused("an entry", error.message()),
        }
    }

    fn send_queued(&mut self, links: &mut Links, ctx: &mut Context<'_>) -> Result<(), String> {
        let Step::Sending(sending) = &mut self.step else {
            return Ok(());
        };
        let (topic, ttl) = (&self.topic, self.options.message_ttl);
        let size_max = links.pool.producer(self.id).map(|it| it.max_message_size());
        let size_max = size_max.unwrap_or_default();
        while !sending.schemas.is_waiting()
            && !sending.history.is_running()
            && (sending.pending.back()).is_none_or(|last| Some(last.position) != self.rejected)
            && let Some(next) = sending.queue.pop_front()
        {
            let (position, bytes) = (next.position, next.entry.len() as u64);
            let disposition = match Entry::parse(&next.entry) {
                Ok(entry) => {
                    let source = Source {
                        position: Some(position).filter(|_| topic.domain() == Domain::Persistent),
                        ttl,
                        was_rejected: self.rejected == Some(position),
                        has_hit_limit: self.has_hit_limit,
                    };
                    sending.decide(&entry, &source, &links.remote, ctx)?
                }
                Err(error) => {
                    ctx.report(
                        topic,
                        &format!("entry {position} is not replicated: {error}"),
                    );
                    Disposition::Skip
                }
            };
            match disposition {
                Disposition::Skip => sending.finish(position, bytes),
                Disposition::AlreadySent => {
                    sending.already_sent.push(position);
                    sending.done.bytes += bytes;
                }
                Disposition::Expired(messages) => {
                    // The topic logs the same line for the entries that it discards.
                    tracing::debug!(
                        %topic,
                        subscription = %format_args!("{REPLICATOR_PREFIX}{}", links.remote),
                        after = %position.before(),
                        up_to = %position,
                        "discarded entries"
                    );
                    sending.finish(position, bytes);
                    sending.done.messages_expired += u64::from(messages);
                }
                Disposition::NeedsSchema(version) => {
                    sending.queue.push_front(next);
                    return match sending.history.covers(version) || links.remote == EDGE_REMOTE {
                        true => self.read_schema(Some(version), ctx),
                        false => self.copy_schemas(version, links, ctx),
                    };
                }
                // The remote would close the connection, which other topics use too.
                Disposition::Send(entry, ..)
                    if entry.bytes.len() + COMMAND_BYTES_MAX
                        > max_frame_size(size_max) as usize =>
                {
                    if sending.pending.is_empty() {
                        return Err(format!(
                            "entry {position} has {bytes} bytes, and the remote's \
                             maxMessageSize is {size_max}"
                        ));
                    }
                    sending.queue.push_front(next);
                    break;
                }
                Disposition::Send(entry, origin, demands) => {
                    if topic.domain() == Domain::Persistent && !sending.acceptance.try_send(demands)
                    {
                        sending.queue.push_front(next);
                        break;
                    }
                    let first = entry.sequence_id;
                    sending.pending.push_back(Pending {
                        position,
                        bytes,
                        messages: entry.messages,
                        sequence_ids: [first, entry.highest_sequence_id.unwrap_or(first)],
                        demands,
                        already_sent: std::mem::take(&mut sending.already_sent),
                    });
                    (links.pool).forward_entry(ctx.now, (self.id, 0), entry, origin);
                }
            }
        }
        Ok(())
    }
}

/// Where an entry comes from.
struct Source {
    /// `None` on a non-persistent topic.
    position: Option<Position>,
    ttl: Duration,
    was_rejected: bool,
    has_hit_limit: bool,
}

impl Sending {
    fn decide(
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
        let age = Duration::from_millis(ctx.now.wall.0.saturating_sub(metadata.publish_time_ms));
        if !source.ttl.is_zero() && age > source.ttl && metadata.marker_type.is_none() {
            return Ok(Disposition::Expired(metadata.message_count()));
        }
        let mut changes = Changes::default();
        let mut encoded = EncodedEntry {
            messages: metadata.message_count(),
            is_chunk: metadata.num_chunks_from_msg > Some(1),
            ..EncodedEntry::default()
        };
        let mut origin = None;
        match source.position {
            Some(position) if is_edge => {
                encoded.sequence_id = sequence_id_of(position)?;
                if metadata.is_non_final_chunk()
                    && Some(encoded.sequence_id) <= self.stored_sequence_id
                    && !source.was_rejected
                {
                    return Ok(Disposition::AlreadySent);
                }
                // With this flag, Apache Pulsar exempts a non-final chunk from deduplication as well as
                // from the topic's size limit.
                encoded.is_chunk &= !metadata.is_non_final_chunk() || source.has_hit_limit;
                changes.producer = Some((self.producer_name.as_str(), encoded.sequence_id));
            }
            Some(position) => {
                encoded.sequence_id = metadata.sequence_id;
                encoded.highest_sequence_id =
                    (metadata.highest_sequence_id).filter(|it| *it >= metadata.sequence_id);
                changes.source_position = Some(position);
                let is_marker = metadata.marker_type.is_some();
                origin = Some(Origin {
                    position,
                    is_marker,
                });
            }
            None => encoded.sequence_id = self.sent,
        }
        changes.replicated_from = (!is_edge).then_some(ctx.settings.cluster.as_str());
        changes.schema_version = match self.schemas.translate(entry.schema_version) {
            Ok(version) => version,
            Err(version) => return Ok(Disposition::NeedsSchema(version)),
        };
        encoded.bytes = entry.rewrite(changes);
        self.sent += 1;
        let demands = Demands::of(metadata, &encoded);
        Ok(Disposition::Send(encoded, origin, demands))
    }
}
