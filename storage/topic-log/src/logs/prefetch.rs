//! Prefetches logs that will be needed soon; see [`hulse_collections::prefetch()`]. Each stage runs for all
//! logs before the next, so that CPU cache misses overlap.

use super::{Log, TopicLogs};
use hulse_collections::prefetch;
use hulse_model::TopicName;

impl TopicLogs {
    /// Prefetches the logs of topics about to append.
    pub fn prefetch_for_appends(&self, topics: &[&TopicName]) {
        self.prefetch(topics.iter().filter_map(|topic| self.numbers.get(topic)));
    }

    /// Prefetches the logs about to get append replies from these ledgers. Returns their topics.
    pub fn prefetch_for_replies(&self, ledgers: &[i64]) -> impl Iterator<Item = &TopicName> {
        let logs = self.prefetch(ledgers.iter().filter_map(|ledger| self.writers.get(ledger)));
        for (log, ledger) in logs.iter().zip(ledgers) {
            log.machine.prefetch_for_reply(*ledger);
            hulse_collections::prefetch(log.topic.parts());
        }
        for log in &logs {
            // The topic will read the entry.
            self.numbers.get(&log.topic).into_iter().for_each(prefetch);
        }
        logs.into_iter().map(|log| &log.topic)
    }

    fn prefetch<'a>(&self, numbers: impl Iterator<Item = &'a u32>) -> Vec<&Log> {
        let numbers: Vec<u32> = numbers.copied().collect();
        let logs = numbers.iter().filter_map(|number| self.logs.get(number));
        let logs: Vec<&Log> = logs.map(Box::as_ref).collect();
        logs.iter().copied().for_each(prefetch);
        logs
    }
}
