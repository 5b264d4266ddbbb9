//! Dispatch: delivers the messages of one subscription to its consumers.
//!
//! A message is acknowledged in the cursor, or has a row in the table of [`outstanding`] messages,
//! which says where it is, or is still to be read. [`Dispatcher::set_row`] is the only way from one
//! state to another. Three packed forms keep large backlogs out of the table: what the active
//! consumer has lies before the read position, delayed messages are in [`delayed`], and the tail of a
//! busy key is in [`key_shared`].
//!
//! Every event that can unblock a delivery (FLOW, a completed socket write, a stored entry, an ack,
//! a disconnect) ends in [`Dispatcher::dispatch`], so no deliverable message waits while a consumer
//! is available.

// The steps, each of which involves several parts.
mod acks;
pub(crate) mod checksums;
mod chunk_acks;
mod chunks;
mod cumulative;
mod cursor_ops;
mod delivery;
mod index_acks;
mod links;
mod membership;
mod policy_changes;
mod reading;
mod redelivery;
mod redriving;
pub(crate) mod stats;
mod transactions;
mod transfers;
mod warnings;
mod why;

// The parts.
mod ack_plan;
mod begun;
pub(crate) mod consumer;
mod consumers;
mod cursor;
mod damaged;
pub(crate) mod dead_letters;
mod delayed;
mod failures;
pub(crate) mod filtering;
mod forgotten;
mod index_cursor;
pub(crate) mod key_shared;
mod messages_per_entry;
mod mode;
mod outstanding;
pub(crate) mod permits;
mod places;
pub(crate) mod policy;
mod reader;
pub(crate) mod redrive;
mod releases;
pub(crate) mod resume_point;
mod rollback;
mod rollbacks;
mod shared;
mod single_active;

pub use rollbacks::stored::has_returned_messages;

pub(crate) use acks::Cut;
pub(crate) use policy_changes::PolicyWarning;

use crate::TopicSettings;
use crate::context::Context;
use crate::rate_limiter::RateLimiter;
use crate::subscription::delayed_index::DelayedIndex;
use consumer::Consumer;
use consumers::Consumers;
use cursor::SubscriptionCursor;
use dead_letters::DeadLetters;
use delayed::DelayedTracker;
use filtering::Filters;
use hulse_chunks::{ChunkIndex, ChunkedMessage};
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::compaction::CompactedLedger;
use hulse_events::{Rate, SubscriptionType};
use hulse_model::{Instant, Position, TopicName};
use hulse_replicated_subscriptions::SnapshotCache;
use key_shared::KeyShared;
use mode::Mode;
use outstanding::{Outstanding, Row, State};
use reader::Reader;
use stats::SubscriptionTotals;
use std::sync::Arc;

/// The position reported to clients for every non-persistent message.
pub(crate) const PLACEHOLDER_POSITION: Position = Position::new(0, 0);

/// The cursor property of a paused subscription.
const PAUSED_PROPERTY: &str = hulse_events::CursorProperty::Paused.key();

/// The read-only topic state available to a subscription.
pub(crate) struct TopicView<'a> {
    pub topic: &'a TopicName,
    pub settings: &'a TopicSettings,
    pub entry_ranges: &'a EntryRanges,
    pub history: &'a hulse_events::source_stamp::LogHistory,
    pub compacted: Option<&'a CompactedLedger>,
    pub delayed_index: Option<&'a DelayedIndex>,
    pub chunks: Option<&'a ChunkIndex>,
    /// No entry after this one may be read, because a transaction is open or an index is being loaded.
    pub max_read_position: Position,
    pub buffer: Option<&'a hulse_transactions::Buffer>,
    /// No more entries will be published.
    pub is_terminated: bool,
}

impl<'a> TopicView<'a> {
    /// The message that this entry is a chunk of.
    fn message(&self, position: Position) -> Option<&'a ChunkedMessage> {
        self.chunks?.message(position)
    }

    /// The position of an entry's message, and so of its row.
    fn message_position(&self, position: Position) -> Position {
        self.message(position)
            .map_or(position, ChunkedMessage::last)
    }

    /// The messages that a cursor would cut by moving from `after` to `up_to`.
    pub fn cut_at(
        &self,
        after: Position,
        up_to: Position,
    ) -> impl Iterator<Item = &'a ChunkedMessage> + use<'a> {
        self.chunks
            .into_iter()
            .flat_map(move |index| index.cut_at(after, up_to))
    }
}

/// Delivers the messages of one subscription to its consumers and applies their acks to its cursor.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    /// The subscription name.
    name: Arc<str>,
    cursor: SubscriptionCursor,
    mode: Mode,
    consumers: Consumers,
    reader: Reader,
    outstanding: Outstanding,
    rollbacks: rollbacks::Rollbacks,
    /// The last entry that was sent before the latest rewind. `None` until it is first needed after a load.
    sent_before_rewind: Option<Position>,
    /// The last entry that an active consumer has got in the order of the log, since the latest rewind.
    sent_in_order_to: Position,
    /// The end of the log at the load, if that may not have read the latest state of the cursor.
    cursor_lost_to: Option<Position>,
    /// An active consumer has got a batch since the load.
    has_sent_batches: bool,
    damaged: damaged::Damaged,
    forgotten: forgotten::ForgottenConsumers,
    ignored_index_acks: index_acks::IgnoredIndexAcks,
    delayed: DelayedTracker,
    filters: Filters,
    /// Usually there is no policy for backoff and dead letters.
    dead_letters: Option<Box<DeadLetters>>,
    is_paused: bool,
    /// Allocated at the first chunk.
    chunks: Option<Box<chunks::Chunks>>,
    /// Allocated when a replicated subscription reads its first snapshot.
    snapshots: Option<Box<SnapshotCache>>,
    totals: SubscriptionTotals,
    /// The subscription's dispatch rate limiter.
    throttle: RateLimiter,
    /// When dispatch resumes after reaching a rate limit.
    throttled_until: Option<Instant>,
}

impl Dispatcher {
    pub fn new(name: Arc<str>, cursor: Cursor, rate: Rate) -> Dispatcher {
        let mode = Mode::of_cursor(&name, &cursor);
        let is_redrive = matches!(mode, Mode::Redrive(_));
        Dispatcher {
            mode,
            name,
            consumers: Consumers::default(),
            reader: Reader::at(cursor.mark_delete()),
            outstanding: Outstanding::default(),
            rollbacks: Default::default(),
            sent_before_rewind: None,
            sent_in_order_to: Position::EARLIEST,
            cursor_lost_to: None,
            has_sent_batches: false,
            damaged: damaged::Damaged::load(&cursor),
            forgotten: forgotten::ForgottenConsumers::load(&cursor),
            ignored_index_acks: Default::default(),
            delayed: DelayedTracker::new(&cursor),
            filters: Filters::default(),
            dead_letters: DeadLetters::of(&cursor).or_else(|| is_redrive.then(Box::default)),
            is_paused: cursor.properties().contains_key(PAUSED_PROPERTY),
            cursor: SubscriptionCursor::new(cursor),
            chunks: None,
            snapshots: None,
            totals: SubscriptionTotals::default(),
            throttle: RateLimiter::new(rate),
            throttled_until: None,
        }
    }

    /// Gives a message its new state, or with `None` takes it out of the table, and updates
    /// everything that is derived from the table.
    fn set_row(&mut self, position: Position, row: Option<Row>, settings: &TopicSettings) {
        let old = self.outstanding.set(position, row);
        self.consumers
            .on_change(old.as_ref(), row.as_ref(), settings);
        if let Some(dead_letters) = &mut self.dead_letters
            && row.is_none()
        {
            let failures = dead_letters.failures_mut();
            failures.remove(position, self.cursor.get_mut());
        }
        let Mode::ByKey(keys) = &mut self.mode else {
            return;
        };
        keys.on_change(position, old.as_ref(), row.as_ref(), &mut self.consumers);
        let hash = old.map_or(0, |old| old.hash);
        while let Some((position, row)) = keys.unpack(hash) {
            let known = self.outstanding.get(position);
            if known.is_none() && !self.cursor.get().is_acked(position) {
                self.outstanding.set(position, Some(row));
                keys.on_change(position, None, Some(&row), &mut self.consumers);
            }
        }
    }

    /// Like [`Self::set_row`], for a message that has a row.
    fn set_state(&mut self, position: Position, state: State, settings: &TopicSettings) {
        if let Some(row) = self.outstanding.get(position) {
            self.set_row(position, row.with(state), settings);
        }
    }

    /// Queues a message to be read and delivered.
    fn requeue(&mut self, position: Position, row: Row, settings: &TopicSettings) {
        // A row that its key's queue has already stays, or the same row would be packed again and again.
        let is_queued = self
            .outstanding
            .get(position)
            .is_some_and(|old| old.is_in_key_queue());
        let is_packed = !is_queued
            && self
                .mode
                .keys_mut()
                .is_some_and(|keys| keys.pack(position, &row));
        let row = if is_packed {
            None
        } else {
            row.with(State::Ready)
        };
        self.set_row(position, row, settings);
    }

    /// Restarts delivery after the mark-delete position. Shared and Key_Shared subscriptions rewind
    /// only without consumers.
    fn rewind(&mut self, settings: &TopicSettings) {
        self.recall_unsent(None, settings);
        let active = self
            .mode
            .active_key()
            .and_then(|key| self.consumers.find(key));
        self.cursor
            .restart(active.is_some_and(|active| active.read_compacted));
        if let Some(sent) = &mut self.sent_before_rewind {
            *sent = self.reader.offered_to().max(*sent);
        }
        self.rollbacks.on_rewind();
        self.sent_in_order_to = Position::EARLIEST;
        // Their messages come again, and may then be acknowledged in a transaction.
        self.ignored_index_acks = Default::default();
        let has_policy = !self.mode.is_single_active();
        self.reread(|state| has_policy && state.is_leaving(), settings);
        self.outstanding.end_deliveries();
    }

    /// Has the reader find all unacknowledged messages again, except those in a state that `stays`.
    fn reread(&mut self, stays: impl Fn(State) -> bool, settings: &TopicSettings) {
        if let Some(keys) = self.mode.keys_mut() {
            keys.drop_packed();
        }
        for position in self.outstanding.positions(|row| !stays(row.state)) {
            self.set_state(position, State::Unread, settings);
        }
        self.reader.rewind(self.cursor.acked_to());
        if let Some(chunks) = &mut self.chunks {
            chunks.on_rewind();
        }
        self.delayed.restart();
        self.filters.forget_result();
    }

    /// Like a rewind, and also forgets redelivery counts, dead letters, releases and filter results.
    pub fn restart_after_seek(&mut self, settings: &TopicSettings) {
        for position in self.outstanding.positions(|_| true) {
            self.set_row(position, None, settings);
        }
        if let Some(dead_letters) = &mut self.dead_letters {
            dead_letters.failures_mut().clear(self.cursor.get_mut());
        }
        self.delayed.forget_releases(self.cursor.get_mut());
        self.rollbacks.clear(self.cursor.get_mut());
        self.filters.clear_history();
        self.resume(settings);
    }

    /// Delivers from the cursor again after a seek has stopped delivery, whether or not that has succeeded.
    pub fn resume(&mut self, settings: &TopicSettings) {
        self.rewind(settings);
        if let Some(chunks) = &mut self.chunks {
            chunks.end_closing();
        }
    }

    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    pub fn cursor(&self) -> &Cursor {
        self.cursor.get()
    }

    /// `None` until the first consumer connects after loading.
    pub fn kind(&self) -> Option<SubscriptionType> {
        self.mode.kind()
    }

    pub fn is_single_active(&self) -> bool {
        self.mode.is_single_active()
    }

    pub fn is_key_shared(&self) -> bool {
        self.keys_in_use().is_some()
    }

    /// The assignment of keys, while Key_Shared consumers are connected. The mode outlasts them.
    fn keys_in_use(&self) -> Option<&KeyShared> {
        if self.consumers.is_empty() {
            return None;
        }
        self.mode.keys()
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub fn is_replicator(&self) -> bool {
        matches!(self.mode, Mode::Replicator)
    }

    /// Sorted by priority level; Failover also by name.
    pub fn consumers(&self) -> &[Consumer] {
        &self.consumers
    }

    pub fn consumer(&self, client_key: crate::context::ClientKey) -> Option<&Consumer> {
        self.consumers.find(client_key)
    }

    pub fn delayed(&self) -> &DelayedTracker {
        &self.delayed
    }

    pub fn delayed_mut(&mut self) -> &mut DelayedTracker {
        &mut self.delayed
    }

    pub fn filters(&self) -> &Filters {
        &self.filters
    }

    pub fn filters_mut(&mut self) -> &mut Filters {
        &mut self.filters
    }

    /// Reloads the filter from the subscription properties.
    pub fn load_filter(&mut self) -> Result<(), String> {
        self.filters.load(self.cursor.get())
    }

    pub fn totals(&self) -> &SubscriptionTotals {
        &self.totals
    }

    /// Delivered, unacknowledged messages (Shared and Key_Shared).
    pub fn unacked(&self) -> u64 {
        self.consumers.unacked()
    }

    /// Whether the index has the messages up to here, because they have been read for a consumer.
    pub fn has_read(&self, position: Position) -> bool {
        !self.consumers.is_empty() && position <= self.reader.offered_to()
    }

    /// Whether dispatch would miss this message if the topic's index forgot it.
    pub fn uses(&self, message: &ChunkedMessage) -> bool {
        let is_read = !self.consumers.is_empty() && message.first() <= self.reader.read_to();
        let is_known = is_read || self.outstanding.get(message.last()).is_some();
        // The cursor counts a trimmed entry as acknowledged, although the compacted ledger has it.
        let is_compacted_backlog = self.cursor.acked_to() < message.last()
            && message.last() <= self.cursor().mark_delete();
        is_known && (is_compacted_backlog || !self.cursor().is_acked(message.last()))
    }

    /// Applies changed dispatch rates, unacked limits and entry filters.
    pub fn apply_settings(&mut self, settings: &TopicSettings) {
        self.throttle
            .set_rate(settings.dispatch_rate_of(&self.name));
        self.throttled_until = None;
        self.consumers.apply_limits(settings);
        self.filters.forget_result();
    }

    /// Sets the limit that applies while the broker-wide unacked limit is exceeded, or lifts it.
    pub fn set_unacked_share(&mut self, share: Option<u64>, settings: &TopicSettings) {
        self.consumers.set_share(share, settings);
    }

    /// Handles expired deadlines. May be called early.
    pub fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.instant;
        if let Mode::SingleActive(active) = &mut self.mode {
            active.handle_timeout(&mut self.consumers, ctx);
        }
        self.reader.handle_timeout(now);
        self.rollbacks.handle_timeout(now);
        self.throttled_until.take_if(|at| *at <= now);
        self.delayed.handle_timeout(now);
        self.filters.resume();
        if let Some(chunks) = &mut self.chunks {
            chunks.handle_timeout(now);
        }
        if let Some(dead_letters) = &mut self.dead_letters
            && dead_letters.handle_timeout(now)
        {
            self.queue_unfit_again(&ctx.config.settings);
        }
        self.end_backoffs(now, &ctx.config.settings);
    }

    fn end_backoffs(&mut self, until: Instant, settings: &TopicSettings) {
        while let Some((ends_at, position)) = self.outstanding.first_backoff()
            && ends_at <= until
        {
            self.set_state(position, State::Ready, settings);
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.mode.next_deadline(),
            self.reader.retry_at(),
            self.rollbacks.next_deadline(),
            self.throttled_until,
            self.delayed.next_deadline(),
            self.outstanding.first_backoff().map(|(until, _)| until),
            self.filters.resumes_at(),
            self.chunks.as_ref().and_then(|chunks| chunks.deadline()),
            self.dead_letters.as_deref().and_then(DeadLetters::deadline),
        ])
    }

    /// Asserts the invariants that hold between inputs. Scans all state.
    pub fn check(&self) {
        let name = &self.name;
        for (position, row) in self.outstanding.iter() {
            // Invariant: an acknowledged message is not outstanding.
            assert!(
                !self.cursor().is_acked(position),
                "'{name}': {position} is acknowledged and {row:?}"
            );
            // Invariant: only Shared and Key_Shared consumers are tracked by message.
            assert!(
                row.holder().is_none() || self.mode.is_shared(),
                "'{name}' tracks {position}"
            );
        }
        self.outstanding.check();
        self.consumers.check(&self.outstanding);
        self.mode.check(&self.outstanding, &self.consumers);
    }
}
