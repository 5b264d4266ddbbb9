//! The embedded bookie as a [`LedgerStore`].
//!
//! Each client is a [`LocalLedgerStore`] state machine under a lock. The thread that has an input
//! for it (a shard, the journal, a reader or the metadata store) runs it and passes on its effects
//! before releasing the lock, which keeps requests and replies in order.

use hulse_bookie::{Bookie, BookieReply, BookieRequest, LocalEffect, LocalLedgerStore};
use hulse_journal::{Caller, JournalHandle};
use hulse_ledger_store::{LedgerClient, LedgerRequest, LedgerStore, ReplySink, Wakeup};
use hulse_metadata_store::{MetadataReply, MetadataStore};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// The bookie id in ledger metadata. There is a single embedded bookie with no address.
const BOOKIE_ID: &str = "hulse-standalone";

/// The journal backlog, over all clients, above which those with unconfirmed appends are saturated.
/// Larger groups would take more memory and hardly more of the disk's bandwidth.
pub const BACKLOG_BYTES_MAX: u64 = 12 * 1024 * 1024;

/// Stores entries through the journal and ledger metadata in the metadata store.
pub struct EmbeddedLedgerStore {
    journal: JournalHandle<Bookie>,
    metadata: Arc<dyn MetadataStore>,
    keep_entries_up_to: Option<i64>,
    /// Cleared by the first client, which runs the collection.
    needs_gc: AtomicBool,
}

impl EmbeddedLedgerStore {
    /// The entries of ledgers that have no metadata are deleted at the start, unless
    /// `keep_entries_up_to` names the highest ledger whose entries must stay.
    pub fn new(
        journal: JournalHandle<Bookie>,
        metadata: Arc<dyn MetadataStore>,
        keep_entries_up_to: Option<i64>,
    ) -> EmbeddedLedgerStore {
        EmbeddedLedgerStore {
            journal,
            metadata,
            keep_entries_up_to,
            needs_gc: AtomicBool::new(keep_entries_up_to.is_none()),
        }
    }
}

impl LedgerStore for EmbeddedLedgerStore {
    fn connect(&self, sink: Arc<dyn ReplySink>) -> Box<dyn LedgerClient> {
        let kept = self.keep_entries_up_to.unwrap_or(-1);
        let store = LocalLedgerStore::new(BOOKIE_ID).keeping_entries_up_to(kept);
        let driver = Arc::new(Driver {
            state: Mutex::new((store, Vec::new())),
            journal: self.journal.clone(),
            metadata: Arc::clone(&self.metadata),
            sink,
            unconfirmed_appends: AtomicUsize::new(0),
        });
        if self.needs_gc.swap(false, Ordering::Relaxed) {
            driver.run(Wakeup::Signal, LocalLedgerStore::start);
        }
        Box::new(Client(driver))
    }

    fn ping(&self, on_alive: Box<dyn FnOnce() + Send>) {
        self.journal.ping(on_alive);
    }
}

struct Client(Arc<Driver>);

impl LedgerClient for Client {
    fn submit(&self, requests: Vec<LedgerRequest>) {
        self.0.run(Wakeup::Signal, |store, effects| {
            store.prefetch(requests.iter().filter_map(|request| match request {
                LedgerRequest::Append { ledger, .. } => Some(*ledger),
                _ => None,
            }));
            for request in requests {
                store.handle_request(request, effects);
            }
        });
    }

    fn is_saturated(&self) -> bool {
        self.0.journal.backlog_bytes() > BACKLOG_BYTES_MAX
            && self.0.unconfirmed_appends.load(Ordering::Relaxed) > 0
    }
}

/// Runs one client's state machine.
struct Driver {
    /// The state machine and a reusable buffer for its effects.
    state: Mutex<(LocalLedgerStore, Vec<LocalEffect>)>,
    journal: JournalHandle<Bookie>,
    metadata: Arc<dyn MetadataStore>,
    sink: Arc<dyn ReplySink>,
    unconfirmed_appends: AtomicUsize,
}

impl Driver {
    fn run(
        self: &Arc<Self>,
        wakeup: Wakeup,
        step: impl FnOnce(&mut LocalLedgerStore, &mut Vec<LocalEffect>),
    ) {
        // A panic under the lock has notified the supervisor; the process is exiting.
        let Ok(mut state) = self.state.lock() else {
            return;
        };
        let (store, effects) = &mut *state;
        step(store, effects);
        let (mut bookie, mut metadata, mut replies) = (Vec::new(), Vec::new(), Vec::new());
        let count = effects.len();
        for effect in effects.drain(..) {
            match effect {
                LocalEffect::Bookie(request) => push_sized(&mut bookie, count, request),
                LocalEffect::Reply(reply) => push_sized(&mut replies, count, reply),
                LocalEffect::Metadata(request) => metadata.push(request),
            }
        }
        if !bookie.is_empty() {
            let is_append = |request: &&_| matches!(request, BookieRequest::Append { .. });
            let appends = bookie.iter().filter(is_append).count();
            self.unconfirmed_appends
                .fetch_add(appends, Ordering::Relaxed);
            self.journal.send(bookie, Arc::clone(self) as _);
        }
        if !metadata.is_empty() {
            let driver = Arc::clone(self);
            let on_replies = move |replies| driver.handle_metadata_replies(replies);
            self.metadata.submit(metadata, Box::new(on_replies));
        }
        if !replies.is_empty() {
            self.sink.push(replies);
            drop(state);
            self.sink.wake(wakeup);
        }
    }

    fn handle_metadata_replies(self: Arc<Self>, replies: Vec<MetadataReply>) {
        self.run(Wakeup::Signal, |store, effects| {
            for reply in replies {
                store.handle_metadata(reply, effects);
            }
        });
    }
}

impl Caller<BookieReply> for Driver {
    fn complete(self: Arc<Self>, replies: Vec<BookieReply>, wakeup: Wakeup) {
        self.run(wakeup, |store, effects| {
            let appended = replies.iter().filter_map(|reply| match reply {
                BookieReply::Appended { ledger, .. } => Some(*ledger),
                _ => None,
            });
            self.unconfirmed_appends
                .fetch_sub(appended.clone().count(), Ordering::Relaxed);
            store.prefetch(appended);
            for reply in replies {
                store.handle_bookie(reply, effects);
            }
        });
    }

    fn wait_for_read_capacity(&self) {
        self.sink.wait_for_read_capacity();
    }
}

/// Pushes an item, reserving `capacity` with the first one.
fn push_sized<T>(items: &mut Vec<T>, capacity: usize, item: T) {
    if items.is_empty() {
        items.reserve(capacity);
    }
    items.push(item);
}
