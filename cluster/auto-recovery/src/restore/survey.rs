//! Compares restored metadata with what the bookies have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;

use super::Notes;
use super::copies::Quorums;
use super::search::{Gap, Search};
use crate::bookies::Bookies;
use crate::copy::Copier;
use crate::inventory::Inventory;
use crate::ledger::{self, BATCH_LEDGERS, End, Ledger, StoredLedger};
use crate::repair::Repairer;
use crate::{Error, Settings, Store, marks};

/// How a ledger differs from the restored metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It was created after the backup, so no topic lists its entries.
    Newer,
    /// It was deleted after the backup, so the bookies no longer have all its entries.
    Deleted,
    /// It was created after the restore, with an id that an older ledger has on a bookie.
    Reused,
    /// It ends earlier, before an entry that no bookie has.
    Shortened,
    /// It was open, and the bookies that could tell where it ended are restored, rebuilt or down.
    EndUnknown,
    /// A later ledger names it, but it is neither in the backup nor on a bookie that answers.
    Missing,
    /// It cannot be closed, for this reason. Its topic tries that again.
    StillOpen(String),
}

/// A ledger that the restore affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    /// The ledger id.
    pub ledger: i64,
    /// What Pulsar used it for, if that is known.
    pub label: String,
    /// What has happened to it.
    pub loss: Loss,
    /// The entries that are lost, if their number is known.
    pub entries: Option<i64>,
}

/// A ledger that is newer than the backup, and that can be put back into the metadata store.
#[derive(Debug)]
pub struct Salvage {
    /// What Pulsar used it for.
    pub label: String,
    /// The body of its last entry.
    pub body: Bytes,
    /// The body of its first entry, if it is a cursor's. That has the subscription's settings.
    pub first_body: Option<Bytes>,
    /// Where it ends.
    pub end: End,
    /// It cannot be one that was deleted before the backup. Another may yet be newer, because a ledger gets its
    /// id before its metadata.
    pub is_current: bool,
    ledger: Ledger,
}

impl Salvage {
    /// When it was created, by its broker's clock, in milliseconds since 1970. It is 0 if that is unknown.
    #[must_use]
    pub fn created_ms(&self) -> u64 {
        self.ledger.created_ms()
    }

    /// Gives it metadata, unless it has some. Auto-recovery then completes the copies.
    pub async fn keep(&self, store: &Store) -> Result<(), Error> {
        self.ledger.create(store, self.end).await?;
        marks::mark(store, self.ledger.id, self.ledger.ensemble(0)).await
    }
}

/// What a restore has lost.
#[derive(Debug, Default)]
pub struct Survey {
    /// By ledger id.
    pub lost: Vec<Lost>,
    /// Where the ledgers end that have, or may have, lost their last entries.
    pub ends: BTreeMap<i64, End>,
    /// The newer ledgers that were asked for.
    pub salvage: BTreeMap<i64, Salvage>,
    /// The ledgers without an entry. One that was open, and has been deleted, looks like this.
    pub empty: BTreeSet<i64>,
    /// Why bookies have not answered.
    pub failures: Vec<String>,
    /// The bookies that cannot list their ledgers, whose newer ones are therefore not reported.
    pub unlisted_bookies: Vec<String>,
    /// Bookies that do not answer may be the only ones with some newer entries.
    pub may_lack_newer: bool,
    pub(super) highest_ledger: i64,
    /// The ledgers whose bookies lack entries that others have, with those bookies.
    pub(super) incomplete: Vec<(i64, Vec<String>)>,
}

impl Survey {
    /// The ledgers in the metadata that cannot be read.
    #[must_use]
    pub fn unusable(&self) -> BTreeSet<i64> {
        let lost = self.lost.iter();
        let unusable = lost.filter(|it| matches!(it.loss, Loss::Deleted | Loss::Reused));
        let emptied = self.ends.iter().filter(|(_, end)| end.entries == 0);
        (unusable.map(|it| it.ledger))
            .chain(emptied.map(|(ledger, _)| *ledger))
            .collect()
    }

    fn report(&mut self, ledger: i64, label: String, loss: Loss, entries: Option<i64>) {
        self.lost.push(Lost {
            ledger,
            label,
            loss,
            entries,
        });
    }

    /// Offers a ledger for keeping, unless it is empty or lacks entries before its end. One that was open is
    /// closed where its entries end, so it is offered although later ones may be lost.
    async fn add_salvage(
        &mut self,
        search: &mut Search<'_>,
        ledger: Ledger,
        label: String,
        is_current: bool,
    ) {
        let found = search.last_entry(&ledger).await;
        let found_end = self.ends.get(&ledger.id).map(|end| end.entries);
        let has_lost_entries =
            found_end.is_some() && found_end != ledger.closed_end().map(|end| end.entries);
        if !has_lost_entries && let Some((end, body)) = found {
            let mut first_body = None;
            if label.contains(", cursor ") {
                first_body = search.entry(&ledger, 0).await.map(|(_, body)| body);
            }
            let salvage = Salvage {
                first_body,
                label,
                body,
                end,
                is_current,
                ledger,
            };
            self.salvage.insert(salvage.ledger.id, salvage);
        }
    }

    /// Compares a closed ledger with the bookies. `was_open` tells whether its end was certain.
    async fn compare(
        &mut self,
        search: &mut Search<'_>,
        stored: &StoredLedger,
        was_open: Option<bool>,
    ) {
        let closed = stored
            .decode()
            .ok()
            .and_then(|it| Some((it.closed_end()?, it)));
        let Some((mut end, ledger)) = closed else {
            return;
        };
        let (id, mut expected) = (stored.id, end.entries);
        if was_open.is_some() {
            expected = expected.max(search.inventory.summary(id).entries);
        }
        if !search.seems_complete(&ledger).await {
            match search.gap(&ledger).await {
                Some(gap) if gap.is_denied && gap.end.entries == 0 => {
                    return self.report(id, stored.label(), Loss::Deleted, Some(expected));
                }
                Some(gap) => end = gap.end,
                None => {}
            }
            if end.entries > 0 {
                (self.incomplete).push((id, stored.members().unwrap_or_default()));
            }
        }
        self.empty.extend((end.entries == 0).then_some(id));
        let (loss, entries) = match expected - end.entries {
            0 if was_open == Some(false) => (Loss::EndUnknown, None),
            0 => return,
            count => (Loss::Shortened, Some(count)),
        };
        self.ends.insert(id, end);
        self.report(id, stored.label(), loss, entries);
    }
}

/// Surveys all ledgers. It closes the open ones, which needs a suspended cluster. A dry run does not, and
/// misses most of their losses. `gives_up` is asked, given why bookies have not answered, whether they are lost.
/// `is_wanted` chooses the ledgers to salvage, given the id, the label, and whether the ledger cannot
/// be one that was deleted before the backup.
///
/// # Errors
/// The metadata store, a bookie or `gives_up` has failed.
pub async fn survey(
    store: &Store,
    settings: &Settings,
    is_dry_run: bool,
    is_wanted: impl Fn(i64, &str, bool) -> bool,
    gives_up: impl FnOnce(&[String]) -> Result<bool, Error>,
) -> Result<Survey, Error> {
    let settings = &Settings {
        accepts_restore: true,
        bytes_per_second: 0,
        ..settings.clone()
    };
    let repairer = Repairer::new(store, settings, Arc::default()).await?;
    let copier = &mut Copier::new(store, settings, Arc::default())?;
    let bookies = &Bookies::read(store).await?;
    let inventory = &Inventory::read(&mut copier.connections, bookies).await;
    let is_final = gives_up(&inventory.failures)? && !inventory.silent.is_empty();
    let search = &mut Search {
        copier,
        bookies,
        inventory,
        is_final,
        failure: None,
    };
    let (listed, mut survey) = (ledger::ids(store).await?, Survey::default());
    // A broker that has run through the restore may have created ledgers with ids from before it.
    let next_id = super::take_ledger_id(store).await?;
    let (mut newest_intact, mut template) = (-1, None);
    let mut notes = Notes::read(store, "open").await?;
    let were_open = notes.ledgers();
    let mut quorums = Quorums::read(store).await?;
    let is_all_known = inventory.unlisted.is_empty() && (is_final || inventory.silent.is_empty());
    for batch in listed.chunks(BATCH_LEDGERS) {
        let (mut open, mut reused, mut unmoved) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
        let found = StoredLedger::read_all(store, batch).await?;
        let unclosed = found.iter().flatten().filter(|it| !it.is_closed());
        let unclosed = Vec::from_iter(unclosed.map(|it| json!({"id": it.id})));
        notes.add(store, unclosed, is_dry_run).await?;
        for stored in found.iter().flatten() {
            let (id, mut copies) = (stored.id, inventory.copies(stored.id).iter());
            if copies.any(|(_, held)| held.fingerprint.conflicts_with(stored.fingerprint())) {
                let held = inventory.summary(id);
                survey.report(id, held.label, Loss::Newer, Some(held.entries));
                survey.report(id, stored.label(), Loss::Reused, None);
                reused.insert(id);
                continue;
            }
            if id < next_id {
                newest_intact = id;
            }
            let Ok(ledger) = stored.decode() else {
                continue;
            };
            // An earlier restore may have given one a full copy on each bookie of a larger ensemble.
            let quorum = ledger.quorum();
            if quorum.ack < quorum.ensemble || !ledger.is_closed() {
                quorums.add(&stored.label(), quorum);
            }
            let ledger = template.insert(ledger);
            if ledger.is_closed() && !were_open.contains(&id) {
                continue;
            } else if !ledger.is_closed() && is_dry_run {
                let is_empty = is_all_known && inventory.copies(id).is_empty();
                survey.empty.extend(is_empty.then_some(id));
                continue;
            }
            let mut is_certain = search.has_reliable_end(ledger);
            // Recovery would ask only the bookies that the metadata names, and wait for lost ones.
            let needs_search = search.has_moved(ledger) || search.has_lost_end(ledger);
            if ledger.is_closed() {
                // An earlier attempt has closed it.
                is_certain &= inventory.silent.is_empty() || !needs_search;
            } else if !needs_search {
                unmoved.push(id);
            } else {
                search.fence(ledger).await;
                if let Some(gap) = search.gap(ledger).await {
                    search.check()?;
                    is_certain &= gap.is_absent;
                    close_at_gap(store, ledger, &gap).await?;
                }
            }
            open.insert(id, is_certain);
        }
        let mut failures = BTreeMap::new();
        for (id, reason) in repairer.close_all(&unmoved).await {
            if !close_without_recovery(store, search, id).await? {
                failures.insert(id, reason);
            }
        }
        for stored in StoredLedger::read_all(store, batch).await?.iter().flatten() {
            let id = stored.id;
            if let Some(reason) = failures.remove(&id) {
                survey.report(id, stored.label(), Loss::StillOpen(reason), None);
            } else if !reused.contains(&id) {
                survey.compare(search, stored, open.get(&id).copied()).await;
                // A topic creates its next ledger before it lists it, so the backup can have only its metadata.
                let is_unlabelled = inventory.summary(id).label.is_empty();
                if open.contains_key(&id) && is_unlabelled && is_wanted(id, &stored.label(), true) {
                    let (ledger, label) = (stored.decode()?, stored.label());
                    survey.add_salvage(search, ledger, label, true).await;
                }
            }
        }
    }
    let newest_of_backup = note_newest(store, newest_intact, is_dry_run).await?;
    let unusable = survey.unusable();
    for held in inventory
        .ids()
        .filter(|id| !unusable.contains(id))
        .map(|id| inventory.summary(id))
    {
        let is_listed = listed.binary_search(&held.id).is_ok();
        // Unlisted ledgers with lower ids were deleted before the backup, or were being created during it.
        let is_newer = !is_listed && held.id > newest_of_backup;
        // A bookie that has only fenced it has no fingerprint.
        let fingerprints = || inventory.copies(held.id).iter().map(|it| it.1.fingerprint);
        let created = fingerprints()
            .max_by_key(|it| it.0)
            .filter(|own| fingerprints().all(|it| !it.conflicts_with(*own)));
        let is_current = is_listed || is_newer;
        if let Some(created) = created.filter(|_| is_wanted(held.id, &held.label, is_current)) {
            let ledger = match StoredLedger::read(store, held.id).await? {
                Some(stored) => stored.decode()?,
                None => {
                    let ensemble = quorums.ensemble_for(&held, bookies);
                    Ledger::sibling(template.as_ref(), &held, ensemble, created)?
                }
            };
            if !is_dry_run && !is_listed {
                search.fence(&ledger).await;
            }
            survey
                .add_salvage(search, ledger, held.label.clone(), is_current)
                .await;
        }
        if is_newer && held.entries > 0 {
            survey.report(held.id, held.label, Loss::Newer, Some(held.entries));
        }
    }
    search.check()?;
    survey.lost.sort_by_key(|it| it.ledger);
    let highest = inventory.ids().next_back().max(listed.last().copied());
    Ok(Survey {
        may_lack_newer: inventory.silent.len() >= quorums.lowest_ack_quorum(),
        highest_ledger: highest.unwrap_or(0),
        failures: inventory.failures.clone(),
        unlisted_bookies: inventory.unlisted.clone(),
        ..survey
    })
}

/// The newest ledger that the first attempt has found in the metadata. An interrupted acceptance has added
/// newer ones, and those in between would look as if they had been deleted before the backup.
async fn note_newest(store: &Store, newest: i64, is_dry_run: bool) -> Result<i64, Error> {
    let mut notes = Notes::read(store, "newest").await?;
    if let Some(noted) = notes.ledgers().first() {
        return Ok(*noted);
    }
    notes
        .add(store, [json!({"id": newest})], is_dry_run)
        .await?;
    Ok(newest)
}

/// Closes a ledger whose recovery has failed, as it does if too few bookies are left to copy the last
/// entries. Only a closed ledger is checked for lost entries. Returns false if it must stay open.
async fn close_without_recovery(
    store: &Store,
    search: &mut Search<'_>,
    id: i64,
) -> Result<bool, Error> {
    let Some(stored) = StoredLedger::read(store, id).await? else {
        return Ok(true);
    };
    if stored.is_closed() {
        return Ok(true);
    }
    let mut ledger = stored.decode()?;
    if !search.fence(&ledger).await {
        return Ok(false);
    }
    let Some(gap) = search.gap(&ledger).await.filter(|gap| gap.is_lost) else {
        return Ok(false);
    };
    search.check()?;
    close_at_gap(store, &mut ledger, &gap).await?;
    Ok(true)
}

/// The earlier fragments stay, so that the comparison reports the entries that they have lost.
async fn close_at_gap(store: &Store, ledger: &mut Ledger, gap: &Gap) -> Result<(), Error> {
    let last_first = ledger.first_entry(ledger.fragments().end - 1);
    let entries = gap.end.entries.max(last_first);
    ledger.close_at(store, End { entries, ..gap.end }).await
}
