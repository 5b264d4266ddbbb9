//! The redb file as a [`MetadataStore`]. It has its own thread.

use super::group_commit::{Batch, GroupCommit};
use super::stale_metadata::CommitStamp;
use crate::context::Services;
use hulse_io::Clock;
use hulse_journal::queue::{Queue, QueueStatus};
use hulse_metadata_store::{
    EmbeddedStore, MetadataError, MetadataRequest, MetadataStore, OnReplies, Watcher, WatcherList,
};
use hulse_model::WallTime;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;

/// A handle to the metadata thread. Its session is never lost.
pub struct MetadataThread {
    /// Bounded by the in-flight requests of shards and HTTP handlers (see `shard_inbox`).
    queue: Queue<Batch>,
    watchers: Mutex<WatcherList>,
}

impl MetadataThread {
    /// Starts the thread. It ends after [`MetadataThread::close`].
    pub fn start(
        mut store: EmbeddedStore,
        stamp: CommitStamp,
        services: &Services,
    ) -> io::Result<(Arc<MetadataThread>, JoinHandle<()>)> {
        store.watch("/").map_err(io::Error::other)?;
        let handle = Arc::new(MetadataThread {
            queue: Queue::default(),
            watchers: Mutex::default(),
        });
        let (own, own_services) = (Arc::clone(&handle), services.clone());
        let run = move || own.run(store, stamp, &own_services);
        Ok((handle, services.supervisor.spawn("hulse-metadata", run)?))
    }

    /// Rejects further requests. Those already queued are completed.
    pub fn close(&self) {
        self.queue.close();
    }

    fn run(&self, mut store: EmbeddedStore, mut stamp: CommitStamp, services: &Services) {
        let mut execute = |batches| self.execute(batches, &mut store, &mut stamp, services);
        let (mut group, mut batches) = (GroupCommit::default(), Vec::new());
        let mut status = QueueStatus::Open;
        while status == QueueStatus::Open {
            status = self.queue.take(&mut batches, group.deadline());
            execute(group.add(batches.drain(..), Instant::now()));
            let is_due = group.deadline().is_some_and(|at| at <= Instant::now());
            if is_due || status == QueueStatus::Closed {
                execute(group.take());
            }
        }
    }

    fn execute(
        &self,
        batches: Vec<Batch>,
        store: &mut EmbeddedStore,
        stamp: &mut CommitStamp,
        services: &Services,
    ) {
        if batches.is_empty() {
            return;
        }
        let mut requests = Vec::new();
        let mut callers = Vec::with_capacity(batches.len());
        for (batch, on_replies) in batches {
            callers.push((batch.len(), on_replies));
            requests.extend(batch);
        }
        let (started, count) = (Instant::now(), requests.len());
        let mut replies = store.step(WallTime(services.clock.wall_ms()), requests);
        services.counters.metadata_commit.record(started.elapsed());
        stamp.record(store.commits());
        if let Some(poison) = store.poisoned() {
            // The store rejects writes until it is reopened, so continuing would only hide the
            // failure.
            services.supervisor.fail(format!(
                "the metadata store failed and accepts no more writes: {poison}. The process is \
                 exiting; confirmed writes are safe. Check free space and the system log for disk \
                 errors, then restart the broker"
            ));
        }
        let watchers = self.watchers();
        for notification in replies.drain(count..) {
            watchers.notify(&notification);
        }
        drop(watchers);
        let mut replies = replies.into_iter();
        for (count, on_replies) in callers {
            on_replies(replies.by_ref().take(count).collect());
        }
    }

    fn watchers(&self) -> MutexGuard<'_, WatcherList> {
        // A panicking watcher cannot leave the list inconsistent.
        self.watchers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MetadataStore for MetadataThread {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        self.queue.push((requests, on_replies));
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        self.watchers().add(prefix, watcher)
    }
}
