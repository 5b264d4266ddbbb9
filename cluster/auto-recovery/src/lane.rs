//! Repairs one marked ledger at a time, under its lock.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use crate::ledger::StoredLedger;
use crate::marks::{Locks, Mark};
use crate::repair::{Outcome, Repairer};
use crate::{Counters, Error, Settings, Store};

/// The result of an attempt that met no error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// The ledger has no mark now.
    Done,
    /// It is locked, was marked again, or its writer still has time to replace a bookie.
    Later(Duration),
}

pub(crate) struct Lane {
    store: Store,
    settings: Settings,
    counters: Arc<Counters>,
    repairer: Repairer,
    locks: Locks,
}

impl Lane {
    pub(crate) fn new(
        store: &Store,
        settings: &Settings,
        owner: &str,
        counters: &Arc<Counters>,
        repairer: Repairer,
    ) -> Lane {
        Lane {
            store: store.clone(),
            settings: settings.clone(),
            counters: Arc::clone(counters),
            repairer,
            locks: Locks::new(store, owner),
        }
    }

    pub(crate) fn repairer(&mut self) -> &mut Repairer {
        &mut self.repairer
    }

    /// Repairs a marked ledger and removes the mark. `open_since` is when the ledger's grace period
    /// began, if it has.
    pub(crate) async fn attempt(
        &mut self,
        ledger: i64,
        open_since: &mut Option<Instant>,
    ) -> Result<Attempt, Error> {
        if !self.locks.acquire(ledger).await? {
            return Ok(Attempt::Later(self.settings.retry_delay));
        }
        let result = self.attempt_locked(ledger, open_since).await;
        self.locks.release(ledger).await;
        result
    }

    async fn attempt_locked(
        &mut self,
        ledger: i64,
        open_since: &mut Option<Instant>,
    ) -> Result<Attempt, Error> {
        let Some(mark) = Mark::read(&self.store, ledger).await? else {
            return Ok(Attempt::Done);
        };
        // The mark may be newer than the list of bookies, which would then miss its cause.
        let known = self.repairer.bookies().get().await?;
        for bookie in mark.bookies.iter().filter(|it| !known.is_gone(it)) {
            self.repairer.bookies().doubt(bookie);
        }
        while let Some(stored) = StoredLedger::read(&self.store, ledger).await? {
            let repair = self.repairer.repair(stored.decode()?, &mark.bookies);
            if repair.await? == Outcome::Complete {
                break;
            }
            let since = open_since.get_or_insert_with(Instant::now);
            let rest = (self.settings.open_ledger_grace_period).saturating_sub(since.elapsed());
            if !rest.is_zero() {
                return Ok(Attempt::Later(rest));
            }
            tracing::info!(
                "closing ledger {ledger}, whose writer has not replaced a lost or misplaced bookie"
            );
            self.repairer.close(ledger).await?;
        }
        *open_since = None;
        if !mark.remove(&self.store, ledger).await? {
            return Ok(Attempt::Later(Duration::ZERO));
        }
        (self.counters.repaired_ledgers).fetch_add(1, Ordering::Relaxed);
        Ok(Attempt::Done)
    }
}
