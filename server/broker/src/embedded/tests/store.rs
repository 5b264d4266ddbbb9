//! The embedded stores, with their threads, behind the two storage traits.

use crate::context::Services;
use crate::embedded::ledger_store::{BACKLOG_BYTES_MAX, EmbeddedLedgerStore};
use crate::embedded::metadata_thread::MetadataThread;
use crate::embedded::stale_metadata::CommitStamp;
use hulse_bookie::Bookie;
use hulse_disk_log::LogSettings;
use hulse_journal::{Journal, JournalSettings};
use hulse_ledger_store::{
    LedgerClient, LedgerReply, LedgerRequest, LedgerStore, ReplySink, Wakeup,
};
use hulse_metadata_store::{
    EmbeddedStore, MetadataReply, MetadataRequest, MetadataStore, SessionState, Settings, Watcher,
};
use hulse_sim_io::SimDisk;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// A local type, so that the stores' traits can be implemented for it.
struct Queue<T>(hulse_journal::queue::Queue<T>);

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue(Default::default())
    }
}

impl<T> std::ops::Deref for Queue<T> {
    type Target = hulse_journal::queue::Queue<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl ReplySink for Queue<LedgerReply> {
    fn push(&self, replies: Vec<LedgerReply>) {
        self.push_all(replies);
    }

    fn wake(&self, _: Wakeup) {}

    fn wait_for_read_capacity(&self) {}
}

impl Watcher for Queue<MetadataReply> {
    fn on_change(&self, path: &str) {
        let path = path.to_owned();
        self.push(MetadataReply::Changed { path });
    }

    fn on_session(&self, state: SessionState) {
        panic!("the embedded session never changes: {state:?}");
    }
}

/// Both stores on a simulated disk, and one ledger client.
struct Stores {
    disk: SimDisk,
    threads: Option<(Journal<Bookie>, JoinHandle<()>)>,
    metadata: Arc<MetadataThread>,
    ledgers: EmbeddedLedgerStore,
    client: Box<dyn LedgerClient>,
    replies: Arc<Queue<LedgerReply>>,
    notifications: Arc<Queue<MetadataReply>>,
}

impl Stores {
    fn open(disk: SimDisk) -> Stores {
        let services = Services::new();
        let store = EmbeddedStore::open(&disk, &Settings::default()).unwrap();
        let (metadata, thread) =
            MetadataThread::start(store, CommitStamp::open(&disk), &services).unwrap();
        let mut log = LogSettings::new("log", [7; 16]);
        log.segment_bytes = 64 * 1024;
        let bookie = Bookie::open(Arc::new(disk.clone()), log).unwrap();
        let settings = JournalSettings {
            reader_threads: 1,
            compaction_bytes_per_second: u64::MAX,
            group_wait: Duration::ZERO,
            is_urgent: Arc::default(),
        };
        let journal = Journal::start(&services.supervisor, bookie, settings, |_| {}, || {});
        let journal = journal.unwrap();
        let ledgers = EmbeddedLedgerStore::new(journal.handle(), metadata.clone(), None);
        let replies = Arc::new(Queue::default());
        Stores {
            disk,
            threads: Some((journal, thread)),
            metadata,
            client: ledgers.connect(replies.clone()),
            ledgers,
            replies,
            notifications: Arc::default(),
        }
    }

    fn close(&mut self) {
        if let Some((journal, thread)) = self.threads.take() {
            journal.close();
            self.metadata.close();
            thread.join().unwrap();
        }
    }

    fn reopen(&mut self) {
        self.close();
        *self = Stores::open(self.disk.clone());
    }

    fn ledger_replies(&self, deadline: Option<Instant>) -> Vec<LedgerReply> {
        let mut replies = Vec::new();
        self.replies.take(&mut replies, deadline);
        replies
    }
}

impl Drop for Stores {
    fn drop(&mut self) {
        self.close();
    }
}

impl hulse_metadata_store::StoreUnderTest for Stores {
    fn execute(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let on_replies = move |replies| sender.send(replies).unwrap();
        self.metadata.submit(requests, Box::new(on_replies));
        let mut replies = receiver.recv().unwrap();
        // Notifications precede the reply, so there is no need to wait.
        self.notifications.take(&mut replies, Some(Instant::now()));
        replies
    }

    fn end_session(&mut self) {
        self.reopen();
    }

    fn watch(&mut self, prefix: &str) {
        self.metadata
            .watch(prefix, self.notifications.clone())
            .unwrap();
    }
}

impl hulse_ledger_store::StoreUnderTest for Stores {
    fn submit(&mut self, requests: Vec<LedgerRequest>) {
        self.client.submit(requests);
    }

    fn step(&mut self) -> Vec<LedgerReply> {
        self.ledger_replies(Some(Instant::now() + Duration::from_millis(5)))
    }

    fn restart(&mut self) {
        self.reopen();
    }
}

#[test]
fn metadata_store_passes_the_suite() {
    hulse_metadata_store::suite::run(&mut Stores::open(SimDisk::new()), "/suite");
}

#[test]
fn ledger_store_passes_the_suite() {
    hulse_ledger_store::suite::run(|| Box::new(Stores::open(SimDisk::new())));
}

/// A client with no pending appends gets no reply, so nothing would wake its shard.
#[test]
fn journal_backlog_saturates_only_contributing_clients() {
    let stores = Stores::open(SimDisk::new());
    let quiet = stores.ledgers.connect(Arc::new(Queue::default()));
    let custom = Vec::new();
    stores.client.submit(vec![LedgerRequest::Create {
        op_id: 1,
        quorum: None,
        custom,
    }]);
    let [
        LedgerReply::Created {
            result: Ok(ledger), ..
        },
    ] = stores.ledger_replies(None)[..]
    else {
        panic!("no ledger");
    };
    // Stall the journal until the backlog has been inspected.
    let (resume, stalled) = mpsc::sync_channel::<()>(0);
    let (entered, has_entered) = mpsc::sync_channel(1);
    stores.ledgers.ping(Box::new(move || {
        entered.send(()).unwrap();
        _ = stalled.recv();
    }));
    has_entered.recv().unwrap();
    let body = bytes::Bytes::from(vec![0; 8192]);
    let count = BACKLOG_BYTES_MAX / 8192 + 1;
    let append = |entry| LedgerRequest::Append {
        ledger,
        entry: entry as i64,
        last_confirmed: -1,
        length: (entry + 1) * 8192,
        body: body.clone(),
    };
    stores.client.submit((0..count).map(append).collect());
    assert!(stores.client.is_saturated());
    assert!(!quiet.is_saturated());
    drop(resume);
    let mut confirmed = 0;
    while confirmed < count {
        confirmed += stores.ledger_replies(None).len() as u64;
    }
    assert!(!stores.client.is_saturated());
}
