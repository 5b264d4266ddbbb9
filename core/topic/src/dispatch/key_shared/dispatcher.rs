//! Key_Shared dispatch: routes entries to consumers and decides what to read next.

use super::KeyShared;
use super::selector::KeyHasher;
use super::waiting::EntrySize;
use crate::TopicSettings;
use crate::context::{ClientKey, Context};
use crate::dispatch::consumer::{Consumer, PendingAck};
use crate::dispatch::consumer_list::ConsumerList;
use crate::dispatch::permits::PermitCost;
use crate::dispatch::{Dispatcher, Outbox, Route, Source, TopicView};
use hulse_events::SubscriptionType;
use hulse_model::Position;
use std::collections::BTreeSet;

impl Dispatcher {
    /// The key hasher, if this subscription needs hashes.
    pub(crate) fn key_hasher(&self) -> Option<KeyHasher> {
        if let Some(keys) = &self.key_shared {
            return Some(keys.hasher());
        }
        let is_exclusive = self.kind == Some(SubscriptionType::Exclusive);
        let filters = is_exclusive
            && self
                .consumers
                .iter()
                .any(|consumer| !consumer.hash_ranges.is_empty());
        filters.then_some(KeyHasher::Range)
    }

    /// Whether the hash is outside the Exclusive consumer's ranges. Such an entry is skipped and
    /// stays unacknowledged.
    pub(crate) fn is_outside_hash_ranges(&self, hash: u16) -> bool {
        let hash = i32::from(hash);
        self.key_shared.is_none()
            && self.consumers.first().is_some_and(|consumer| {
                let mut ranges = consumer.hash_ranges.iter();
                !ranges.any(|(first, last)| (*first..=*last).contains(&hash))
            })
    }

    /// Routes an entry. It never overtakes a waiting entry with the same hash; with out-of-order
    /// delivery this applies only to chunks.
    pub(in crate::dispatch) fn route_by_key(
        &mut self,
        position: Position,
        cost: &PermitCost,
        bytes: usize,
    ) -> Route {
        let Some(keys) = &mut self.key_shared else {
            return Route::Blocked;
        };
        let earlier = keys.waiting.first_of(cost.hash);
        let keeps_order = !keys.sharing.out_of_order || cost.chunk.is_some();
        let earlier = earlier.filter(|first| *first < position && keeps_order);
        let recipient = keys.recipient(cost.hash, &self.consumers);
        if recipient.is_none() {
            keys.pending_hashes.count_blocked_attempt(cost.hash);
        }
        let has_capacity = |at: &usize| {
            let consumer = self.consumers.get(*at);
            consumer.is_some_and(|consumer| consumer.has_capacity_for(bytes))
        };
        match recipient.filter(has_capacity) {
            Some(recipient) if earlier.is_none() => Route::Consumer(recipient),
            _ => Route::Defer,
        }
    }

    /// Defers the entry until its consumer can receive it.
    pub(crate) fn defer_by_key(&mut self, position: Position, cost: &PermitCost, bytes: usize) {
        let size = EntrySize {
            bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
            messages: cost.permits,
        };
        if let Some(keys) = &mut self.key_shared {
            keys.defer(cost.hash, position, size, &self.consumers);
        }
    }

    /// One dispatch step, for when no replayed entry is buffered.
    pub(in crate::dispatch) fn step_by_key(
        &mut self,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        if !self.unacked_limit_reached {
            if !self.replay.has_unread() && self.has_look_ahead_capacity(view.settings) {
                self.replay_due(view, ctx);
            }
            if !self.reader.buffer.is_empty() {
                return self.dispatch_head(Source::New, view, ctx, outbox);
            }
        }
        self.read_by_key(view, ctx);
        false
    }

    /// Alternates between reading waiting and new entries, so that neither starves.
    fn read_by_key(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        if self.replay.has_unread() {
            return self.read_replay(view, ctx);
        }
        if self.reader.in_flight.is_some() || self.reader.retry_at.is_some() {
            return;
        }
        let has_new = self.may_read_ahead(view.settings) && self.next_to_read(view).is_some();
        let Some(keys) = &mut self.key_shared else {
            return;
        };
        let has_replays = keys.waiting.has_any_for(capacity_check(&self.consumers));
        if !(has_replays || has_new) {
            return;
        }
        keys.last_read_was_replay = has_replays && !(has_new && keys.last_read_was_replay);
        if !keys.last_read_was_replay {
            return self.read_new(view, ctx);
        }
        let entries_max = view.settings.read_entries_max.max(1) as usize;
        let bytes_max = view.settings.read_bytes_max;
        let capacity_check = capacity_check(&self.consumers);
        let chosen = keys
            .waiting
            .select_round_robin(entries_max, bytes_max, capacity_check);
        self.read_waiting(chosen, ctx);
    }

    /// Whether new entries may be read. The look-ahead is bounded, so a stuck consumer eventually
    /// blocks the others.
    pub(crate) fn may_read_ahead(&self, settings: &TopicSettings) -> bool {
        let is_full = self.delayed.is_full(settings) || self.has_too_many_deferred(settings);
        if self.unacked_limit_reached || is_full {
            return false;
        }
        self.has_look_ahead_capacity(settings)
    }

    /// Whether more entries may wait for the consumers of their keys.
    fn has_look_ahead_capacity(&self, settings: &TopicSettings) -> bool {
        self.look_ahead_remaining(settings) > 0
    }

    /// How many more entries may wait.
    pub(crate) fn look_ahead_remaining(&self, settings: &TopicSettings) -> usize {
        let Some(keys) = &self.key_shared else {
            return usize::MAX;
        };
        let max = settings.look_ahead_max(self.consumers.len());
        max.saturating_sub(keys.waiting.weight() + self.replay.len())
    }

    /// Removes an entry from the pending acks of the consumer at index `at`.
    pub(crate) fn release_pending_ack(
        &mut self,
        at: usize,
        position: Position,
    ) -> Option<PendingAck> {
        let pending = self.consumers.get_mut(at)?.remove_pending_ack(position)?;
        self.unacked -= u64::from(pending.remaining);
        if let Some(keys) = &mut self.key_shared
            && keys.on_released(pending.hash, &self.consumers)
            && let Some(consumer) = self.consumers.get_mut(at)
        {
            consumer.totals.hashes_drained += 1;
        }
        Some(pending)
    }

    /// Queues a released entry for redelivery.
    pub(crate) fn requeue(&mut self, position: Position, pending: PendingAck) {
        match &mut self.key_shared {
            Some(keys) => keys.defer(pending.hash, position, entry_size(pending), &self.consumers),
            None => self.replay.add(position, pending.bytes),
        }
    }

    pub(crate) fn requeue_all(&mut self, entries: Vec<(Position, PendingAck)>) {
        for (position, pending) in entries {
            self.requeue(position, pending);
        }
    }

    /// Removes consumers and queues their pending acks for the new owners of their hashes.
    pub(crate) fn remove_key_shared_consumers(
        &mut self,
        removed: Vec<Consumer>,
        client_keys: &BTreeSet<ClientKey>,
    ) {
        let Some(keys) = &mut self.key_shared else {
            return;
        };
        for (position, pending) in removed
            .into_iter()
            .flat_map(|consumer| consumer.pending_acks)
        {
            if !keys.sharing.out_of_order {
                keys.pending_hashes.release(pending.hash);
            }
            let size = entry_size(pending);
            keys.waiting.add(pending.hash, position, size, None);
        }
        keys.remove_consumers(client_keys, &self.consumers);
    }
}

fn entry_size(pending: PendingAck) -> EntrySize {
    EntrySize {
        bytes: pending.bytes,
        messages: pending.remaining.max(1),
    }
}

/// Returns a predicate for whether a consumer can receive an entry, given the messages before it
/// and the bytes including it.
pub(super) fn capacity_check(consumers: &ConsumerList) -> impl Fn(usize, EntrySize) -> bool {
    |at, size| {
        let consumer = consumers.get(at);
        consumer.is_some_and(|consumer| consumer.has_capacity_after(size.messages, size.bytes))
    }
}

impl KeyShared {
    /// Whether an entry waits though its consumer could take it.
    pub fn has_stalled(&self, consumers: &ConsumerList) -> bool {
        self.waiting.has_any_for(capacity_check(consumers))
    }
}

impl TopicSettings {
    /// How many entries may wait for consumers of a Key_Shared subscription before nothing new is
    /// read.
    fn look_ahead_max(&self, consumers: usize) -> usize {
        let per_consumer = self
            .key_shared
            .look_ahead_per_consumer_max
            .saturating_mul(consumers);
        let all = self.key_shared.look_ahead_per_subscription_max;
        let least = |one: usize, other: usize| match (one, other) {
            (0, max) | (max, 0) => max,
            (one, other) => one.min(other),
        };
        let unacked = |max: u64| usize::try_from(max).unwrap_or(usize::MAX);
        match least(per_consumer, all) {
            0 => {
                let per_consumer = unacked(self.unacked_per_consumer_max).saturating_mul(consumers);
                match least(per_consumer, unacked(self.unacked_per_subscription_max)) {
                    0 => usize::MAX,
                    max => max,
                }
            }
            max => max,
        }
    }
}
