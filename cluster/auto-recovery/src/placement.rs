//! Finds the ledgers whose copies could be on more racks.
//!
//! While a rack is down, writers and repairs use the others, because a copy in the same rack is better
//! than none. Those copies move once the rack is back.

use std::collections::BTreeSet;

use crate::bookies::Bookies;
use crate::ledger::{Ledger, Replica, Scan};
use crate::{Error, PlacementPolicy, Store, marks};

/// A replica that shares its rack, and the bookies that would spread the copies better, best first.
pub(crate) struct Improvement {
    pub(crate) replica: Replica,
    pub(crate) targets: Vec<String>,
}

/// Whether the bookies have racks, and any brokers care.
pub(crate) async fn uses_racks(store: &Store, bookies: &Bookies) -> Result<bool, Error> {
    if bookies.iter().all(|(_, bookie)| bookie.rack.is_none()) {
        return Ok(false);
    }
    let policies = PlacementPolicy::read_all(store).await?;
    Ok(policies.iter().any(|policy| policy.is_rack_aware))
}

/// An ensemble with a bookie that is gone is left to that bookie's replacement.
pub(crate) fn improvement(bookies: &Bookies, ledger: &Ledger) -> Option<Improvement> {
    let affinity = ledger.affinity();
    let rank = |id: &str| affinity.rank(&bookies.get(id)?.groups);
    for replica in ledger.replicas() {
        let ensemble = ledger.ensemble(replica.fragment);
        let present = spread(bookies, ledger, ensemble);
        let is_perfect = present == ensemble.len() * ledger.quorum().write as usize;
        if is_perfect || ensemble.iter().any(|member| bookies.is_gone(member)) {
            continue;
        }
        let member_rank = rank(ledger.bookie(replica));
        let mut targets = bookies.replacements(ensemble, replica.position, &affinity);
        targets.retain(|target| {
            let mut changed = ensemble.to_vec();
            changed[replica.position].clone_from(target);
            bookies.rack(target).is_some()
                && (member_rank.is_none() || rank(target) <= member_rank)
                && spread(bookies, ledger, &changed) > present
        });
        if !targets.is_empty() {
            return Some(Improvement { replica, targets });
        }
    }
    None
}

/// The sum of the racks of each write set. Bookies without a rack count as one rack.
fn spread(bookies: &Bookies, ledger: &Ledger, ensemble: &[String]) -> usize {
    let racks = |members: Vec<&str>| {
        BTreeSet::from_iter(members.into_iter().map(|id| bookies.rack(id))).len()
    };
    ledger.write_sets(ensemble).map(racks).sum()
}

/// Marks the ledgers that have an [`improvement`]. As in BookKeeper, such a mark names no bookie.
pub(crate) async fn mark_misplaced(store: &Store) -> Result<(), Error> {
    let bookies = Bookies::read(store).await?;
    if !uses_racks(store, &bookies).await? {
        return Ok(());
    }
    let (mut scan, mut count) = (Scan::new(store), 0);
    while let Some(batch) = scan.next_batch().await? {
        let mut misplaced = Vec::new();
        for ledger in batch.iter().filter_map(|stored| stored.decode().ok()) {
            if improvement(&bookies, &ledger).is_some() {
                misplaced.push(ledger.id);
            }
        }
        // Marking a ledger again would make a running repair start over.
        let marked = marks::among(store, &misplaced).await?;
        misplaced.retain(|ledger| !marked.contains(ledger));
        count += misplaced.len();
        let new_marks = Vec::from_iter(misplaced.into_iter().map(|ledger| (ledger, Vec::new())));
        marks::mark_all(store, &new_marks).await?;
    }
    if count > 0 {
        tracing::warn!("{count} ledgers have copies that share a rack, and are marked for repair");
    }
    Ok(())
}
