//! Plain acks of a part of a batch, while `acknowledgmentAtBatchIndexLevelEnabled` is off.
//!
//! They are ignored, because the client eventually acknowledges the whole entry. It does not if a
//! filter or a transaction takes other messages of that batch. They count then, or an abort would
//! return them with its own messages.

use super::ack_plan::AckTarget;
use super::{Dispatcher, TopicView};
use hulse_model::{AckSet, Position};
use std::collections::BTreeMap;

/// The most batches, and the largest, whose ignored acks are kept for a transaction that comes later.
const BATCHES_MAX: usize = 1000;
const BATCH_MESSAGES_MAX: u64 = 16 * 1024;

/// The messages that the ignored acks have left of each batch.
#[derive(Debug, Default)]
pub(super) struct IgnoredIndexAcks(BTreeMap<Position, AckSet>);

impl IgnoredIndexAcks {
    fn add(&mut self, position: Position, remaining: &AckSet) {
        if remaining.length() <= BATCH_MESSAGES_MAX {
            self.0
                .entry(position)
                .or_insert_with(|| remaining.clone())
                .intersect(remaining);
        }
        if self.0.len() > BATCHES_MAX {
            self.0.pop_first();
        }
    }

    fn take(&mut self, position: Position) -> Option<AckSet> {
        self.0.remove(&position)
    }

    fn drop_up_to(&mut self, mark_delete: Position) {
        while let Some(first) = self.0.first_entry()
            && *first.key() <= mark_delete
        {
            first.remove();
        }
    }
}

impl Dispatcher {
    pub(super) fn ignores_index_ack(&self, target: AckTarget<'_>, view: &TopicView<'_>) -> bool {
        let Some(remaining) = target.remaining else {
            return false;
        };
        !view.settings.batch_index_acks
            && !self.cursor.is_held(target.position)
            && !self.cursor.is_completed_by(target.position, remaining)
    }

    pub(super) fn note_ignored_index_ack(&mut self, target: AckTarget<'_>, view: &TopicView<'_>) {
        if let Some(remaining) = target.remaining
            && view.entry_ranges.contains(target.position)
        {
            self.ignored_index_acks
                .drop_up_to(self.cursor.get().mark_delete());
            self.ignored_index_acks.add(target.position, remaining);
        }
    }

    /// Call before a transaction acknowledges messages of this entry.
    pub(super) fn apply_ignored_index_acks(&mut self, position: Position, view: &TopicView<'_>) {
        if let Some(remaining) = self.ignored_index_acks.take(position) {
            // An ack that fails stays ignored.
            _ = self.take_message(AckTarget::new(position, Some(&remaining)), view);
        }
    }
}
