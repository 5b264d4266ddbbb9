//! Holds the two questions whose answers do harm on a restored metadata store, until the bookie has
//! compared its generation with the store's. Its periodic comparison would come too late.
//!
//! - A broker asks whether a new ledger's id is unused. A restored store gives out ids again, and the
//!   older ledger with that id may be on other bookies or in the object store.
//! - A recovery asks where a ledger ends. A restored store lacks the ledger's later ensembles, so the
//!   recovery would close it before confirmed entries.

use hulse_auto_recovery::{Error, Store};
use hulse_bookie::node::{Continuity, Generation, Lookup};
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::recovery_keys::{StoredGeneration, generation_path, restore_path};
use hulse_bookkeeper_wire::server::{Call, Operation, Read};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::held_calls::{CHECK_TIMEOUT, RETRY_DELAY};

/// Whether a request is one of the two questions.
pub(crate) fn needs_restore_check(call: &Call, lookup: &Lookup) -> bool {
    if call.tag.entry != LAST_ENTRY {
        return false;
    }
    match call.operation {
        Operation::Read(Read::Entry { .. }) => !lookup.has(call.tag.ledger),
        Operation::FencingRead(..) => true,
        _ => false,
    }
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreState {
    /// The store is not older than the disk, or its restore is accepted.
    Current,
    /// It is older, and has the restore key.
    Suspended,
    /// It is older and nobody has noticed, or it does not answer.
    InDoubt,
}

impl StoreState {
    /// Whether the request may be answered.
    pub(crate) fn allows(self, call: &Call) -> bool {
        match self {
            StoreState::Current => true,
            // Brokers have stopped their recoveries, and `accept-restore` must close the open ledgers.
            StoreState::Suspended => matches!(call.operation, Operation::FencingRead(..)),
            StoreState::InDoubt => false,
        }
    }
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

    async fn compare(self) -> StoreState {
        let attempts = async {
            loop {
                match self.try_compare().await {
                    Ok(state) => return state,
                    Err(_) => sleep(RETRY_DELAY).await,
                }
            }
        };
        let state = timeout(CHECK_TIMEOUT, attempts).await;
        state.unwrap_or(StoreState::InDoubt)
    }

    async fn try_compare(&self) -> Result<StoreState, Error> {
        // The disk's comes first. Otherwise, a raise between the two would look like a restore.
        let on_disk = *self.on_disk.borrow();
        let found = self.store.get(&self.path).await?;
        let value = found.map(|(value, _)| value).unwrap_or_default();
        if on_disk.compare(StoredGeneration::decode(&value)) != Continuity::StoreIsOlder {
            return Ok(StoreState::Current);
        }
        match self.store.get(&restore_path(self.store.root())).await? {
            Some(_) => Ok(StoreState::Suspended),
            None => Ok(StoreState::InDoubt),
        }
    }
}

/// One connection's held questions. Those that arrive during a comparison share the next one.
#[derive(Default)]
pub(crate) struct RestoreChecks {
    /// They arrived before the running comparison began.
    covered: Vec<Call>,
    waiting: Vec<Call>,
    /// Has at most one task.
    comparison: JoinSet<StoreState>,
}

impl RestoreChecks {
    pub(crate) fn count(&self) -> usize {
        self.covered.len() + self.waiting.len()
    }

    pub(crate) fn hold(&mut self, call: Call) {
        self.waiting.push(call);
    }

    /// Waits for a comparison, and returns it with its requests. `None` if nothing is held. Cancel safe.
    pub(crate) async fn released(
        &mut self,
        generations: Option<&Generations>,
    ) -> Option<(StoreState, Vec<Call>)> {
        if self.comparison.is_empty() && !self.waiting.is_empty() {
            self.comparison.spawn(generations?.clone().compare());
            self.covered.append(&mut self.waiting);
        }
        let state = self.comparison.join_next().await?.ok()?;
        Some((state, std::mem::take(&mut self.covered)))
    }
}
