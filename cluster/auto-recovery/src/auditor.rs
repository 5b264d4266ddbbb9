//! The auditor: marks the ledgers that name a lost bookie, those whose entries are missing, and
//! those whose copies share a rack.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_metadata_store::Expect;
use hulse_model::paths::ledgers::{RACKS, writable_bookies};
use hulse_model::varint;
use tokio::time::Instant;

use crate::bookies::{Bookies, DECOMMISSIONING, State};
use crate::copy::Copier;
use crate::copy_count::mark_short_copies;
use crate::election::Entry;
use crate::ledger::Scan;
use crate::marks::{self, now_ms};
use crate::{Changes, Counters, Error, Settings, Store, placement, switches};

/// The longest time between two looks at the metadata store.
const IDLE_PERIOD: Duration = Duration::from_secs(60);

/// A bookie that returns is first counted after this time, and again once all writers are back with it.
const RETURN_LAG: Duration = Duration::from_secs(2);

/// When all ledgers were last checked: a protobuf message whose field 1 is the time in milliseconds.
const CHECK_TIME: &str = "checkallledgersctime";
const CHECK_TIME_TAG: u8 = 8;

/// What an auditor has seen since its election.
struct Term {
    /// No bookie counts as lost before this: the election may follow an outage of the store.
    settled_at: Instant,
    /// When all ledgers were last compared with the registrations.
    audited_at: Option<Instant>,
    known: BTreeSet<String>,
    /// The writable bookies, each with its process and its rack.
    writable: BTreeSet<(String, Option<String>, Option<String>)>,
    missing_since: BTreeMap<String, Instant>,
    /// The lost and the decommissioning bookies whose ledgers have been marked.
    handled: BTreeSet<String>,
    /// BookKeeper's shell requests an audit by writing the same delay again.
    delay: Option<(Duration, i64)>,
}

pub(crate) struct Auditor {
    store: Store,
    settings: Settings,
    id: String,
    counters: Arc<Counters>,
    queue: Vec<Entry>,
    term: Option<Term>,
}

impl Auditor {
    pub(crate) fn new(
        store: &Store,
        settings: &Settings,
        id: &str,
        counters: Arc<Counters>,
    ) -> Auditor {
        Auditor {
            store: store.clone(),
            settings: settings.clone(),
            id: id.to_owned(),
            counters,
            queue: Vec::new(),
            term: None,
        }
    }

    pub(crate) fn watch(&self) -> Result<Arc<Changes>, Error> {
        let store = &self.store;
        store.changes(&[
            self.settings.election.path(store),
            writable_bookies(store.root()),
            store.recovery_path(switches::DISABLE),
            store.recovery_path(switches::DELAY),
            restore_path(store.root()),
            store.recovery_path(DECOMMISSIONING),
            store.pulsar_path(RACKS),
        ])
    }

    pub(crate) async fn run(mut self, changes: Arc<Changes>) {
        loop {
            let wait = self.step().await.unwrap_or_else(|error| {
                tracing::warn!("the audit of the bookies has failed: {error}");
                // Its session may be lost, like those of the other bookies.
                self.term = None;
                self.settings.retry_delay
            });
            (self.counters.is_auditor).store(self.term.is_some(), Ordering::Relaxed);
            changes.wait(wait.min(IDLE_PERIOD)).await;
        }
    }

    /// Does what is due, and returns the time until more may be.
    pub(crate) async fn step(&mut self) -> Result<Duration, Error> {
        let (store, settings) = (&self.store, &self.settings);
        if !settings
            .election
            .take_part(store, &self.id, &mut self.queue)
            .await?
        {
            self.term = None;
            return Ok(IDLE_PERIOD);
        }
        if self.term.is_none() {
            tracing::info!("this bookie is the auditor");
            switches::set_delay(store, settings.lost_bookie_delay, Expect::Absent).await?;
        }
        let stored_delay = switches::delay(store).await?;
        let bookies = Bookies::read(store).await?;
        let now = Instant::now();
        let term = self.term.get_or_insert_with(|| Term {
            settled_at: now + settings.settling_time,
            audited_at: None,
            known: BTreeSet::new(),
            writable: BTreeSet::new(),
            missing_since: BTreeMap::new(),
            handled: BTreeSet::new(),
            delay: stored_delay,
        });
        term.observe(&bookies, now, settings.settling_time);
        if term.observe_writable(&bookies) {
            self.counters.is_auditor.store(true, Ordering::Relaxed);
            self.counters.bookie_returned.notify_one();
        }
        if !switches::may_run(store).await? {
            return Ok(IDLE_PERIOD);
        }
        let is_requested = matches!((term.delay, stored_delay), (Some(old), Some(new))
            if old.0 == new.0 && old.1 != new.1);
        term.delay = stored_delay;
        if now < term.settled_at && !is_requested {
            return Ok(term.settled_at - now);
        }
        let delay = stored_delay.map_or(settings.lost_bookie_delay, |(delay, _)| delay);
        let mut next = now + IDLE_PERIOD;
        let mut lost: BTreeSet<String> = term.known.clone();
        lost.retain(|id| bookies.is_gone(id));
        let mut awaited = BTreeSet::new();
        for (id, since) in &term.missing_since {
            let is_leaving = bookies.get(id).is_some_and(|it| it.is_decommissioning);
            if now < *since + delay && !is_requested && !is_leaving {
                next = next.min(*since + delay);
                awaited.extend(lost.take(id));
            }
        }
        let interval = settings.bookie_check_interval;
        let is_due = (term.audited_at).is_none_or(|at| !interval.is_zero() && now >= at + interval);
        if is_due || is_requested || !lost.is_subset(&term.handled) {
            mark_ledgers_of_lost_bookies(store, bookies, &awaited).await?;
            (term.audited_at, term.handled) = (Some(now), lost);
        }
        Ok(next - Instant::now())
    }
}

impl Term {
    /// Returns whether a bookie has become writable, has restarted or is in another rack. For a new auditor
    /// all have, because its predecessor may have been lost together with one.
    fn observe_writable(&mut self, bookies: &Bookies) -> bool {
        let earlier = std::mem::take(&mut self.writable);
        for (id, bookie) in bookies
            .iter()
            .filter(|(_, bookie)| bookie.state == State::Writable)
        {
            self.writable
                .insert((id.to_owned(), bookie.identity.clone(), bookie.rack.clone()));
        }
        !self.writable.is_subset(&earlier)
    }

    fn observe(&mut self, bookies: &Bookies, now: Instant, settling_time: Duration) {
        self.known
            .extend(bookies.iter().map(|(id, _)| id.to_owned()));
        self.handled.retain(|id| bookies.is_gone(id));
        let is_down = |id: &String| bookies.state(id) == State::Down;
        self.missing_since.retain(|id, _| is_down(id));
        let before = self.missing_since.len();
        for id in self.known.iter().filter(|id| is_down(id)) {
            self.missing_since.entry(id.clone()).or_insert(now);
        }
        // It is more likely that the metadata store has failed than half of the bookies.
        let unhandled = self
            .missing_since
            .keys()
            .filter(|id| !self.handled.contains(*id));
        let registered = self.known.len() - self.missing_since.len();
        if self.missing_since.len() > before && unhandled.count() >= registered {
            self.settled_at = now + settling_time;
        }
    }
}

/// Marks the ledgers that name a bookie which is gone and not among `awaited`.
async fn mark_ledgers_of_lost_bookies(
    store: &Store,
    mut bookies: Bookies,
    awaited: &BTreeSet<String>,
) -> Result<(), Error> {
    // A bookie that vanishes during the scan has its own delay.
    let mut spared = awaited.clone();
    let (mut scan, mut marked) = (Scan::new(store), BTreeMap::<String, u64>::new());
    while let Some(batch) = scan.next_batch().await? {
        let present = bookies.iter().filter(|(id, _)| !bookies.is_gone(id));
        spared.extend(present.map(|(id, _)| id.to_owned()));
        let (mut is_current, mut found) = (false, Vec::new());
        for stored in batch {
            let Some(mut lost) = stored.members() else {
                tracing::warn!(
                    "ledger {} is not audited: its metadata is unreadable",
                    stored.id
                );
                continue;
            };
            lost.retain(|id| !spared.contains(id));
            if !lost.is_empty() && !is_current {
                (bookies, is_current) = (Bookies::read(store).await?, true);
            }
            lost.retain(|id| bookies.is_gone(id));
            if !lost.is_empty() {
                for id in &lost {
                    *marked.entry(id.clone()).or_default() += 1;
                }
                found.push((stored.id, lost));
            }
        }
        marks::mark_all(store, &found).await?;
    }
    for (id, count) in marked {
        tracing::warn!("bookie {id} is gone; its {count} ledgers are marked as under-replicated");
    }
    Ok(())
}

/// The checks that need the bookies: that they have enough entries in the right racks, and, much less often,
/// that they return the first and the last entry of each replica.
pub(crate) struct LedgerCheck {
    store: Store,
    interval: Duration,
    count_interval: Duration,
    request_timeout: Duration,
    counters: Arc<Counters>,
    copier: Copier,
}

impl LedgerCheck {
    pub(crate) fn new(
        store: &Store,
        settings: &Settings,
        counters: Arc<Counters>,
    ) -> Result<LedgerCheck, Error> {
        Ok(LedgerCheck {
            store: store.clone(),
            interval: settings.ledger_check_interval,
            count_interval: settings.count_interval,
            request_timeout: settings.request_timeout,
            copier: Copier::new(store, settings, Arc::clone(&counters))?,
            counters,
        })
    }

    pub(crate) async fn run(mut self) {
        let is_periodic = !self.interval.is_zero();
        let mut pause = self.count_interval.min(IDLE_PERIOD);
        if is_periodic {
            pause = pause.min(self.interval);
        }
        let (mut counted_at, mut has_returned) = (Instant::now(), false);
        loop {
            let returned = self.counters.bookie_returned.notified();
            has_returned |= tokio::time::timeout(pause, returned).await.is_ok();
            let check = async {
                if !self.counters.is_auditor.load(Ordering::Relaxed) {
                    return Ok(());
                }
                let is_due =
                    has_returned || is_periodic && counted_at.elapsed() >= self.count_interval;
                if is_due && switches::may_run(&self.store).await? {
                    let connections = &mut self.copier.connections;
                    if has_returned {
                        let lag = RETURN_LAG.min(self.request_timeout);
                        mark_short_copies(&self.store, connections, lag).await?;
                    }
                    mark_short_copies(&self.store, connections, self.request_timeout).await?;
                    placement::mark_misplaced(&self.store).await?;
                    (counted_at, has_returned) = (Instant::now(), false);
                }
                if is_periodic {
                    self.check_if_due().await?;
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = check.await {
                tracing::warn!("the check of all ledgers has failed: {error}");
            }
            self.copier.close_connections();
        }
    }

    pub(crate) async fn check_if_due(&mut self) -> Result<(), Error> {
        let (store, path) = (&self.store, self.store.recovery_path(CHECK_TIME));
        let checked_ms = store.get(&path).await?.and_then(|(value, _)| {
            let mut bytes = value.strip_prefix(&[CHECK_TIME_TAG])?.iter().copied();
            varint::decode(|| bytes.next())
        });
        // A time from a clock that was ahead must not postpone the check until then.
        let age = Duration::from_millis(now_ms().abs_diff(checked_ms.unwrap_or(0)));
        if age < self.interval || !switches::may_run(store).await? {
            return Ok(());
        }
        let mut scan = Scan::new(store);
        while let Some(batch) = scan.next_batch().await? {
            let bookies = Bookies::read(store).await?;
            for ledger in batch.iter().filter_map(|stored| stored.decode().ok()) {
                for replica in ledger.replicas() {
                    let bookie = ledger.bookie(replica);
                    if let Some(last) = ledger.last_entry(replica.fragment)
                        && !bookies.is_gone(bookie)
                        && !(self.copier.has_ends(&bookies, &ledger, replica, last)).await
                    {
                        tracing::warn!("{bookie} does not return entries of ledger {}", ledger.id);
                        marks::mark(store, ledger.id, &[bookie.to_owned()]).await?;
                    }
                }
            }
        }
        let value = [CHECK_TIME_TAG].into_iter().chain(varint::encode(now_ms()));
        let value = value.collect();
        store.write(&path, value, Expect::Anything).await?;
        Ok(())
    }
}
