//! The entries that give a consumer no message: markers, and each chunk but the last.
//!
//! Those stored since the topic was loaded are known by position. For an older ledger the log has
//! only their number, until the index of chunked messages or a recount locates them.

use super::Count;
use hulse_cursor::{PositionSet, Run};
use hulse_model::Position;
use std::collections::BTreeMap;

/// The auxiliary entries of one topic.
#[derive(Debug, Default)]
pub(super) struct AuxiliaryEntries {
    located: PositionSet,
    /// By ledger.
    unlocated: BTreeMap<i64, Unlocated>,
}

/// Auxiliary entries that are somewhere in a range.
#[derive(Debug)]
struct Unlocated {
    count: u64,
    within: Run,
}

impl Unlocated {
    fn is_covered_by(&self, run: Run) -> bool {
        run.first <= self.within.first && run.last >= self.within.last
    }
}

impl AuxiliaryEntries {
    /// Notes that a whole ledger has this many.
    pub fn add_ledger(&mut self, within: Run, count: u64) {
        self.unlocated
            .insert(within.ledger, Unlocated { count, within });
    }

    pub fn insert(&mut self, position: Position) {
        if self.contains(position) {
            return;
        }
        self.located.insert_one(position);
        if let Some(unlocated) = self.unlocated.get_mut(&position.ledger) {
            unlocated.count -= 1;
            if unlocated.count == 0 {
                self.unlocated.remove(&position.ledger);
            }
        }
    }

    pub fn located(&self) -> &PositionSet {
        &self.located
    }

    pub fn contains(&self, position: Position) -> bool {
        self.located.contains(position)
    }

    /// Call when all auxiliary entries of `run` have been inserted.
    pub fn on_recounted(&mut self, run: Run) {
        let Some(Unlocated { within, .. }) = self.unlocated.get_mut(&run.ledger) else {
            return;
        };
        if (run.first..=run.last).contains(&within.first) {
            within.first = run.last + 1;
        }
        // Any that are still missing are unreadable.
        if within.first > within.last {
            self.unlocated.remove(&run.ledger);
        }
    }

    /// The entries to read in order to learn how many auxiliary ones `run` has.
    pub fn to_recount(&self, run: Run) -> Option<Run> {
        let unlocated = self.unlocated.get(&run.ledger)?;
        let overlaps = run.last >= unlocated.within.first;
        (overlaps && !unlocated.is_covered_by(run)).then_some(unlocated.within)
    }

    /// Corrects a count of `run` in which every entry has at least one message. Entries that may or
    /// may not be in `run` stay counted, so that an estimate never hides a backlog.
    pub fn subtract_from(&self, count: Count, run: Run) -> Count {
        let mut auxiliary = self.count_located(run);
        if let Some(unlocated) = self.unlocated.get(&run.ledger)
            && unlocated.is_covered_by(run)
        {
            auxiliary += unlocated.count;
        }
        let messages = count.messages.saturating_sub(auxiliary);
        if self.to_recount(run).is_some() {
            return Count::estimated(messages);
        }
        Count {
            messages,
            estimated: count.estimated.min(messages),
        }
    }

    fn count_located(&self, run: Run) -> u64 {
        let Some(entries) = self.located.ledgers().get(&run.ledger) else {
            return 0;
        };
        if run.first == 0 && entries.next_present(run.last + 1).is_none() {
            return entries.count();
        }
        let (mut count, mut from) = (0, run.first);
        while let Some(first) = entries.next_present(from)
            && first <= run.last
        {
            from = entries.next_absent(first).min(run.last + 1);
            count += from.abs_diff(first);
        }
        count
    }

    /// Forgets the ledgers before this one.
    pub fn remove_before(&mut self, ledger: i64) {
        self.located.remove_to(Position::new(ledger, -1));
        self.unlocated = self.unlocated.split_off(&ledger);
    }
}
