//! Finds the copies that a bookie has missed while an ack quorum went on without it.
//!
//! Hulse's bookies say how many entries they have of each ledger, so this reads only the entries that one has
//! beyond the end of a ledger, or outside its own part in it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hulse_bookkeeper_wire::Request;

use crate::bookies::Bookies;
use crate::connections::Connections;
use crate::inventory::Inventory;
use crate::ledger::Scan;
use crate::{Error, Settings, Store, marks};

/// How long [`find_quickly`] waits for a bookie's answer, and for an add that is under way.
const QUICK_TIMEOUT: Duration = Duration::from_secs(2);
const QUICK_LAG: Duration = Duration::from_millis(500);

const READS_PER_BATCH: usize = 16;

/// A bookie with so many more entries than it should have is not searched for them. It then has a whole fragment
/// that auto-recovery has moved.
const SURPLUS_MAX: u64 = 10_000;

/// By ledger, the bookies that have fewer of its entries than they should.
pub type ShortCopies = BTreeMap<i64, Vec<String>>;

/// Counts for a report, in which a slow bookie may appear for a moment.
pub async fn find_quickly(store: &Store, settings: &Settings) -> Result<ShortCopies, Error> {
    let settings = Settings {
        request_timeout: QUICK_TIMEOUT,
        ..settings.clone()
    };
    find(store, &mut Connections::new(store, &settings)?, QUICK_LAG).await
}

/// Marks the ledgers of which a bookie has fewer entries than it should. `lag` is how long an add may take.
pub(crate) async fn mark_short_copies(
    store: &Store,
    connections: &mut Connections,
    lag: Duration,
) -> Result<(), Error> {
    let short = Vec::from_iter(find(store, connections, lag).await?);
    if !short.is_empty() {
        tracing::warn!(
            "copies of {} ledgers lack entries, and are marked as under-replicated",
            short.len()
        );
    }
    marks::mark_all(store, &short).await
}

async fn find(
    store: &Store,
    connections: &mut Connections,
    lag: Duration,
) -> Result<ShortCopies, Error> {
    let earlier = Inventory::read(connections, &Bookies::read(store).await?).await;
    tokio::time::sleep(lag).await;
    let bookies = Bookies::read(store).await?;
    let (inventory, mut short) = (
        Inventory::read(connections, &bookies).await,
        ShortCopies::new(),
    );
    let has_counted = |bookie: &str| {
        let mut others = inventory.silent.iter().chain(&inventory.unlisted);
        others.all(|it| it != bookie) && bookies.get(bookie).is_some_and(|it| !it.is_rebuilding)
    };
    let mut scan = Scan::new(store);
    while let Some(batch) = scan.next_batch().await? {
        for ledger in batch.iter().filter_map(|stored| stored.decode().ok()) {
            // A bookie must have what another had earlier, and all before its own last entry.
            let (copies, earlier) = (
                inventory.copies(ledger.id),
                earlier.summary(ledger.id).entries - 1,
            );
            let last_entry = |bookie: &str| {
                let own = copies.iter().find(|(id, _)| id == bookie);
                own.map(|(_, held)| held.last_entry)
            };
            let due = |bookie: &str| last_entry(bookie).unwrap_or(-1).max(earlier);
            // Entries from fragments in which it was replaced can make up a bookie's count.
            let counts = ledger.entry_counts(due);
            let up_to_own = ledger.entry_counts(|bookie| last_entry(bookie).unwrap_or(-1));
            for (bookie, count) in counts.into_iter().filter(|(bookie, _)| has_counted(bookie)) {
                let mut held = inventory.entries(ledger.id, bookie);
                // They can also hide a gap, as can those that were never confirmed.
                let own_last = last_entry(bookie).unwrap_or(-1);
                let mut extra = ledger.entries_without(bookie, own_last);
                extra.push(ledger.entries_after_end(own_last));
                for entries in extra {
                    if (count..count + SURPLUS_MAX).contains(&held) {
                        let found = count_held(connections, &bookies, bookie, ledger.id, entries);
                        held = held.saturating_sub(found.await);
                    }
                }
                if held.min(up_to_own[bookie]) < count {
                    short.entry(ledger.id).or_default().push(bookie.to_owned());
                }
            }
        }
    }
    Ok(short)
}

/// How many of the first of these entries a bookie has, until a whole batch of them is absent. It is 0 if the
/// bookie does not answer.
async fn count_held(
    connections: &mut Connections,
    bookies: &Bookies,
    bookie: &str,
    ledger: i64,
    entries: Range<i64>,
) -> u64 {
    let mut held = 0;
    for first in entries.clone().step_by(READS_PER_BATCH) {
        let batch = Vec::from_iter((first..entries.end).take(READS_PER_BATCH));
        let read = |entry: &i64| Request::Read {
            ledger,
            entry: *entry,
            fence: None,
            high_priority: false,
        };
        let requests = Vec::from_iter(batch.iter().map(read));
        let Ok(results) = connections.exchange(bookies, bookie, &requests).await else {
            return 0;
        };
        let found = results.iter().filter(|result| result.is_ok()).count();
        if found == 0 {
            break;
        }
        held += found as u64;
    }
    held
}
