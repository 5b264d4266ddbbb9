//! Consumer selection for Shared subscriptions: by priority level, then round-robin in batches of
//! entries.

use super::Dispatcher;
use crate::TopicSettings;
use crate::context::ClientKey;

/// The current consumer, and how many entries of its batch it has received.
#[derive(Debug, Default)]
pub(crate) struct RoundRobin {
    last: Option<ClientKey>,
    used: u32,
    is_tailing: bool,
}

impl RoundRobin {
    /// Waiting consumers take turns entry by entry, however many entries were stored together.
    pub(crate) fn begin_read(&mut self, is_tailing: bool) {
        self.is_tailing = is_tailing;
    }

    pub(crate) fn is_tailing(&self) -> bool {
        self.is_tailing
    }

    /// A consumer's batch ends with the read that served it, as in Pulsar, so that messages
    /// arriving one at a time also rotate.
    pub(crate) fn end_batch(&mut self) {
        self.used = u32::MAX;
    }
}

impl Dispatcher {
    /// Index of the consumer that gets an entry of this size. Consumers are stably sorted by
    /// priority level.
    ///
    /// As in Pulsar, a consumer gets nothing while one with a higher priority (a smaller number) is
    /// available.
    pub(crate) fn next_round_robin(
        &mut self,
        bytes: usize,
        settings: &TopicSettings,
    ) -> Option<usize> {
        let batch_max = match self.round_robin.is_tailing {
            true => 1,
            false => settings.round_robin_entries_max.max(1),
        };
        let count = self.consumers.len();
        let has_capacity = |at: &usize| {
            let found = self.consumers.get(*at);
            found.is_some_and(|consumer| consumer.has_capacity_for(bytes))
        };
        let level = |at: usize| {
            self.consumers
                .get(at)
                .map(|consumer| consumer.priority_level)
        };
        // With a single priority level, skip the scan from the start: the next consumer is nearby.
        let first = match level(0) == level(count.checked_sub(1)?) {
            true => None,
            false => Some((0..count).find(has_capacity)?),
        };
        let same_level = |at: &usize| first.is_none_or(|first| level(*at) == level(first));
        let last = self
            .round_robin
            .last
            .and_then(|client_key| self.index_of(client_key));
        let chosen = match last.filter(same_level) {
            Some(last) if self.round_robin.used < batch_max && has_capacity(&last) => last,
            Some(last) => {
                let later = (last + 1..count).filter(same_level).find(has_capacity);
                later.or(first).or_else(|| (0..count).find(has_capacity))?
            }
            None => first.or_else(|| (0..count).find(has_capacity))?,
        };
        let client_key = self.consumers.get(chosen)?.client_key;
        if self.round_robin.last == Some(client_key) && self.round_robin.used < batch_max {
            self.round_robin.used += 1;
        } else {
            self.round_robin = RoundRobin {
                last: Some(client_key),
                used: 1,
                ..self.round_robin
            };
        }
        Some(chosen)
    }
}
