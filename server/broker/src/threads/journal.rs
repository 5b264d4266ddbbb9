//! The thread of the journal, and the start of those beside it: some read old entries, one prepares segments,
//! one writes again what is left of dead ones.
//!
//! All appends that wait are one turn of the bookie: one group commit, one sync, for everyone. Reads of old entries have
//! threads of their own, so that a backlog never stands before a receipt.
//!
//! **A failed sync** says nothing about what is on the disk, and a later one that succeeds does not mend that. The log gives that
//! file up and goes on in another. If that fails too, it takes no more entries, and the process ends. A full disk is no such failure;
//! it is answered to whoever publishes, and passes.

use super::batch::Batch;
use super::desk_inbox::DeskInbox;
use super::queue::{Queue, Taken};
use super::reader::{ReadWork, read};
use super::rewriter::rewrite;
use super::segments::prepare_segments;
use crate::counters::Counters;
use crate::fate::Fate;
use hulse_bookie::{Bookie, BookieRequest, Rewriting, Rewritten};
use hulse_disk_log::Spares;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How often it is tried again what could not be done: files that a reader held on to, survivors that found no room.
const TIDY_INTERVAL: Duration = Duration::from_secs(60);

/// Ledgers of a rewritten segment that one turn of the journal takes over.
const LEDGERS_AT_ONCE: usize = 500;

/// While fewer bytes than this wait, the journal itself hands out what it has just written before it writes them. To wake two
/// threads for that would take longer, and they would take the processor from it just when the disk answers.
const FEW_BYTES: u64 = 8 * 1024;

/// What waits for the journal.
enum Work {
    /// Requests of one desk, in order, and the bytes of entries in them.
    Requests(Vec<BookieRequest>, u64, Arc<DeskInbox>),
    /// Survivors lie in a new segment.
    Rewritten(Box<Rewritten>),
    /// Somebody wants to know whether the thread still works.
    Ping(oneshot::Sender<()>),
}

/// The running threads.
pub struct Journal {
    door: JournalDoor,
    spare_calls: Arc<Queue<()>>,
    rewritings: Arc<Queue<Rewriting>>,
    threads: Vec<JoinHandle<()>>,
}

/// How much the threads beside the journal's may do.
#[derive(Clone, Debug)]
pub struct Pace {
    /// Threads that read old entries.
    pub reader_threads: u32,
    /// Bytes that are written again in a second, at most.
    pub rewritten_bytes_per_second: u64,
    /// While this is set, they are written as fast as the disk lets them.
    pub has_hurry: Arc<AtomicBool>,
}

/// Where requests go in. Cheap to clone. Its queues have no number of their own: `desk_inbox` says what bounds them.
#[derive(Clone)]
pub struct JournalDoor {
    work: Arc<Queue<Work>>,
    reads: Arc<[Queue<ReadWork>]>,
    backlog_bytes: Arc<AtomicU64>,
    /// Since the start.
    appended_bytes: Arc<AtomicU64>,
}

impl Journal {
    /// Starts the threads over a bookie that was just opened. `look_at_disk` is called whenever more of it was taken.
    pub fn start(
        fate: &Fate,
        bookie: Bookie,
        pace: Pace,
        counters: Arc<Counters>,
        look_at_disk: impl Fn() + Send + 'static,
    ) -> io::Result<Journal> {
        let door = JournalDoor {
            work: Arc::default(),
            reads: (0..pace.reader_threads.max(1))
                .map(|_| Queue::default())
                .collect(),
            backlog_bytes: Arc::default(),
            appended_bytes: Arc::default(),
        };
        let spare_calls = Arc::new(Queue::default());
        let mut threads = Vec::new();
        for number in 0..door.reads.len() {
            let (reader, door) = (bookie.reader(), door.clone());
            let work = move || {
                if let Some(queue) = door.reads.get(number) {
                    read(&reader, queue, &door.appended_bytes);
                }
            };
            threads.push(fate.spawn(&format!("hulse-reader-{number}"), work)?);
        }
        let (spares, calls) = (bookie.spares(), Arc::clone(&spare_calls));
        let prepare = move || prepare_segments(&spares, &calls, &look_at_disk);
        threads.push(fate.spawn("hulse-segments", prepare)?);
        let rewritings = Arc::new(Queue::default());
        let (work, journal) = (Arc::clone(&rewritings), door.clone());
        let tell = move |done| {
            journal.work.push(Work::Rewritten(Box::new(done)));
        };
        let (rate, has_hurry) = (pace.rewritten_bytes_per_second, pace.has_hurry);
        let rewrite = move || rewrite(&work, rate, &has_hurry, tell);
        threads.push(fate.spawn("hulse-rewriter", rewrite)?);
        let thread = JournalThread {
            rewritings: Arc::clone(&rewritings),
            spares: bookie.spares(),
            bookie,
            door: door.clone(),
            spare_calls: Arc::clone(&spare_calls),
            counters,
            fate: fate.clone(),
            tidied: Instant::now(),
            has_many_spares: false,
        };
        threads.push(fate.spawn("hulse-journal", move || thread.work())?);
        Ok(Journal {
            door,
            spare_calls,
            rewritings,
            threads,
        })
    }

    /// Where requests go in.
    pub fn door(&self) -> JournalDoor {
        self.door.clone()
    }

    /// Carries out what waits, closes the log and ends the threads. Blocks.
    pub fn close(self) {
        self.door.work.close();
        self.door.reads.iter().for_each(Queue::close);
        self.spare_calls.close();
        self.rewritings.close();
        for thread in self.threads {
            // A thread that panicked has told fate already.
            let _ = thread.join();
        }
    }
}

impl JournalDoor {
    /// Hands over requests of one desk; replies come to its inbox.
    pub fn send(&self, requests: Vec<BookieRequest>, desk: &Arc<DeskInbox>) {
        let mut own = Vec::with_capacity(requests.len());
        let mut bytes = 0;
        for request in requests {
            match &request {
                BookieRequest::Read { ledger, .. } => {
                    // Reads of one ledger stay on one thread, in their order.
                    let number = ledger.unsigned_abs() as usize % self.reads.len().max(1);
                    if let Some(queue) = self.reads.get(number) {
                        queue.push((request, Arc::clone(desk)));
                    }
                    continue;
                }
                BookieRequest::Append { body, .. } => bytes += body.len() as u64,
                _ => {}
            }
            own.push(request);
        }
        if !own.is_empty() {
            desk.entered_journal(bytes);
            self.backlog_bytes.fetch_add(bytes, Ordering::Relaxed);
            self.appended_bytes.fetch_add(bytes, Ordering::Relaxed);
            self.work.push(Work::Requests(own, bytes, Arc::clone(desk)));
        }
    }

    /// Bytes of entries that are handed over and not yet answered, of all desks.
    pub fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes.load(Ordering::Relaxed)
    }

    /// Answers when the journal's thread comes by.
    pub fn ping(&self, answer: oneshot::Sender<()>) {
        self.work.push(Work::Ping(answer));
    }
}

/// What the journal's thread owns.
struct JournalThread {
    bookie: Bookie,
    spares: Spares,
    door: JournalDoor,
    spare_calls: Arc<Queue<()>>,
    rewritings: Arc<Queue<Rewriting>>,
    counters: Arc<Counters>,
    fate: Fate,
    tidied: Instant,
    has_many_spares: bool,
}

impl JournalThread {
    fn work(mut self) {
        let mut waiting = Vec::new();
        self.call_for_spare();
        while self.door.work.take(&mut waiting, self.finish_at()) == Taken::Open {
            if self.tidied.elapsed() >= TIDY_INTERVAL {
                self.tidied = Instant::now();
                self.bookie.finish();
            }
            self.turn(waiting.drain(..));
            self.call_for_spare();
        }
        match self.bookie.close() {
            Ok(_) => {}
            Err(error) => tracing::warn!(
                "the log could not be closed: {error}. What was confirmed is safe; the next start takes a little longer"
            ),
        }
    }

    /// On a full disk nobody publishes, and what would make room must not wait for somebody who does.
    fn finish_at(&self) -> Option<Instant> {
        let is_wanted = self.bookie.has_unfinished();
        is_wanted.then(|| self.tidied + TIDY_INTERVAL)
    }

    fn turn(&mut self, waiting: impl Iterator<Item = Work>) {
        let mut batch = Batch::default();
        let mut pings = Vec::new();
        for work in waiting {
            match work {
                Work::Requests(requests, bytes, desk) => batch.add(requests, bytes, desk),
                Work::Rewritten(done) => self.take_over(done),
                Work::Ping(answer) => pings.push(answer),
            }
        }
        if !batch.requests.is_empty() {
            let began = Instant::now();
            let replies = self.bookie.turn(std::mem::take(&mut batch.requests));
            self.counters.journal_commit.record(began.elapsed());
            self.door
                .backlog_bytes
                .fetch_sub(batch.bytes, Ordering::Relaxed);
            batch.hand_back(replies, || self.door.backlog_bytes() < FEW_BYTES);
        }
        if let Some(work) = self.bookie.rewriting() {
            self.rewritings.push(work);
        }
        if let Some(poison) = self.bookie.poison() {
            self.fate.fail(format!(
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
    fn take_over(&mut self, mut done: Box<Rewritten>) {
        if !self.bookie.take_over(&mut done, LEDGERS_AT_ONCE) {
            self.door.work.push(Work::Rewritten(done));
        }
    }

    fn call_for_spare(&mut self) {
        let had_many = std::mem::replace(&mut self.has_many_spares, self.spares.has_many());
        // The thread that makes spares is also the one that gives them back.
        if self.spares.ready() == 0 || (self.has_many_spares && !had_many) {
            self.spare_calls.push(());
        }
    }
}
