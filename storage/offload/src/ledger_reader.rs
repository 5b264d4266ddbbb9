//! Reads the ledgers to upload, through a ledger store client of its own.

use crate::offloader::lock;
use hulse_ledger_store::{
    Entry, LedgerClient, LedgerError, LedgerReply, LedgerRequest, LedgerStore, OpId, ReplySink,
    Wakeup,
};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

type ReadResult = Result<Vec<Entry>, LedgerError>;

pub(crate) struct LedgerReader {
    client: Box<dyn LedgerClient>,
    pending: Arc<PendingReads>,
    last_op_id: AtomicU64,
}

#[derive(Default)]
struct PendingReads(Mutex<HashMap<OpId, oneshot::Sender<ReadResult>>>);

impl LedgerReader {
    pub(crate) fn connect(store: &dyn LedgerStore) -> LedgerReader {
        let pending = Arc::new(PendingReads::default());
        LedgerReader {
            client: store.connect(Arc::clone(&pending) as _),
            pending,
            last_op_id: AtomicU64::new(0),
        }
    }

    pub(crate) async fn read(
        &self,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    ) -> ReadResult {
        let op_id = self.last_op_id.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, receiver) = oneshot::channel();
        lock(&self.pending.0).insert(op_id, sender);
        self.client.submit(vec![LedgerRequest::Read {
            op_id,
            ledger,
            first,
            last,
            bytes_max,
        }]);
        let closed = |_| Err(LedgerError::Io("the ledger store is closed".to_owned()));
        receiver.await.unwrap_or_else(closed)
    }
}

impl ReplySink for PendingReads {
    fn push(&self, replies: Vec<LedgerReply>) {
        for reply in replies {
            if let LedgerReply::Read { op_id, result, .. } = reply
                && let Some(sender) = lock(&self.0).remove(&op_id)
            {
                // The upload may have been cancelled.
                drop(sender.send(result));
            }
        }
    }

    fn wake(&self, _: Wakeup) {}

    /// Each upload has one read in flight.
    fn wait_for_read_capacity(&self) {}
}
