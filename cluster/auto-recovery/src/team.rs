//! Divides the marked ledgers among teams of workers, so that only a few compete for each lock.
//!
//! The workers need not agree. A ledger that its team leaves marked, for example because it cannot
//! reach a bookie, is tried by all after a delay.

use crate::bookies::Bookies;

/// A worker's team.
pub(crate) struct Team {
    index: usize,
    count: usize,
}

impl Team {
    /// The bookies with a worker join the teams in turn.
    pub(crate) fn of(id: &str, bookies: &Bookies, size: usize) -> Team {
        let workers = || bookies.iter().filter(|(_, it)| it.runs_auto_recovery);
        let count = (workers().count() / size).max(1);
        let index = workers().take_while(|(other, _)| *other < id).count() % count;
        Team { index, count }
    }

    /// The number of teams.
    pub(crate) fn count(&self) -> u32 {
        self.count as u32
    }

    pub(crate) fn has(&self, ledger: i64) -> bool {
        // The ids of a bookie's ledgers can have a common stride.
        let hash = ledger.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        hash as usize % self.count == self.index
    }
}
