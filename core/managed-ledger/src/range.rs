//! Maps positions to ranges of existing entries.

use crate::formats::ledger_list::ListedLedger;
use hulse_model::Position;

/// Entries of one ledger, `first..=last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LedgerRange {
    /// The ledger.
    pub ledger: i64,
    /// First entry.
    pub first: i64,
    /// Last entry.
    pub last: i64,
}

/// The first contiguous range of entries within `from..=until`. `open` is the current ledger and
/// its last confirmed entry.
pub(crate) fn next_range(
    ledgers: &[ListedLedger],
    open: Option<(i64, i64)>,
    from: Position,
    until: Position,
) -> Option<LedgerRange> {
    let start = ledgers.partition_point(|listed| listed.ledger < from.ledger);
    for listed in ledgers.get(start..)? {
        let ledger = listed.ledger;
        if ledger > until.ledger {
            return None;
        }
        let end = match open {
            Some((open, confirmed)) if open == ledger => confirmed,
            _ => listed.last_entry(),
        };
        let first = if ledger == from.ledger {
            from.entry.max(0)
        } else {
            0
        };
        let last = if ledger == until.ledger {
            end.min(until.entry)
        } else {
            end
        };
        if first <= last {
            return Some(LedgerRange {
                ledger,
                first,
                last,
            });
        }
    }
    None
}
