//! Topics that are not in memory, but keep something on disk for a while: when each wants to be looked after.
//!
//! They are woken a few at a time. A hundred thousand may have gone to sleep in the same hour, and nobody waits for them.

use crate::timers::TimerMap;
use hulse_model::{Instant, TopicName};
use std::time::Duration;

/// So many are woken together.
const LOAD_BATCH_SIZE: usize = 16;

/// Then others have the desk for so long.
const BATCH_DELAY: Duration = Duration::from_millis(100);

/// Those who sleep and have something to do. All others cost nothing.
#[derive(Default)]
pub(crate) struct MaintenanceSchedule {
    timers: TimerMap,
    next_batch_at: Instant,
}

impl MaintenanceSchedule {
    pub(crate) fn set(&mut self, topic: &TopicName, due: Instant) {
        self.timers.set(topic, due);
    }

    /// It is awake, and looks after itself. Says what it wanted.
    pub(crate) fn cancel(&mut self, topic: &TopicName) -> Option<Instant> {
        self.timers.cancel(topic)
    }

    /// These may have something to do already: room is needed, or other policies hold.
    pub(crate) fn schedule_now(&mut self, predicate: impl Fn(&TopicName) -> bool, now: Instant) {
        self.timers.bring_forward(predicate, now);
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.timers
            .next_deadline()
            .map(|due| due.max(self.next_batch_at))
    }

    /// Who is to be woken now.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<TopicName> {
        if self.next_deadline().is_none_or(|due| due > now) {
            return Vec::new();
        }
        self.next_batch_at = now.after(BATCH_DELAY);
        self.timers.take_due(now, LOAD_BATCH_SIZE)
    }
}
