//! The journal thread and the startup of its helpers: readers, segment preallocation and
//! compaction.
//!
//! All queued appends form one group commit with one sync, which may wait for more. Reads run on separate threads so that
//! backlog reads never queue ahead of a receipt.
//!
//! **A failed sync** leaves the file's contents unknown, even if a later sync succeeds. The log
//! abandons that file and continues in a new one. If that also fails, it rejects further entries
//! and the process exits. A full disk is not fatal: it is reported to producers and is recoverable.

use super::batch::JournalBatch;
use super::compactor::run_compactions;
use super::group_wait::{FULL_BYTES, GroupWait};
use super::preallocator::preallocate_segments;
use super::queue::{Queue, QueueStatus};
use super::reader::{ReadWork, read};
use super::store::{Route, Store};
use crate::supervisor::Supervisor;
use hulse_bookie::{Compaction, CompactionResult};
use hulse_disk_log::SparePool;
use hulse_ledger_store::Wakeup;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{JoinHandle, Thread};
use std::time::{Duration, Instant};

/// Retry interval for deferred cleanup: files still held by a reader, and compactions that ran out
/// of space.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);

/// How long after the last write the log gets a sync marker.
const SYNC_MARKER_DELAY: Duration = Duration::from_secs(1);

/// Ledgers of a compacted segment that are applied per iteration.
const LEDGERS_PER_ITERATION: usize = 500;

/// Below this backlog, the journal thread delivers its replies inline before the next write. Waking
/// two threads would take longer, and they would compete for the CPU just as the disk completes.
const INLINE_BACKLOG_BYTES_MAX: u64 = 8 * 1024;

/// The sender of bookie requests, which receives their replies.
pub trait Caller<Reply>: Send + Sync {
    /// Takes replies, on the journal's or a reader's thread.
    fn complete(self: Arc<Self>, replies: Vec<Reply>, wakeup: Wakeup);

    /// Blocks a reader while too many of its results are unprocessed.
    fn wait_for_read_capacity(&self);
}

enum JournalRequest<S: Store> {
    /// One caller's requests in order, the size of their entries, and when they were sent.
    Requests(Vec<S::Request>, u64, Arc<dyn Caller<S::Reply>>, Instant),
    /// Compaction has copied live entries to a new segment.
    Compacted(Box<CompactionResult>),
    /// A health check.
    Ping(Box<dyn FnOnce() + Send>),
}

/// The journal thread and its helpers.
pub struct Journal<S: Store> {
    handle: JournalHandle<S>,
    preallocation_requests: Arc<Queue<()>>,
    compactions: Arc<Queue<Compaction>>,
    threads: Vec<JoinHandle<()>>,
}

/// Settings for the journal's helper threads.
#[derive(Clone, Debug)]
pub struct JournalSettings {
    /// Threads that read old entries.
    pub reader_threads: u32,
    /// The compaction write rate limit.
    pub compaction_bytes_per_second: u64,
    /// The longest time that an append waits for others to share its sync.
    pub group_wait: Duration,
    /// While set, compaction is not rate limited.
    pub is_urgent: Arc<AtomicBool>,
}

/// A cheaply cloneable handle for submitting requests. Its queues have no limit of their own;
/// callers bound them with [`JournalHandle::backlog_bytes`].
pub struct JournalHandle<S: Store> {
    work: Arc<Queue<JournalRequest<S>>>,
    reads: Arc<[Queue<ReadWork<S>>]>,
    backlog_bytes: Arc<AtomicU64>,
    /// Total since startup.
    appended_bytes: Arc<AtomicU64>,
    /// The journal thread, which is parked during a group wait.
    thread: Arc<OnceLock<Thread>>,
}

impl<S: Store> Clone for JournalHandle<S> {
    fn clone(&self) -> JournalHandle<S> {
        JournalHandle {
            work: Arc::clone(&self.work),
            reads: Arc::clone(&self.reads),
            backlog_bytes: Arc::clone(&self.backlog_bytes),
            appended_bytes: Arc::clone(&self.appended_bytes),
            thread: Arc::clone(&self.thread),
        }
    }
}

impl<S: Store> Journal<S> {
    /// Starts the threads for a newly opened store. `on_commit` gets the duration of each commit.
    /// `check_disk` is called whenever preallocation changes disk usage.
    pub fn start(
        supervisor: &Supervisor,
        mut store: S,
        settings: JournalSettings,
        on_commit: impl Fn(Duration) + Send + 'static,
        check_disk: impl Fn() + Send + 'static,
    ) -> io::Result<Journal<S>> {
        let handle: JournalHandle<S> = JournalHandle {
            work: Arc::default(),
            reads: (0..settings.reader_threads.max(1))
                .map(|_| Queue::default())
                .collect(),
            backlog_bytes: Arc::default(),
            appended_bytes: Arc::default(),
            thread: Arc::default(),
        };
        let preallocation_requests = Arc::new(Queue::default());
        let mut threads = Vec::new();
        for index in 0..handle.reads.len() {
            let (reader, handle) = (store.new_reader(), handle.clone());
            let work = move || {
                if let Some(queue) = handle.reads.get(index) {
                    read::<S>(reader, queue, &handle.appended_bytes);
                }
            };
            threads.push(supervisor.spawn(&format!("hulse-reader-{index}"), work)?);
        }
        let (spares, requests) = (store.bookie().spares(), Arc::clone(&preallocation_requests));
        let prepare = move || preallocate_segments(&spares, &requests, &check_disk);
        threads.push(supervisor.spawn("hulse-segments", prepare)?);
        let compactions = Arc::new(Queue::default());
        let (work, journal) = (Arc::clone(&compactions), handle.clone());
        let on_done = move |done| {
            journal.work.push(JournalRequest::Compacted(Box::new(done)));
        };
        let (rate, is_urgent) = (settings.compaction_bytes_per_second, settings.is_urgent);
        let compact = move || run_compactions(&work, rate, &is_urgent, on_done);
        threads.push(supervisor.spawn("hulse-rewriter", compact)?);
        let thread = JournalThread {
            compactions: Arc::clone(&compactions),
            spares: store.bookie().spares(),
            store,
            handle: handle.clone(),
            preallocation_requests: Arc::clone(&preallocation_requests),
            on_commit: Box::new(on_commit),
            supervisor: supervisor.clone(),
            last_cleanup: Instant::now(),
            group_wait: GroupWait::new(settings.group_wait),
            sync_marker_at: None,
            has_many_spares: false,
        };
        threads.push(supervisor.spawn("hulse-journal", move || thread.run())?);
        Ok(Journal {
            handle,
            preallocation_requests,
            compactions,
            threads,
        })
    }

    /// Returns a handle for submitting requests.
    pub fn handle(&self) -> JournalHandle<S> {
        self.handle.clone()
    }

    /// Completes queued requests, closes the log and joins the threads. Blocks.
    pub fn close(self) {
        self.handle.work.close();
        self.handle.reads.iter().for_each(Queue::close);
        self.preallocation_requests.close();
        self.compactions.close();
        for thread in self.threads {
            // A thread that panicked has already notified the supervisor.
            let _ = thread.join();
        }
    }
}

impl<S: Store> JournalHandle<S> {
    /// Submits one caller's requests.
    pub fn send(&self, requests: Vec<S::Request>, caller: Arc<dyn Caller<S::Reply>>) {
        let mut journal_requests = Vec::with_capacity(requests.len());
        let mut bytes = 0;
        for request in requests {
            match S::route(&request) {
                Route::Read(key) => {
                    let index = key as usize % self.reads.len().max(1);
                    if let Some(queue) = self.reads.get(index) {
                        queue.push((request, Arc::clone(&caller)));
                    }
                    continue;
                }
                Route::Append(size) => bytes += size,
                Route::Other => {}
            }
            journal_requests.push(request);
        }
        if !journal_requests.is_empty() {
            let backlog = self.backlog_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
            self.appended_bytes.fetch_add(bytes, Ordering::Relaxed);
            let request = JournalRequest::Requests(journal_requests, bytes, caller, Instant::now());
            self.work.push(request);
            if backlog >= FULL_BYTES
                && let Some(thread) = self.thread.get()
            {
                thread.unpark();
            }
        }
    }

    /// Bytes of appends submitted but not yet completed, over all callers.
    pub fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes.load(Ordering::Relaxed)
    }

    /// Calls `on_alive` at the end of the journal thread's next iteration.
    pub fn ping(&self, on_alive: Box<dyn FnOnce() + Send>) {
        self.work.push(JournalRequest::Ping(on_alive));
    }
}

/// The journal thread's state.
struct JournalThread<S: Store> {
    store: S,
    spares: SparePool,
    handle: JournalHandle<S>,
    preallocation_requests: Arc<Queue<()>>,
    compactions: Arc<Queue<Compaction>>,
    on_commit: Box<dyn Fn(Duration) + Send>,
    supervisor: Supervisor,
    last_cleanup: Instant,
    group_wait: GroupWait,
    sync_marker_at: Option<Instant>,
    has_many_spares: bool,
}

impl<S: Store> JournalThread<S> {
    fn run(mut self) {
        self.handle.thread.get_or_init(std::thread::current);
        let mut waiting = Vec::new();
        self.request_preallocation();
        let work = Arc::clone(&self.handle.work);
        while work.take(&mut waiting, self.deadline()) == QueueStatus::Open {
            if self.last_cleanup.elapsed() >= CLEANUP_INTERVAL {
                self.last_cleanup = Instant::now();
                self.store.bookie().retry_cleanup();
            }
            self.gather(&mut waiting);
            self.step(waiting.drain(..));
            self.request_preallocation();
        }
        match self.store.bookie().close() {
            Ok(_) => {}
            Err(error) => tracing::warn!(
                "cannot close the entry log: {error}. Confirmed writes are safe; the next start \
                 will take slightly longer"
            ),
        }
    }

    /// Lets further appends join those in `waiting`, if that is likely to save syncs.
    fn gather(&mut self, waiting: &mut Vec<JournalRequest<S>>) {
        let arrival = |request: &JournalRequest<S>| match request {
            JournalRequest::Requests(_, 1.., _, at) => Some(*at),
            _ => None,
        };
        let Some(first) = waiting.iter().find_map(arrival) else {
            return;
        };
        let (now, bytes) = (Instant::now(), self.handle.backlog_bytes());
        let Some(deadline) = self.group_wait.deadline(now, first, bytes) else {
            return;
        };
        // Not on the queue's condition variable, so that only the sender that fills the group wakes it.
        let is_full = || self.handle.backlog_bytes() >= FULL_BYTES;
        while !is_full() && Instant::now() < deadline {
            std::thread::park_timeout(deadline.saturating_duration_since(Instant::now()));
        }
        self.handle.work.take(waiting, Some(now));
        if !is_full() {
            let last = waiting.iter().rev().find_map(arrival);
            self.group_wait.record(deadline, last.unwrap_or(first));
        }
    }

    /// Cleanup needs its own timer because no publish wakes the thread when the disk is full.
    fn deadline(&mut self) -> Option<Instant> {
        let is_wanted = self.store.bookie().has_pending_cleanup();
        let cleanup = is_wanted.then(|| self.last_cleanup + CLEANUP_INTERVAL);
        cleanup.into_iter().chain(self.sync_marker_at).min()
    }

    fn step(&mut self, waiting: impl Iterator<Item = JournalRequest<S>>) {
        let mut batch = JournalBatch::<S>::new();
        let mut pings = Vec::new();
        for work in waiting {
            match work {
                JournalRequest::Requests(requests, bytes, caller, _) => {
                    batch.add(requests, bytes, caller)
                }
                JournalRequest::Compacted(done) => self.apply_compaction(done),
                JournalRequest::Ping(on_alive) => pings.push(on_alive),
            }
        }
        if batch.bytes == 0
            && self
                .sync_marker_at
                .take_if(|at| *at <= Instant::now())
                .is_some()
        {
            self.store.bookie().mark_synced();
        }
        if !batch.requests.is_empty() {
            let started = Instant::now();
            let replies = self.store.step(std::mem::take(&mut batch.requests));
            let ended = Instant::now();
            (self.on_commit)(ended - started);
            if batch.bytes > 0 {
                self.sync_marker_at = Some(ended + SYNC_MARKER_DELAY);
            }
            self.handle
                .backlog_bytes
                .fetch_sub(batch.bytes, Ordering::Relaxed);
            batch.send_replies(replies, || {
                self.handle.backlog_bytes() < INLINE_BACKLOG_BYTES_MAX
            });
        }
        if let Some(work) = self.store.bookie().start_compaction() {
            self.compactions.push(work);
        }
        if let Some(poison) = self.store.bookie().poison_reason() {
            self.supervisor.fail(format!(
                "the entry log failed and accepts no more writes: {poison}. The process is \
                 exiting. Confirmed writes are safe; unconfirmed ones are resolved after the \
                 restart. Check the system log for disk errors, then restart the {}",
                S::PROGRAM
            ));
        }
        for on_alive in pings {
            on_alive();
        }
    }

    /// Applies the result incrementally so that queued appends can interleave.
    fn apply_compaction(&mut self, mut done: Box<CompactionResult>) {
        if !self
            .store
            .bookie()
            .apply_compaction(&mut done, LEDGERS_PER_ITERATION)
        {
            self.handle.work.push(JournalRequest::Compacted(done));
        }
    }

    fn request_preallocation(&mut self) {
        let had_many = std::mem::replace(&mut self.has_many_spares, self.spares.has_excess());
        // The preallocation thread also releases surplus segments.
        if self.spares.ready() == 0 || (self.has_many_spares && !had_many) {
            self.preallocation_requests.push(());
        }
    }
}

#[cfg(test)]
mod tests;
