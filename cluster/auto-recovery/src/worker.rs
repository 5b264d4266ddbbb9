//! The replication worker: repairs the marked ledgers, a group at a time.

use hulse_model::Backoff;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_model::paths::ledgers::writable_bookies;
use tokio::time::Instant;

use crate::bookies::Bookies;
use crate::lane::{Attempt, Lane};
use crate::ledger::BATCH_LEDGERS;
use crate::marks;
use crate::repair::{LANES, Repairer};
use crate::{Changes, Counters, Error, Settings, Store, switches};

/// The longest wait before a failed repair is tried again, and between two rounds.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(300);

pub(crate) struct Worker {
    store: Store,
    settings: Settings,
    counters: Arc<Counters>,
    lanes: Vec<Lane>,
    /// When each open ledger's grace period began.
    open_since: BTreeMap<i64, Instant>,
    /// The time of each ledger's next attempt, and its failures.
    retries: BTreeMap<i64, (Instant, u32)>,
    bookies: Arc<Bookies>,
}

impl Worker {
    pub(crate) async fn new(
        store: &Store,
        settings: &Settings,
        owner: &str,
        counters: Arc<Counters>,
    ) -> Result<Worker, Error> {
        let repairer = Repairer::new(store, settings, Arc::clone(&counters)).await?;
        let lane = |repairer| Lane::new(store, settings, owner, &counters, repairer);
        Ok(Worker {
            store: store.clone(),
            settings: settings.clone(),
            lanes: repairer.split().into_iter().map(lane).collect(),
            counters,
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
            for lane in &mut self.lanes {
                lane.repairer().copier.close_connections();
            }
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
        let bookies = self.lanes[0].repairer().read_bookies().await?;
        if bookies != self.bookies {
            self.bookies = bookies;
            self.retries.clear();
        }
        // In the same order, the workers would compete for every lock.
        let random = RandomState::new();
        marked.sort_by_cached_key(|ledger| random.hash_one(ledger));
        let now = Instant::now();
        marked.retain(|ledger| self.retries.get(ledger).is_none_or(|(due, _)| *due <= now));
        for batch in marked.chunks(BATCH_LEDGERS) {
            // Other workers have repaired some since the listing.
            let remaining = marks::among(&self.store, batch).await?;
            for ledger in batch.iter().filter(|it| !remaining.contains(it)) {
                self.retries.remove(ledger);
            }
            for group in remaining.chunks(LANES) {
                if !switches::may_run(&self.store).await? {
                    return Ok(BACKOFF_MAX);
                }
                for (ledger, result) in group.iter().zip(self.attempt_all(group).await) {
                    self.schedule(*ledger, result);
                }
            }
        }
        let next = self.retries.values().map(|(due, _)| *due).min();
        Ok(next.map_or(BACKOFF_MAX, |due| due - Instant::now()))
    }

    /// Sets the time of a ledger's next attempt, if it needs one.
    fn schedule(&mut self, ledger: i64, result: Result<Attempt, Error>) {
        let mut failures = self.retries.remove(&ledger).map_or(0, |(_, it)| it);
        let wait = match result {
            Ok(Attempt::Done) => return,
            Ok(Attempt::Later(wait)) => wait,
            Err(error) => {
                self.counters.failures.fetch_add(1, Ordering::Relaxed);
                tracing::warn!("ledger {ledger} stays under-replicated for now: {error}");
                Backoff::new(self.settings.retry_delay, BACKOFF_MAX).fail(&mut failures)
            }
        };
        (self.retries).insert(ledger, (Instant::now() + wait, failures));
    }

    /// Repairs at most [`LANES`] marked ledgers at the same time, and removes their marks.
    pub(crate) async fn attempt_all(&mut self, ledgers: &[i64]) -> Vec<Result<Attempt, Error>> {
        assert!(ledgers.len() <= LANES, "Invariant: each ledger has a lane");
        let mut open_since = Vec::from_iter(ledgers.iter().map(|it| self.open_since.remove(it)));
        let mut attempts = Vec::new();
        for ((lane, ledger), since) in self.lanes.iter_mut().zip(ledgers).zip(&mut open_since) {
            attempts.push(lane.attempt(*ledger, since));
        }
        let results = join_all(attempts).await;
        for (ledger, since) in ledgers.iter().zip(open_since) {
            self.open_since.extend(since.map(|since| (*ledger, since)));
        }
        results
    }
}
