//! Acknowledging: what an ack changed, or why it was refused. No ack is ever taken back.

use hulse_model::{AckSet, Position};

use crate::cursor::{BATCH_MESSAGES_MAX, Cursor};
use crate::entry_ranges::EntryRanges;
use crate::position_set::Run;

/// What an ack changed. The default is: nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AckOutcome {
    /// Entries that this ack completed: acknowledged wholly now and not before.
    pub entries: u64,
    /// Of the entry the ack names: how many of its messages are acknowledged now and were not before.
    /// Counted against the batch size told. Without one, a whole ack counts the messages the stored set
    /// says remained, or 1; a partial ack counts against the stored set, or 0 where there is none.
    /// A cumulative ack does not count the messages of the entries before the named one.
    pub messages: u32,
    /// The mark moved.
    pub mark_delete_moved: bool,
    /// Anything changed at all, even what the numbers above cannot show.
    pub changed: bool,
}

/// Why an ack was refused. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AckError {
    /// The position lies behind the last entry: it names a message that was never there.
    #[error("cannot acknowledge {position}: the last entry of the topic is {last}")]
    BeyondLast {
        /// What was to be acknowledged.
        position: Position,
        /// The last entry ever stored.
        last: Position,
    },
    /// The set speaks of more messages than a batch can hold here.
    #[error(
        "cannot acknowledge {position}: its ack set has more than {} messages",
        BATCH_MESSAGES_MAX
    )]
    SetTooLarge {
        /// What was to be acknowledged.
        position: Position,
    },
    /// So much is kept of batches acknowledged in part that no more is taken of one whose size is not known.
    #[error("cannot acknowledge a part of {position}: too many batches are acknowledged in part")]
    TooManyPartialAcks {
        /// What was to be acknowledged.
        position: Position,
    },
}

/// Words of 8 bytes that are kept of batches acknowledged in part, if nobody knows how large those are: a set says whatever its
/// sender likes. Half a million batches of a hundred messages are less.
const PARTIAL_WORDS_MAX: usize = 1024 * 1024;

impl Cursor {
    /// Acknowledges an entry, or what is not in `remaining` of its messages. An entry that does not exist
    /// any more (or never did, between others) changes nothing, as does an ack made before.
    ///
    /// # Errors
    /// If the position lies behind the last entry, the set is larger than any batch, or too much is kept of others.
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
        // Who repeats an ack adds nothing.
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

    /// Acknowledges everything before the position, and the position as [`Cursor::ack`] does. A position
    /// that is no entry stands for the last one before it; (ledger, -1) for everything before that ledger.
    ///
    /// # Errors
    /// If the position lies behind the last entry (unless its entry number is -1, as Pulsar allows at the
    /// start of the next ledger), or the set is larger than any batch.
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

    fn ack_whole(
        &mut self,
        position: Position,
        batch_size: Option<u32>,
        ranges: &EntryRanges,
    ) -> AckOutcome {
        let messages = self.unacked_messages(position, batch_size);
        if let Some(set) = self.partial.remove(&position) {
            self.partial_words -= set.words().len();
        }
        // Most acks come in order, and need no set.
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

    /// How many messages of an entry remain.
    fn unacked_messages(&self, position: Position, batch_size: Option<u32>) -> u32 {
        if self.is_acked(position) {
            return 0;
        }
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

/// The set without messages the batch does not have.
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
