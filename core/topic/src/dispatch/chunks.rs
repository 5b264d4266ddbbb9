//! A chunked message exists from its last chunk on, and travels in one piece.
//!
//! Dispatch passes over the earlier chunks. The last one stands for the message: it has the row, and
//! is filtered, delayed and ordered like any other entry. The consumer that is chosen for it gets all
//! chunks, and nothing else between them. So a library never joins two messages at a time.
//!
//! Only the connection's speed holds up a [`Begun`] message. Like a batch, it needs one permit and
//! may overdraw the rest. Libraries drop a message that stays incomplete for a minute, which would
//! happen whenever a slow application ran out of permits within one.
//!
//! The ids of interleaved chunks then fall, which two libraries mind on ordered subscriptions. Java
//! gets them under one id, and `hulse-client` in the order of the log.

use super::begun::{Attempt, Begun};
use super::chunk_acks::old_acks_due;
use super::consumer::Consumer;
use super::delivery::Outbox;
use super::links::is_interleaved;
use super::outstanding::{Row, State};
use super::permits::{PermitCost, due_time};
use super::reader::{ReadType, Source};
use super::{Dispatcher, TopicView};
use crate::TopicSettings;
use crate::context::{ClientKey, Context};
use bytes::Bytes;
use hulse_chunks::{ChunkedMessage, State as MessageState};
use hulse_compaction::decode_block;
use hulse_events::{LogError, LogRequest, StoredEntry};
use hulse_model::{Instant, Now, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a seek or an unload waits for begun messages.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of a subscription that has met a chunk.
#[derive(Debug, Default)]
pub(super) struct Chunks {
    begun: BTreeMap<ClientKey, Begun>,
    /// The chunks of the latest read that were passed over. Their last chunks may follow in it.
    passed: BTreeMap<Position, Bytes>,
    /// The first unacknowledged chunks of passed messages of which the index does not know whether they have an end.
    without_known_end: BTreeSet<Position>,
    /// The latest chunk of each message that the active consumer is getting as it is read.
    sent_as_read: BTreeSet<Position>,
    closing: Option<Closing>,
}

/// The consumers are to be closed, and get no new message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Closing {
    WaitsUntil(Instant),
    TimedOut,
}

impl Chunks {
    pub fn begun_count(&self) -> usize {
        self.begun.len()
    }

    pub fn deadline(&self) -> Option<Instant> {
        Instant::earliest(&[self.waits_until(), self.closes_at()])
    }

    /// When the first message that waits for its consumer's old acks is sent.
    pub fn waits_until(&self) -> Option<Instant> {
        self.begun.values().filter_map(Begun::waits_until).min()
    }

    fn closes_at(&self) -> Option<Instant> {
        match self.closing? {
            Closing::WaitsUntil(deadline) => Some(deadline),
            Closing::TimedOut => None,
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if self.closes_at().is_some_and(|deadline| deadline <= now) {
            self.closing = Some(Closing::TimedOut);
        }
        for begun in self.begun.values_mut() {
            begun.handle_timeout(now);
        }
    }

    pub fn end_closing(&mut self) {
        self.closing = None;
    }

    pub fn remove_consumers(&mut self, client_keys: &BTreeSet<ClientKey>) {
        self.begun
            .retain(|consumer, _| !client_keys.contains(consumer));
    }

    pub fn on_rewind(&mut self) {
        self.sent_as_read.clear();
    }

    pub fn drop_passed(&mut self) {
        self.passed.clear();
    }

    /// Takes the result of a [`ReadType::Chunks`].
    pub fn on_read(&mut self, consumer: ClientKey, wanted: &[Position], entries: &[StoredEntry]) {
        let Some(begun) = self.begun.get_mut(&consumer) else {
            return;
        };
        for entry in entries {
            begun.offer(entry.position, &entry.body);
        }
        if let Some(missing) = begun.awaited()
            && wanted.contains(&missing)
        {
            begun.on_trimmed(missing);
        }
    }

    /// Takes the result of a [`ReadType::CompactedChunks`].
    pub fn on_block(&mut self, consumer: ClientKey, block: Bytes) -> Result<(), LogError> {
        let records = decode_block(block).map_err(|error| LogError::Damaged(error.to_string()))?;
        if let Some(begun) = self.begun.get_mut(&consumer) {
            begun.on_block(records);
        }
        Ok(())
    }
}

/// Whether a message whose last chunk has been read can be delivered.
pub(super) enum Completeness {
    Whole,
    /// The index is looking for its earlier chunks.
    Unknown,
    /// Some chunks are gone for good.
    Broken,
}

/// What becomes of a chunk other than the last at the head of a buffer.
pub(super) enum EarlierChunk {
    /// It stays there while the index looks for the rest of its message.
    Waits,
    Passed,
    /// It is delivered like a message, because its consumer needs the order of the log.
    Delivered,
}

impl Dispatcher {
    /// Whether the chunks from this buffer are sent one by one, as they are read.
    pub(super) fn sends_chunks_as_read(&self, source: Source) -> bool {
        let active = self
            .mode
            .active_key()
            .and_then(|active| self.consumers.find(active));
        source == Source::New && active.is_some_and(|active| active.chunk_habits.needs_rising_ids)
    }

    /// The chunked message of this entry, unless the entry is sent without regard to its message.
    ///
    /// Expectation: a reader of `hulse-client` keeps half a message over a reconnect, and resumes at the next
    /// chunk. In the log, its cursor goes back to the first one. That is not possible in the compacted ledger,
    /// which has only whole messages, so the reader gets the rest as it is.
    pub(super) fn message_to_join<'a>(
        &self,
        source: Source,
        position: Position,
        view: &TopicView<'a>,
    ) -> Option<&'a ChunkedMessage> {
        let message = view.message(position)?;
        let is_compacted = self.cursor.reads_compacted() && position <= view.horizon();
        let has_resumed_within = is_compacted
            && !self.cursor().is_durable()
            && self.sends_chunks_as_read(source)
            && (message.lacks_start() || self.cursor.is_acked(message.first(), view));
        (!has_resumed_within).then_some(message)
    }

    /// Whether this chunk is sent alone, as all earlier ones were. If the consumer has missed one, because a
    /// transaction held it or it was trimmed, the message comes in one piece with its last chunk, or not at all.
    pub(super) fn continues_as_read(
        &self,
        source: Source,
        position: Position,
        message: &ChunkedMessage,
        view: &TopicView<'_>,
    ) -> bool {
        if !self.sends_chunks_as_read(source) || message.lacks_start() {
            return false;
        }
        let Some(previous) = self.unacked_chunk_before(position, message, view) else {
            return true;
        };
        self.chunks
            .as_ref()
            .is_some_and(|chunks| chunks.sent_as_read.contains(&previous))
    }

    /// Call when a chunk is sent alone.
    pub(super) fn on_sent_as_read(
        &mut self,
        position: Position,
        message: &ChunkedMessage,
        view: &TopicView<'_>,
    ) {
        let previous = self.unacked_chunk_before(position, message, view);
        let sent = &mut self.chunks.get_or_insert_default().sent_as_read;
        if let Some(previous) = previous {
            sent.remove(&previous);
        }
        // A message that is abandoned, skipped or finished in one piece leaves its chunk behind.
        while let Some(&oldest) = sent.first()
            && self.cursor.is_acked(oldest, view)
        {
            sent.remove(&oldest);
        }
        if position < message.end() {
            sent.insert(position);
        }
    }

    /// Pulsar and older versions stored a resent chunk again, and let the consumer acknowledge that copy alone.
    fn unacked_chunk_before(
        &self,
        position: Position,
        message: &ChunkedMessage,
        view: &TopicView<'_>,
    ) -> Option<Position> {
        let mut previous = message.before(position)?;
        while self.cursor.is_acked(previous, view) {
            previous = message.before(previous)?;
        }
        Some(previous)
    }

    pub(super) fn on_earlier_chunk(
        &mut self,
        source: Source,
        position: Position,
        message: &ChunkedMessage,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> EarlierChunk {
        let is_first = position == message.first();
        let may_lack_end = matches!(
            message.state(),
            MessageState::PartlyRead | MessageState::Fragment
        );
        // A subscription that began within the message starts with a later chunk.
        let is_first_without_end =
            may_lack_end && self.unacked_chunk_before(position, message, view).is_none();
        // Acknowledged entries are not read, so only a scan can find the chunks among them.
        let needs_scan = is_first && message.lacks_start()
            || is_first_without_end && self.cursor().has_acks_after(position)
            || view
                .chunks
                .is_some_and(|index| index.may_precede_copies(position));
        if needs_scan && ctx.must_look_around(position, view.chunks, view.entry_ranges) {
            return EarlierChunk::Waits;
        }
        let Some(entry) = self.reader.head(source).cloned() else {
            return EarlierChunk::Waits;
        };
        // The delayed index gives each chunk a row.
        self.set_row(position, None, view.settings);
        if self.cursor.is_acked(message.end(), view) {
            self.discard(position, view, ctx);
            return EarlierChunk::Passed;
        }
        if is_first_without_end {
            // The delayed index may have the other chunks, which are then not read before their time.
            if self.mode.is_shared() && self.comes_at_due_time(source, &entry, view, ctx) {
                return EarlierChunk::Passed;
            }
            if message.lacks_start() && !self.is_replicator() {
                self.discard(position, view, ctx);
                return EarlierChunk::Passed;
            }
            self.chunks
                .get_or_insert_default()
                .without_known_end
                .insert(position);
        }
        if self.continues_as_read(source, position, message, view) {
            return EarlierChunk::Delivered;
        }
        self.chunks
            .get_or_insert_default()
            .passed
            .insert(position, entry.body);
        EarlierChunk::Passed
    }

    /// Leaves an entry to the delayed index, or has it wait if it is early. Returns whether it did.
    fn comes_at_due_time(
        &mut self,
        source: Source,
        entry: &StoredEntry,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> bool {
        if self.delayed.is_indexed(entry.position, view) {
            return source == Source::New;
        }
        self.delayed
            .delay(entry.position, due_time(&entry.body), entry.body.len(), ctx)
    }

    /// Lets the reader skip the next entries that the index knows to be earlier chunks. They are read
    /// once, when their message is delivered.
    pub(super) fn skip_earlier_chunks(&mut self, view: &TopicView<'_>) {
        // A compacted consumer's cursor passes whatever it has not read.
        if view.chunks.is_none()
            || self.cursor.reads_compacted()
            || self.sends_chunks_as_read(Source::New)
        {
            return;
        }
        while let Some((next, _)) = self.next_to_read(view)
            && let Some(message) = view.message(next)
            && matches!(message.state(), MessageState::Open | MessageState::Complete)
            && next < message.end()
            && !self.cursor.is_acked(message.end(), view)
        {
            self.reader.advance(next, []);
        }
    }

    /// The entries to read for these rows. A message that fits into the read comes with all its chunks.
    pub(super) fn entries_of(&self, rows: Vec<Position>, view: &TopicView<'_>) -> Vec<Position> {
        if view.chunks.is_none() {
            return rows;
        }
        let entries_max = view.settings.read_entries_max as usize;
        let mut entries = BTreeSet::new();
        for position in rows {
            let is_small = self.outstanding.get(position).is_some_and(|row| {
                row.has_been_read() && row.bytes as usize <= view.settings.read_bytes_max
            });
            entries.insert(position);
            if let Some(message) = view.message(position)
                && is_small
                && message.chunks().len() <= entries_max
            {
                entries.extend(message.chunks());
            }
            if entries.len() >= entries_max {
                break;
            }
        }
        entries.into_iter().collect()
    }

    pub(super) fn completeness(
        &self,
        message: &ChunkedMessage,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> Completeness {
        if message.lacks_start() || message.has_gap() {
            if ctx.must_look_around(message.last(), view.chunks, view.entry_ranges) {
                return Completeness::Unknown;
            }
            return Completeness::Broken;
        }
        let is_compacted = self.cursor.reads_compacted() && message.first() <= view.horizon();
        if is_compacted || view.entry_ranges.contains(message.first()) {
            Completeness::Whole
        } else {
            Completeness::Broken
        }
    }

    /// Whether a consumer gets all chunks of a message under the id of the last.
    pub(super) fn uses_last_id(
        &self,
        consumer: &Consumer,
        last: Position,
        view: &TopicView<'_>,
    ) -> bool {
        !self.mode.is_shared()
            && consumer.chunk_habits.drops_acked_ids
            && view
                .message(last)
                .is_some_and(|message| is_interleaved(message, view))
    }

    /// Reserves the consumer at this index for a message, until it has got these chunks.
    pub(super) fn begin_message(
        &mut self,
        at: usize,
        positions: &[Position],
        last: &StoredEntry,
        row: &Row,
        view: &TopicView<'_>,
        now: Now,
    ) {
        let uses_last_id = self.uses_last_id(&self.consumers[at], last.position, view);
        let consumer = &mut self.consumers[at];
        if uses_last_id {
            consumer.chunk_acks.on_sent_under_last_id(now.instant);
        }
        let attempt = Attempt {
            redeliveries: row.redeliveries,
            epoch: consumer.epoch,
            began_at: now.instant,
            uses_last_id,
        };
        let mut begun = Begun::new(positions, row.bytes, attempt);
        if let Some(due) = old_acks_due(consumer, &last.body, now) {
            begun.wait_until(due);
        }
        begun.offer(last.position, &last.body);
        let chunks = self.chunks.get_or_insert_default();
        for position in positions {
            if let Some(body) = chunks.passed.remove(position) {
                begun.offer(*position, &body);
            }
        }
        consumer.is_within_message = true;
        chunks.begun.insert(consumer.client_key, begun);
    }

    /// Sends and reads the next chunks of all begun messages.
    pub(super) fn continue_messages(
        &mut self,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) {
        let Some(chunks) = &self.chunks else { return };
        // The oldest message gets the reader first, so that none starves.
        let mut consumers = Vec::from_iter(chunks.begun.keys().copied());
        consumers.sort_by_key(|consumer| chunks.begun[consumer].attempt().began_at);
        for consumer in consumers {
            if let Some(at) = self.consumers.index_of(consumer) {
                self.continue_message(at, view, ctx, outbox);
            }
        }
    }

    /// Sends the chunks that have been read and that the connection takes, and reads the next ones.
    pub(super) fn continue_message(
        &mut self,
        at: usize,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) {
        let consumer = self.consumers[at].client_key;
        let Some(mut begun) = self.chunks.get_or_insert_default().begun.remove(&consumer) else {
            return;
        };
        self.consumers[at].is_within_message = false;
        if self.cursor.is_acked(begun.last(), view) {
            return;
        }
        let Attempt {
            redeliveries,
            epoch,
            uses_last_id,
            ..
        } = begun.attempt();
        while self.consumers[at].credit_bytes() > 0
            && let Some(entry) = begun.pop()
        {
            let mut delivery = self.charge(at, entry, PermitCost::chunk(), redeliveries, ctx);
            delivery.epoch = epoch;
            if uses_last_id {
                delivery.position = begun.last();
            }
            outbox.entry(consumer).or_default().push(delivery);
        }
        if begun.is_finished() {
            return;
        }
        if !self.read_chunks(at, &mut begun, view, ctx) {
            return self.discard(begun.last(), view, ctx);
        }
        self.consumers[at].is_within_message = true;
        self.chunks
            .get_or_insert_default()
            .begun
            .insert(consumer, begun);
    }

    /// Reads the chunk that a message waits for, if the reader is free. Returns false if that is gone.
    fn read_chunks(
        &mut self,
        at: usize,
        begun: &mut Begun,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> bool {
        let Some(awaited) = begun.awaited() else {
            return true;
        };
        if !self.reader.is_idle() {
            return true;
        }
        let consumer = self.consumers[at].client_key;
        if view.entry_ranges.contains(awaited) && !begun.is_trimmed(awaited) {
            let settings = view.settings;
            let positions =
                begun.next_read(settings.read_entries_max as usize, settings.read_bytes_max);
            let read_type = ReadType::Chunks {
                consumer,
                positions: positions.clone(),
            };
            self.reader
                .read(read_type, &self.name, ctx, |op_id| LogRequest::ReadAt {
                    op_id,
                    positions,
                });
            return true;
        }
        if self.consumers[at].read_compacted
            && let Some(compacted) = view.compacted
            && let Some(block) = begun.next_block(compacted)
        {
            let bucket = compacted.ledger;
            let read_type = ReadType::CompactedChunks { consumer };
            self.reader
                .read(read_type, &self.name, ctx, |op_id| LogRequest::ReadBlock {
                    op_id,
                    bucket,
                    block,
                });
            return true;
        }
        false
    }

    /// The consumer that is being sent the message whose last chunk this is.
    pub(super) fn receiver_of(&self, last: Position) -> Option<ClientKey> {
        let mut all = self.chunks.as_ref()?.begun.iter();
        let (consumer, _) = all.find(|(_, begun)| begun.last() == last)?;
        Some(*consumer)
    }

    /// Takes back the messages whose first chunk is still being read, so that they do not overtake a
    /// redelivery. Exclusive and Failover subscriptions must then rewind.
    pub(super) fn recall_unsent(&mut self, only_from: Option<ClientKey>, settings: &TopicSettings) {
        let Some(chunks) = &mut self.chunks else {
            return;
        };
        let unsent = chunks.begun.extract_if(.., |consumer, begun| {
            begun.has_sent_nothing() && only_from.is_none_or(|only| only == *consumer)
        });
        for (client_key, begun) in Vec::from_iter(unsent) {
            if let Some(consumer) = self.consumers.find_mut(client_key) {
                consumer.is_within_message = false;
            }
            if self.outstanding.state(begun.last()) == Some(State::Delivered(client_key)) {
                self.set_state(begun.last(), State::Ready, settings);
            }
        }
    }

    /// The message that this consumer is being sent, if it has this last chunk.
    pub(super) fn begun_mut(&mut self, consumer: ClientKey, last: Position) -> Option<&mut Begun> {
        let begun = self.chunks.as_mut()?.begun.get_mut(&consumer)?;
        (begun.last() == last).then_some(begun)
    }

    /// Call before the consumers are closed. Returns true while that should wait for begun messages,
    /// of which a library would keep the first half.
    pub fn finish_messages(&mut self, now: Instant) -> bool {
        let Some(chunks) = &mut self.chunks else {
            return false;
        };
        if chunks.begun.is_empty() {
            return false;
        }
        let waiting = Closing::WaitsUntil(now.after(FINISH_TIMEOUT));
        *chunks.closing.get_or_insert(waiting) != Closing::TimedOut
    }

    /// Whether the consumers only get the rest of their messages, and are then closed.
    pub(super) fn is_closing(&self) -> bool {
        self.chunks
            .as_ref()
            .is_some_and(|chunks| chunks.closing.is_some())
    }

    /// Acknowledges the messages that the index has stopped waiting for without knowing whether the
    /// log has their end. Only a subscription that has read the whole log can tell.
    pub(super) fn discard_fragments(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        while let Some(chunks) = &self.chunks
            && let Some(&first) = chunks.without_known_end.first()
        {
            match view.message(first).map(ChunkedMessage::state) {
                _ if self.cursor.is_acked(first, view) => {}
                Some(MessageState::PartlyRead) => return,
                Some(MessageState::Fragment) => {
                    if !self.has_read_everything(view) {
                        return;
                    }
                    self.discard(first, view, ctx);
                    let (topic, name) = (view.topic, &self.name);
                    ctx.report(format!("{topic}: subscription '{name}': the chunked message at {first} has no end, and is skipped"));
                }
                _ => {}
            }
            self.chunks
                .get_or_insert_default()
                .without_known_end
                .remove(&first);
        }
    }

    /// Whether dispatch has seen every unacknowledged entry that is due. Call when it is idle.
    fn has_read_everything(&self, view: &TopicView<'_>) -> bool {
        // Whatever stops dispatch also keeps due entries in the delayed index.
        let has_taken_due = self.may_start()
            && self.may_read_new(view.settings)
            && self.throttled_until.is_none()
            && !self.delayed.awaits_block();
        (has_taken_due || view.delayed_index.is_none())
            && self.outstanding.ready_count() == 0
            && self.next_undecided(view).is_none()
            && !self.cursor.is_before_horizon(self.reader.read_to(), view)
            && Some(self.read_limit(view)) >= view.entry_ranges.last()
    }
}
