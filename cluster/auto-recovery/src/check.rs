//! `hulse cluster check`: reads every copy of every entry, and can repair what is missing.
//!
//! The cluster goes on meanwhile, so a ledger that seems damaged is read again with its latest
//! metadata before it is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hulse_bookkeeper_wire::recovery_keys::RESTORE_PENDING;

use crate::bookies::Bookies;
use crate::closer::Closer;
use crate::copy::{Copier, Extent};
use crate::inventory::{Held, Inventory};
use crate::lane::Attempt;
use crate::ledger::{self, Ledger, StoredLedger};
use crate::repair::LANES;
use crate::worker::Worker;
use crate::{Error, Settings, Store, marks, restore};

/// How much has been checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The ledgers that are done.
    pub ledgers: usize,
    /// All ledgers.
    pub total: usize,
    /// The entries.
    pub entries: u64,
    /// The bytes of their intact copies.
    pub bytes: u64,
}

/// A ledger that lacks copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Damage {
    /// The ledger id.
    pub ledger: i64,
    /// What Pulsar uses it for.
    pub label: String,
    /// For each bookie, the number of entries that it has not returned, and the first reason.
    pub bookies: BTreeMap<String, (u64, String)>,
    /// The entries that no bookie has returned.
    pub unreadable_entries: u64,
    /// Why the ledger could not be checked or repaired.
    pub error: Option<String>,
}

impl Damage {
    fn is_empty(&self) -> bool {
        self.bookies.is_empty() && self.error.is_none()
    }
}

/// The result of a check.
#[derive(Debug, Default)]
pub struct Report {
    /// What was read.
    pub progress: Progress,
    /// The ledgers in the metadata store, in ascending order.
    pub ledgers: Vec<i64>,
    /// The damage that remains.
    pub damaged: Vec<Damage>,
    /// The damage that was repaired.
    pub repaired: Vec<Damage>,
    /// Ledgers that bookies have but the metadata store does not. Garbage collection deletes them.
    pub orphans: Vec<Held>,
    /// The bookies that were not searched for those.
    pub unlisted_bookies: Vec<String>,
}

/// Checks all ledgers, at the rate limit of `settings`.
///
/// # Errors
/// The metadata store has failed, or a repair is asked for while a restore is not accepted.
pub async fn run(
    store: &Store,
    settings: &Settings,
    repairs: bool,
    on_progress: &mut (dyn FnMut(Progress) + Send),
) -> Result<Report, Error> {
    if repairs && restore::evidence(store).await?.is_some() {
        return Err(Error::Failed(RESTORE_PENDING.to_owned()));
    }
    let mut checker = Checker {
        store,
        copier: Copier::new(store, settings, Arc::default())?,
        bookies: Bookies::read(store).await?,
        progress: Progress::default(),
        on_progress,
    };
    // A ledger's key is written before its first entry, so the keys are listed afterwards.
    let inventory = Inventory::read(&mut checker.copier.connections, &checker.bookies).await;
    if !inventory.failures.is_empty() && inventory.failures.len() == checker.bookies.iter().count()
    {
        let failures = inventory.failures.join("; ");
        return Err(Error::Failed(format!("no bookie answers ({failures})")));
    }
    let ledgers = ledger::ids(store).await?;
    checker.progress.total = ledgers.len();
    let mut damaged = Vec::new();
    for &ledger in &ledgers {
        damaged.extend(checker.check(ledger).await?);
        checker.progress.ledgers += 1;
        (checker.on_progress)(checker.progress);
    }
    let orphans = inventory
        .ids()
        .filter(|id| ledgers.binary_search(id).is_err());
    let mut report = Report {
        progress: checker.progress,
        orphans: orphans.map(|id| inventory.summary(id)).collect(),
        unlisted_bookies: inventory.unlisted,
        ledgers,
        ..Report::default()
    };
    if !repairs {
        return Ok(Report { damaged, ..report });
    }
    // These entries have been counted.
    let mut ignore = |_| {};
    let mut checker = Checker {
        on_progress: &mut ignore,
        ..checker
    };
    let mut errors = BTreeMap::new();
    for damage in &mut damaged {
        match finish_recovery(store, settings, damage.ledger).await {
            Ok(false) => {}
            // Only now is it known which entries the bookies should have.
            Ok(true) => {
                if let Some(closed) = checker.check(damage.ledger).await? {
                    *damage = closed;
                }
            }
            Err(error) => _ = errors.insert(damage.ledger, error.to_string()),
        }
    }
    errors.extend(repair(store, settings, &damaged).await?);
    (checker.copier, checker.bookies) = (
        Copier::new(store, settings, Arc::default())?,
        Bookies::read(store).await?,
    );
    for damage in damaged {
        match checker.check(damage.ledger).await? {
            None => report.repaired.push(damage),
            Some(rest) => report.damaged.push(Damage {
                error: errors.remove(&rest.ledger).or(rest.error),
                ..rest
            }),
        }
    }
    Ok(report)
}

/// Closes a ledger whose recovery has begun, with any entries that no bookie can read. Until then its topic cannot
/// open. Returns whether it was such a ledger.
async fn finish_recovery(store: &Store, settings: &Settings, id: i64) -> Result<bool, Error> {
    let Some(stored) = StoredLedger::read(store, id).await? else {
        return Ok(false);
    };
    let ledger = stored.decode()?;
    if ledger.is_open() || ledger.is_closed() {
        return Ok(false);
    }
    let settings = Settings {
        keeps_unreadable_entries: true,
        ..settings.clone()
    };
    Closer::start(store, &settings).await?.close(id).await?;
    Ok(true)
}

/// Works as one more replication worker. Returns why ledgers were not repaired.
async fn repair(
    store: &Store,
    settings: &Settings,
    damaged: &[Damage],
) -> Result<BTreeMap<i64, String>, Error> {
    marks::prepare(store).await?;
    let mut worker = Worker::new(store, settings, "check", Arc::default()).await?;
    let (mut remaining, mut errors) = (Vec::new(), BTreeMap::new());
    for damage in damaged.iter().filter(|it| !it.bookies.is_empty()) {
        let bookies: Vec<String> = damage.bookies.keys().cloned().collect();
        marks::mark(store, damage.ledger, &bookies).await?;
        remaining.push(damage.ledger);
    }
    loop {
        for group in std::mem::take(&mut remaining).chunks(LANES) {
            for (&ledger, result) in group.iter().zip(worker.attempt_all(group).await) {
                match result {
                    Ok(Attempt::Done) => {}
                    Ok(Attempt::Later(_)) => remaining.push(ledger),
                    Err(error) => _ = errors.insert(ledger, error.to_string()),
                }
            }
        }
        if remaining.is_empty() {
            return Ok(errors);
        }
        tokio::time::sleep(settings.retry_delay).await;
    }
}

struct Checker<'a> {
    store: &'a Store,
    copier: Copier,
    bookies: Bookies,
    progress: Progress,
    on_progress: &'a mut (dyn FnMut(Progress) + Send),
}

impl Checker<'_> {
    async fn check(&mut self, id: i64) -> Result<Option<Damage>, Error> {
        // The second reading of an open ledger ends with the first, so lagging bookies catch up.
        let mut open_end = None;
        let before = self.progress;
        for is_last in [false, true] {
            let Some(stored) = StoredLedger::read(self.store, id).await? else {
                break;
            };
            let mut damage = Damage {
                ledger: id,
                label: stored.label(),
                ..Damage::default()
            };
            self.progress = before;
            match stored.decode() {
                Ok(ledger) => self.read(&ledger, &mut open_end, &mut damage).await,
                Err(error) => damage.error = Some(error.to_string()),
            }
            if damage.is_empty() || is_last {
                return Ok(Some(damage).filter(|it| !it.is_empty()));
            }
            self.bookies = Bookies::read(self.store).await?;
        }
        Ok(None)
    }

    async fn read(&mut self, ledger: &Ledger, open_end: &mut Option<Extent>, damage: &mut Damage) {
        for fragment in ledger.fragments() {
            let extent = match (ledger.last_entry(fragment), *open_end) {
                (Some(last), _) => Some(Extent::closed(last)),
                (None, Some(earlier)) => Some(earlier),
                (None, None) => {
                    let found = (self.copier).open_extent(&self.bookies, ledger, fragment, None);
                    *open_end = found.await;
                    *open_end
                }
            };
            match extent {
                Some(extent) => self.read_fragment(ledger, fragment, extent, damage).await,
                None => damage.error = Some("no bookie tells where the open ledger ends".into()),
            }
        }
    }

    async fn read_fragment(
        &mut self,
        ledger: &Ledger,
        fragment: usize,
        extent: Extent,
        damage: &mut Damage,
    ) {
        let (mut remaining, mut pace) = (
            ledger.first_entry(fragment)..=extent.last,
            self.copier.begin_series(),
        );
        loop {
            let batch: Vec<i64> = remaining.by_ref().take(pace.batch_size).collect();
            if batch.is_empty() {
                return;
            }
            let (mut sizes, mut intact, mut bad) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
            for (position, bookie) in ledger.ensemble(fragment).iter().enumerate() {
                let stored = batch
                    .iter()
                    .filter(|entry| ledger.stores(position, **entry));
                let entries: Vec<i64> = stored.copied().collect();
                let copies = self
                    .copier
                    .read_or_skip(&self.bookies, bookie, ledger, &entries);
                for (&entry, copy) in entries.iter().zip(copies.await) {
                    match copy {
                        Ok(stored) => {
                            sizes.push(stored.len());
                            intact.insert(entry);
                        }
                        Err(fault) if entry > extent.confirmed && fault.is_absent() => {}
                        Err(fault) => {
                            let known = damage.bookies.entry(bookie.clone());
                            known.or_insert((0, fault.reason)).0 += 1;
                            bad.insert(entry);
                        }
                    }
                }
            }
            damage.unreadable_entries += bad.difference(&intact).count() as u64;
            self.progress.entries += batch.len() as u64;
            self.progress.bytes += sizes.iter().sum::<usize>() as u64;
            (self.on_progress)(self.progress);
            self.copier.end_batch(&mut pace, &sizes).await;
        }
    }
}
