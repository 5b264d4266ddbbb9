//! The ledger store. A ledger is a subject for its entries and a metadata key for its state: empty
//! while it is open, and its `index` once it is sealed.
//!
//! Only this process can write to the stream, so fencing a ledger is a flag in memory. Appends are
//! handled on the caller's thread (`append`); every other request gets a task.

mod append;
mod batch;
mod index;
mod read;

use crate::deletion::Deleter;
use crate::log::Log;
use crate::metadata::Metadata;
use crate::scan::{Content, Scan};
use crate::stream::Stream;
use crate::{Error, lock};
use append::{Writer, WriterState};
use bytes::Bytes;
use hulse_ledger_store::{
    LedgerClient, LedgerError, LedgerReply, LedgerRequest, LedgerStore, ReplySink, Wakeup,
};
use hulse_metadata_store::{
    Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, Tree, path,
};
use index::Index;
use read::Cache;
use serde_json::json;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// The parent of the ledgers' keys. A ledger's id is the number of its sequential key.
const KEYS: &str = "/jetstream/ledgers";
const KEY_PREFIX: &str = "/jetstream/ledgers/L";

/// A client with more unconfirmed bytes is saturated.
const UNCONFIRMED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Reads and recoveries in progress. Each has at most one JetStream consumer.
const SCANS_MAX: usize = 8;

/// Checks the ledgers in the stream against the metadata, and returns those that were deleted.
pub(crate) async fn check_stored(stream: &Stream, tree: &mut Tree) -> Result<Vec<i64>, Error> {
    let next = tree.next_numbers().get(KEYS).copied().unwrap_or(1);
    // As on a local disk, the first id is 1.
    tree.restore_next_number(KEYS.to_owned(), next);
    let (filter, mut offset, mut deleted) = (stream.ledger_subject("*"), 0, Vec::new());
    loop {
        let request = json!({ "subjects_filter": filter.as_str(), "offset": offset });
        let info = stream.request("STREAM.INFO", request).await?;
        let subjects = info["state"]["subjects"].as_object();
        let Some(subjects) = subjects.filter(|subjects| !subjects.is_empty()) else {
            return Ok(deleted);
        };
        for subject in subjects.keys() {
            match subject.rsplit('.').next().map(str::parse::<i64>) {
                Some(Ok(ledger)) if ledger >= next as i64 => {
                    return Err(Error::Damaged(format!(
                        "the stream has messages on {subject}, but its metadata ends before that \
                         ledger was created. Restore the stream from a backup, or purge that \
                         subject to give up its messages"
                    )));
                }
                Some(Ok(ledger)) if tree.get(&key(ledger)) == Ok(None) => deleted.push(ledger),
                _ => {}
            }
        }
        offset += subjects.len() as u64;
        if Some(offset) >= info["total"].as_u64() {
            return Ok(deleted);
        }
    }
}

pub(crate) fn start(
    stream: Stream,
    log: Log,
    metadata: Metadata,
    deleter: Deleter,
) -> Arc<dyn LedgerStore> {
    Arc::new(Store(Arc::new(Ledgers {
        stream,
        log,
        metadata,
        deleter,
        writers: Mutex::default(),
        cache: Mutex::default(),
        scans: Semaphore::new(SCANS_MAX),
        runtime: Handle::current(),
    })))
}

struct Ledgers {
    stream: Stream,
    log: Log,
    metadata: Metadata,
    deleter: Deleter,
    /// The ledgers that this process has created and neither sealed nor deleted.
    writers: Mutex<HashMap<i64, Writer>>,
    cache: Mutex<Cache>,
    scans: Semaphore,
    runtime: Handle,
}

struct Store(Arc<Ledgers>);

impl LedgerStore for Store {
    fn connect(&self, sink: Arc<dyn ReplySink>) -> Box<dyn LedgerClient> {
        let caller = Caller {
            sink,
            unconfirmed_bytes: AtomicUsize::new(0),
        };
        Box::new(Client(Arc::clone(&self.0), Arc::new(caller)))
    }

    /// The writer takes new work only while it believes that JetStream is available.
    fn ping(&self, on_alive: Box<dyn FnOnce() + Send>) {
        self.0.log.after_writes(on_alive);
    }
}

/// Where the replies of one client go.
struct Caller {
    sink: Arc<dyn ReplySink>,
    unconfirmed_bytes: AtomicUsize,
}

impl Caller {
    fn reply(&self, replies: Vec<LedgerReply>) {
        self.sink.push(replies);
        self.sink.wake(Wakeup::Signal);
    }
}

struct Client(Arc<Ledgers>, Arc<Caller>);

impl LedgerClient for Client {
    fn submit(&self, requests: Vec<LedgerRequest>) {
        let Client(ledgers, caller) = self;
        let mut writers = lock(&ledgers.writers);
        let mut appended = Vec::new();
        for request in requests {
            match request {
                LedgerRequest::Append {
                    ledger,
                    entry,
                    body,
                    ..
                } => {
                    ledgers.append(caller, writers.get_mut(&ledger), ledger, entry, &body);
                    if appended.last() != Some(&ledger) {
                        appended.push(ledger);
                    }
                }
                other => self.start(other, &mut writers),
            }
        }
        for ledger in appended {
            if let Some(writer) = writers.get_mut(&ledger) {
                writer.flush_if_due(ledgers);
            }
        }
    }

    fn is_saturated(&self) -> bool {
        self.1.unconfirmed_bytes.load(Ordering::Relaxed) > UNCONFIRMED_BYTES_MAX
    }
}

impl Client {
    /// Applies a request to its ledger's writer, in order with the appends, and starts the rest.
    fn start(&self, request: LedgerRequest, writers: &mut HashMap<i64, Writer>) {
        let (ledgers, caller) = (Arc::clone(&self.0), Arc::clone(&self.1));
        match request {
            LedgerRequest::Append { .. } => unreachable!("appends need no task"),
            LedgerRequest::Create { op_id, .. } => self.spawn(async move {
                let result = ledgers.create(caller).await;
                LedgerReply::Created { op_id, result }
            }),
            LedgerRequest::Recover { op_id, ledger } => {
                if let Some(writer) = writers.get_mut(&ledger) {
                    writer.close(WriterState::Fenced, &ledgers);
                }
                self.spawn(async move {
                    let result = ledgers.recover(ledger).await;
                    LedgerReply::Recovered {
                        op_id,
                        ledger,
                        result,
                    }
                });
            }
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                last,
                bytes_max,
            } => self.spawn(async move {
                let result = ledgers.read(&caller, ledger, first..=last, bytes_max).await;
                LedgerReply::Read {
                    op_id,
                    ledger,
                    first,
                    result,
                }
            }),
            LedgerRequest::Seal {
                op_id,
                ledger,
                last_entry,
                ..
            } => {
                let index = append::writable(writers.get_mut(&ledger), ledger, &caller)
                    .and_then(|writer| writer.seal(last_entry, &ledgers));
                self.spawn(async move {
                    let result = ledgers.seal(ledger, index).await;
                    LedgerReply::Sealed {
                        op_id,
                        ledger,
                        result,
                    }
                });
            }
            LedgerRequest::Delete { op_id, ledger } => {
                if let Some(mut writer) = writers.remove(&ledger) {
                    writer.close(WriterState::Fenced, &ledgers);
                }
                self.spawn(async move {
                    let result = ledgers.delete(ledger).await;
                    LedgerReply::Deleted {
                        op_id,
                        ledger,
                        result,
                    }
                });
            }
        }
    }

    fn spawn(&self, reply: impl Future<Output = LedgerReply> + Send + 'static) {
        let caller = Arc::clone(&self.1);
        (self.0.runtime).spawn(async move { caller.reply(vec![reply.await]) });
    }
}

impl Ledgers {
    async fn create(&self, caller: Arc<Caller>) -> Result<i64, LedgerError> {
        let kind = KeyKind::Sequential;
        let put = self.put(KEY_PREFIX.to_owned(), Bytes::new(), Expect::Absent, kind);
        let path = put.await.map_err(io_error)?;
        let ledger = path[KEY_PREFIX.len()..].parse().map_err(io_error)?;
        let writer = Writer::new(ledger, self.stream.ledger_subject(ledger), caller);
        lock(&self.writers).insert(ledger, writer);
        Ok(ledger)
    }

    async fn recover(&self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        // The fenced writer's last entries.
        self.log.flush().await;
        loop {
            if let Some(index) = self.sealed_index(ledger).await? {
                return Ok((index.entries() - 1, index.length()));
            }
            let permit = self.scans.acquire().await;
            let index = self.scan_index(ledger).await?;
            drop(permit);
            match self.store_index(ledger, &index).await {
                // The ledger was sealed or deleted in the meantime.
                Ok(()) | Err(MetadataError::BadVersion(..)) => {}
                Err(error) => return Err(io_error(error)),
            }
        }
    }

    async fn seal(
        &self,
        ledger: i64,
        index: Result<Index, LedgerError>,
    ) -> Result<(), LedgerError> {
        let stored = self.store_index(ledger, &index?).await;
        lock(&self.writers).remove(&ledger);
        stored.map_err(|error| match error {
            MetadataError::BadVersion(..) => LedgerError::Fenced(ledger),
            error => io_error(error),
        })
    }

    async fn delete(&self, ledger: i64) -> Result<(), LedgerError> {
        let request = MetadataRequest::Delete {
            op_id: 0,
            path: key(ledger),
            expect: Expect::Anything,
        };
        match self.metadata.execute(request).await {
            MetadataReply::Deleted { result, .. } => result.map_err(io_error)?,
            other => unreachable!("{other:?} in reply to a Delete"),
        }
        lock(&self.cache).remove(ledger);
        self.deleter
            .delete(self.stream.ledger_subject(ledger), None);
        Ok(())
    }

    /// `None` if the ledger is open.
    async fn sealed_index(&self, ledger: i64) -> Result<Option<Index>, LedgerError> {
        let (op_id, path) = (0, key(ledger));
        let reply = self.metadata.execute(MetadataRequest::Get { op_id, path });
        let found = match reply.await {
            MetadataReply::Got { result, .. } => result.map_err(io_error)?,
            other => unreachable!("{other:?} in reply to a Get"),
        };
        match found.ok_or(LedgerError::NoSuchLedger(ledger))? {
            (value, _) if value.is_empty() => Ok(None),
            (value, _) => Index::decode(&value).map(Some).map_err(io_error),
        }
    }

    /// Builds the index of a ledger that has no writer from the headers of its messages.
    async fn scan_index(&self, ledger: i64) -> Result<Index, Error> {
        let subject = self.stream.ledger_subject(ledger);
        let mut scan = Scan::to_end(&self.stream, &subject, 1, Content::Headers).await?;
        let mut index = Index::default();
        while let Some(record) = scan.next_record().await? {
            index.add(batch::Label::parse(&record.label)?, record.span);
        }
        scan.check_complete().map(|()| index)
    }

    /// Seals a ledger if it is open.
    async fn store_index(&self, ledger: i64, index: &Index) -> Result<(), MetadataError> {
        let (is_open, kind) = (Expect::Version(0), KeyKind::Persistent);
        let put = self.put(key(ledger), index.encode(), is_open, kind);
        put.await.map(drop)
    }

    async fn put(
        &self,
        path: String,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
    ) -> Result<String, MetadataError> {
        let request = MetadataRequest::Put {
            op_id: 0,
            path,
            value,
            expect,
            kind,
        };
        match self.metadata.execute(request).await {
            MetadataReply::Put { result, .. } => result.map(|(path, _)| path),
            other => unreachable!("{other:?} in reply to a Put"),
        }
    }
}

fn key(ledger: i64) -> String {
    path::sequential(KEY_PREFIX, ledger as u64)
}

fn io_error(error: impl ToString) -> LedgerError {
    LedgerError::Io(error.to_string())
}

impl From<Error> for LedgerError {
    fn from(error: Error) -> LedgerError {
        match error {
            Error::Unavailable(text) => LedgerError::Timeout(text),
            error => io_error(error),
        }
    }
}
