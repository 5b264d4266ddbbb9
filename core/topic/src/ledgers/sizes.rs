//! The size of each ledger, for estimating the backlog size without reading entries.

use hulse_collections::SmallMap;
use hulse_cursor::EntryRanges;
use hulse_model::Position;

/// Bytes of the entries in each ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LedgerSizes {
    ledgers: SmallMap<i64, u64>,
}

impl LedgerSizes {
    /// Takes the sizes reported by the opened log.
    pub fn new(ledgers: Vec<(i64, u64)>) -> LedgerSizes {
        LedgerSizes {
            ledgers: ledgers.into_iter().collect(),
        }
    }

    pub fn on_stored(&mut self, position: Position, bytes: u64) {
        let before = self.ledgers.get(&position.ledger).copied().unwrap_or(0);
        self.ledgers.insert(position.ledger, before + bytes);
    }

    /// Drops the ledgers before that of `first`.
    pub fn on_trimmed(&mut self, first: Position) {
        self.ledgers.retain(|ledger, _| *ledger >= first.ledger);
    }

    /// The total size.
    pub fn bytes(&self) -> u64 {
        self.ledgers.values().sum()
    }

    /// The size of the entries after `mark_delete`. Within its ledger, entries are assumed to be
    /// equally large.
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

    /// The position up to which entries must be acknowledged to shrink the backlog after
    /// `mark_delete` by at least `bytes`.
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
            // Convert bytes to entries, rounding up to at least one.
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
