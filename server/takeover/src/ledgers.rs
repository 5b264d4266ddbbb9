//! Reads, writes and deletes ledgers with asynchronous calls.

use crate::context::LedgerStores;
use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_auto_recovery::Store;
use hulse_auto_recovery::ledger::{BATCH_LEDGERS, Scan, StoredLedger};
use hulse_broker::BrokerSettings;
use hulse_ledger_store::{
    Entry, LedgerClient, LedgerError, LedgerReply, LedgerRequest, LedgerStore, OpId, ReplySink,
    Wakeup,
};
use hulse_managed_ledger::offload::{LedgerObjects, OffloadReply, OffloadRequest};
use hulse_model::ledger::Quorum;
use hulse_offload::Offloader;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// The custom metadata that tells which conversion has created a ledger. It is part of the ledger's label.
const TAG_KEY: &str = "pulsar/takeover";
const LABEL_PREFIX: &str = "takeover ";

const READ_BYTES_MAX: usize = 1024 * 1024;
const READ_ENTRIES_MAX: i64 = 1000;
const UNCONFIRMED_BYTES_MAX: usize = 2 * 1024 * 1024;
const UNCONFIRMED_ENTRIES_MAX: usize = 1000;
const DELETIONS_AT_ONCE: usize = 64;

/// A check looks for holes among this many entries at the end of an open ledger.
const UNCONFIRMED_MAX: i64 = 1000;

/// The ledgers of a cluster, on bookies and in object stores.
pub(crate) struct Ledgers {
    metadata: Store,
    own: Arc<Client>,
    without_password: Arc<Client>,
    offloader: Offloader,
}

impl Ledgers {
    pub fn new(metadata: Store, stores: &LedgerStores, broker: &BrokerSettings) -> Ledgers {
        let locations = Arc::clone(&broker.ledgers.offload);
        Ledgers {
            metadata,
            own: Client::connect(&*stores.own),
            without_password: Client::connect(&*stores.without_password),
            offloader: Offloader::new(broker.offloader.clone(), locations, Arc::clone(&stores.own)),
        }
    }

    /// The metadata of each ledger that exists.
    pub async fn describe(&self, ledgers: &[i64]) -> Result<Vec<Option<StoredLedger>>> {
        let mut all = Vec::new();
        for batch in ledgers.chunks(BATCH_LEDGERS) {
            all.extend(StoredLedger::read_all(&self.metadata, batch).await?);
        }
        Ok(all)
    }

    /// Fences and closes a ledger. Returns the number of its entries, and their bytes.
    pub async fn recover(&self, ledger: i64) -> Result<(i64, u64)> {
        match self
            .own
            .call(|op_id| LedgerRequest::Recover { op_id, ledger })
            .await?
        {
            LedgerReply::Recovered { result, .. } => result
                .map(|(last, bytes)| (last + 1, bytes))
                .map_err(explained),
            other => unreachable!("Invariant: {other:?} is no reply to a Recover"),
        }
    }

    /// Like [`Self::recover`], but changes nothing. If the ledger is open, which is returned too, the result
    /// is an estimate from what the bookies have.
    pub async fn peek_end(&self, ledger: i64) -> Result<((i64, u64), bool)> {
        let stored = StoredLedger::read(&self.metadata, ledger).await?;
        if let Some(end) = stored.ok_or(LedgerError::NoSuchLedger(ledger))?.size() {
            return Ok((end, false));
        }
        // The entries before `count` exist, and the one at `absent` does not.
        let (mut count, mut absent, mut entry_bytes) = (0, None, 0);
        while absent != Some(count) {
            let probe = absent.map_or(2 * count, |absent| i64::midpoint(count, absent));
            match self.entry(ledger, probe).await {
                Ok(body) => (count, entry_bytes) = (probe + 1, body.len() as u64),
                Err(_) => absent = Some(probe),
            }
        }
        let count = self.count_before_hole(ledger, count).await;
        Ok(((count, count.unsigned_abs() * entry_bytes), true))
    }

    /// In a striped ledger, an unconfirmed entry can be missing although later ones were stored.
    async fn count_before_hole(&self, ledger: i64, count: i64) -> i64 {
        let mut next = (count - UNCONFIRMED_MAX).max(0);
        while next < count
            && let Ok(bodies) = self.read(ledger, None, next, count - 1).await
        {
            next += bodies.len() as i64;
        }
        while next < count && self.entry(ledger, next).await.is_ok() {
            next += 1;
        }
        next
    }

    /// The bodies of one or more entries from `first` up to `last`, from `copy` if there is one.
    pub async fn read(
        &self,
        ledger: i64,
        copy: Option<LedgerObjects>,
        first: i64,
        last: i64,
    ) -> Result<Vec<Bytes>> {
        let (last, bytes_max) = (
            last.min(first.saturating_add(READ_ENTRIES_MAX - 1)),
            READ_BYTES_MAX,
        );
        let entries: Result<Vec<Entry>> = match copy.map(Box::new) {
            None => match self
                .own
                .call(|op_id| LedgerRequest::Read {
                    op_id,
                    ledger,
                    first,
                    last,
                    bytes_max,
                })
                .await?
            {
                LedgerReply::Read { result, .. } => result.map_err(explained),
                other => unreachable!("Invariant: {other:?} is no reply to a Read"),
            },
            Some(objects) => {
                let (sender, reply) = oneshot::channel();
                let request = OffloadRequest::Read {
                    op_id: 0,
                    objects,
                    first,
                    last,
                    bytes_max,
                };
                self.offloader
                    .submit(request, Box::new(|reply| drop(sender.send(reply))));
                match reply.await? {
                    OffloadReply::Read { result, .. } => {
                        result.map_err(|error| anyhow!("its offloaded copy: {error}"))
                    }
                    other => unreachable!("Invariant: {other:?} is no reply to a Read"),
                }
            }
        };
        let entries = entries.with_context(|| format!("cannot read ledger {ledger}"))?;
        let is_complete =
            !entries.is_empty() && (first..).zip(&entries).all(|(id, it)| it.entry == id);
        ensure!(is_complete, "cannot read entry {ledger}:{first}");
        Ok(entries.into_iter().map(|it| it.body).collect())
    }

    /// One entry from the bookies.
    pub async fn entry(&self, ledger: i64, entry: i64) -> Result<Bytes> {
        Ok(self.read(ledger, None, entry, entry).await?.swap_remove(0))
    }

    pub async fn create(
        &self,
        tag: &str,
        quorum: Option<Quorum>,
        has_password: bool,
    ) -> Result<Writer> {
        let client = if has_password {
            &self.own
        } else {
            &self.without_password
        };
        let custom = [("application", "pulsar"), (TAG_KEY, tag)]
            .map(|(key, value)| (key.to_owned(), value.into()))
            .into();
        match client
            .call(|op_id| LedgerRequest::Create {
                op_id,
                quorum,
                custom,
            })
            .await?
        {
            LedgerReply::Created { result, .. } => Ok(Writer {
                ledger: result.context("cannot create a ledger")?,
                client: Some(Arc::clone(client)),
                ..Writer::discarding()
            }),
            other => unreachable!("Invariant: {other:?} is no reply to a Create"),
        }
    }

    pub async fn delete(&self, ledgers: &[i64]) -> Result<()> {
        let delete = async |&ledger| match self
            .own
            .call(|op_id| LedgerRequest::Delete { op_id, ledger })
            .await?
        {
            LedgerReply::Deleted {
                result: Ok(()) | Err(LedgerError::NoSuchLedger(_)),
                ..
            } => Ok(()),
            LedgerReply::Deleted {
                result: Err(error), ..
            } => bail!("cannot delete ledger {ledger}: {error}"),
            other => unreachable!("Invariant: {other:?} is no reply to a Delete"),
        };
        stream::iter(ledgers)
            .map(delete)
            .buffer_unordered(DELETIONS_AT_ONCE)
            .try_collect()
            .await
    }

    /// Deletes the ledgers that were created with a matching tag.
    pub async fn delete_tagged(&self, matches: impl Fn(&str) -> bool) -> Result<()> {
        let mut scan = Scan::new(&self.metadata);
        while let Some(batch) = scan.next_batch().await? {
            let own = batch
                .iter()
                .filter(|it| it.label().strip_prefix(LABEL_PREFIX).is_some_and(&matches));
            self.delete(&Vec::from_iter(own.map(|it| it.id))).await?;
        }
        Ok(())
    }
}

/// Keeps an outage from being taken for damage, which an operator might delete.
fn explained(error: LedgerError) -> anyhow::Error {
    match error {
        LedgerError::Io(_) | LedgerError::Timeout(_) | LedgerError::NoIntactCopy(..) => {
            anyhow!("{error}. This need not be damage: repeat when all bookies run")
        }
        _ => error.into(),
    }
}

/// An open ledger.
pub(crate) struct Writer {
    ledger: i64,
    /// `None` if the entries are discarded.
    client: Option<Arc<Client>>,
    entries: i64,
    bytes: u64,
    /// The size of each unconfirmed entry, and its reply.
    unconfirmed: VecDeque<(usize, oneshot::Receiver<LedgerReply>)>,
    unconfirmed_bytes: usize,
}

/// A closed ledger.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    pub ledger: i64,
    pub entries: i64,
    pub bytes: u64,
}

impl Writer {
    /// One that stores nothing. Its id is higher than any other.
    pub fn discarding() -> Writer {
        Writer {
            ledger: i64::MAX - 1,
            client: None,
            entries: 0,
            bytes: 0,
            unconfirmed: VecDeque::new(),
            unconfirmed_bytes: 0,
        }
    }

    pub fn ledger(&self) -> i64 {
        self.ledger
    }

    pub async fn append(&mut self, body: Bytes) -> Result<()> {
        let (ledger, entry, size) = (self.ledger, self.entries, body.len());
        self.entries += 1;
        self.bytes += size as u64;
        if let Some(client) = &self.client {
            let last_confirmed = entry - 1 - self.unconfirmed.len() as i64;
            let append = LedgerRequest::Append {
                ledger,
                entry,
                last_confirmed,
                length: self.bytes,
                body,
            };
            self.unconfirmed
                .push_back((size, client.submit(Key::Append(ledger, entry), append)));
            self.unconfirmed_bytes += size;
        }
        while self.unconfirmed_bytes > UNCONFIRMED_BYTES_MAX
            || self.unconfirmed.len() > UNCONFIRMED_ENTRIES_MAX
        {
            self.confirm_oldest().await?;
        }
        Ok(())
    }

    async fn confirm_oldest(&mut self) -> Result<()> {
        if let Some((size, reply)) = self.unconfirmed.pop_front() {
            self.unconfirmed_bytes -= size;
            if let LedgerReply::Appended { result, .. } = reply.await? {
                result.with_context(|| format!("cannot write ledger {}", self.ledger))?;
            }
        }
        Ok(())
    }

    pub async fn close(mut self) -> Result<Written> {
        while !self.unconfirmed.is_empty() {
            self.confirm_oldest().await?;
        }
        let (ledger, entries, bytes) = (self.ledger, self.entries, self.bytes);
        let seal = |op_id| LedgerRequest::Seal {
            op_id,
            ledger,
            last_entry: entries - 1,
            length: bytes,
        };
        if let Some(client) = &self.client
            && let LedgerReply::Sealed { result, .. } = client.call(seal).await?
        {
            result.with_context(|| format!("cannot close ledger {ledger}"))?;
        }
        Ok(Written {
            ledger,
            entries,
            bytes,
        })
    }
}

/// What a reply is found by.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Key {
    Call(OpId),
    Append(i64, i64),
}

#[derive(Default)]
struct Pending(Mutex<HashMap<Key, oneshot::Sender<LedgerReply>>>);

impl Pending {
    fn lock(&self) -> MutexGuard<'_, HashMap<Key, oneshot::Sender<LedgerReply>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReplySink for Pending {
    fn push(&self, replies: Vec<LedgerReply>) {
        for reply in replies {
            let key = match reply {
                LedgerReply::Appended { ledger, entry, .. } => Some(Key::Append(ledger, entry)),
                _ => reply.op_id().map(Key::Call),
            };
            if let Some(sender) = key.and_then(|key| self.lock().remove(&key)) {
                drop(sender.send(reply));
            }
        }
    }

    fn wake(&self, _: Wakeup) {}

    /// Each reader has one read in flight.
    fn wait_for_read_capacity(&self) {}
}

struct Client {
    client: Box<dyn LedgerClient>,
    pending: Arc<Pending>,
    last_op_id: AtomicU64,
}

impl Client {
    fn connect(store: &dyn LedgerStore) -> Arc<Client> {
        let pending = Arc::new(Pending::default());
        Arc::new(Client {
            client: store.connect(Arc::clone(&pending) as _),
            pending,
            last_op_id: AtomicU64::new(0),
        })
    }

    fn submit(&self, key: Key, request: LedgerRequest) -> oneshot::Receiver<LedgerReply> {
        let (sender, reply) = oneshot::channel();
        self.pending.lock().insert(key, sender);
        self.client.submit(vec![request]);
        reply
    }

    async fn call(&self, build: impl FnOnce(OpId) -> LedgerRequest) -> Result<LedgerReply> {
        let op_id = self.last_op_id.fetch_add(1, Ordering::Relaxed) + 1;
        Ok(self.submit(Key::Call(op_id), build(op_id)).await?)
    }
}
