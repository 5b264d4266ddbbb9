//! The thread of the journal, and the start of those beside it: some read old entries, one prepares segments,
//! one writes again what is left of dead ones.
//!
//! All appends that wait are one turn of the bookie: one group commit, one sync, for everyone. Reads of old entries have
//! threads of their own, so that a backlog never stands before a receipt.
//!
//! **A failed sync** says nothing about what is on the disk, and a later one that succeeds does not mend that. The log gives that
//! file up and goes on in another. If that fails too, it takes no more entries, and the process ends. A full disk is no such failure;
//! it is answered to whoever publishes, and passes.

use super::batch::JournalBatch;
use super::compactor::run_compactions;
use super::preallocator::preallocate_segments;
use super::queue::{Queue, QueueStatus};
use super::reader::{ReadWork, read};
use super::shard_inbox::ShardInbox;
use crate::counters::Counters;
use crate::supervisor::Supervisor;
use hulse_bookie::{Bookie, BookieRequest, Rewriting, Rewritten};
use hulse_disk_log::Spares;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How often it is tried again what could not be done: files that a reader held on to, survivors that found no room.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);

/// Ledgers of a rewritten segment that one turn of the journal takes over.
const LEDGERS_PER_ITERATION: usize = 500;

/// While fewer bytes than this wait, the journal itself hands out what it has just written before it writes them. To wake two
/// threads for that would take longer, and they would take the processor from it just when the disk answers.
const INLINE_BACKLOG_BYTES_MAX: u64 = 8 * 1024;

/// What waits for the journal.
enum JournalRequest {
    /// Requests of one desk, in order, and the bytes of entries in them.
    Requests(Vec<BookieRequest>, u64, Arc<ShardInbox>),
    /// Survivors lie in a new segment.
    Compacted(Box<Rewritten>),
    /// Somebody wants to know whether the thread still works.
    Ping(oneshot::Sender<()>),
}

/// The running threads.
pub struct Journal {
    handle: JournalHandle,
    preallocation_requests: Arc<Queue<()>>,
    compactions: Arc<Queue<Rewriting>>,
    threads: Vec<JoinHandle<()>>,
}

/// How much the threads beside the journal's may do.
#[derive(Clone, Debug)]
pub struct JournalSettings {
    /// Threads that read old entries.
    pub reader_threads: u32,
    /// Bytes that are written again in a second, at most.
    pub compaction_bytes_per_second: u64,
    /// While this is set, they are written as fast as the disk lets them.
    pub is_urgent: Arc<AtomicBool>,
}

/// Where requests go in. Cheap to clone. Its queues have no number of their own: `desk_inbox` says what bounds them.
#[derive(Clone)]
pub struct JournalHandle {
    work: Arc<Queue<JournalRequest>>,
    reads: Arc<[Queue<ReadWork>]>,
    backlog_bytes: Arc<AtomicU64>,
    /// Since the start.
    appended_bytes: Arc<AtomicU64>,
}

impl Journal {
    /// Starts the threads over a bookie that was just opened. `look_at_disk` is called whenever more of it was taken.
    pub fn start(
        supervisor: &Supervisor,
        bookie: Bookie,
        settings: JournalSettings,
        counters: Arc<Counters>,
        check_disk: impl Fn() + Send + 'static,
    ) -> io::Result<Journal> {
        let handle = JournalHandle {
            work: Arc::default(),
            reads: (0..settings.reader_threads.max(1))
                .map(|_| Queue::default())
                .collect(),
            backlog_bytes: Arc::default(),
            appended_bytes: Arc::default(),
        };
        let preallocation_requests = Arc::new(Queue::default());
        let mut threads = Vec::new();
        for index in 0..handle.reads.len() {
            let (reader, handle) = (bookie.reader(), handle.clone());
            let work = move || {
                if let Some(queue) = handle.reads.get(index) {
                    read(&reader, queue, &handle.appended_bytes);
                }
            };
            threads.push(supervisor.spawn(&format!("hulse-reader-{index}"), work)?);
        }
        let (spares, requests) = (bookie.spares(), Arc::clone(&preallocation_requests));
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
            spares: bookie.spares(),
            bookie,
            handle: handle.clone(),
            preallocation_requests: Arc::clone(&preallocation_requests),
            counters,
            supervisor: supervisor.clone(),
            last_cleanup: Instant::now(),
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

    /// Where requests go in.
    pub fn handle(&self) -> JournalHandle {
        self.handle.clone()
    }

    /// Carries out what waits, closes the log and ends the threads. Blocks.
    pub fn close(self) {
        self.handle.work.close();
        self.handle.reads.iter().for_each(Queue::close);
        self.preallocation_requests.close();
        self.compactions.close();
        for thread in self.threads {
            // A thread that panicked has told fate already.
            let _ = thread.join();
        }
    }
}

impl JournalHandle {
    /// Hands over requests of one desk; replies come to its inbox.
    pub fn send(&self, requests: Vec<BookieRequest>, inbox: &Arc<ShardInbox>) {
        let mut journal_requests = Vec::with_capacity(requests.len());
        let mut bytes = 0;
        for request in requests {
            match &request {
                BookieRequest::Read { ledger, .. } => {
                    // Reads of one ledger stay on one thread, in their order.
                    let index = ledger.unsigned_abs() as usize % self.reads.len().max(1);
                    if let Some(queue) = self.reads.get(index) {
                        queue.push((request, Arc::clone(inbox)));
                    }
                    continue;
                }
                BookieRequest::Append { body, .. } => bytes += body.len() as u64,
                _ => {}
            }
            journal_requests.push(request);
        }
        if !journal_requests.is_empty() {
            inbox.add_journal_bytes(bytes);
            self.backlog_bytes.fetch_add(bytes, Ordering::Relaxed);
            self.appended_bytes.fetch_add(bytes, Ordering::Relaxed);
            self.work.push(JournalRequest::Requests(
                journal_requests,
                bytes,
                Arc::clone(inbox),
            ));
        }
    }

    /// Bytes of entries that are handed over and not yet answered, of all desks.
    pub fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes.load(Ordering::Relaxed)
    }

    /// Answers when the journal's thread comes by.
    pub fn ping(&self, sender: oneshot::Sender<()>) {
        self.work.push(JournalRequest::Ping(sender));
    }
}

/// What the journal's thread owns.
struct JournalThread {
    bookie: Bookie,
    spares: Spares,
    handle: JournalHandle,
    preallocation_requests: Arc<Queue<()>>,
    compactions: Arc<Queue<Rewriting>>,
    counters: Arc<Counters>,
    supervisor: Supervisor,
    last_cleanup: Instant,
    has_many_spares: bool,
}

impl JournalThread {
    fn run(mut self) {
        let mut waiting = Vec::new();
        self.request_preallocation();
        while self.handle.work.take(&mut waiting, self.cleanup_deadline()) == QueueStatus::Open {
            if self.last_cleanup.elapsed() >= CLEANUP_INTERVAL {
                self.last_cleanup = Instant::now();
                self.bookie.finish();
            }
            self.step(waiting.drain(..));
            self.request_preallocation();
        }
        match self.bookie.close() {
            Ok(_) => {}
            Err(error) => tracing::warn!(
                "the log could not be closed: {error}. What was confirmed is safe; the next start takes a little longer"
            ),
        }
    }

    /// On a full disk nobody publishes, and what would make room must not wait for somebody who does.
    fn cleanup_deadline(&self) -> Option<Instant> {
        let is_wanted = self.bookie.has_unfinished();
        is_wanted.then(|| self.last_cleanup + CLEANUP_INTERVAL)
    }

    fn step(&mut self, waiting: impl Iterator<Item = JournalRequest>) {
        let mut batch = JournalBatch::default();
        let mut pings = Vec::new();
        for work in waiting {
            match work {
                JournalRequest::Requests(requests, bytes, inbox) => {
                    batch.add(requests, bytes, inbox)
                }
                JournalRequest::Compacted(done) => self.apply_compaction(done),
                JournalRequest::Ping(sender) => pings.push(sender),
            }
        }
        if !batch.requests.is_empty() {
            let started = Instant::now();
            let replies = self.bookie.turn(std::mem::take(&mut batch.requests));
            self.counters.journal_commit.record(started.elapsed());
            self.handle
                .backlog_bytes
                .fetch_sub(batch.bytes, Ordering::Relaxed);
            batch.send_replies(replies, || {
                self.handle.backlog_bytes() < INLINE_BACKLOG_BYTES_MAX
            });
        }
        if let Some(work) = self.bookie.rewriting() {
            self.compactions.push(work);
        }
        if let Some(poison) = self.bookie.poison() {
            self.supervisor.fail(format!(
                "the log could not be written and takes no more entries: {poison}. The process ends; what was \
                 confirmed is safe, what was not is answered after the next start. Check the disk (errors in the \
                 system's log), then start again"
            ));
        }
        for ping in pings {
            // Who waits no more needs no answer.
            let _ = ping.send(());
        }
    }

    /// A little at a time: entries that wait go between.
    fn apply_compaction(&mut self, mut done: Box<Rewritten>) {
        if !self.bookie.take_over(&mut done, LEDGERS_PER_ITERATION) {
            self.handle.work.push(JournalRequest::Compacted(done));
        }
    }

    fn request_preallocation(&mut self) {
        let had_many = std::mem::replace(&mut self.has_many_spares, self.spares.has_many());
        // The thread that makes spares is also the one that gives them back.
        if self.spares.ready() == 0 || (self.has_many_spares && !had_many) {
            self.preallocation_requests.push(());
        }
    }
}
