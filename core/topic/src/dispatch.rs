//! Dispatch: delivers entries to consumers with permits, first from the replay queue, then from the
//! log.
//!
//! Every event that can unblock a delivery (FLOW, a completed socket write, a stored entry, an ack,
//! a disconnect) ends in [`Dispatcher::dispatch`], so no deliverable entry waits while a consumer
//! is available.

mod acks;
mod chunks;
mod compacted;
pub(crate) mod consumer;
mod consumer_list;
mod consumers;
mod coverage;
mod delayed;
pub(crate) mod filtering;
mod index_cursor;
mod invariants;
pub(crate) mod key_shared;
mod lag;
mod messages_per_entry;
pub(crate) mod non_persistent;
pub(crate) mod permits;
mod reader;
mod redelivery;
mod replay;
mod replicator;
pub(crate) mod resume_point;
pub(crate) mod retries;
mod shared;
mod single_active;
mod snapshots;
mod state;
pub(crate) mod stats;
mod transactional_acks;
mod trimmed_acks;
mod unacked;
mod why;

use crate::TopicSettings;
use crate::context::{ClientKey, Context};
use crate::rate_limiter::RateLimiter;
use crate::replicated_subscriptions::cache::SnapshotCache;
use crate::subscription::delayed_index::DelayedIndex;
use chunks::ChunkOwners;
use chunks::messages::ChunkedMessages;
use compacted::CompactedReader;
use consumer::{Consumer, PendingAck};
use consumer_list::ConsumerList;
use delayed::DelayedTracker;
use filtering::{FilterOutcome, Filtering};
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::compaction::CompactedLedger;
use hulse_events::{Delivery, SessionEvent, StoredEntry, SubscriptionType};
use hulse_model::{Instant, Now, Position, TopicName};
use key_shared::KeyShared;
use permits::{Disposition, PermitCost, compute_cost};
use reader::Reader;
use replay::ReplayQueue;
use retries::Retries;
use shared::RoundRobin;
use single_active::ActiveConsumer;
use stats::SubscriptionTotals;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The read-only topic state available to a subscription.
pub(crate) struct TopicView<'a> {
    pub topic: &'a TopicName,
    pub settings: &'a TopicSettings,
    pub entry_ranges: &'a EntryRanges,
    pub compacted: Option<&'a CompactedLedger>,
    pub delayed_index: Option<&'a DelayedIndex>,
    /// No entry after this one may be read, because a transaction is open.
    pub max_read_position: Position,
    pub buffer: Option<&'a hulse_transactions::Buffer>,
    /// No more entries will be published.
    pub is_terminated: bool,
}

/// Delivers the entries of one subscription to its consumers and applies their acks to its cursor.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    /// The subscription name.
    name: Arc<str>,
    /// Whether the name is that of a replicator's cursor.
    is_replicator: bool,
    cursor: Cursor,
    /// The subscription type; `None` until the first consumer connects after loading.
    kind: Option<SubscriptionType>,
    /// Sorted by priority level; Failover also by name.
    consumers: ConsumerList,
    reader: Reader,
    /// Set while the active consumer has `readCompacted`.
    compacted: Option<Box<CompactedReader>>,
    replay: ReplayQueue,
    passed: transactional_acks::PassedEntries,
    /// Backoff and dead-letter state. Usually there is no policy.
    retries: Option<Box<Retries>>,
    round_robin: RoundRobin,
    chunks: ChunkOwners,
    chunked_messages: ChunkedMessages,
    delayed: DelayedTracker,
    /// Entry filter state, if any filter applies.
    filtering: Option<Box<Filtering>>,
    /// Allocated when a replicated subscription reads its first snapshot.
    snapshots: Option<Box<SnapshotCache>>,
    active: ActiveConsumer,
    /// Set while Key_Shared consumers are connected.
    key_shared: Option<Box<KeyShared>>,
    /// Delivered, unacknowledged messages (Shared and Key_Shared).
    unacked: u64,
    /// While set, only replays are delivered.
    unacked_limit_reached: bool,
    /// The unacked limit that applies while the broker-wide limit is exceeded.
    unacked_share: Option<u64>,
    totals: SubscriptionTotals,
    /// The subscription's dispatch rate limiter.
    throttle: RateLimiter,
    /// When dispatch resumes after reaching a rate limit.
    throttled_until: Option<Instant>,
}

/// Collects the deliveries of one dispatch pass into one event per consumer.
#[derive(Default)]
pub(crate) struct Outbox {
    deliveries: BTreeMap<ClientKey, Vec<Delivery>>,
}

impl Outbox {
    fn send(self, ctx: &mut Context<'_>) {
        for ((session, consumer_id), deliveries) in self.deliveries {
            ctx.send_event(
                session,
                SessionEvent::Deliver {
                    consumer_id,
                    deliveries,
                },
            );
        }
    }
}

/// The routing decision for the head entry.
enum Route {
    /// Deliver to the consumer with this index.
    Consumer(usize),
    /// Defer the entry and continue with later ones.
    Defer,
    /// Leave the entry at the head until a consumer can receive it.
    Blocked,
}

/// The queue that an entry comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Replayed,
    New,
}

impl Dispatcher {
    /// Delivers and reads as far as permits, credit and limits allow.
    pub fn dispatch(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        self.unpark_chunks();
        let mut outbox = Outbox::default();
        while self.step(view, ctx, &mut outbox) {}
        if !outbox.deliveries.is_empty() {
            self.round_robin.end_batch();
        }
        outbox.send(ctx);
        self.update_delay_timer(view, ctx);
    }

    /// One step; false when there is nothing to do until something changes.
    fn step(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>, outbox: &mut Outbox) -> bool {
        if !self.has_available_consumer() || self.check_throttled(ctx) {
            return false;
        }
        self.skip_indexed_entries(view);
        if !self.replay.buffer.is_empty() {
            return self.dispatch_head(Source::Replayed, view, ctx, outbox);
        }
        if self.key_shared.is_some() {
            return self.step_by_key(view, ctx, outbox);
        }
        if self.replay.has_unread() {
            self.read_replay(view, ctx);
            return false;
        }
        if self.unacked_limit_reached || self.has_too_many_deferred(view.settings) {
            return false;
        }
        if self.replay_due(view, ctx) {
            return true;
        }
        if self.is_replicator && !self.reader.buffer.is_empty() {
            return self.replicate_head(view, ctx, outbox);
        }
        if !self.reader.buffer.is_empty() {
            return self.dispatch_head(Source::New, view, ctx, outbox);
        }
        if !self.delayed.is_full(view.settings) {
            self.read_new(view, ctx);
        }
        false
    }

    /// Updates `throttled_until` and returns whether a dispatch rate limit blocks delivery.
    fn check_throttled(&mut self, ctx: &Context<'_>) -> bool {
        let now = ctx.now.instant;
        let own = self.throttle.blocked_until(now);
        let until = match self.is_replicator {
            true => own,
            false => own.max(ctx.shared.dispatch_limiter.blocked_until(now)),
        };
        if until.is_some() && self.throttled_until.is_none_or(|before| before <= now) {
            let totals = &mut self.totals;
            self.throttle
                .count_blocking(now, &mut totals.throttled_by_subscription);
            ctx.shared
                .dispatch_limiter
                .count_blocking(now, &mut totals.throttled_by_topic);
        }
        self.throttled_until = until;
        until.is_some()
    }

    /// Whether any consumer could take an entry now.
    pub(crate) fn has_available_consumer(&self) -> bool {
        match self.kind {
            Some(SubscriptionType::Shared | SubscriptionType::KeyShared) => self
                .consumers
                .iter()
                .any(|consumer| consumer.is_available()),
            Some(SubscriptionType::Exclusive | SubscriptionType::Failover) => self
                .active_consumer()
                .is_some_and(|consumer| consumer.is_available()),
            None => false,
        }
    }

    /// Processes the entry at the head of a queue. Returns false if it must stay there for now.
    fn dispatch_head(
        &mut self,
        source: Source,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        match self.filter_head(source, view, ctx) {
            FilterOutcome::Accepted => {}
            FilterOutcome::Rejected => return self.take_head(source).is_some(),
            FilterOutcome::Deferred => return false,
        }
        let queue = match source {
            Source::Replayed => &self.replay.buffer,
            Source::New => &self.reader.buffer,
        };
        let Some(entry) = queue.front() else {
            return false;
        };
        let position = entry.position;
        let index = view
            .delayed_index
            .filter(|_| source == Source::New && self.is_individual_ack_mode());
        let is_indexed = index.is_some_and(|index| index.positions().contains(position));
        if self.is_acked(position, view) || is_indexed {
            self.take_head(source);
            return true;
        }
        if self.is_held_cumulatively(position) {
            return false;
        }
        let is_held = self.is_held(position);
        let remaining = self.without_held(position, self.delivered_ack_set(position));
        let hasher = self.key_hasher();
        match compute_cost(&entry.body, remaining, hasher) {
            Disposition::FullyAcked if is_held => {
                if let Some(entry) = self.take_head(source) {
                    self.pass_held(&entry, view, ctx);
                }
            }
            Disposition::Marker | Disposition::FullyAcked => {
                if let Some(entry) = self.take_head(source) {
                    self.cache_snapshot(&entry, ctx);
                }
                self.ack_by_broker(position, view, ctx);
            }
            Disposition::Deliver(cost) => {
                let bytes = entry.body.len();
                if let Some(delayed) = self.as_delayed(entry, &cost, view, ctx.now) {
                    self.take_head(source);
                    ctx.shared.should_index_delayed |= self.delayed.add(delayed, view.settings);
                    return true;
                }
                if let Some(due_ms) = cost.due_ms.filter(|_| self.is_individual_ack_mode()) {
                    ctx.shared.delivered_until = ctx.shared.delivered_until.max(due_ms);
                }
                if hasher.is_some() && self.is_outside_hash_ranges(cost.hash) {
                    self.take_head(source);
                    return true;
                }
                if self.apply_retry_policy(source, position, &cost, view, ctx) {
                    return true;
                }
                if source == Source::Replayed && self.overtakes_earlier_chunk(position, &cost) {
                    self.take_head(source);
                    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
                    self.replay.add(position, bytes);
                    return true;
                }
                let at = match self.route(position, &cost, bytes, view.settings) {
                    Route::Consumer(at) => at,
                    Route::Defer => {
                        self.take_head(source);
                        self.defer(position, &cost, bytes);
                        return true;
                    }
                    Route::Blocked => return false,
                };
                if let Some(entry) = self.take_head(source) {
                    let messages = match view.settings.throttle_by_entries {
                        true => 1,
                        false => u64::from(cost.permits),
                    };
                    self.emit(at, entry, cost, (view, ctx.now), outbox);
                    let now = ctx.now.instant;
                    self.throttle.consume(messages, bytes as u64, now);
                    ctx.shared
                        .dispatch_limiter
                        .consume(messages, bytes as u64, now);
                    if ctx.shared.dispatch_limiter.is_limited() {
                        ctx.shared.last_dispatched = Some(Arc::clone(&self.name));
                    }
                }
            }
        }
        true
    }

    fn route(
        &mut self,
        position: Position,
        cost: &PermitCost,
        bytes: usize,
        settings: &crate::TopicSettings,
    ) -> Route {
        let Some(owner) = self.owner_of_chunk(cost) else {
            if self.key_shared.is_some() {
                return self.route_by_key(position, cost, bytes);
            }
            let chosen = self.select_consumer(bytes, settings);
            return chosen.map_or(Route::Blocked, Route::Consumer);
        };
        // The last chunk is usually smaller and could otherwise overtake the others.
        let has_earlier = self.key_shared.is_some() && self.replay.has_before(position)
            || self.has_waiting_before(position, cost.hash);
        let has_capacity = |consumer: &Consumer| {
            let is_next = !has_earlier
                && self
                    .chunks
                    .first_before(consumer.client_key, position)
                    .is_none();
            consumer.has_capacity_for(bytes) && is_next
        };
        match self.consumers.get(owner).is_some_and(has_capacity) {
            true => Route::Consumer(owner),
            false => Route::Defer,
        }
    }

    /// Index of the consumer that must receive this chunk, where key ordering does not already
    /// ensure it.
    fn owner_of_chunk(&self, cost: &PermitCost) -> Option<usize> {
        self.index_of(self.chunks.owner(cost.chunk.as_ref()?)?)
    }

    /// Whether an earlier entry with this hash is waiting. It may be a chunk of the same message.
    fn has_waiting_before(&self, position: Position, hash: u16) -> bool {
        let keys = self.key_shared.as_ref();
        let first = keys.and_then(|keys| keys.waiting.first_of(hash));
        first.is_some_and(|first| first < position)
    }

    fn defer(&mut self, position: Position, cost: &PermitCost, bytes: usize) {
        let chunk = cost.chunk.as_ref();
        let chunk = chunk.filter(|_| !self.has_waiting_before(position, cost.hash));
        let owner = chunk.and_then(|chunk| self.chunks.owner(chunk));
        match owner {
            Some(owner) => {
                let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
                self.chunks.park(position, owner, bytes);
            }
            None => self.defer_by_key(position, cost, bytes),
        }
    }

    fn take_head(&mut self, source: Source) -> Option<StoredEntry> {
        match source {
            Source::Replayed => self.replay.buffer.pop_front(),
            Source::New => self.reader.buffer.pop_front(),
        }
    }

    /// The index of the consumer that gets an entry of this size.
    pub(crate) fn select_consumer(
        &mut self,
        bytes: usize,
        settings: &crate::TopicSettings,
    ) -> Option<usize> {
        match self.kind {
            Some(SubscriptionType::Shared) => self.next_round_robin(bytes, settings),
            Some(SubscriptionType::Exclusive | SubscriptionType::Failover) => {
                let client_key = self
                    .active_consumer()
                    .filter(|consumer| consumer.has_capacity_for(bytes))?
                    .client_key;
                self.index_of(client_key)
            }
            // See `route_by_key`.
            Some(SubscriptionType::KeyShared) | None => None,
        }
    }

    fn emit(
        &mut self,
        at: usize,
        entry: StoredEntry,
        mut cost: PermitCost,
        (view, now): (&TopicView<'_>, Now),
        outbox: &mut Outbox,
    ) {
        let is_individual = self.is_individual_ack_mode();
        let Some(consumer) = self.consumers.get_mut(at) else {
            return;
        };
        let position = entry.position;
        let redelivery_count = self.replay.redelivery_count(position);
        self.totals.messages_out += u64::from(cost.batch_size);
        self.totals.bytes_out += entry.body.len() as u64;
        consumer.totals.chunks_out += u64::from(cost.chunk.is_some());
        if let Some(chunk) = &cost.chunk
            && (is_individual
                || view.settings.transactions.is_enabled
                    && self.cursor.is_durable()
                    && !self.is_replicator
                    && !self.cursor.is_acked(position))
        {
            self.chunked_messages.on_delivered(chunk, position);
        }
        if is_individual {
            let bytes = u32::try_from(entry.body.len()).unwrap_or(u32::MAX);
            consumer.add_pending_ack(
                position,
                PendingAck {
                    batch_size: cost.batch_size,
                    remaining: cost.permits,
                    bytes,
                    hash: cost.hash,
                },
            );
            self.unacked += u64::from(cost.permits);
            let (client_key, chunk) = (consumer.client_key, cost.chunk.take());

            match &mut self.key_shared {
                Some(keys) if !keys.sharing.out_of_order => {
                    keys.on_delivered(cost.hash, client_key, chunk.as_ref(), &self.consumers);
                }
                _ => chunk
                    .into_iter()
                    .for_each(|chunk| self.chunks.on_delivered(chunk, client_key)),
            }
        }
        let Some(consumer) = self.consumers.get_mut(at) else {
            return;
        };
        let delivery = consumer.debit(entry, cost, redelivery_count, now);
        let client_key = consumer.client_key;
        outbox
            .deliveries
            .entry(client_key)
            .or_default()
            .push(delivery);
        self.maybe_block(at, view.settings);
    }
}
