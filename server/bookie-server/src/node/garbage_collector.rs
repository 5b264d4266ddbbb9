//! Deletes the local copies of ledgers that were deleted or have moved to other bookies.
//!
//! A listing only finds candidates. A ledger is deleted only after a read of its own key, and after
//! the store has then shown this disk's cookie and its latest generation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hulse_auto_recovery::bookies::Bookies;
use hulse_auto_recovery::ledger::{self, BATCH_LEDGERS, StoredLedger};
use hulse_auto_recovery::marks::{self, Locks, Mark};
use hulse_auto_recovery::{Error, Store};
use tokio::time::Instant;

use super::continuity::Witness;
use super::{NodeSettings, Status};
use crate::Handle;

/// The longest time between two collections of a read-only bookie, or after a failure.
const URGENT_PERIOD: Duration = Duration::from_secs(60);

/// A listing does not show that a ledger has moved, so all keys are read this many times within the
/// wait for over-replicated ledgers.
const SCANS_PER_WAIT: u32 = 4;

pub(super) struct GarbageCollector {
    store: Store,
    id: String,
    interval: Duration,
    over_replicated_wait: Duration,
    witness: Arc<Witness>,
    handle: Handle,
    status: Arc<Status>,
    locks: Locks,
    /// Since when each closed ledger has not named this bookie.
    unnamed_since: BTreeMap<i64, Instant>,
    /// When the keys of all local ledgers were last read.
    scanned_at: Option<Instant>,
}

impl GarbageCollector {
    pub(super) fn new(
        store: &Store,
        settings: &NodeSettings,
        witness: &Arc<Witness>,
        handle: &Handle,
        status: &Arc<Status>,
    ) -> GarbageCollector {
        GarbageCollector {
            store: store.clone(),
            id: settings.id.clone(),
            interval: settings.gc_interval,
            over_replicated_wait: settings.over_replicated_wait,
            witness: Arc::clone(witness),
            handle: handle.clone(),
            status: Arc::clone(status),
            locks: Locks::new(store, &settings.id),
            unnamed_since: BTreeMap::new(),
            scanned_at: None,
        }
    }

    pub(super) async fn run(mut self) {
        // The first collection is at once: a restart brings back recently deleted ledgers.
        let mut collected_at: Option<Instant> = None;
        loop {
            let is_due = collected_at.is_none_or(|at| at.elapsed() >= self.interval);
            // A read-only bookie may be waiting for space.
            if is_due || self.handle.read_only().borrow().is_some() {
                collected_at = Some(Instant::now());
                if let Err(error) = self.collect().await {
                    collected_at = None;
                    self.status.gc_failures.fetch_add(1, Ordering::Relaxed);
                    tracing::warn!("no garbage is collected: {error}");
                }
            }
            tokio::time::sleep(self.interval.min(URGENT_PERIOD)).await;
        }
    }

    async fn collect(&mut self) -> Result<(), Error> {
        // A ledger's key is written before its first entry, so it is there for all of these.
        let local = self.handle.ledgers();
        (self.unnamed_since).retain(|ledger, _| local.binary_search(ledger).is_ok());
        let period = self.over_replicated_wait / SCANS_PER_WAIT;
        if !period.is_zero() && self.scanned_at.is_none_or(|at| at.elapsed() >= period) {
            self.examine(&local).await?;
            self.scanned_at = Some(Instant::now());
            return Ok(());
        }
        let mut candidates = ledger::unlisted(&self.store, &local).await?;
        candidates.extend(self.unnamed_since.keys());
        candidates.sort_unstable();
        candidates.dedup();
        self.examine(&candidates).await
    }

    /// Reads the keys of these ledgers, and deletes those that this bookie need not keep.
    async fn examine(&mut self, ledgers: &[i64]) -> Result<(), Error> {
        for batch in ledgers.chunks(BATCH_LEDGERS) {
            let (mut deleted, mut moved) = (Vec::new(), Vec::new());
            let found = StoredLedger::read_all(&self.store, batch).await?;
            for (&ledger, stored) in batch.iter().zip(found) {
                match stored {
                    None => deleted.push(ledger),
                    Some(stored) if self.is_unnamed(&stored) => {
                        let since = self.unnamed_since.entry(ledger).or_insert(Instant::now());
                        let wait = self.over_replicated_wait;
                        moved
                            .extend((!wait.is_zero() && since.elapsed() >= wait).then_some(ledger));
                    }
                    Some(_) => _ = self.unnamed_since.remove(&ledger),
                }
            }
            self.delete(deleted).await?;
            if moved.is_empty() {
                continue;
            }
            let bookies = Bookies::read(&self.store).await?;
            for ledger in moved {
                if self.locks.acquire(ledger).await? {
                    let result = self.delete_moved(ledger, &bookies).await;
                    self.locks.release(ledger).await;
                    result?;
                }
            }
        }
        Ok(())
    }

    fn is_unnamed(&self, stored: &StoredLedger) -> bool {
        !stored.names(&self.id) && stored.is_closed()
    }

    /// Deletes a surplus copy, unless the ledger's own copies are in doubt or are being repaired.
    async fn delete_moved(&self, ledger: i64, bookies: &Bookies) -> Result<(), Error> {
        let store = &self.store;
        let Some(stored) = StoredLedger::read(store, ledger).await? else {
            return Ok(());
        };
        let is_sound = |id: &String| {
            !bookies.is_gone(id) && bookies.get(id).is_some_and(|it| !it.is_rebuilding)
        };
        let members = stored.members().unwrap_or_default();
        // A worker whose lock has expired may be copying to this bookie. The touch fails its change.
        if self.is_unnamed(&stored)
            && members.iter().all(is_sound)
            && Mark::read(store, ledger).await?.is_none()
            && stored.touch(store).await?
        {
            self.delete(vec![ledger]).await?;
            // This task's own lock may have expired too.
            let stored = StoredLedger::read(store, ledger).await?;
            if stored.is_some_and(|stored| stored.names(&self.id)) {
                marks::mark(store, ledger, std::slice::from_ref(&self.id)).await?;
            }
        }
        Ok(())
    }

    async fn delete(&self, ledgers: Vec<i64>) -> Result<(), Error> {
        if !ledgers.is_empty() {
            let ledgers = self.witness.confirm_deletion(ledgers, &self.handle).await?;
            let count = ledgers.len() as u64;
            tracing::debug!("deleting ledgers {ledgers:?}");
            self.handle.delete_ledgers(ledgers).await;
            (self.status.collected_ledgers).fetch_add(count, Ordering::Relaxed);
        }
        Ok(())
    }
}
