//! Consumer selection for Shared subscriptions: by priority level, then round-robin in batches of
//! entries.

use super::consumers::Consumers;
use crate::context::ClientKey;

/// The current consumer, and how many entries of its batch it has received.
#[derive(Debug, Default)]
pub(super) struct RoundRobin {
    last: Option<ClientKey>,
    used: u32,
}

impl RoundRobin {
    /// A consumer's batch ends with the read that served it, as in Pulsar, so that messages
    /// arriving one at a time also rotate.
    pub fn end_batch(&mut self) {
        self.used = u32::MAX;
    }

    /// Index of the consumer that gets an entry of this size.
    ///
    /// As in Pulsar, a consumer gets nothing while one with a higher priority (a smaller number) is
    /// available.
    pub fn next(&mut self, bytes: usize, consumers: &Consumers, batch_max: u32) -> Option<usize> {
        let count = consumers.len();
        let has_capacity = |at: &usize| {
            consumers
                .get(*at)
                .is_some_and(|consumer| consumer.has_capacity_for(bytes))
        };
        let level = |at: usize| consumers.get(at).map(|consumer| consumer.priority_level);
        // With a single priority level, skip the scan from the start: the next consumer is nearby.
        let first = match level(0) == level(count.checked_sub(1)?) {
            true => None,
            false => Some((0..count).find(has_capacity)?),
        };
        let same_level = |at: &usize| first.is_none_or(|first| level(*at) == level(first));
        let last = self
            .last
            .and_then(|client_key| consumers.index_of(client_key));
        let chosen = match last.filter(same_level) {
            Some(last) if self.used < batch_max && has_capacity(&last) => {
                self.used += 1;
                return Some(last);
            }
            Some(last) => (last + 1..count).filter(same_level).find(has_capacity),
            None => None,
        };
        let chosen = chosen.or(first).or_else(|| (0..count).find(has_capacity))?;
        (self.last, self.used) = (Some(consumers.get(chosen)?.client_key), 1);
        Some(chosen)
    }
}
