//! Who deletes a topic, or gives it more partitions, has it for himself: both take several changes, and what a second one
//! marks, notes or takes back in between would be wrong for the first.

use hulse_model::TopicName;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The topics that somebody has.
#[derive(Default)]
pub struct TopicLocks(Mutex<BTreeSet<TopicName>>);

/// One of them, until this is dropped.
pub struct TopicGuard<'a> {
    locks: &'a TopicLocks,
    topic: TopicName,
}

impl TopicLocks {
    /// `None`: somebody else has it.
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
