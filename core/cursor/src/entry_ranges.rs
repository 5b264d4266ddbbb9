//! The existing entries of a topic. Only the last entry id of each ledger is kept, so cost does not
//! grow with the number of entries.

use std::collections::VecDeque;

use hulse_model::Position;

/// A ledger that holds the entries 0..=`last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LedgerRange {
    ledger: i64,
    last: i64,
    /// Prefix sum of the entries in earlier ledgers, including trimmed ones. Only differences are
    /// meaningful.
    entries_before: u64,
}

impl LedgerRange {
    fn entries(&self) -> u64 {
        self.last.unsigned_abs() + 1
    }
}

/// The existing entries of a topic, in position order. Empty ledgers are omitted.
///
/// Every lookup is at most logarithmic in the number of ledgers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryRanges {
    ledgers: VecDeque<LedgerRange>,
    /// The last entry ever seen, even if trimmed. No later position has existed.
    end: Option<Position>,
}

impl EntryRanges {
    /// Builds the ranges from `(ledger id, last entry id)` pairs in any order, as listed by
    /// `LogReply::Opened`. Empty ledgers (negative last entry id) are ignored.
    #[must_use]
    pub fn new(mut ledgers: Vec<(i64, i64)>) -> EntryRanges {
        ledgers.sort_unstable();
        let mut ranges = EntryRanges::default();
        for (ledger, last) in ledgers {
            if last >= 0 {
                ranges.on_stored(Position::new(ledger, last));
            }
        }
        ranges
    }

    /// Records a stored entry, and implicitly all earlier entries of its ledger. Entries must be
    /// reported in order: a new ledger seals the previous one. Reporting an entry twice has no
    /// effect.
    ///
    /// # Panics
    /// If a new entry belongs to a ledger before the last one.
    pub fn on_stored(&mut self, position: Position) {
        if self.end.is_some_and(|end| position <= end) {
            // Invariant: the log completes appends in order, so an older position was already
            // reported.
            assert!(
                self.contains(position) || self.first().is_none_or(|first| position < first),
                "entry {position} was stored in a ledger that was sealed before it"
            );
            return;
        }
        let before = self
            .ledgers
            .back()
            .map_or(0, |range| range.entries_before + range.entries());
        match self.ledgers.back_mut() {
            Some(range) if range.ledger == position.ledger => range.last = position.entry,
            _ => self.ledgers.push_back(LedgerRange {
                ledger: position.ledger,
                last: position.entry,
                entries_before: before,
            }),
        }
        self.end = Some(position);
    }

    /// Removes all ledgers before the ledger of `first`.
    pub fn on_trimmed(&mut self, first: Position) {
        while self
            .ledgers
            .front()
            .is_some_and(|range| range.ledger < first.ledger)
        {
            self.ledgers.pop_front();
        }
    }

    /// Prefetches the newest ledger's range into the CPU cache; see [`hulse_collections::prefetch()`].
    pub fn prefetch(&self) {
        self.ledgers
            .back()
            .into_iter()
            .for_each(hulse_collections::prefetch);
    }

    /// The first entry.
    #[must_use]
    pub fn first(&self) -> Option<Position> {
        self.ledgers
            .front()
            .map(|range| Position::new(range.ledger, 0))
    }

    /// The last entry.
    #[must_use]
    pub fn last(&self) -> Option<Position> {
        self.ledgers
            .back()
            .map(|range| Position::new(range.ledger, range.last))
    }

    /// The mark-delete position of a cursor that starts at the latest position: the last entry ever
    /// stored, or (-1, -1) if there was none.
    #[must_use]
    pub fn end(&self) -> Position {
        self.end.unwrap_or(Position::EARLIEST)
    }

    /// The mark-delete position of a cursor that starts at the earliest position: just before the
    /// first entry, or [`EntryRanges::end`] if there is none.
    #[must_use]
    pub fn start(&self) -> Position {
        self.first().map_or_else(|| self.end(), Position::before)
    }

    /// Whether there is no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ledgers.is_empty()
    }

    /// Whether this entry exists.
    #[must_use]
    pub fn contains(&self, position: Position) -> bool {
        self.last_of(position.ledger)
            .is_some_and(|last| (0..=last).contains(&position.entry))
    }

    /// The last entry id of a ledger, or `None` if the ledger is empty or unknown.
    #[must_use]
    pub fn last_of(&self, ledger: i64) -> Option<i64> {
        let range = self.ledgers.get(self.index_from(ledger))?;
        (range.ledger == ledger).then_some(range.last)
    }

    /// The first entry strictly after this position.
    #[must_use]
    pub fn next_valid(&self, after: Position) -> Option<Position> {
        let at = self.index_from(after.ledger);
        let range = self.ledgers.get(at)?;
        if range.ledger != after.ledger {
            return Some(Position::new(range.ledger, 0));
        }
        if after.entry < range.last {
            return Some(Position::new(range.ledger, after.entry.max(-1) + 1));
        }
        self.ledgers
            .get(at + 1)
            .map(|next| Position::new(next.ledger, 0))
    }

    /// This entry if it exists, or else the first one after it.
    #[must_use]
    pub fn at_or_after(&self, position: Position) -> Option<Position> {
        if self.contains(position) {
            Some(position)
        } else {
            self.next_valid(position)
        }
    }

    /// This entry if it exists, or else the last one before it.
    #[must_use]
    pub fn at_or_before(&self, position: Position) -> Option<Position> {
        let at = self.index_from(position.ledger);
        if let Some(range) = self.ledgers.get(at)
            && range.ledger == position.ledger
            && position.entry >= 0
        {
            return Some(Position::new(range.ledger, position.entry.min(range.last)));
        }
        let range = self.ledgers.get(at.checked_sub(1)?)?;
        Some(Position::new(range.ledger, range.last))
    }

    /// The last entry strictly before this position.
    #[must_use]
    pub fn last_before(&self, position: Position) -> Option<Position> {
        self.at_or_before(position.before())
    }

    /// The `n`th entry after `after`, counting from 0.
    #[must_use]
    pub fn nth_after(&self, after: Position, n: u64) -> Option<Position> {
        let number = self.count_to(after).checked_add(n)?;
        let at = self
            .ledgers
            .partition_point(|range| range.entries_before + range.entries() <= number);
        let range = self.ledgers.get(at)?;
        let entry = i64::try_from(number.checked_sub(range.entries_before)?).ok()?;
        Some(Position::new(range.ledger, entry))
    }

    /// The position that `n` entries follow up to this one, or the start of the log.
    #[must_use]
    pub fn back_from(&self, position: Position, n: u64) -> Position {
        let earlier = self.count(self.start(), position).checked_sub(n + 1);
        let found = earlier.and_then(|earlier| self.nth_after(self.start(), earlier));
        found.unwrap_or(self.start())
    }

    /// The mark-delete position that makes this entry the first unacknowledged one. As in Pulsar,
    /// its entry id is -1 for the first entry of a ledger.
    #[must_use]
    pub fn before(&self, position: Position) -> Position {
        position.before()
    }

    /// How many entries exist after `after`, up to and including `up_to`.
    #[must_use]
    pub fn count(&self, after: Position, up_to: Position) -> u64 {
        self.count_to(up_to).saturating_sub(self.count_to(after))
    }

    /// Prefix sum of the entries up to and including the position. Only differences are meaningful.
    fn count_to(&self, position: Position) -> u64 {
        let at = self.index_from(position.ledger);
        match self.ledgers.get(at) {
            Some(range) if range.ledger == position.ledger => {
                range.entries_before + (position.entry.clamp(-1, range.last) + 1).unsigned_abs()
            }
            Some(range) => range.entries_before,
            None => self
                .ledgers
                .back()
                .map_or(0, |range| range.entries_before + range.entries()),
        }
    }

    /// The index of the first ledger with an id of at least `ledger`.
    fn index_from(&self, ledger: i64) -> usize {
        self.ledgers.partition_point(|range| range.ledger < ledger)
    }
}

#[cfg(test)]
mod tests;
