//! The broker's log of warnings, which shards, connections and HTTP handlers share.

use hulse_model::{Now, TopicName};
use hulse_warnings::{Observation, Warning, WarningLog};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The log behind its lock.
#[derive(Default)]
pub struct Warnings(Mutex<WarningLog>);

impl Warnings {
    /// Shards wait for the guard, so hold it briefly.
    pub fn lock(&self) -> MutexGuard<'_, WarningLog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a mistake that no topic has seen.
    pub fn raise(&self, topic: &TopicName, warning: Warning, now: Now) {
        self.lock().apply(topic, Observation::Raised(warning), now);
    }

    /// Takes what a shard has reported.
    pub(crate) fn drain(&self, observations: &mut Vec<(TopicName, Observation)>, now: Now) {
        if observations.is_empty() {
            return;
        }
        let mut log = self.lock();
        for (topic, observation) in observations.drain(..) {
            log.apply(&topic, observation, now);
        }
    }
}
