//! Closes ledgers by BookKeeper's recovery protocol, which fences their writers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hulse_ledger_store::{
    LedgerClient, LedgerError, LedgerReply, LedgerRequest, LedgerStore, OpId, ReplySink, Wakeup,
};
use tokio::sync::oneshot;

use crate::{Error, Settings, Store};

pub(crate) struct Closer {
    ledgers: Arc<dyn LedgerStore>,
    /// Created for the first ledger that must be closed.
    client: Mutex<Option<Box<dyn LedgerClient>>>,
    waiting: Arc<Waiting>,
    next_op_id: AtomicU64,
}

#[derive(Default)]
struct Waiting(Mutex<BTreeMap<OpId, oneshot::Sender<Result<(), LedgerError>>>>);

impl Closer {
    pub(crate) async fn start(store: &Store, settings: &Settings) -> Result<Closer, Error> {
        let client = hulse_bookkeeper_client::Settings {
            accepts_restore: settings.accepts_restore,
            keeps_unreadable_entries: settings.keeps_unreadable_entries,
            ledgers_root: store.root().to_owned(),
            request_timeout: settings.request_timeout,
            frame_bytes_max: settings.frame_bytes_max,
            ..hulse_bookkeeper_client::Settings::default()
        };
        let tls = settings.tls.as_ref();
        let ledgers = hulse_bookkeeper_client::start_with_tls(store.store(), client, tls).await;
        Ok(Closer {
            ledgers: ledgers.map_err(|error| Error::Failed(error.to_string()))?,
            client: Mutex::default(),
            waiting: Arc::default(),
            next_op_id: AtomicU64::default(),
        })
    }

    /// A ledger that does not exist counts as closed.
    pub(crate) async fn close(&self, ledger: i64) -> Result<(), Error> {
        let op_id = self.next_op_id.fetch_add(1, Ordering::Relaxed);
        let (sender, result) = oneshot::channel();
        lock(&self.waiting.0).insert(op_id, sender);
        lock(&self.client)
            .get_or_insert_with(|| self.ledgers.connect(Arc::clone(&self.waiting) as _))
            .submit(vec![LedgerRequest::Recover { op_id, ledger }]);
        match result.await {
            Ok(Ok(()) | Err(LedgerError::NoSuchLedger(_))) => Ok(()),
            Ok(Err(error)) => Err(Error::Failed(error.to_string())),
            Err(_) => Err(Error::Failed("the ledger client has stopped".to_owned())),
        }
    }
}

impl ReplySink for Waiting {
    fn push(&self, replies: Vec<LedgerReply>) {
        for reply in replies {
            if let LedgerReply::Recovered { op_id, result, .. } = reply
                && let Some(caller) = lock(&self.0).remove(&op_id)
            {
                // The caller may have been cancelled.
                _ = caller.send(result.map(drop));
            }
        }
    }

    fn wake(&self, _: Wakeup) {}

    fn wait_for_read_capacity(&self) {}
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
