//! What the latest position means for a new subscription, a reader or a seek.
//!
//! A message is published by its last chunk, and by its transaction's commit. So a cursor that is to
//! get everything from now on needs some entries that are already stored.

use super::state::Subscription;
use hulse_chunks::{ChunkIndex, State};
use hulse_cursor::{Cursor, EntryRanges};
use hulse_model::Position;
use hulse_transactions::Buffer;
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
