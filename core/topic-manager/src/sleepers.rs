//! Topics that are not in memory, but keep something on disk for a while: when each wants to be looked after.
//!
//! They are woken a few at a time. A hundred thousand may have gone to sleep in the same hour, and nobody waits for them.

use crate::alarm::Alarm;
use hulse_model::{Moment, TopicName};
use std::time::Duration;

/// So many are woken together.
const WOKEN_AT_ONCE: usize = 16;

/// Then others have the desk for so long.
const PAUSE: Duration = Duration::from_millis(100);

/// Those who sleep and have something to do. All others cost nothing.
#[derive(Default)]
pub(crate) struct Sleepers {
    alarm: Alarm,
    next_round: Moment,
}

impl Sleepers {
    pub(crate) fn set(&mut self, topic: &TopicName, due: Moment) {
        self.alarm.set(topic, due);
    }

    /// It is awake, and looks after itself. Says what it wanted.
    pub(crate) fn forget(&mut self, topic: &TopicName) -> Option<Moment> {
        self.alarm.forget(topic)
    }

    /// These may have something to do already: room is needed, or other policies hold.
    pub(crate) fn call(&mut self, is_meant: impl Fn(&TopicName) -> bool, now: Moment) {
        self.alarm.bring_forward(is_meant, now);
    }

    pub(crate) fn next(&self) -> Option<Moment> {
        self.alarm.next().map(|due| due.max(self.next_round))
    }

    /// Who is to be woken now.
    pub(crate) fn take_due(&mut self, now: Moment) -> Vec<TopicName> {
        if self.next().is_none_or(|due| due > now) {
            return Vec::new();
        }
        self.next_round = now.after(PAUSE);
        self.alarm.take_due(now, WOKEN_AT_ONCE)
    }
}
