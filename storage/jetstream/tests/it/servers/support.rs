//! The stores of one simulated process, and direct access to the stream.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hulse_jetstream::{Error, Settings, open};
use hulse_ledger_store::{
    LedgerClient, LedgerError, LedgerReply, LedgerRequest, ReplySink, Wakeup,
};
use hulse_metadata_store::{
    Expect, KeyKind, MetadataReply, MetadataRequest, MetadataStore, SessionState, Stat, Watcher,
};
use hulse_test_servers::Nats;
use serde_json::Value;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// Only a failing test reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A server whose messages are so small that most records have several parts.
pub const SMALL_MESSAGES: &str = "max_payload: 4096\njetstream { store_dir: data }";

pub fn settings(url: String) -> Settings {
    Settings {
        url,
        ..Settings::default()
    }
}

pub fn runtime() -> Runtime {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build().unwrap()
}

struct Sink(Sender<LedgerReply>);

impl ReplySink for Sink {
    fn push(&self, replies: Vec<LedgerReply>) {
        replies.into_iter().for_each(|it| _ = self.0.send(it));
    }

    fn wake(&self, _: Wakeup) {}

    fn wait_for_read_capacity(&self) {}
}

pub struct Notifications(pub Sender<MetadataReply>);

impl Watcher for Notifications {
    fn on_change(&self, path: &str) {
        let path = path.to_owned();
        _ = self.0.send(MetadataReply::Changed { path });
    }

    fn on_session(&self, _: SessionState) {}
}

/// Dropping it is a crash: its tasks end and its socket is closed.
pub struct Process {
    runtime: Runtime,
    pub client: Box<dyn LedgerClient>,
    pub replies: Receiver<LedgerReply>,
    pub metadata: Arc<dyn MetadataStore>,
    pub is_full: tokio::sync::watch::Receiver<bool>,
    failure: BoxFuture<'static, String>,
}

impl Process {
    pub fn try_start(settings: &Settings) -> Result<Process, Error> {
        let runtime = runtime();
        let stores = runtime.block_on(open(settings))?;
        let (sender, replies) = channel();
        Ok(Process {
            runtime,
            client: stores.ledgers.connect(Arc::new(Sink(sender))),
            replies,
            metadata: stores.metadata,
            is_full: stores.is_full,
            failure: stores.failure,
        })
    }

    pub fn start(settings: &Settings) -> Process {
        Process::try_start(settings).unwrap()
    }

    /// Waits until the stores stop, and returns the reason.
    pub fn failure(&mut self) -> String {
        let failure = async { tokio::time::timeout(TIMEOUT, &mut self.failure).await };
        self.runtime.block_on(failure).unwrap()
    }

    fn call(&self, request: LedgerRequest) -> LedgerReply {
        self.client.submit(vec![request]);
        self.replies.recv_timeout(TIMEOUT).unwrap()
    }

    pub fn create(&self) -> i64 {
        let (op_id, quorum, custom) = (0, None, Vec::new());
        match self.call(LedgerRequest::Create {
            op_id,
            quorum,
            custom,
        }) {
            LedgerReply::Created { result, .. } => result.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// Submits each entry by itself, without waiting.
    pub fn send(&self, ledger: i64, first: usize, bodies: &[Bytes]) {
        for (entry, body) in (first as i64..).zip(bodies) {
            self.client.submit(vec![LedgerRequest::Append {
                ledger,
                entry,
                last_confirmed: -1,
                length: 0,
                body: body.clone(),
            }]);
        }
    }

    pub fn confirm(&self, ledger: i64, entries: std::ops::Range<usize>) {
        for entry in entries {
            let (entry, result) = (entry as i64, Ok(()));
            let expected = LedgerReply::Appended {
                ledger,
                entry,
                result,
            };
            assert_eq!(self.replies.recv_timeout(TIMEOUT), Ok(expected));
        }
    }

    pub fn filled(&self, bodies: &[Bytes]) -> i64 {
        let ledger = self.create();
        self.send(ledger, 0, bodies);
        self.confirm(ledger, 0..bodies.len());
        ledger
    }

    /// Returns the last entry.
    pub fn recover(&self, ledger: i64) -> i64 {
        match self.call(LedgerRequest::Recover { op_id: 0, ledger }) {
            LedgerReply::Recovered { result, .. } => result.unwrap().0,
            other => panic!("{other:?}"),
        }
    }

    pub fn delete(&self, ledger: i64) {
        match self.call(LedgerRequest::Delete { op_id: 0, ledger }) {
            LedgerReply::Deleted { result, .. } => result.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// Reads up to 100 entries.
    pub fn read(&self, ledger: i64, first: i64) -> Result<Vec<Bytes>, LedgerError> {
        match self.call(LedgerRequest::Read {
            op_id: 0,
            ledger,
            first,
            last: first + 99,
            bytes_max: 1 << 20,
        }) {
            LedgerReply::Read { result, .. } => Ok(result?.into_iter().map(|it| it.body).collect()),
            other => panic!("{other:?}"),
        }
    }

    pub fn read_all(&self, ledger: i64) -> Vec<Bytes> {
        let mut bodies = Vec::new();
        loop {
            match self.read(ledger, bodies.len() as i64) {
                Err(LedgerError::NoSuchEntry(..)) => return bodies,
                result => bodies.extend(result.unwrap()),
            }
        }
    }

    pub fn execute(&self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        let (sender, receiver) = channel();
        let on_replies = move |replies| _ = sender.send(replies);
        self.metadata.submit(requests, Box::new(on_replies));
        receiver.recv_timeout(TIMEOUT).unwrap()
    }

    pub fn put(&self, path: &str, value: Bytes) -> Stat {
        match self.execute(vec![put(path, value)]).remove(0) {
            MetadataReply::Put { result, .. } => result.unwrap().1,
            other => panic!("{other:?}"),
        }
    }

    pub fn get(&self, path: &str) -> Option<(Bytes, Stat)> {
        let (op_id, path) = (0, path.to_owned());
        let mut replies = self.execute(vec![MetadataRequest::Get { op_id, path }]);
        match replies.remove(0) {
            MetadataReply::Got { result, .. } => result.unwrap(),
            other => panic!("{other:?}"),
        }
    }
}

pub fn put(path: &str, value: Bytes) -> MetadataRequest {
    MetadataRequest::Put {
        op_id: 0,
        path: path.to_owned(),
        value,
        expect: Expect::Anything,
        kind: KeyKind::Persistent,
    }
}

/// Why the stores do not open.
pub fn refusal(settings: &Settings) -> String {
    let refused = Process::try_start(settings).err();
    refused.expect("the stores opened").to_string()
}

/// Bodies of these sizes that all differ.
pub fn bodies(sizes: impl IntoIterator<Item = usize>) -> Vec<Bytes> {
    let body = |(number, size): (usize, usize)| {
        let text = format!("{number} ");
        Bytes::from(text.repeat(size / text.len() + 1)).slice(..size)
    };
    sizes.into_iter().enumerate().map(body).collect()
}

/// Calls `$JS.API.<path>` as an operator would.
pub fn api(nats: &Nats, path: &str, request: Value) -> Value {
    let reply = runtime().block_on(async {
        let client = async_nats::connect(nats.url()).await.unwrap();
        let body = if request.is_null() {
            String::new()
        } else {
            request.to_string()
        };
        client.request(format!("$JS.API.{path}"), body.into()).await
    });
    let reply: Value = serde_json::from_slice(&reply.unwrap().payload).unwrap();
    assert!(reply["error"].is_null(), "{path}: {reply}");
    reply
}

/// A field of the stream's state.
pub fn state(nats: &Nats, field: &str) -> u64 {
    let info = api(nats, "STREAM.INFO.hulse", Value::Null);
    info["state"][field].as_u64().unwrap()
}

pub fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    hulse_test_servers::wait_until(TIMEOUT, holds).expect(what);
}
