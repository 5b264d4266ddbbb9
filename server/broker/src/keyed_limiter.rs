//! A concurrency limit per key. A key takes memory only while it is in use.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The permits of all keys.
#[derive(Debug)]
pub struct KeyedLimiter {
    max: usize,
    semaphores: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

impl KeyedLimiter {
    /// Each key has `max` permits.
    #[must_use]
    pub fn new(max: usize) -> KeyedLimiter {
        let semaphores = Mutex::default();
        KeyedLimiter { max, semaphores }
    }

    /// Waits, in order of arrival, until fewer than `max` permits of this key are held.
    pub async fn acquire(&self, key: &str) -> Option<OwnedSemaphorePermit> {
        self.semaphore(key).acquire_owned().await.ok()
    }

    /// The same for `count` permits at once, or for all if there are fewer.
    pub async fn acquire_many(&self, key: &str, count: u32) -> Option<OwnedSemaphorePermit> {
        let count = count.min(u32::try_from(self.max).unwrap_or(u32::MAX));
        self.semaphore(key).acquire_many_owned(count).await.ok()
    }

    /// How many hold or await a permit of this key.
    pub fn users(&self, key: &str) -> usize {
        let all = (self.semaphores.lock()).unwrap_or_else(PoisonError::into_inner);
        all.get(key).map_or(0, Weak::strong_count)
    }

    fn semaphore(&self, key: &str) -> Arc<Semaphore> {
        // Nothing that can panic runs under this lock.
        let mut all = (self.semaphores.lock()).unwrap_or_else(PoisonError::into_inner);
        all.get(key).and_then(Weak::upgrade).unwrap_or_else(|| {
            all.retain(|_, semaphore| semaphore.strong_count() > 0);
            let semaphore = Arc::new(Semaphore::new(self.max));
            all.insert(key.to_owned(), Arc::downgrade(&semaphore));
            semaphore
        })
    }
}
