//! A buffer's counters, and what admins can read of it.

use super::Buffer;
use hulse_events::transaction_reports::{BufferStats, EntryState};
use hulse_events::transactions::{Outcome, TxnId};
use hulse_model::{Position, WallTime};

impl Buffer {
    /// The present statistics.
    #[must_use]
    pub fn stats(&self) -> BufferStats {
        BufferStats {
            open: self.open().len() as u64,
            oldest: self
                .open()
                .next()
                .map(|it| (it.id, it.first, it.info.cloned())),
            ..self.counters
        }
    }

    /// The first entry of an open transaction.
    #[must_use]
    pub fn first_entry(&self, id: TxnId) -> Option<Position> {
        self.entries.first_of(id)
    }

    /// The state of an entry that exists.
    #[must_use]
    pub fn state_of(&self, position: Position) -> EntryState {
        let is_held_back = position > self.max_read_position();
        EntryState {
            is_open: is_held_back && self.entries.is_open(position),
            is_aborted: self.aborted().contains(position),
            is_held_back,
        }
    }

    pub(super) fn count_outcome(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Committed => self.counters.committed += 1,
            Outcome::Aborted | Outcome::TimedOut => self.counters.aborted += 1,
        }
    }

    pub(super) fn time_recovery(&mut self, now: WallTime) {
        self.counters.loaded_at.get_or_insert(now);
        if !self.is_replaying() {
            self.counters.recovered_at.get_or_insert(now);
        }
    }
}
