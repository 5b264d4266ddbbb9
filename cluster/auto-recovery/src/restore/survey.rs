//! Compares restored metadata with what the bookies have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::bookies::Bookies;
use crate::copy::{Copier, Pace};
use crate::inventory::Inventory;
use crate::ledger::{self, BATCH_LEDGERS, Ledger, StoredLedger};
use crate::repair::Repairer;
use crate::{Error, Settings, Store};

/// How a ledger differs from the restored metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It was created after the backup, so no topic lists its entries.
    Newer,
    /// It was deleted after the backup, so the bookies no longer have all its entries.
    Deleted,
    /// It was created after the restore, with an id that an older ledger has on a bookie.
    Reused,
    /// It went on on other bookies after the backup, and now ends earlier.
    Shortened,
    /// It was open, and all bookies that could tell where it ended were restored or rebuilt.
    EndUnknown,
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

/// What a restore has lost.
#[derive(Debug, Default)]
pub struct Survey {
    /// By ledger id.
    pub lost: Vec<Lost>,
    /// Why bookies have not answered.
    pub failures: Vec<String>,
    /// The bookies that cannot list their ledgers, whose newer ones are therefore not reported.
    pub unlisted_bookies: Vec<String>,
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
        unusable.map(|it| it.ledger).collect()
    }
}

/// Surveys all ledgers. `may_close` is asked, given why bookies have not answered, whether open
/// ledgers may be closed, which needs a suspended cluster. Otherwise their losses are not found.
///
/// # Errors
/// The metadata store has failed, or `may_close` has.
pub async fn survey(
    store: &Store,
    settings: &Settings,
    may_close: impl AsyncFnOnce(&[String]) -> Result<bool, Error>,
) -> Result<Survey, Error> {
    let settings = &Settings {
        accepts_restore: true,
        bytes_per_second: 0,
        ..settings.clone()
    };
    let mut repairer = Repairer::new(store, settings, Arc::default()).await?;
    let bookies = &Bookies::read(store).await?;
    let inventory = Inventory::read(&mut repairer.copier.connections, bookies).await;
    let closes = may_close(&inventory.failures).await?;
    let (listed, mut lost) = (ledger::ids(store).await?, Vec::new());
    let (mut newest_intact, mut incomplete) = (-1, Vec::new());
    for batch in listed.chunks(BATCH_LEDGERS) {
        let (mut open, mut reused) = (BTreeMap::new(), BTreeSet::new());
        for stored in StoredLedger::read_all(store, batch).await?.iter().flatten() {
            let mut copies = inventory.copies(stored.id).iter();
            if copies.any(|(_, held)| held.fingerprint.conflicts_with(stored.fingerprint())) {
                reused.insert(stored.id);
            } else if let Ok(ledger) = stored.decode()
                && !ledger.is_closed()
                && closes
            {
                let last = ledger.ensemble(ledger.fragments().end - 1);
                let is_rebuilding =
                    |id: &String| bookies.get(id).is_some_and(|it| it.is_rebuilding);
                open.insert(stored.id, last.iter().all(is_rebuilding));
            }
        }
        let failures = repairer
            .close_all(&Vec::from_iter(open.keys().copied()))
            .await?;
        let mut failures = BTreeMap::from_iter(failures);
        for stored in StoredLedger::read_all(store, batch).await?.iter().flatten() {
            let (id, held) = (stored.id, inventory.summary(stored.id));
            let closed = stored
                .decode()
                .ok()
                .and_then(|it| Some((it.end()? + 1, it)));
            let mut report = |label, loss, entries| {
                lost.push(Lost {
                    ledger: id,
                    label,
                    loss,
                    entries,
                });
            };
            if reused.contains(&id) {
                report(held.label, Loss::Newer, Some(held.entries));
                report(stored.label(), Loss::Reused, None);
                continue;
            }
            newest_intact = id;
            let (loss, entries) = match (failures.remove(&id), closed) {
                (Some(reason), _) => (Loss::StillOpen(reason), None),
                (None, Some((entries, ledger))) => {
                    let copier = &mut repairer.copier;
                    let is_complete = seems_complete(copier, bookies, &inventory, &ledger).await;
                    let is_deleted =
                        !is_complete && is_deleted(copier, bookies, &inventory, &ledger).await;
                    if !is_complete && !is_deleted {
                        incomplete.push((id, stored.members().unwrap_or_default()));
                    }
                    if is_deleted {
                        (Loss::Deleted, Some(entries))
                    } else if open.contains_key(&id) && held.entries > entries {
                        (Loss::Shortened, Some(held.entries - entries))
                    } else if open.get(&id) == Some(&true) {
                        (Loss::EndUnknown, None)
                    } else {
                        continue;
                    }
                }
                (None, None) => continue,
            };
            report(stored.label(), loss, entries);
        }
    }
    // Unlisted ledgers with lower ids were deleted before the backup.
    let newer = inventory
        .ids()
        .filter(|id| *id > newest_intact && listed.binary_search(id).is_err());
    let newer = newer.map(|id| inventory.summary(id));
    lost.extend(newer.filter(|held| held.entries > 0).map(|held| Lost {
        ledger: held.id,
        label: held.label,
        loss: Loss::Newer,
        entries: Some(held.entries),
    }));
    lost.sort_by_key(|it| it.ledger);
    let highest = inventory.ids().next_back().max(listed.last().copied());
    Ok(Survey {
        lost,
        incomplete,
        highest_ledger: highest.unwrap_or(0),
        failures: inventory.failures,
        unlisted_bookies: inventory.unlisted,
    })
}

/// Whether a closed ledger has an entry that its bookies, and all others with the ledger, are certain
/// not to have. Only garbage collection causes that.
async fn is_deleted(
    copier: &mut Copier,
    bookies: &Bookies,
    inventory: &Inventory,
    ledger: &Ledger,
) -> bool {
    let holders = inventory.copies(ledger.id).iter().map(|(bookie, _)| bookie);
    let holders: Vec<&String> = holders.chain(&inventory.unlisted).collect();
    for fragment in ledger.fragments() {
        let sources = BTreeSet::from_iter(ledger.ensemble(fragment).iter().chain(holders.clone()));
        let last = ledger.last_entry(fragment).unwrap_or(-1);
        let (mut remaining, mut pace) = (ledger.first_entry(fragment)..=last, Pace::new());
        while !remaining.is_empty() {
            let mut denied: Vec<i64> = remaining.by_ref().take(pace.batch_size).collect();
            let mut sizes = Vec::new();
            for bookie in &sources {
                let copies = copier.read_or_skip(bookies, bookie, ledger, &denied).await;
                sizes.extend(copies.iter().flatten().map(|stored| stored.len()));
                let mut copies = copies.iter();
                denied.retain(|_| matches!(copies.next(), Some(Err(it)) if it.is_denied()));
            }
            if !denied.is_empty() {
                return true;
            }
            copier.end_batch(&mut pace, &sizes).await;
        }
    }
    false
}

/// Whether each bookie has as many entries as it should, or else its first and last ones. One that
/// is down cannot deny any.
async fn seems_complete(
    copier: &mut Copier,
    bookies: &Bookies,
    inventory: &Inventory,
    ledger: &Ledger,
) -> bool {
    let mut expected = BTreeMap::<&str, u64>::new();
    for replica in ledger.replicas() {
        let bookie = ledger.bookie(replica);
        let last = ledger.last_entry(replica.fragment).unwrap_or(-1);
        if !inventory.unlisted.iter().any(|it| it == bookie) {
            *expected.entry(bookie).or_default() += ledger.entries(replica, last).count() as u64;
        } else if !copier.has_ends(bookies, ledger, replica, last).await {
            return false;
        }
    }
    expected.into_iter().all(|(bookie, count)| {
        let held = inventory
            .copies(ledger.id)
            .iter()
            .find(|(id, _)| id == bookie);
        bookies.get(bookie).is_none_or(|it| it.address.is_none())
            || held.map_or(0, |(_, held)| held.entries) >= count
    })
}
