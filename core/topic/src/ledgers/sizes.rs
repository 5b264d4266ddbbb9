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
        let later = self.bytes_after_ledger(mark_delete.ledger);
        let Some(bytes) = self.ledgers.get(&mark_delete.ledger) else {
            return later;
        };
        let entries = entries_of(mark_delete.ledger, entry_ranges);
        let remaining = entries.saturating_sub((mark_delete.entry.max(-1) + 1).unsigned_abs());
        later + share(*bytes, remaining, entries)
    }

    /// The size of this ledger and all later ones.
    pub fn bytes_from_ledger(&self, ledger: i64) -> u64 {
        self.ledgers.range(ledger..).map(|(_, bytes)| bytes).sum()
    }

    /// The size of all later ledgers.
    pub fn bytes_after_ledger(&self, ledger: i64) -> u64 {
        self.bytes_from_ledger(ledger.saturating_add(1))
    }

    /// The ledger in which the log's last `kept` bytes begin, and how many of its bytes come before them.
    pub fn surplus_over(&self, kept: u64) -> Option<(i64, u64)> {
        let mut surplus = self.bytes().checked_sub(kept)?;
        for (ledger, bytes) in self.ledgers.iter() {
            if surplus <= *bytes {
                return Some((*ledger, surplus));
            }
            surplus -= bytes;
        }
        None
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
