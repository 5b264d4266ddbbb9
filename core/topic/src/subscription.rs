//! One subscription: its cursor, its consumers, and the state of delivering to them.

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

/// What a subscription may know of its topic.
pub(crate) struct TopicView<'a> {
    pub topic: &'a TopicName,
    pub settings: &'a TopicSettings,
    pub entry_ranges: &'a EntryRanges,
    /// Which entries wait for which time.
    pub delayed_index: Option<&'a DelayedIndex>,
    /// No entry after this one may be read (open transactions will move it).
    pub max_read_position: Position,
    /// Nothing will come after the last entry.
    pub is_terminated: bool,
}

/// A subscription; one whose cursor is not durable lives as long as its consumers.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub name: Arc<str>,
    pub cursor: Cursor,
    pub persistence: CursorPersistence,
    /// How it is shared; `None` until the first consumer since the topic was loaded.
    pub kind: Option<SubscriptionType>,
    /// Sorted by priority level; Failover also by name.
    pub consumers: ConsumerList,
    pub reader: Reader,
    pub replay: ReplayQueue,
    /// What its own policy does with messages that are given back; mostly there is none.
    pub retries: Option<Box<Retries>>,
    pub round_robin: RoundRobin,
    pub chunks: ChunkOwners,
    pub chunked_messages: ChunkedMessages,
    pub delayed: DelayedTracker,
    /// Which messages it wants, where somebody has said so.
    pub filtering: Option<Box<Filtering>>,
    pub active: ActiveConsumer,
    /// Who gets which keys (Key_Shared with consumers only).
    pub key_shared: Option<Box<KeyShared>>,
    /// Messages its consumers hold (Shared and Key_Shared).
    pub unacked: u64,
    /// Too many: only replays are delivered.
    pub unacked_limit_reached: bool,
    /// What it may hold while all consumers of the broker together hold too many.
    pub unacked_share: Option<u64>,
    pub totals: SubscriptionTotals,
    /// It is being moved.
    pub seek: Option<Seek>,
    /// It is being deleted.
    pub deletion: Option<SubscriptionDeletion>,
    /// A reader's subscription without its consumer, which its seek disconnected, is kept until then.
    pub reconnect_deadline: Option<Instant>,
    /// What it may deliver.
    pub throttle: RateLimiter,
    /// It has delivered as much as a rate allows, and goes on then.
    pub throttled_until: Option<Instant>,
    /// When it wants to be woken, as the topic has noted it.
    pub timer: Option<Instant>,
}

/// Sums since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubscriptionTotals {
    pub messages_out: u64,
    pub bytes_out: u64,
    /// When a consumer last asked for more.
    pub last_flow_at: WallTime,
    /// When an ack last moved the mark.
    pub mark_delete_advanced_at: WallTime,
    /// Messages for which nobody had permits (non-persistent topics).
    pub messages_dropped: u64,
    /// Entries that were taken as acknowledged because they were too old, and when that was last.
    pub expired: u64,
    pub expired_at: WallTime,
    /// Acks that named nothing acknowledgeable.
    pub acks_ignored: u64,
    /// Markers and emptied batches acknowledged by the broker.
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

    /// Whether its cursor has been on disk at least once.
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

    /// A consumer was admitted; the first one after none decides how the subscription is shared.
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
            // Java sends an epoch always; only the other types have a use for it.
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

    /// Consumers are gone: what they held goes to the others, their permits are gone with them. However many go, the others
    /// share out the rest once.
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

    /// All consumers are gone at once, so that nothing is delivered to one who goes next.
    pub fn remove_all_consumers(&mut self) {
        self.consumers = ConsumerList::default();
        self.key_shared = None;
        self.unacked = 0;
        self.unacked_limit_reached = false;
        self.active = ActiveConsumer::default();
        self.rewind();
    }

    /// Whether each consumer holds what it has not acknowledged, one by one.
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

    /// Delivery starts again after the mark. Nothing is pending at anybody who would get it twice: Shared and Key_Shared
    /// subscriptions rewind only when nobody is connected.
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
        // What is said of a message as a whole counts on, as do the deliveries of its entries.
        let counts = |position| self.replay.redelivery_count(position) > 0;
        self.chunked_messages
            .retain(|position| is_transferring(position) || counts(position));
        self.delayed.clear();
        if let Some(filtering) = &mut self.filtering {
            filtering.rewind();
        }
    }

    /// Entries that were read before, and wait for a consumer.
    pub fn replay_entries(&self) -> usize {
        let keys = self.key_shared.as_ref();
        let by_key = keys.map_or(0, |keys| keys.waiting.len());
        self.replay.len() + self.chunks.parked_count() + by_key
    }

    /// Everything that follows from what just changed: deliveries, records to save.
    pub fn drive(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        self.maybe_reset_cursor(view, ctx);
        self.ack_completed_transfers(view, ctx);
        self.dispatch(view, ctx);
        self.save_if_due(view, ctx);
        self.maybe_delete_cursor(ctx);
        self.notify_end_of_topic(view, ctx);
    }

    /// A moment it asked for has come (or an earlier one).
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

    /// The next moment at which something is due.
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
