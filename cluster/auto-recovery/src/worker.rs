//! The replication worker: repairs the marked ledgers, a group at a time.
//!
//! Every bookie has one. It polls the marks, because a watch would send each mark to each bookie, and
//! lists them less often the more workers there are.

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
use crate::team::Team;
use crate::{Changes, Counters, Error, Settings, Store, switches};

/// The longest wait before a failed repair is tried again, and between two rounds.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(300);

/// Without marks, the time between two looks for them, in units of the retry delay.
const IDLE_DELAYS: u32 = 3;

/// While the marks stay the same, so many of them postpone the next listing by one more pause.
const MARKS_PER_PAUSE: usize = 100;

pub(crate) struct Worker {
    id: String,
    store: Store,
    settings: Settings,
    counters: Arc<Counters>,
    lanes: Vec<Lane>,
    /// When each open ledger's grace period began.
    open_since: BTreeMap<i64, Instant>,
    /// The time of each ledger's next attempt, and its failures.
    retries: BTreeMap<i64, (Instant, u32)>,
    bookies: Arc<Bookies>,
    team: Team,
    /// The ledgers of the last listing, and since when each has been listed.
    listed: BTreeMap<i64, Instant>,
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
            id: owner.to_owned(),
            store: store.clone(),
            settings: settings.clone(),
            lanes: repairer.split().into_iter().map(lane).collect(),
            counters,
            open_since: BTreeMap::new(),
            retries: BTreeMap::new(),
            bookies: Arc::default(),
            team: Team::of(owner, &Bookies::default(), settings.team_size),
            listed: BTreeMap::new(),
        })
    }

    pub(crate) fn watch(&self) -> Result<Arc<Changes>, Error> {
        self.store.changes(&[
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
            if self.listed.is_empty() {
                tokio::time::sleep(self.settings.retry_delay * IDLE_DELAYS).await;
            } else {
                tokio::time::sleep(self.pause()).await;
                changes.wait(wait.saturating_sub(self.pause())).await;
            }
        }
    }

    /// The least time between two listings of marks.
    fn pause(&self) -> Duration {
        self.settings.retry_delay * self.team.count()
    }

    /// Tries the ledgers that are due, and returns the time until the next round.
    pub(crate) async fn round(&mut self) -> Result<Duration, Error> {
        let mut marked = marks::directories(&self.store).await?;
        (self.counters.under_replicated).store(marked.len() as u64, Ordering::Relaxed);
        let pauses = match self.listed.keys().eq(&marked) {
            true => marked.len() / MARKS_PER_PAUSE,
            false => 0,
        };
        let (now, wait) = (
            Instant::now(),
            BACKOFF_MAX.min(self.pause() * pauses as u32),
        );
        let since = |ledger: &i64| (*ledger, self.listed.get(ledger).copied().unwrap_or(now));
        self.listed = marked.iter().map(since).collect();
        let is_marked = |ledger: &i64| self.listed.contains_key(ledger);
        self.open_since.retain(|ledger, _| is_marked(ledger));
        self.retries.retain(|ledger, _| is_marked(ledger));
        if marked.is_empty() {
            return Ok(wait);
        }
        let bookies = self.lanes[0].repairer().bookies().get().await?;
        if bookies != self.bookies {
            self.team = Team::of(&self.id, &bookies, self.settings.team_size);
            self.bookies = bookies;
            self.retries.clear();
        }
        marked.retain(|it| self.team.has(*it) || now >= self.listed[it] + self.settings.help_delay);
        // In the same order, the workers would compete for every lock.
        let random = RandomState::new();
        marked.sort_by_cached_key(|ledger| random.hash_one(ledger));
        marked.retain(|ledger| self.retries.get(ledger).is_none_or(|(due, _)| *due <= now));
        for batch in marked.chunks(BATCH_LEDGERS) {
            // Other workers have repaired some since the listing.
            let remaining = marks::among(&self.store, batch).await?;
            for ledger in batch.iter().filter(|it| !remaining.contains(it)) {
                self.retries.remove(ledger);
                (self.counters.under_replicated).fetch_sub(1, Ordering::Relaxed);
            }
            for group in remaining.chunks(LANES) {
                if !switches::may_run(&self.store).await? {
                    return Ok(wait);
                }
                for (ledger, result) in group.iter().zip(self.attempt_all(group).await) {
                    self.schedule(*ledger, result);
                }
            }
        }
        let next = self.retries.values().map(|(due, _)| *due).min();
        Ok(next.map_or(wait, |due| wait.min(due - Instant::now())))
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
