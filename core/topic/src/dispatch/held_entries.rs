//! What dispatch remembers about the entries that transactions acknowledge. It is not stored.

use hulse_cursor::Cursor;
use hulse_model::Position;
use std::collections::BTreeMap;

/// Allocates nothing until a transaction acknowledges.
#[derive(Debug, Default)]
pub(super) struct HeldEntries(Option<Box<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    /// Those that dispatch passed because they are held, with their sizes in bytes.
    passed: BTreeMap<Position, u32>,
    /// The least sizes of batches, by their ack sets. They show when an ack covers several messages.
    batches: BTreeMap<Position, u32>,
}

impl HeldEntries {
    pub fn pass(&mut self, position: Position, bytes: u32) {
        self.0
            .get_or_insert_default()
            .passed
            .insert(position, bytes);
    }

    pub fn is_passed(&self, position: Position) -> bool {
        self.0
            .as_ref()
            .is_some_and(|it| it.passed.contains_key(&position))
    }

    pub fn take_passed(&mut self, position: Position) -> Option<u32> {
        self.0.as_mut()?.passed.remove(&position)
    }

    pub fn clear_passed(&mut self) {
        self.0.iter_mut().for_each(|it| it.passed.clear());
    }

    /// Notes the least size of a batch. Beyond `limit` batches, the first is forgotten.
    pub fn note_batch(&mut self, position: Position, size_min: u32, cursor: &Cursor, limit: usize) {
        let batches = &mut self.0.get_or_insert_default().batches;
        let known = batches.entry(position).or_default();
        *known = size_min.max(*known);
        while batches.len() > limit || batches.keys().next().is_some_and(|at| cursor.is_acked(*at))
        {
            batches.pop_first();
        }
    }

    pub fn batch_size_min(&self, position: Position) -> u32 {
        self.0
            .as_ref()
            .and_then(|it| it.batches.get(&position).copied())
            .unwrap_or(0)
    }
}
