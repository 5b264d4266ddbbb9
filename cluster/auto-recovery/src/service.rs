//! Runs a bookie's share of auto-recovery.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::auditor::{Auditor, LedgerCheck};
use crate::worker::Worker;
use crate::{Error, Settings, Store, marks};

/// What auto-recovery has done in this process.
#[derive(Debug, Default)]
pub struct Counters {
    pub(crate) is_auditor: AtomicBool,
    /// The auditor has seen a bookie return or change its rack.
    pub(crate) bookie_returned: Notify,
    pub(crate) under_replicated: AtomicU64,
    pub(crate) repaired_ledgers: AtomicU64,
    pub(crate) copied_bytes: AtomicU64,
    pub(crate) failures: AtomicU64,
}

impl Counters {
    /// The name and value of each metric.
    #[must_use]
    pub fn metrics(&self) -> [(&'static str, u64); 5] {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let is_auditor = self.is_auditor.load(Ordering::Relaxed).into();
        [
            ("hulse_auto_recovery_is_auditor", is_auditor),
            (
                "hulse_auto_recovery_under_replicated_ledgers",
                load(&self.under_replicated),
            ),
            (
                "hulse_auto_recovery_repaired_ledgers_total",
                load(&self.repaired_ledgers),
            ),
            (
                "hulse_auto_recovery_copied_bytes_total",
                load(&self.copied_bytes),
            ),
            ("hulse_auto_recovery_failures_total", load(&self.failures)),
        ]
    }
}

/// A candidate for auditor and a replication worker. Dropping it stops both.
pub struct AutoRecovery {
    _tasks: JoinSet<()>,
}

impl AutoRecovery {
    /// Starts the tasks on the current runtime, on behalf of the bookie `id`.
    pub async fn start(
        store: &Store,
        settings: &Settings,
        id: &str,
        counters: &Arc<Counters>,
    ) -> Result<AutoRecovery, Error> {
        marks::prepare(store).await?;
        let auditor = Auditor::new(store, settings, id, Arc::clone(counters));
        let worker = Worker::new(store, settings, id, Arc::clone(counters)).await?;
        let mut tasks = JoinSet::new();
        let changes = auditor.watch()?;
        tasks.spawn(auditor.run(changes));
        let changes = worker.watch()?;
        tasks.spawn(worker.run(changes));
        tasks.spawn(LedgerCheck::new(store, settings, Arc::clone(counters))?.run());
        Ok(AutoRecovery { _tasks: tasks })
    }
}
