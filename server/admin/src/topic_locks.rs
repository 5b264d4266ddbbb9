//! Per-topic locks for deletion and partition expansion. Both take several metadata updates, and a
//! concurrent operation could overwrite or roll back the other's markers.

use hulse_model::TopicName;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The set of locked topics.
#[derive(Default)]
pub struct TopicLocks(Mutex<BTreeSet<TopicName>>);

/// Unlocks the topic on drop.
pub struct TopicGuard<'a> {
    locks: &'a TopicLocks,
    topic: TopicName,
}

impl TopicLocks {
    /// Returns `None` if the topic is already locked.
    pub fn try_acquire(&self, topic: &TopicName) -> Option<TopicGuard<'_>> {
        let is_free = self.lock().insert(topic.clone());
        is_free.then(|| TopicGuard {
            locks: self,
            topic: topic.clone(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<TopicName>> {
        // Nothing that can panic runs under this lock.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for TopicGuard<'_> {
    fn drop(&mut self) {
        self.locks.lock().remove(&self.topic);
    }
}
