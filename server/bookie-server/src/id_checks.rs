//! Holds a broker's check of a new ledger id until the bookie has compared its generation with the
//! metadata store's.
//!
//! A restored store gives out ids a second time. The bookie may no longer have the ledger that had
//! such an id, but other bookies or the object store can. The bookie's periodic comparison would
//! notice the restore too late, when a topic has already listed the new ledger.

use hulse_auto_recovery::Store;
use hulse_bookie::node::{Continuity, Generation, Lookup};
use hulse_bookkeeper_wire::Status;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::recovery_keys::{StoredGeneration, generation_path};
use hulse_bookkeeper_wire::server::{Call, Operation, Read};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::held_calls::{CHECK_TIMEOUT, RETRY_DELAY};

/// Whether a request asks for the last entry of a ledger that the bookie lacks.
pub(crate) fn is_id_check(call: &Call, lookup: &Lookup) -> bool {
    matches!(call.operation, Operation::Read(Read::Entry { .. }))
        && call.tag.entry == LAST_ENTRY
        && !lookup.has(call.tag.ledger)
}

/// The two copies of a bookie's generation.
#[derive(Clone)]
pub(crate) struct Generations {
    store: Store,
    path: String,
    on_disk: watch::Receiver<Generation>,
}

impl Generations {
    pub(crate) fn new(store: &Store, id: &str, on_disk: watch::Receiver<Generation>) -> Self {
        Generations {
            store: store.clone(),
            path: generation_path(store.root(), id),
            on_disk,
        }
    }

    /// The error is the answer to the id checks.
    async fn compare(self) -> Result<(), Status> {
        // The disk's comes first. Otherwise, a raise between the two would look like a restore.
        let on_disk = *self.on_disk.borrow();
        let Ok(stored) = timeout(CHECK_TIMEOUT, self.read_stored()).await else {
            return Err(Status::UNKNOWN_LEDGER_STATE);
        };
        if on_disk.compare(stored) == Continuity::StoreIsOlder {
            return Err(Status::UNKNOWN_LEDGER_STATE);
        }
        Ok(())
    }

    /// Tries until the store answers.
    async fn read_stored(&self) -> StoredGeneration {
        loop {
            if let Ok(found) = self.store.get(&self.path).await {
                let value = found.map(|(value, _)| value).unwrap_or_default();
                return StoredGeneration::decode(&value);
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

/// One connection's id checks. Those that arrive during a comparison share the next one.
#[derive(Default)]
pub(crate) struct HeldIdChecks {
    /// They arrived before the running comparison began.
    covered: Vec<Call>,
    waiting: Vec<Call>,
    /// Has at most one task.
    comparison: JoinSet<Result<(), Status>>,
}

impl HeldIdChecks {
    pub(crate) fn count(&self) -> usize {
        self.covered.len() + self.waiting.len()
    }

    pub(crate) fn hold(&mut self, call: Call) {
        self.waiting.push(call);
    }

    /// Waits for a comparison. Returns its requests, and whether they may be served. `None` if
    /// nothing is held. Cancel safe.
    pub(crate) async fn released(
        &mut self,
        generations: Option<&Generations>,
    ) -> Option<(Vec<Call>, Result<(), Status>)> {
        if self.comparison.is_empty() && !self.waiting.is_empty() {
            self.comparison.spawn(generations?.clone().compare());
            self.covered.append(&mut self.waiting);
        }
        let verdict = self.comparison.join_next().await?.ok()?;
        Some((std::mem::take(&mut self.covered), verdict))
    }
}
