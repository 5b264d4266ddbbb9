//! How many bytes a topic holds, ledger by ledger, so that a backlog can be weighed without reading it.

use hulse_collections::SmallMap;
use hulse_cursor::Extent;
use hulse_model::Position;

/// Bytes of the entries in each ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Volume {
    ledgers: SmallMap<i64, u64>,
}

impl Volume {
    /// From what the log says when it opens.
    pub fn new(ledgers: Vec<(i64, u64)>) -> Volume {
        Volume {
            ledgers: ledgers.into_iter().collect(),
        }
    }

    /// An entry was stored.
    pub fn stored(&mut self, position: Position, bytes: u64) {
        let before = self.ledgers.get(&position.ledger).copied().unwrap_or(0);
        self.ledgers.insert(position.ledger, before + bytes);
    }

    /// The ledgers before this position's are gone.
    pub fn trimmed(&mut self, first: Position) {
        self.ledgers.retain(|ledger, _| *ledger >= first.ledger);
    }

    /// All of them.
    pub fn bytes(&self) -> u64 {
        self.ledgers.values().sum()
    }

    /// Bytes of the entries after `mark`. Within the ledger of the mark entries are taken to be of one size.
    pub fn after(&self, mark: Position, extent: &Extent) -> u64 {
        let later = self.ledgers.range(mark.ledger.saturating_add(1)..);
        let later: u64 = later.map(|(_, bytes)| bytes).sum();
        let Some(bytes) = self.ledgers.get(&mark.ledger) else {
            return later;
        };
        let entries = entries_of(mark.ledger, extent);
        let behind = entries.saturating_sub((mark.entry.max(-1) + 1).unsigned_abs());
        later + share(*bytes, behind, entries)
    }

    /// The last entry that has at least so many bytes before and in it, counted from after `mark`: whoever has
    /// acknowledged it has no more than the rest to do.
    pub fn reach(&self, mark: Position, bytes: u64, extent: &Extent) -> Option<Position> {
        let mut left = bytes;
        for (ledger, held) in self.ledgers.range(mark.ledger..) {
            let entries = entries_of(*ledger, extent);
            let before = match *ledger == mark.ledger {
                true => (mark.entry.max(-1) + 1).unsigned_abs().min(entries),
                false => 0,
            };
            let here = share(*held, entries - before, entries);
            if here < left || entries == 0 {
                left = left.saturating_sub(here);
                continue;
            }
            // As many entries as have these bytes, rounded up, at least one.
            let wanted = u128::from(left) * u128::from(entries);
            let count = wanted.div_ceil(u128::from((*held).max(1))).max(1);
            let count = u64::try_from(count).unwrap_or(u64::MAX);
            let last = (before + count).min(entries);
            return Some(Position::new(*ledger, i64::try_from(last).ok()? - 1));
        }
        extent.last()
    }
}

fn entries_of(ledger: i64, extent: &Extent) -> u64 {
    extent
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
