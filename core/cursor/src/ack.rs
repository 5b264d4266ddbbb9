//! Individual and cumulative acknowledgement. An ack never undoes an earlier ack.

use std::collections::BTreeSet;

use hulse_model::{AckSet, Position};

use crate::cursor::{BATCH_MESSAGES_MAX, Cursor};
use crate::entry_ranges::EntryRanges;
use crate::position_set::Run;

/// The effect of an ack. The default value means no change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AckOutcome {
    /// Number of entries that became fully acknowledged.
    pub entries: u64,
    /// Number of newly acknowledged messages in the entry at the acked position, based on the given
    /// batch size. Without a batch size, a full ack counts the messages left in the stored ack set
    /// (1 if there is no set), and a partial ack counts the difference from the stored set (0 if
    /// there is no set). A cumulative ack does not count the messages of earlier entries.
    pub messages: u32,
    /// Whether the mark-delete position moved.
    pub mark_delete_moved: bool,
    /// Whether the cursor changed, including changes that the counts above do not show.
    pub changed: bool,
}

/// The reason an ack was rejected. The cursor is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AckError {
    /// The position is after the last entry, so the message never existed.
    #[error("cannot acknowledge {position}: the last entry of the topic is {last}")]
    BeyondLast {
        /// The position in the ack.
        position: Position,
        /// The last entry ever stored.
        last: Position,
    },
    /// The ack set exceeds the maximum batch size.
    #[error(
        "cannot acknowledge {position}: its ack set has more than {} messages",
        BATCH_MESSAGES_MAX
    )]
    SetTooLarge {
        /// The position in the ack.
        position: Position,
    },
    /// The memory limit for partially acknowledged batches is reached, and the size of this batch
    /// is unknown.
    #[error("cannot partially acknowledge {position}: too many partially acknowledged batches")]
    TooManyPartialAcks {
        /// The position in the ack.
        position: Position,
    },
}

/// Limit on the total size of stored ack sets, in 8-byte words. Enforced only when the batch size
/// is unknown, because the client then controls the size of the set. Half a million batches of 100
/// messages fit.
const PARTIAL_WORDS_MAX: usize = 1024 * 1024;

impl Cursor {
    /// Acknowledges an entry, or only those of its messages that are not in `remaining`. A repeated
    /// ack has no effect, nor does an ack of a trimmed entry or of a position in a gap between
    /// entries.
    ///
    /// # Errors
    /// If the position is after the last entry, the ack set exceeds the maximum batch size, or too
    /// many batches are partially acknowledged.
    pub fn ack(
        &mut self,
        ranges: &EntryRanges,
        position: Position,
        remaining: Option<&AckSet>,
        batch_size: Option<u32>,
    ) -> Result<AckOutcome, AckError> {
        if position > ranges.end() {
            return Err(AckError::BeyondLast {
                position,
                last: ranges.end(),
            });
        }
        let batch_size = batch_size.map(|size| size.max(1));
        let remaining = validate_ack_set(position, remaining, batch_size)?;
        let words = remaining.as_ref().map_or(0, |set| set.words().len());
        let exceeds_limit = words > 0 && self.partial_words + words > PARTIAL_WORDS_MAX;
        // A repeated ack needs no additional memory.
        let is_known = |own: &Cursor| own.partial.contains_key(&position) || own.is_acked(position);
        if exceeds_limit && batch_size.is_none() && !is_known(self) {
            return Err(AckError::TooManyPartialAcks { position });
        }
        Ok(self.ack_validated(ranges, position, remaining, batch_size))
    }

    fn ack_validated(
        &mut self,
        ranges: &EntryRanges,
        position: Position,
        remaining: Option<AckSet>,
        batch_size: Option<u32>,
    ) -> AckOutcome {
        if self.is_acked(position) || !ranges.contains(position) {
            return AckOutcome::default();
        }
        match remaining {
            Some(remaining) if !remaining.is_empty() => {
                self.ack_partial(position, remaining, batch_size, ranges)
            }
            _ => self.ack_whole(position, batch_size, ranges),
        }
    }

    /// Acknowledges all entries before the position, and the position itself as [`Cursor::ack`]
    /// does. A position without an entry resolves to the last entry before it, so (ledger, -1)
    /// covers all earlier ledgers.
    ///
    /// # Errors
    /// If the position is after the last entry (unless its entry id is -1, which Pulsar allows at
    /// the start of the next ledger), or the ack set exceeds the maximum batch size.
    pub fn ack_cumulative(
        &mut self,
        ranges: &EntryRanges,
        position: Position,
        remaining: Option<&AckSet>,
        batch_size: Option<u32>,
    ) -> Result<AckOutcome, AckError> {
        if position > ranges.end() && position.entry != -1 {
            return Err(AckError::BeyondLast {
                position,
                last: ranges.end(),
            });
        }
        let batch_size = batch_size.map(|size| size.max(1));
        let validated = validate_ack_set(position, remaining, batch_size)?;
        let is_partial =
            ranges.contains(position) && validated.as_ref().is_some_and(|set| !set.is_empty());
        let messages = self.unacked_messages(position, batch_size);
        let target = if is_partial {
            position.before()
        } else {
            position
        };
        let mut acked = self.mark_delete_to(ranges, target);
        if is_partial {
            let own = self.ack_validated(ranges, position, validated, batch_size);
            acked.entries += own.entries;
            acked.messages = own.messages;
            acked.mark_delete_moved |= own.mark_delete_moved;
            acked.changed |= own.changed;
        } else if ranges.contains(position) {
            acked.messages = messages;
        }
        Ok(acked)
    }

    /// Acknowledges the entries after `after` up to `up_to`, except those in `kept`. Returns how many
    /// were unacknowledged.
    pub fn ack_except(
        &mut self,
        ranges: &EntryRanges,
        (after, up_to): (Position, Position),
        kept: &BTreeSet<Position>,
    ) -> u64 {
        let holes = self.holes_after(ranges, after);
        let holes = holes.take_while(|run| Position::new(run.ledger, run.first) <= up_to);
        let mut count = 0;
        for Run {
            ledger,
            mut first,
            last,
        } in Vec::from_iter(holes)
        {
            let last = Position::new(ledger, last).min(up_to);
            let stops = kept.range(Position::new(ledger, first)..=last).copied();
            for stop in stops.chain([last.after()]) {
                if first < stop.entry {
                    let run = Run {
                        ledger,
                        first,
                        last: stop.entry - 1,
                    };
                    count += self.individually_acked.insert(run);
                    if self.is_durable() {
                        self.changes.acked.insert(run);
                    }
                }
                first = stop.entry + 1;
            }
        }
        if count > 0 {
            self.partial
                .retain(|position, _| !self.individually_acked.contains(*position));
            self.recount_partial_words();
            self.advance(ranges);
        }
        count
    }

    /// Acknowledges existing entries without recording them for the next delta, for a caller that
    /// does so again after every restore.
    pub fn ack_unrecorded(&mut self, ranges: &EntryRanges, positions: &crate::PositionSet) {
        for (ledger, set) in positions.ledgers().range(self.mark_delete.ledger..) {
            self.individually_acked.merge_ledger(*ledger, set);
        }
        self.partial
            .retain(|position, _| !positions.contains(*position));
        self.recount_partial_words();
        self.prune_to_mark_delete();
        self.advance(ranges);
    }

    fn ack_whole(
        &mut self,
        position: Position,
        batch_size: Option<u32>,
        ranges: &EntryRanges,
    ) -> AckOutcome {
        let messages = self.remaining_messages(position, batch_size);
        if let Some(set) = self.partial.remove(&position) {
            self.partial_words -= set.words().len();
        }
        // Fast path: most acks arrive in order and only move the mark-delete position.
        if ranges.next_valid(self.mark_delete) == Some(position) {
            return AckOutcome {
                messages,
                ..self.mark_delete_to(ranges, position)
            };
        }
        let run = Run {
            ledger: position.ledger,
            first: position.entry,
            last: position.entry,
        };
        self.individually_acked.insert(run);
        if self.is_durable() {
            self.changes.partial.remove(&position);
            self.changes.acked.insert(run);
        }
        let mark_delete_moved = self.advance(ranges);
        AckOutcome {
            entries: 1,
            messages,
            mark_delete_moved,
            changed: true,
        }
    }

    fn ack_partial(
        &mut self,
        position: Position,
        mut set: AckSet,
        batch_size: Option<u32>,
        ranges: &EntryRanges,
    ) -> AckOutcome {
        let before = self.partial.get(&position);
        match before {
            Some(known) => set.intersect(known),
            None if batch_size.is_some_and(|size| set.count_within(size) == size) => {
                return AckOutcome::default();
            }
            None => {}
        }
        if before == Some(&set) {
            return AckOutcome::default();
        }
        if set.is_empty() {
            return self.ack_whole(position, batch_size, ranges);
        }
        let within = batch_size.unwrap_or(BATCH_MESSAGES_MAX);
        let messages = match (before, batch_size) {
            (None, None) => 0,
            _ => self
                .unacked_messages(position, batch_size)
                .saturating_sub(set.count_within(within)),
        };
        self.set_partial(position, set);
        if self.is_durable() {
            self.changes.partial.insert(position);
        }
        AckOutcome {
            entries: 0,
            messages,
            mark_delete_moved: false,
            changed: true,
        }
    }

    fn unacked_messages(&self, position: Position, batch_size: Option<u32>) -> u32 {
        if self.is_acked(position) {
            return 0;
        }
        self.remaining_messages(position, batch_size)
    }

    /// The unacknowledged messages of an entry that is not fully acknowledged.
    fn remaining_messages(&self, position: Position, batch_size: Option<u32>) -> u32 {
        match self.partial.get(&position) {
            Some(known) => known.count_within(batch_size.unwrap_or(BATCH_MESSAGES_MAX)),
            None => batch_size.unwrap_or(1),
        }
    }

    /// Acknowledges all entries up to and including the position.
    fn mark_delete_to(&mut self, ranges: &EntryRanges, up_to: Position) -> AckOutcome {
        let Some(target) = ranges.at_or_before(up_to) else {
            return AckOutcome::default();
        };
        if target <= self.mark_delete {
            return AckOutcome::default();
        }
        let covered = ranges.count(self.mark_delete, target);
        self.mark_delete = target;
        let known = self.prune_to_mark_delete();
        if self.is_durable() {
            self.changes.mark_delete_moved(self.mark_delete);
        }
        self.advance(ranges);
        AckOutcome {
            entries: covered.saturating_sub(known),
            messages: 0,
            mark_delete_moved: true,
            changed: true,
        }
    }
}

/// Checks the size of the ack set and truncates it to the batch size.
fn validate_ack_set(
    position: Position,
    remaining: Option<&AckSet>,
    batch_size: Option<u32>,
) -> Result<Option<AckSet>, AckError> {
    let Some(set) = remaining else {
        return Ok(None);
    };
    if set.length() > u64::from(BATCH_MESSAGES_MAX) {
        return Err(AckError::SetTooLarge { position });
    }
    let mut set = set.clone();
    if let Some(size) = batch_size {
        set.truncate(size);
    }
    Ok(Some(set))
}

#[cfg(test)]
mod tests;
