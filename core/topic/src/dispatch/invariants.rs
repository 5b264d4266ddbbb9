//! Invariants of a dispatcher that hold after every input, and stall and leak detection.

use super::{Dispatcher, TopicView};
use crate::stats::leak_check::Leak;
use hulse_events::SubscriptionType;
use std::collections::BTreeSet;

impl Dispatcher {
    /// `is_ready` is false while the cursor is being created.
    pub fn check(&self, is_ready: bool) {
        for consumer in self.consumers.iter() {
            consumer.check();
            for (position, pending) in consumer.pending_acks.iter() {
                // Invariant: an acknowledged entry is not a pending ack.
                assert!(
                    !self.cursor.is_acked(*position),
                    "'{}': {position} is acknowledged and pending",
                    self.name
                );
                // Invariant: an entry is pending or waits for replay, never both.
                let waits = self.replay.contains(*position) || self.chunks.is_parked(*position);
                let waits = waits || self.delayed.positions().any(|at| at == *position);
                let waits = waits || self.retries.iter().any(|all| all.contains(*position));
                let keys = self.key_shared.as_ref();
                let waits = waits
                    || keys.is_some_and(|keys| keys.waiting.contains(pending.hash, *position));
                assert!(
                    !waits,
                    "'{}': {position} is pending and waits for replay",
                    self.name
                );
            }
        }
        let unacked: u64 = self.consumers.iter().map(|consumer| consumer.unacked).sum();
        // Invariant: the subscription's unacked count is the sum over its consumers.
        assert!(
            unacked == self.unacked,
            "'{}': unacked {}, consumers hold {unacked}",
            self.name,
            self.unacked
        );
        let pending: usize = self
            .consumers
            .iter()
            .map(|consumer| consumer.pending_acks.len())
            .sum();
        let distinct: BTreeSet<_> = self
            .consumers
            .iter()
            .flat_map(|consumer| consumer.pending_acks.keys())
            .collect();
        // Invariant: an entry is held by one consumer.
        assert!(
            distinct.len() == pending,
            "'{}': an entry is held by two consumers",
            self.name
        );
        let sorted = self
            .consumers
            .is_sorted_by_key(|consumer| consumer.priority_level);
        // Invariant: consumers are sorted by priority level.
        assert!(sorted, "'{}': consumers are not in order", self.name);
        match self.kind {
            Some(SubscriptionType::Shared | SubscriptionType::KeyShared) => {}
            // Invariant: only Shared and Key_Shared consumers hold entries and replay.
            _ => assert!(
                self.unacked == 0
                    && self.replay.is_empty()
                    && self.chunks.parked_count() == 0
                    && self.delayed.is_empty(),
                "'{}' holds entries",
                self.name
            ),
        }
        let by_key = self.kind == Some(SubscriptionType::KeyShared) && !self.consumers.is_empty();
        // Invariant: Key_Shared state exists exactly while Key_Shared consumers are connected.
        assert!(
            by_key == self.key_shared.is_some(),
            "'{}': Key_Shared state does not match the consumers",
            self.name
        );
        if let Some(keys) = &self.key_shared {
            keys.check(&self.consumers);
        }
        if self.is_single_active() && is_ready {
            // Invariant: if any consumer is connected, one of the connected consumers is active.
            let is_connected = self
                .active
                .client_key
                .is_some_and(|client_key| self.index_of(client_key).is_some());
            assert!(
                is_connected != self.consumers.is_empty(),
                "'{}': active {:?}",
                self.name,
                self.active
            );
        }
        // Invariant: an Exclusive subscription has one consumer.
        let exclusive = self.kind == Some(SubscriptionType::Exclusive);
        assert!(
            !exclusive || self.consumers.len() <= 1,
            "'{}' is Exclusive but has several consumers",
            self.name
        );
    }

    pub fn find_stalled(&self, view: &TopicView<'_>) -> Option<String> {
        let waits = self.reader.in_flight.is_some()
            || self.reader.retry_at.is_some()
            || self.delayed.is_reading()
            || self.throttled_until.is_some()
            || self.is_filter_deferred();
        if !self.has_available_consumer() || waits {
            return None;
        }
        if let Some(keys) = &self.key_shared
            && keys.has_stalled(&self.consumers)
        {
            return Some(format!(
                "'{}': an entry waits though the consumer of its key has permits",
                self.name
            ));
        }
        if self.has_stalled_chunk() {
            return Some(format!(
                "'{}': a chunk waits though its consumer has permits",
                self.name
            ));
        }
        // Unread replays follow the buffered ones, and the first buffered entry may be too large to
        // send now.
        if self.replay.buffer.is_empty() && self.replay.has_unread() {
            return Some(format!(
                "'{}': replays are waiting although a consumer has permits",
                self.name
            ));
        }
        let head = self.replay.buffer.front().or(self
            .reader
            .buffer
            .front()
            .filter(|_| !self.unacked_limit_reached && !self.has_too_many_deferred(view.settings)));
        if let Some(entry) = head {
            if self.is_held_cumulatively(entry.position) {
                return None;
            }
            let bytes = entry.body.len();
            let recipient = match self.is_single_active() {
                true => self
                    .active_consumer()
                    .is_some_and(|consumer| consumer.has_capacity_for(bytes)),
                false => self
                    .consumers
                    .iter()
                    .any(|consumer| consumer.has_capacity_for(bytes)),
            };
            return recipient.then(|| {
                format!(
                    "'{}': {} is waiting although a consumer has permits",
                    self.name, entry.position
                )
            });
        }
        let stopped = self.unacked_limit_reached || self.has_too_many_deferred(view.settings);
        let stopped = stopped || self.look_ahead_remaining(view.settings) == 0;
        let has_delayed = self.is_individual_ack_mode() && self.delayed.has_any(view);
        if !stopped && has_delayed && self.delayed.deadline.is_none() {
            return Some(format!(
                "'{}': delayed messages have no timer although a consumer has permits",
                self.name
            ));
        }
        let stopped = stopped || self.delayed.is_full(view.settings);
        let next = self.next_to_read(view).filter(|_| !stopped);
        next.map(|(from, _)| {
            format!(
                "'{}': {from} is not being read although a consumer has permits",
                self.name
            )
        })
    }

    pub fn find_leak(&self) -> Option<Leak> {
        let keys = self.key_shared.as_ref();
        let pending = self
            .consumers
            .iter()
            .map(|consumer| consumer.pending_acks.len());
        let all = [
            ("pending acks", pending.sum()),
            ("entries read and not delivered", self.reader.buffer.len()),
            (
                "entries to replay, or their counts",
                self.replay.len() + self.replay.counts(),
            ),
            (
                "entries in backoff or being dead-lettered",
                self.retried_entries(),
            ),
            (
                "delayed entries tracked as taken",
                self.delayed.taken_count() as usize,
            ),
            ("parked chunks", self.chunks.parked_count()),
            ("tracked chunks", self.chunked_messages.len()),
            (
                "entries that wait for the consumer of their key",
                keys.map_or(0, |keys| keys.waiting.len()),
            ),
            (
                "pending hashes",
                keys.map_or(0, |keys| keys.pending_hashes.iter().count()),
            ),
        ];
        all.into_iter().find(|(_, count)| *count > 0)
    }
}
