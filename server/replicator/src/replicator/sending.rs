//! A replicator with an open producer: the order of its sends, and their receipts.

mod disposition;
mod registration;

use super::acceptance::{Acceptance, Demands};
use super::numbering::Numbering;
use super::schema_history::SchemaHistory;
use super::{Replicator, Step};
use crate::Context;
use crate::entry::Entry;
use crate::links::{Links, refused};
use crate::schemas::SchemaVersions;
use disposition::{Disposition, Outgoing, Source};
use hulse_events::Delivery;
use hulse_events::replication::{
    EDGE_REMOTE, REPLICATOR_PREFIX, ReplicatorProgress, ReplicatorUpdate,
};
use hulse_events::source_stamp::DeliverySource;
use hulse_model::{Domain, Position, WallTime};
use hulse_pulsar_wire::client::Stage;
use hulse_pulsar_wire::frame::max_frame_size;
use hulse_pulsar_wire::proto::{CommandSendError, ServerError};
use std::collections::VecDeque;

/// More than a SEND adds to its entry.
const COMMAND_BYTES_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Sending {
    producer_name: String,
    is_remote_hulse: bool,
    /// The producer is closed, and one with another name is being opened.
    awaits_producer: bool,
    opened_ms: u64,
    /// The last sequence id that the remote had of this producer, if it deduplicates.
    stored_sequence_id: Option<u64>,
    /// Entries that wait for a schema, or for an entry that may be rejected.
    queue: VecDeque<Queued>,
    /// The sources of the next deliveries.
    sources: Vec<DeliverySource>,
    /// The end of the latest message whose first chunk has been passed on.
    begun: Option<Position>,
    pending: VecDeque<Pending>,
    schemas: SchemaVersions,
    history: SchemaHistory,
    sent: u64,
    acceptance: Acceptance,
    /// Not yet reported to the topic.
    done: ReplicatorProgress,
}

struct Queued {
    delivery: Delivery,
    /// `None` on a non-persistent topic.
    source: Option<DeliverySource>,
}

/// An entry that waits for its receipt.
struct Pending {
    producer_id: u64,
    position: Position,
    bytes: u64,
    messages: u32,
    /// The first and the last.
    sequence_ids: [u64; 2],
    demands: Demands,
}

impl Sending {
    pub fn new(
        producer_name: String,
        last_sequence_id: i64,
        is_remote_hulse: bool,
        now: WallTime,
    ) -> Sending {
        Sending {
            is_remote_hulse,
            opened_ms: now.0,
            producer_name,
            stored_sequence_id: u64::try_from(last_sequence_id).ok(),
            ..Sending::default()
        }
    }

    pub fn on_producer_replaced(&mut self, name: String, last_sequence_id: i64, is_hulse: bool) {
        self.producer_name = name;
        self.stored_sequence_id = u64::try_from(last_sequence_id).ok();
        self.is_remote_hulse = is_hulse;
        self.awaits_producer = false;
    }

    /// The numbering under whose name an entry must be sent.
    fn numbering_of(&self, entry: &Queued) -> Numbering {
        match entry.source {
            Some(source) if !self.is_remote_hulse => Numbering::of(source.stamp.epoch),
            _ => Numbering::default(),
        }
    }

    fn finish(&mut self, position: Position, bytes: u64) {
        self.done.positions.push(position);
        self.done.bytes += bytes;
    }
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

    pub(super) fn on_sources(&mut self, sources: Vec<DeliverySource>) {
        if let Some(sending) = self.sending() {
            sending.sources = sources;
        }
    }

    pub(super) fn on_deliveries(
        &mut self,
        deliveries: Vec<Delivery>,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        if let Some(sending) = self.sending() {
            sending.schemas.forget_missing();
            let mut sources = std::mem::take(&mut sending.sources).into_iter();
            for delivery in deliveries {
                let source = sources.next();
                sending.queue.push_back(Queued { delivery, source });
            }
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

    pub(super) fn send_queued(
        &mut self,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let (first_producer, second_producer) = (self.producer_id(), self.second_producer_id());
        let Step::Sending(sending) = &mut self.step else {
            return Ok(());
        };
        let (topic, ttl) = (&self.topic, self.options.message_ttl);
        let size_max = links
            .pool
            .producer(first_producer)
            .map(|it| it.max_message_size());
        let size_max = size_max.unwrap_or_default();
        while !sending.awaits_producer
            && !sending.schemas.is_waiting()
            && !sending.history.is_running()
            && (sending.pending.back()).is_none_or(|last| Some(last.position) != self.rejected)
            && let Some(next) = sending.queue.pop_front()
        {
            let numbering = sending.numbering_of(&next);
            if numbering != self.numbering {
                sending.queue.push_front(next);
                if sending.pending.is_empty() {
                    sending.awaits_producer = true;
                    self.replace_producer(numbering, links, ctx);
                }
                break;
            }
            let (position, bytes) = (next.delivery.position, next.delivery.entry.len() as u64);
            let disposition = match Entry::parse(&next.delivery.entry) {
                Ok(entry) => {
                    let source = Source {
                        position,
                        stored: next.source,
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
                Disposition::Send(Outgoing { entry, .. })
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
                Disposition::Send(Outgoing {
                    entry,
                    origin,
                    demands,
                    needs_second_producer,
                }) => {
                    let mut producer_id = first_producer;
                    if needs_second_producer {
                        producer_id = second_producer;
                        let producer = links.pool.producer(producer_id);
                        if producer.is_none_or(|producer| producer.stage() != Stage::Open) {
                            sending.queue.push_front(next);
                            self.open_second_producer(links, ctx);
                            break;
                        }
                    }
                    // The remote keeps the order only within one producer.
                    if sending
                        .pending
                        .back()
                        .is_some_and(|last| last.producer_id != producer_id)
                    {
                        sending.queue.push_front(next);
                        break;
                    }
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
                        producer_id,
                    });
                    (links.pool).forward_entry(ctx.now, (producer_id, 0), entry, origin);
                }
            }
        }
        Ok(())
    }
}
