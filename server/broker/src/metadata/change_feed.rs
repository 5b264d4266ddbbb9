//! Collects metadata notifications for a task that keeps derived state up to date.

use hulse_metadata_store::{SessionState, Watcher};
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// More pending paths than this are replaced by a reload.
const PATHS_MAX: usize = 100_000;

/// Delay before reads that failed are repeated.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What has to be read again.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Keys that were created, changed or deleted.
    pub paths: BTreeSet<String>,
    /// Notifications may have been missed, so all keys have to be read.
    pub reload: bool,
}

/// A [`Watcher`] that queues changes for one task.
#[derive(Default)]
pub struct ChangeFeed {
    /// The changes not yet taken, and the number of notifications so far.
    pending: Mutex<(Changes, u64)>,
    changed: Notify,
    /// The number of notifications that the task has handled.
    handled: watch::Sender<u64>,
}

impl ChangeFeed {
    /// Waits for changes. `failed` are those that the task could not read last time; they are
    /// returned again after a delay, or with the next notification. Pass the returned number to
    /// [`ChangeFeed::mark_handled`].
    pub async fn next(&self, mut failed: Changes) -> (Changes, u64) {
        let notified = self.changed.notified();
        match failed == Changes::default() {
            true => notified.await,
            false => _ = tokio::time::timeout(RETRY_DELAY, notified).await,
        }
        let (changes, count) = &mut *self.lock();
        failed.paths.append(&mut changes.paths);
        failed.reload |= std::mem::take(&mut changes.reload);
        (failed, *count)
    }

    /// Releases the callers of [`ChangeFeed::settled`] that waited for these changes.
    pub fn mark_handled(&self, count: u64) {
        self.handled.send_replace(count);
    }

    /// Waits until the task has handled all changes reported so far. These include every write of
    /// this broker that has been confirmed.
    pub async fn settled(&self) {
        let count = self.lock().1;
        // The sender lives in `self`, so the wait cannot fail.
        let _ = self
            .handled
            .subscribe()
            .wait_for(|done| *done >= count)
            .await;
    }

    /// Whether the task has handled all changes reported so far.
    pub fn is_settled(&self) -> bool {
        self.lock().1 == *self.handled.borrow()
    }

    fn record(&self, update: impl FnOnce(&mut Changes)) {
        let (changes, count) = &mut *self.lock();
        update(changes);
        if changes.paths.len() > PATHS_MAX {
            changes.paths.clear();
            changes.reload = true;
        }
        *count += 1;
        self.changed.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, (Changes, u64)> {
        // Nothing that can panic runs under this lock.
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watcher for ChangeFeed {
    fn on_change(&self, path: &str) {
        self.record(|changes| _ = changes.paths.insert(path.to_owned()));
    }

    fn on_session(&self, state: SessionState) {
        if state == SessionState::Established {
            self.record(|changes| changes.reload = true);
        }
    }
}
