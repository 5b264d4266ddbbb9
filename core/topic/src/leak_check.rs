//! Leak detection: once all work is done, no per-operation or per-entry state may remain.

use crate::Topic;
use crate::subscription::Subscription;

/// The name and size of a collection that should be empty.
pub type Leak = (&'static str, usize);

impl Topic {
    /// Returns leftover state. Must be `None` when nothing is in flight and everything is
    /// acknowledged. (A bounded record of incomplete chunked messages is exempt.)
    #[must_use]
    pub fn find_leak(&self) -> Option<Leak> {
        let own = [
            ("pending admissions", self.admission_queue.len()),
            ("pending lookups", self.lookups.len()),
            ("subscription reads", self.shared.reads.len()),
            ("pending internal operations", self.shared.pending_ops.len()),
            ("dead letters in flight", self.shared.dead_letters.len()),
            (
                "pending appends",
                self.producers.pending_appends.len() + self.producers.pending_bytes as usize,
            ),
            ("throttled publishes", self.producers.throttled.len()),
        ];
        let own = own.into_iter().find(|(_, count)| *count > 0);
        let mut subscriptions = self.subscriptions.values();
        own.or_else(|| subscriptions.find_map(|subscription| subscription.find_leak()))
    }
}

impl Subscription {
    fn find_leak(&self) -> Option<Leak> {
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
            ("pending ack receipts", self.persistence.waiters()),
        ];
        all.into_iter().find(|(_, count)| *count > 0)
    }
}
