//! How many bytes a topic holds, ledger by ledger, so that a backlog can be weighed without reading it.

use hulse_collections::SmallMap;
use hulse_cursor::EntryRanges;
use hulse_model::Position;

/// Bytes of the entries in each ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LedgerSizes {
    ledgers: SmallMap<i64, u64>,
}

impl LedgerSizes {
    /// From what the log says when it opens.
    pub fn new(ledgers: Vec<(i64, u64)>) -> LedgerSizes {
        LedgerSizes {
            ledgers: ledgers.into_iter().collect(),
        }
    }

    /// An entry was stored.
    pub fn on_stored(&mut self, position: Position, bytes: u64) {
        let before = self.ledgers.get(&position.ledger).copied().unwrap_or(0);
        self.ledgers.insert(position.ledger, before + bytes);
    }

    /// The ledgers before this position's are gone.
    pub fn on_trimmed(&mut self, first: Position) {
        self.ledgers.retain(|ledger, _| *ledger >= first.ledger);
    }

    /// All of them.
    pub fn bytes(&self) -> u64 {
        self.ledgers.values().sum()
    }

    /// Bytes of the entries after `mark`. Within the ledger of the mark entries are taken to be of one size.
    pub fn bytes_after(&self, mark_delete: Position, entry_ranges: &EntryRanges) -> u64 {
        let later = self.ledgers.range(mark_delete.ledger.saturating_add(1)..);
        let later: u64 = later.map(|(_, bytes)| bytes).sum();
        let Some(bytes) = self.ledgers.get(&mark_delete.ledger) else {
            return later;
        };
        let entries = entries_of(mark_delete.ledger, entry_ranges);
        let remaining = entries.saturating_sub((mark_delete.entry.max(-1) + 1).unsigned_abs());
        later + share(*bytes, remaining, entries)
    }

    /// The last entry that has at least so many bytes before and in it, counted from after `mark`: whoever has
    /// acknowledged it has no more than the rest to do.
    pub fn position_after_bytes(
        &self,
        mark_delete: Position,
        bytes: u64,
        entry_ranges: &EntryRanges,
    ) -> Option<Position> {
        let mut left = bytes;
        for (ledger, size) in self.ledgers.range(mark_delete.ledger..) {
            let entries = entries_of(*ledger, entry_ranges);
            let before = match *ledger == mark_delete.ledger {
                true => (mark_delete.entry.max(-1) + 1).unsigned_abs().min(entries),
                false => 0,
            };
            let available = share(*size, entries - before, entries);
            if available < left || entries == 0 {
                left = left.saturating_sub(available);
                continue;
            }
            // As many entries as have these bytes, rounded up, at least one.
            let wanted = u128::from(left) * u128::from(entries);
            let count = wanted.div_ceil(u128::from((*size).max(1))).max(1);
            let count = u64::try_from(count).unwrap_or(u64::MAX);
            let last = (before + count).min(entries);
            return Some(Position::new(*ledger, i64::try_from(last).ok()? - 1));
        }
        entry_ranges.last()
    }
}

fn entries_of(ledger: i64, entry_ranges: &EntryRanges) -> u64 {
    entry_ranges
        .last_of(ledger)
        .map_or(0, |last| last.unsigned_abs() + 1)
}

/// `bytes * part / whole`, rounded up.
fn share(bytes: u64, part: u64, whole: u64) -> u64 {
    if whole == 0 {
        return 0;
    }
    let share = (u128::from(bytes) * u128::from(part)).div_ceil(u128::from(whole));
    u64::try_from(share).unwrap_or(u64::MAX)
}
