//! What the latest position means for a new subscription, a reader or a seek.
//!
//! A message is published by its last chunk, and by its transaction's commit. So a cursor that is to
//! get everything from now on, or from some time on, needs some earlier entries.

use super::state::Subscription;
use hulse_chunks::{ChunkIndex, State};
use hulse_cursor::{AckError, Cursor, EntryRanges};
use hulse_model::Position;
use hulse_transactions::Buffer;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Gives a cursor that has just been placed the earlier entries of open transactions and of
/// incomplete chunked messages.
pub(crate) fn leave_unpublished(
    cursor: &mut Cursor,
    ranges: &EntryRanges,
    buffer: Option<&Buffer>,
    chunks: Option<&ChunkIndex>,
) {
    let start = cursor.mark_delete();
    let mut kept = buffer
        .map(|buffer| buffer.open_entries(start))
        .unwrap_or_default();
    if let Some(index) = chunks {
        for message in index.cut_at(Position::EARLIEST, start) {
            if message.state() == State::Open && ranges.contains(message.first()) {
                kept.extend(message.chunks());
            }
        }
    }
    give_back(cursor, kept, ranges);
}

/// Moves a cursor to `target`, the first entry of a publish time. The chunked messages that `target` cuts
/// and the messages of open transactions stay in the backlog.
pub(crate) fn seek_by_time(
    cursor: &mut Cursor,
    target: Position,
    ranges: &EntryRanges,
    buffer: Option<&Buffer>,
    chunks: Option<&ChunkIndex>,
) -> Result<(), AckError> {
    let mut kept = buffer
        .map(|buffer| buffer.open_entries(target.before()))
        .unwrap_or_default();
    // After a crash, a committed and consumed entry counts as open until its coordinator answers.
    kept.retain(|position| !cursor.is_acked(*position));
    cursor.seek(ranges, target, None)?;
    if let Some(index) = chunks {
        for message in index.cut_at(Position::EARLIEST, cursor.mark_delete()) {
            if ranges.contains(message.first()) {
                kept.extend(message.chunks());
            }
        }
    }
    give_back(cursor, kept, ranges);
    Ok(())
}

/// Makes these entries unacknowledged in a cursor that has just been placed.
fn give_back(cursor: &mut Cursor, mut kept: BTreeSet<Position>, ranges: &EntryRanges) {
    let start = cursor.mark_delete();
    // A restore may have lost entries.
    kept.retain(|position| ranges.contains(*position));
    if let Some(&first) = kept.first() {
        cursor.reset(first.before());
        cursor.ack_except(ranges, (first, start), &kept);
    }
}

impl Subscription {
    /// Call when the cursor has been placed. After a commit, a reader would wait for the entries that
    /// [`leave_unpublished`] has acknowledged, if one of them were its last message id.
    pub(super) fn note_skipped_at_start(&mut self, buffer: Option<&Buffer>) {
        let cursor = self.cursor();
        let has_skipped = buffer.is_some_and(|buffer| {
            let readable_to = buffer.max_read_position();
            readable_to < Position::LATEST && cursor.has_acks_after(readable_to)
        });
        self.skipped_at_start = (has_skipped && !cursor.is_durable())
            .then(|| Arc::new(cursor.individually_acked().clone()));
    }
}
