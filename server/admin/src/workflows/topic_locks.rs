//! Per-topic locks for deletion and partition expansion. Both take several metadata updates, and a
//! concurrent operation could overwrite or roll back the other's markers.

use crate::http::error::{ApiError, ApiResult};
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
    /// Returns 503 if the topic is already locked.
    pub fn try_acquire(&self, topic: &TopicName) -> ApiResult<TopicGuard<'_>> {
        if !self.lock().insert(topic.clone()) {
            let text = format!(
                "Topic {topic} is being deleted or its partitions are being updated; try again"
            );
            return Err(ApiError::new(503, text));
        }
        Ok(TopicGuard {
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
