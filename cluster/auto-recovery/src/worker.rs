//! The replication worker: repairs the marked ledgers, one at a time.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_model::paths::ledgers::writable_bookies;
use tokio::time::Instant;

use crate::bookies::Bookies;
use crate::ledger::StoredLedger;
use crate::marks::{self, Locks, Mark};
use crate::repair::{Outcome, Repairer};
use crate::{Changes, Counters, Error, Settings, Store, switches};

/// The longest wait before a failed repair is tried again, and between two rounds.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(300);

/// The result of an attempt that met no error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// The ledger has no mark now.
    Done,
    /// It is locked, was marked again, or its writer still has time to replace a bookie.
    Later(Duration),
}

pub(crate) struct Worker {
    store: Store,
    settings: Settings,
    counters: Arc<Counters>,
    repairer: Repairer,
    locks: Locks,
    /// When each open ledger's grace period began.
    open_since: BTreeMap<i64, Instant>,
    /// The time of each ledger's next attempt, and its backoff.
    retries: BTreeMap<i64, (Instant, Duration)>,
    bookies: Arc<Bookies>,
}

impl Worker {
    pub(crate) async fn new(
        store: &Store,
        settings: &Settings,
        owner: &str,
        counters: Arc<Counters>,
    ) -> Result<Worker, Error> {
        Ok(Worker {
            store: store.clone(),
            settings: settings.clone(),
            repairer: Repairer::new(store, settings, Arc::clone(&counters)).await?,
            counters,
            locks: Locks::new(store, owner),
            open_since: BTreeMap::new(),
            retries: BTreeMap::new(),
            bookies: Arc::default(),
        })
    }

    pub(crate) fn watch(&self) -> Result<Arc<Changes>, Error> {
        self.store.watch(&[
            self.store.recovery_path("ledgers"),
            self.store.recovery_path(switches::DISABLE),
            restore_path(self.store.root()),
            writable_bookies(self.store.root()),
        ])
    }

    pub(crate) async fn run(mut self, changes: Arc<Changes>) {
        loop {
            let wait = self.round().await.unwrap_or_else(|error| {
                tracing::warn!("cannot list the under-replicated ledgers: {error}");
                Duration::ZERO
            });
            self.repairer.copier.close_connections();
            // Every mark is a change, and must not cause a listing of its own.
            let pause = self.settings.retry_delay;
            tokio::time::sleep(pause).await;
            changes.wait(wait.saturating_sub(pause)).await;
        }
    }

    /// Tries the ledgers that are due, and returns the time until the next one is.
    async fn round(&mut self) -> Result<Duration, Error> {
        let mut marked = marks::list(&self.store).await?;
        (self.counters.under_replicated).store(marked.len() as u64, Ordering::Relaxed);
        let is_marked = |ledger: &i64| marked.binary_search(ledger).is_ok();
        self.open_since.retain(|ledger, _| is_marked(ledger));
        self.retries.retain(|ledger, _| is_marked(ledger));
        if marked.is_empty() {
            return Ok(BACKOFF_MAX);
        }
        let bookies = self.repairer.read_bookies().await?;
        if bookies != self.bookies {
            self.bookies = bookies;
            self.retries.clear();
        }
        // In the same order, the workers would compete for every lock.
        let random = RandomState::new();
        marked.sort_by_cached_key(|ledger| random.hash_one(ledger));
        for ledger in marked {
            let (due, mut backoff) = self.retries.get(&ledger).copied().unzip();
            if due.is_some_and(|due| due > Instant::now()) {
                continue;
            }
            if !switches::may_run(&self.store).await? {
                return Ok(BACKOFF_MAX);
            }
            let wait = match self.attempt(ledger).await {
                Ok(Attempt::Done) => {
                    self.retries.remove(&ledger);
                    continue;
                }
                Ok(Attempt::Later(wait)) => wait,
                Err(error) => {
                    self.counters.failures.fetch_add(1, Ordering::Relaxed);
                    let doubled = backoff.unwrap_or_default() * 2;
                    let wait =
                        *backoff.insert(doubled.clamp(self.settings.retry_delay, BACKOFF_MAX));
                    tracing::warn!("ledger {ledger} stays under-replicated for now: {error}");
                    wait
                }
            };
            let retry = (Instant::now() + wait, backoff.unwrap_or_default());
            self.retries.insert(ledger, retry);
        }
        let next = self.retries.values().map(|(due, _)| *due).min();
        Ok(next.map_or(BACKOFF_MAX, |due| due - Instant::now()))
    }

    /// Repairs a marked ledger under its lock, and removes the mark.
    pub(crate) async fn attempt(&mut self, ledger: i64) -> Result<Attempt, Error> {
        if !self.locks.acquire(ledger).await? {
            return Ok(Attempt::Later(self.settings.retry_delay));
        }
        let result = self.attempt_locked(ledger).await;
        self.locks.release(ledger).await;
        result
    }

    async fn attempt_locked(&mut self, ledger: i64) -> Result<Attempt, Error> {
        let Some(mark) = Mark::read(&self.store, ledger).await? else {
            return Ok(Attempt::Done);
        };
        // The mark may be newer than the list of bookies, which would then miss its cause.
        let known = self.repairer.bookies().await?;
        if !mark.bookies.iter().all(|bookie| known.is_gone(bookie)) {
            self.repairer.read_bookies().await?;
        }
        while let Some(stored) = StoredLedger::read(&self.store, ledger).await? {
            let repair = self.repairer.repair(stored.decode()?, &mark.bookies);
            if repair.await? == Outcome::Complete {
                break;
            }
            let since = self.open_since.entry(ledger).or_insert_with(Instant::now);
            let rest = (self.settings.open_ledger_grace_period).saturating_sub(since.elapsed());
            if !rest.is_zero() {
                return Ok(Attempt::Later(rest));
            }
            tracing::info!("closing ledger {ledger}, whose writer has not replaced a lost bookie");
            self.repairer.close(ledger).await?;
        }
        self.open_since.remove(&ledger);
        if !mark.remove(&self.store, ledger).await? {
            return Ok(Attempt::Later(Duration::ZERO));
        }
        (self.counters.repaired_ledgers).fetch_add(1, Ordering::Relaxed);
        Ok(Attempt::Done)
    }
}
