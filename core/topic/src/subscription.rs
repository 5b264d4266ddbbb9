//! One subscription: its cursor, consumers and dispatch state.

use crate::TopicSettings;
use crate::consumer::Consumer;
use crate::consumer_list::ConsumerList;
use crate::context::{ClientKey, Context};
use crate::cursor_persistence::CursorPersistence;
use crate::delayed_index::DelayedIndex;
use crate::dispatch::chunks::ChunkOwners;
use crate::dispatch::chunks::messages::ChunkedMessages;
use crate::dispatch::delayed::DelayedTracker;
use crate::dispatch::filtering::Filtering;
use crate::dispatch::key_shared::KeyShared;
use crate::dispatch::reader::Reader;
use crate::dispatch::replay::ReplayQueue;
use crate::dispatch::retries::Retries;
use crate::dispatch::shared::RoundRobin;
use crate::dispatch::single_active::{ActiveConsumer, ring_distance};
use crate::rate_limiter::RateLimiter;
use crate::seek::Seek;
use crate::unsubscribe::SubscriptionDeletion;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::{KeySharedPolicy, Rate, SubscriptionType};
use hulse_model::{Instant, Position, TopicName, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The read-only topic state available to a subscription.
pub(crate) struct TopicView<'a> {
    pub topic: &'a TopicName,
    pub settings: &'a TopicSettings,
    pub entry_ranges: &'a EntryRanges,
    pub delayed_index: Option<&'a DelayedIndex>,
    /// No entry after this one may be read (open transactions will move it).
    pub max_read_position: Position,
    /// No more entries will be published.
    pub is_terminated: bool,
}

/// A subscription; one whose cursor is not durable lives as long as its consumers.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub name: Arc<str>,
    pub cursor: Cursor,
    pub persistence: CursorPersistence,
    /// The subscription type; `None` until the first consumer connects after loading.
    pub kind: Option<SubscriptionType>,
    /// Sorted by priority level; Failover also by name.
    pub consumers: ConsumerList,
    pub reader: Reader,
    pub replay: ReplayQueue,
    /// Backoff and dead-letter state. Usually there is no policy.
    pub retries: Option<Box<Retries>>,
    pub round_robin: RoundRobin,
    pub chunks: ChunkOwners,
    pub chunked_messages: ChunkedMessages,
    pub delayed: DelayedTracker,
    /// Entry filter state, if any filter applies.
    pub filtering: Option<Box<Filtering>>,
    pub active: ActiveConsumer,
    /// Set while Key_Shared consumers are connected.
    pub key_shared: Option<Box<KeyShared>>,
    /// Delivered, unacknowledged messages (Shared and Key_Shared).
    pub unacked: u64,
    /// While set, only replays are delivered.
    pub unacked_limit_reached: bool,
    /// The unacked limit that applies while the broker-wide limit is exceeded.
    pub unacked_share: Option<u64>,
    pub totals: SubscriptionTotals,
    /// The seek in progress.
    pub seek: Option<Seek>,
    /// The deletion in progress.
    pub deletion: Option<SubscriptionDeletion>,
    /// A non-durable subscription whose reader was disconnected by a seek is kept until then.
    pub reconnect_deadline: Option<Instant>,
    /// The subscription's dispatch rate limiter.
    pub throttle: RateLimiter,
    /// When dispatch resumes after reaching a rate limit.
    pub throttled_until: Option<Instant>,
    /// The deadline registered in the topic's timers.
    pub timer: Option<Instant>,
}

/// Counters since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubscriptionTotals {
    pub messages_out: u64,
    pub bytes_out: u64,
    pub last_flow_at: WallTime,
    pub mark_delete_advanced_at: WallTime,
    /// Messages dropped for lack of permits (non-persistent topics).
    pub messages_dropped: u64,
    /// Number of expired entries. `expired_at` is the time of the last expiry.
    pub expired: u64,
    pub expired_at: WallTime,
    /// Acks that could not be applied.
    pub acks_ignored: u64,
    /// Entries acknowledged by the broker, such as markers and fully acknowledged batches.
    pub acked_by_broker: u64,
}

impl Subscription {
    pub fn new(
        name: Arc<str>,
        cursor: Cursor,
        persistence: CursorPersistence,
        rate: Rate,
    ) -> Subscription {
        let reader = Reader::at(cursor.mark_delete());
        let retries = Retries::from_cursor(&cursor);
        Subscription {
            name,
            cursor,
            persistence,
            kind: None,
            consumers: ConsumerList::default(),
            reader,
            replay: ReplayQueue::default(),
            retries,
            round_robin: RoundRobin::default(),
            chunks: ChunkOwners::default(),
            chunked_messages: ChunkedMessages::default(),
            delayed: DelayedTracker::default(),
            filtering: None,
            active: ActiveConsumer::default(),
            key_shared: None,
            unacked: 0,
            unacked_limit_reached: false,
            unacked_share: None,
            totals: SubscriptionTotals::default(),
            seek: None,
            deletion: None,
            reconnect_deadline: None,
            throttle: RateLimiter::new(rate),
            throttled_until: None,
            timer: None,
        }
    }

    /// Whether the cursor has been created on disk.
    pub fn is_ready(&self) -> bool {
        self.persistence.is_created()
    }

    pub fn index_of(&self, client_key: ClientKey) -> Option<usize> {
        self.consumers.index_of(client_key)
    }

    pub fn consumer(&mut self, client_key: ClientKey) -> Option<&mut Consumer> {
        let at = self.index_of(client_key)?;
        self.consumers.get_mut(at)
    }

    /// Adds an admitted consumer. The first one determines the subscription type.
    pub fn add_consumer(
        &mut self,
        mut consumer: Consumer,
        (kind, sharing): (SubscriptionType, KeySharedPolicy),
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        self.reconnect_deadline = None;
        if self.consumers.is_empty() {
            self.kind = Some(kind);
            self.active = ActiveConsumer::default();
            self.rewind();
            let by_key = kind == SubscriptionType::KeyShared;
            self.key_shared = by_key.then(|| Box::new(KeyShared::new(sharing, view.settings)));
        }
        if self.is_individual_ack_mode() {
            // The Java client always sends an epoch, but only Exclusive and Failover use it.
            consumer.epoch = None;
        }
        if kind == SubscriptionType::Failover {
            consumer.ring_distance = ring_distance(&consumer.name, view.topic);
        }
        let client_key = consumer.client_key;
        let order = |consumer: &Consumer| match kind {
            SubscriptionType::Failover => (consumer.priority_level, consumer.name.clone()),
            _ => (consumer.priority_level, String::new()),
        };
        let sort_key = order(&consumer);
        let at = self
            .consumers
            .partition_point(|other| order(other) <= sort_key);
        self.consumers.insert(at, consumer);
        if let (Some(keys), Some(added)) = (&mut self.key_shared, self.consumers.get(at)) {
            keys.add_consumer(added, &self.consumers);
        }
        if self.is_single_active() {
            self.choose_active(Some(client_key), view, ctx);
        }
        self.report_inactive_policy(view, ctx);
    }

    /// Removes consumers, requeues their pending acks and discards their permits. Rebalances once,
    /// however many are removed.
    pub fn remove_consumers(
        &mut self,
        client_keys: &BTreeSet<ClientKey>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let removed = self.consumers.extract(client_keys);
        if removed.is_empty() {
            return;
        }
        self.unacked -= removed.iter().map(|consumer| consumer.unacked).sum::<u64>();
        match self.key_shared {
            Some(_) => self.remove_key_shared_consumers(removed, client_keys),
            None => {
                let held = removed
                    .into_iter()
                    .flat_map(|consumer| consumer.pending_acks);
                held.for_each(|(position, pending)| self.replay.add(position, pending.bytes));
            }
        }
        self.release_chunks(client_keys);
        if self.consumers.is_empty() {
            self.key_shared = None;
            self.rewind();
            self.active = ActiveConsumer::default();
        } else if self.is_single_active() {
            self.choose_active(None, view, ctx);
        }
        self.maybe_unblock_subscription(view.settings);
    }

    /// Removes all consumers in one step, so that nothing is redelivered to one that is about to be
    /// removed.
    pub fn remove_all_consumers(&mut self) {
        self.consumers = ConsumerList::default();
        self.key_shared = None;
        self.unacked = 0;
        self.unacked_limit_reached = false;
        self.active = ActiveConsumer::default();
        self.rewind();
    }

    /// Whether pending acks are tracked per consumer (Shared and Key_Shared).
    pub fn is_individual_ack_mode(&self) -> bool {
        matches!(
            self.kind,
            Some(SubscriptionType::Shared | SubscriptionType::KeyShared)
        )
    }

    pub fn is_single_active(&self) -> bool {
        matches!(
            self.kind,
            Some(SubscriptionType::Exclusive | SubscriptionType::Failover)
        )
    }

    /// Restarts delivery after the mark-delete position. Shared and Key_Shared subscriptions rewind
    /// only without consumers, so no pending ack is delivered twice.
    pub fn rewind(&mut self) {
        self.reader.rewind(self.cursor.mark_delete());
        self.replay.clear_positions();
        if let Some(retries) = &mut self.retries {
            retries.rewind();
        }
        if let Some(keys) = &mut self.key_shared {
            keys.waiting.clear();
        }
        self.chunks.clear();
        let retries = self.retries.as_ref();
        let is_transferring =
            |position| retries.is_some_and(|retries| retries.is_transferring(position));
        // Per-message chunk state survives a rewind, like the redelivery counts of its entries.
        let counts = |position| self.replay.redelivery_count(position) > 0;
        self.chunked_messages
            .retain(|position| is_transferring(position) || counts(position));
        self.delayed.clear();
        if let Some(filtering) = &mut self.filtering {
            filtering.rewind();
        }
    }

    /// Number of previously read entries that are waiting for a consumer.
    pub fn replay_entries(&self) -> usize {
        let keys = self.key_shared.as_ref();
        let by_key = keys.map_or(0, |keys| keys.waiting.len());
        self.replay.len() + self.chunks.parked_count() + by_key
    }

    /// Performs all work that a state change has enabled, such as dispatching and saving the
    /// cursor.
    pub fn drive(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        self.maybe_reset_cursor(view, ctx);
        self.ack_completed_transfers(view, ctx);
        self.dispatch(view, ctx);
        self.save_if_due(view, ctx);
        self.maybe_delete_cursor(ctx);
        self.notify_end_of_topic(view, ctx);
    }

    /// Handles expired deadlines. May be called early.
    pub fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        self.activate_if_due(ctx);
        self.notify_active_state_if_due(ctx);
        if self.reader.retry_at.is_some_and(|at| at <= ctx.now.instant) {
            self.reader.retry_at = None;
        }
        if self.throttled_until.is_some_and(|at| at <= ctx.now.instant) {
            self.throttled_until = None;
        }
        self.delayed.handle_timeout(ctx.now.instant);
        self.release_due_backoffs(ctx.now.instant);
        if let Some(filtering) = &mut self.filtering {
            filtering.handle_timeout();
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.active.starts_at,
            self.active.notify_at,
            self.reader.retry_at,
            self.persistence.due_at().filter(|_| !self.is_halted()),
            self.reconnect_deadline,
            self.throttled_until,
            self.delayed.deadline,
            self.delayed.read_retry_at(),
            self.retries
                .as_ref()
                .and_then(|retries| retries.next_deadline()),
            self.filtering
                .as_ref()
                .and_then(|filtering| filtering.yield_until),
        ])
    }
}
