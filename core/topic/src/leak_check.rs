//! What is left when everything is done: nothing that grows with what was done.

use crate::Topic;
use crate::subscription::Subscription;

/// What is kept, and how much of it.
pub type Leak = (&'static str, usize);

impl Topic {
    /// What is kept for things under way. To be asked when nothing is, and everything is acknowledged; then it must find
    /// nothing. (Which chunked messages were never whole is remembered, up to a limit.)
    #[must_use]
    pub fn find_leak(&self) -> Option<Leak> {
        let own = [
            ("newcomers", self.admission_queue.len()),
            ("questions for a topic", self.lookups.len()),
            ("reads of subscriptions", self.shared.reads.len()),
            (
                "reads that look for something",
                self.shared.pending_ops.len(),
            ),
            (
                "entries on their way to other topics",
                self.shared.dead_letters.len(),
            ),
            (
                "appends without an answer",
                self.producers.pending_appends.len() + self.producers.pending_bytes as usize,
            ),
            (
                "publishes that wait for a rate",
                self.producers.throttled.len(),
            ),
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
            ("entries that consumers hold", pending.sum()),
            ("entries read and not delivered", self.reader.buffer.len()),
            (
                "entries to replay, or their counts",
                self.replay.len() + self.replay.counts(),
            ),
            ("entries given back", self.retried_entries()),
            (
                "delayed entries known as taken",
                self.delayed.taken_count() as usize,
            ),
            ("chunks that wait", self.chunks.parked_count()),
            ("chunks of known messages", self.chunked_messages.len()),
            (
                "entries that wait for the consumer of their key",
                keys.map_or(0, |keys| keys.waiting.len()),
            ),
            (
                "slots that are held",
                keys.map_or(0, |keys| keys.pending_hashes.iter().count()),
            ),
            ("acks that wait for the disk", self.persistence.waiters()),
        ];
        all.into_iter().find(|(_, count)| *count > 0)
    }
}
