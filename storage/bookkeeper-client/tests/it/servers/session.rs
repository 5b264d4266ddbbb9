//! A blocking client of the store.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_client::{Settings, start_with_tls};
use hulse_bookkeeper_wire::metadata;
use hulse_ledger_store::{
    LedgerClient, LedgerError, LedgerReply, LedgerRequest, LedgerStore, ReplicationStats,
    ReplySink, StoreUnderTest, Wakeup,
};
use hulse_metadata_store::{Expect, KeyKind, MetadataReply, MetadataRequest, MetadataStore};
use hulse_model::paths::ledgers::ledger_path;
use hulse_remote_metadata::{Options, connect};
use hulse_test_servers::Metadata;
use tokio::runtime::Runtime;

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

pub fn body(entry: i64, size: usize) -> Bytes {
    let mut bytes = entry.to_le_bytes().repeat(size.div_ceil(8));
    bytes.truncate(size);
    bytes.into()
}

pub fn wait_until(what: &str, is_done: impl FnMut() -> bool) {
    hulse_test_servers::wait_until_every(POLL_INTERVAL, TIMEOUT, is_done).expect(what);
}

pub fn connect_metadata(metadata: &Metadata) -> Arc<dyn MetadataStore> {
    RUNTIME
        .block_on(connect(metadata.url(), &Options::default()))
        .unwrap()
}

fn call(metadata: &dyn MetadataStore, request: MetadataRequest) -> MetadataReply {
    let (sender, receiver) = channel();
    metadata.submit(
        vec![request],
        Box::new(move |replies| sender.send(replies).unwrap()),
    );
    receiver.recv().unwrap().remove(0)
}

pub fn put(metadata: &dyn MetadataStore, path: &str, value: &'static str) {
    let (path, value) = (path.to_owned(), value.into());
    let (expect, kind) = (Expect::Anything, KeyKind::Persistent);
    let reply = call(
        metadata,
        MetadataRequest::Put {
            op_id: 0,
            path,
            value,
            expect,
            kind,
        },
    );
    assert!(
        matches!(reply, MetadataReply::Put { result: Ok(_), .. }),
        "{reply:?}"
    );
}

struct Sink(Sender<LedgerReply>);

impl ReplySink for Sink {
    fn push(&self, replies: Vec<LedgerReply>) {
        for reply in replies {
            // The session may have ended.
            _ = self.0.send(reply);
        }
    }

    fn wake(&self, _: Wakeup) {}

    fn wait_for_read_capacity(&self) {}
}

/// A ledger and what has been sent to it.
#[derive(Debug)]
pub struct Ledger {
    pub id: i64,
    pub count: i64,
    pub length: u64,
}

pub struct Session {
    metadata: Arc<dyn MetadataStore>,
    pub store: Arc<dyn LedgerStore>,
    pub client: Box<dyn LedgerClient>,
    replies: Receiver<LedgerReply>,
}

fn open(store: &dyn LedgerStore) -> (Box<dyn LedgerClient>, Receiver<LedgerReply>) {
    let (sender, replies) = channel();
    (store.connect(Arc::new(Sink(sender))), replies)
}

impl Session {
    pub fn new(metadata: &Metadata, settings: Settings) -> Session {
        Session::with_tls(metadata, settings, None)
    }

    pub fn with_tls(
        metadata: &Metadata,
        settings: Settings,
        tls: Option<&hulse_util::tls::ClientSettings>,
    ) -> Session {
        let metadata = connect_metadata(metadata);
        let store = RUNTIME
            .block_on(start_with_tls(Arc::clone(&metadata), settings, tls))
            .unwrap();
        let (client, replies) = open(&*store);
        Session {
            metadata,
            store,
            client,
            replies,
        }
    }

    pub fn stats(&self) -> ReplicationStats {
        self.store.stats().unwrap()
    }

    /// The bookies of all fragments.
    pub fn bookies_of(&self, ledger: i64) -> BTreeSet<String> {
        let get = MetadataRequest::Get {
            op_id: 0,
            path: ledger_path(ledger),
        };
        let MetadataReply::Got { result, .. } = call(&*self.metadata, get) else {
            panic!("no reply to Get");
        };
        let segments = metadata::decode(&result.unwrap().unwrap().0)
            .unwrap()
            .segment;
        segments
            .into_iter()
            .flat_map(|segment| segment.ensemble_member)
            .collect()
    }

    fn call(&mut self, request: LedgerRequest) -> LedgerReply {
        self.client.submit(vec![request]);
        self.replies.recv_timeout(TIMEOUT).unwrap()
    }

    pub fn create(&mut self) -> Result<Ledger, LedgerError> {
        let custom = vec![("application".to_owned(), b"test".to_vec())];
        match self.call(LedgerRequest::Create {
            op_id: 0,
            quorum: None,
            custom,
        }) {
            LedgerReply::Created { result, .. } => result.map(|id| Ledger {
                id,
                count: 0,
                length: 0,
            }),
            other => panic!("{other:?}"),
        }
    }

    pub fn send(&mut self, ledger: &mut Ledger, bodies: Vec<Bytes>) {
        let append = |body: Bytes| {
            ledger.count += 1;
            ledger.length += body.len() as u64;
            LedgerRequest::Append {
                ledger: ledger.id,
                entry: ledger.count - 1,
                last_confirmed: -1,
                length: ledger.length,
                body,
            }
        };
        self.client.submit(bodies.into_iter().map(append).collect());
    }

    pub fn send_next(&mut self, ledger: &mut Ledger, count: i64) {
        let bodies = (ledger.count..ledger.count + count).map(|entry| body(entry, 200));
        self.send(ledger, bodies.collect());
    }

    pub fn next_append(&mut self) -> (i64, Result<(), LedgerError>) {
        match self.replies.recv_timeout(TIMEOUT).unwrap() {
            LedgerReply::Appended { entry, result, .. } => (entry, result),
            other => panic!("{other:?}"),
        }
    }

    /// Waits until everything sent is confirmed.
    pub fn confirm(&mut self, ledger: &Ledger) {
        loop {
            let (entry, result) = self.next_append();
            result.unwrap();
            if entry == ledger.count - 1 {
                return;
            }
        }
    }

    pub fn append(&mut self, ledger: &mut Ledger, count: i64) {
        self.send_next(ledger, count);
        self.confirm(ledger);
    }

    pub fn seal(&mut self, ledger: &Ledger) {
        let (ledger, last_entry, length) = (ledger.id, ledger.count - 1, ledger.length);
        let reply = self.call(LedgerRequest::Seal {
            op_id: 0,
            ledger,
            last_entry,
            length,
        });
        assert_eq!(
            reply,
            LedgerReply::Sealed {
                op_id: 0,
                ledger,
                result: Ok(())
            }
        );
    }

    pub fn recover(&mut self, ledger: i64) -> (i64, u64) {
        match self.call(LedgerRequest::Recover { op_id: 0, ledger }) {
            LedgerReply::Recovered { result, .. } => result.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    pub fn read_all(&mut self, ledger: i64) -> Vec<Bytes> {
        let (last, bytes_max) = (i64::MAX, usize::MAX);
        match self.call(LedgerRequest::Read {
            op_id: 0,
            ledger,
            first: 0,
            last,
            bytes_max,
        }) {
            LedgerReply::Read { result, .. } => result
                .unwrap()
                .into_iter()
                .map(|entry| entry.body)
                .collect(),
            other => panic!("{other:?}"),
        }
    }
}

impl StoreUnderTest for Session {
    fn submit(&mut self, requests: Vec<LedgerRequest>) {
        self.client.submit(requests);
    }

    fn step(&mut self) -> Vec<LedgerReply> {
        Vec::from_iter(self.replies.recv_timeout(POLL_INTERVAL).ok())
    }

    fn restart(&mut self) {
        (self.client, self.replies) = open(&*self.store);
    }
}
