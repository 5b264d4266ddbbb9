//! How long the compacted ledger keeps a tombstone.
//!
//! A consumer that has an older value of a key needs the key's tombstone, and a new one does not. So the
//! tombstone stays in its record, and only the former receive it.
//!
//! A reader has no cursor while it reconnects, so one round that finds no need for a tombstone proves
//! nothing. That round notes the time, and a round after the grace period removes it.

use crate::block::Record;
use crate::entry::{Content, Entry, Message};
use hulse_model::{AckSet, Position, WallTime};

/// How long a reader may be disconnected without missing a tombstone.
const GRACE_SECONDS: u64 = 60 * 60;

/// Why a record still has tombstones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TombstoneState {
    /// A cursor had not passed them at the last round.
    Needed,
    /// No round has found such a cursor since this Unix time in seconds.
    UnneededSince(u64),
}

/// What a topic's cursors need when a compaction starts.
#[derive(Clone, Copy, Debug, Default)]
pub struct TombstoneRetention {
    /// Some cursor needs the tombstones after this position.
    pub needed_after: Option<Position>,
    /// The start of the compaction.
    pub now: WallTime,
}

impl TombstoneRetention {
    /// The state of a record's tombstones after this round, or `None` if the round removes them.
    pub(crate) fn next_state(&self, record: &Record) -> Option<TombstoneState> {
        if self
            .needed_after
            .is_some_and(|after| record.position > after)
        {
            return Some(TombstoneState::Needed);
        }
        let now = self.now.0 / 1000;
        let since = match record.tombstones {
            Some(TombstoneState::UnneededSince(since)) => since,
            Some(TombstoneState::Needed) | None => now,
        };
        (now.saturating_sub(since) <= GRACE_SECONDS).then_some(TombstoneState::UnneededSince(since))
    }
}

impl Record {
    /// The record as a consumer without older values receives it, or `None` if nothing is left.
    #[must_use]
    pub fn without_tombstones(self) -> Option<Record> {
        if self.tombstones.is_none() {
            return Some(self);
        }
        let entry = Entry::read(&self.body);
        let (Content::Batch(batch), Some(size)) = (&entry.content, entry.batch_size) else {
            return None;
        };
        let mut kept = self.kept.clone().unwrap_or_else(|| AckSet::full(size));
        for (index, message) in (0..).zip(batch.messages()) {
            if message.is_some_and(Message::deletes_key) {
                kept.clear(index);
            }
        }
        Some(Record {
            tombstones: None,
            ..self.reduced_to(kept, batch)?
        })
    }
}
