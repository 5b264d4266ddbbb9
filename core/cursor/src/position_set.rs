//! A set of positions grouped by ledger, used for individually acknowledged entries.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, btree_map};

use hulse_model::Position;

use crate::entry_set::EntrySet;

/// Entries `first..=last` of one ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Run {
    /// The ledger id.
    pub ledger: i64,
    /// The first entry id of the run.
    pub first: i64,
    /// The last entry id of the run, inclusive.
    pub last: i64,
}

/// A set of entry positions across ledgers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PositionSet {
    /// Contains no empty sets.
    ledgers: BTreeMap<i64, EntrySet>,
    count: u64,
}

impl PositionSet {
    /// The number of entries in the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ledgers.is_empty()
    }

    /// Whether the set contains the position.
    #[must_use]
    pub fn contains(&self, position: Position) -> bool {
        self.ledgers
            .get(&position.ledger)
            .is_some_and(|set| set.contains(position.entry))
    }

    /// The lowest entry id at or after `from`, in the same ledger, that is not in the set.
    #[must_use]
    pub fn next_absent(&self, from: Position) -> i64 {
        self.ledgers
            .get(&from.ledger)
            .map_or(from.entry, |set| set.next_absent(from.entry))
    }

    /// The lowest entry id at or after `from`, in the same ledger, that is in the set.
    #[must_use]
    pub fn next_present(&self, from: Position) -> Option<i64> {
        self.ledgers.get(&from.ledger)?.next_present(from.entry)
    }

    /// Inserts a run and returns the number of new entries.
    pub fn insert(&mut self, run: Run) -> u64 {
        let added = self
            .ledgers
            .entry(run.ledger)
            .or_default()
            .insert(run.first, run.last);
        self.count = self.count.saturating_add(added);
        added
    }

    /// Inserts one position.
    pub fn insert_one(&mut self, Position { ledger, entry }: Position) {
        self.insert(Run {
            ledger,
            first: entry,
            last: entry,
        });
    }

    /// Adds the entries of a set.
    pub fn union(&mut self, ledger: i64, set: EntrySet) {
        match self.ledgers.entry(ledger) {
            btree_map::Entry::Occupied(known) => {
                let known = known.into_mut();
                for (first, last) in set.runs() {
                    self.count = self.count.saturating_add(known.insert(first, last));
                }
            }
            btree_map::Entry::Vacant(vacant) if !set.is_empty() => {
                self.count = self.count.saturating_add(set.count());
                vacant.insert(set);
            }
            btree_map::Entry::Vacant(_) => {}
        }
    }

    pub(crate) fn merge_ledger(&mut self, ledger: i64, other: &EntrySet) {
        let set = self.ledgers.entry(ledger).or_default();
        let before = set.count();
        set.merge(other);
        self.count = self.count.saturating_add(set.count() - before);
    }

    /// Removes all entries at or before `up_to` and returns their number.
    pub fn remove_to(&mut self, up_to: Position) -> u64 {
        let mut removed = 0;
        while let Some(mut first) = self.ledgers.first_entry() {
            if *first.key() > up_to.ledger {
                break;
            }
            if *first.key() == up_to.ledger {
                removed += first.get_mut().remove_to(up_to.entry);
                if !first.get().is_empty() {
                    break;
                }
            } else {
                removed += first.get().count();
            }
            first.remove();
        }
        self.count = self.count.saturating_sub(removed);
        removed
    }

    /// The sets, by ledger.
    #[must_use]
    pub fn ledgers(&self) -> &BTreeMap<i64, EntrySet> {
        &self.ledgers
    }

    /// All runs in order. Runs of one ledger neither overlap nor touch.
    pub fn runs(&self) -> impl Iterator<Item = Run> + '_ {
        self.ledgers.iter().flat_map(|(ledger, set)| {
            set.runs().map(|(first, last)| Run {
                ledger: *ledger,
                first,
                last,
            })
        })
    }

    /// Removes entries that do not exist according to `last_of` (ledger id to last entry id) and
    /// returns their number.
    pub fn retain_existing(&mut self, last_of: impl Fn(i64) -> Option<i64>) -> u64 {
        let before = self.count;
        self.ledgers.retain(|ledger, set| {
            if let Some(last) = last_of(*ledger) {
                set.remove_from(last.saturating_add(1));
            } else {
                *set = EntrySet::default();
            }
            !set.is_empty()
        });
        self.count = self
            .ledgers
            .values()
            .fold(0, |sum, set| sum.saturating_add(set.count()));
        before - self.count
    }
}
