//! What the latest position means for a new subscription, a reader or a seek.
//!
//! A message is published by its last chunk, and by its transaction's commit. So a cursor that is to
//! get everything from now on needs some entries that are already stored.

use hulse_chunks::{ChunkIndex, State};
use hulse_cursor::{Cursor, EntryRanges};
use hulse_model::Position;
use hulse_transactions::Buffer;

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
    // A restore may have lost entries.
    kept.retain(|position| ranges.contains(*position));
    if let Some(&first) = kept.first() {
        cursor.reset(first.before());
        cursor.ack_except(ranges, (first, start), &kept);
    }
}
