//! Logs that will be needed soon; see [`shelving::prefetch()`]. Each step is taken for all of them before the next, so that the
//! processor waits for them side by side.

use super::{Log, TopicLogs};
use hulse_collections::prefetch;
use hulse_model::TopicName;

impl TopicLogs {
    /// These topics will append soon. Says to which ledgers.
    pub fn prefetch_for_appends(&self, topics: &[&TopicName]) -> impl Iterator<Item = i64> {
        let logs = self.prefetch(topics.iter().filter_map(|topic| self.numbers.get(topic)));
        logs.into_iter().filter_map(|log| log.machine.open_ledger())
    }

    /// Appends to these ledgers will be answered soon. Says which topics will hear of it.
    pub fn prefetch_for_replies(&self, ledgers: &[i64]) -> impl Iterator<Item = &TopicName> {
        let logs = self.prefetch(ledgers.iter().filter_map(|ledger| self.writers.get(ledger)));
        for (log, ledger) in logs.iter().zip(ledgers) {
            log.machine.prefetch_for_reply(*ledger);
            log.topic.prefetch();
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
