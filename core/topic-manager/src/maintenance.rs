//! Schedules background loads of unloaded topics whose stored data expires.
//!
//! Topics are loaded in small batches: 100,000 can be due in the same hour, and no client is
//! waiting for them.

use crate::timers::TimerMap;
use hulse_model::{Instant, TopicName};
use std::time::Duration;

const LOAD_BATCH_SIZE: usize = 16;

/// Delay between batches of background topic loads.
const BATCH_DELAY: Duration = Duration::from_millis(100);

/// Deadlines of the unloaded topics that need maintenance. Other topics cost nothing.
#[derive(Default)]
pub(crate) struct MaintenanceSchedule {
    timers: TimerMap,
    next_batch_at: Instant,
}

impl MaintenanceSchedule {
    pub(crate) fn set(&mut self, topic: &TopicName, due: Instant) {
        self.timers.set(topic, due);
    }

    /// Removes and returns the deadline. A loaded topic schedules its own maintenance.
    pub(crate) fn cancel(&mut self, topic: &TopicName) -> Option<Instant> {
        self.timers.cancel(topic)
    }

    pub(crate) fn cancel_all(&mut self, predicate: impl Fn(&TopicName) -> bool) {
        self.timers.cancel_all(predicate);
    }

    /// Makes matching topics due now, because disk space is needed or policies changed.
    pub(crate) fn schedule_now(&mut self, predicate: impl Fn(&TopicName) -> bool, now: Instant) {
        self.timers.bring_forward(predicate, now);
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.timers
            .next_deadline()
            .map(|due| due.max(self.next_batch_at))
    }

    /// Takes the next batch of topics to load.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<TopicName> {
        if self.next_deadline().is_none_or(|due| due > now) {
            return Vec::new();
        }
        self.next_batch_at = now.after(BATCH_DELAY);
        self.timers.take_due(now, LOAD_BATCH_SIZE)
    }
}
