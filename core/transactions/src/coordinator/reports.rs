//! A coordinator's counters, and what admins can read of it.

use super::Coordinator;
use super::table::Transaction;
use hulse_events::transaction_reports::{CoordinatorStats, DURATION_BOUNDS_MS, UnfinishedTxn};
use hulse_events::transactions::{Actor, Outcome, TxnId};
use hulse_model::WallTime;

/// A list takes no further transaction once it has this many transactions and participants.
const LISTED_MAX: usize = 10_000;

impl Coordinator {
    /// The present statistics.
    #[must_use]
    pub fn stats(&self) -> CoordinatorStats {
        let (open, next_sequence) = self.table.open_count_and_next_sequence();
        let first = self.table.iter().next();
        CoordinatorStats {
            id: self.id,
            open,
            next_sequence,
            first_unfinished: first.map_or(next_sequence, |(id, _)| id.sequence),
            ..self.counters
        }
    }

    /// A transaction, unless it is finished.
    #[must_use]
    pub fn unfinished(&self, id: TxnId) -> Option<UnfinishedTxn> {
        Some(describe((id, self.table.get(id)?)))
    }

    /// The oldest of the unfinished transactions of at least this age. One that the clock has gone back past has the age 0.
    #[must_use]
    pub fn older_than(&self, age_ms: u64, now: WallTime) -> Vec<UnfinishedTxn> {
        let mut listed = 0;
        let old = self
            .table
            .iter()
            .filter(|(_, it)| now.0.saturating_sub(it.info.opened_at.0) >= age_ms);
        old.map(describe)
            .take_while(|found| {
                let has_room = listed < LISTED_MAX;
                listed += 1 + found.participants.len();
                has_room
            })
            .collect()
    }

    /// How a transaction has ended, if that is still known.
    #[must_use]
    pub fn outcome(&self, id: TxnId) -> Option<Outcome> {
        self.table.outcome(id, &Actor::Unrestricted).ok()?
    }

    pub(super) fn count_outcome(&mut self, outcome: Outcome, duration_ms: u64) {
        let counters = &mut self.counters;
        counters.committed += u64::from(outcome == Outcome::Committed);
        counters.aborted += u64::from(outcome != Outcome::Committed);
        counters.timed_out += u64::from(outcome == Outcome::TimedOut);
        let bucket = DURATION_BOUNDS_MS.partition_point(|bound| *bound < duration_ms);
        if let Some(count) = counters.durations.get_mut(bucket) {
            *count += 1;
        }
    }
}

fn describe((id, found): (TxnId, &Transaction)) -> UnfinishedTxn {
    UnfinishedTxn {
        id,
        info: found.info.clone(),
        outcome: found.outcome,
        participants: found.participants().cloned().collect(),
        short_names: found.short_names.clone().into_iter().collect(),
    }
}
