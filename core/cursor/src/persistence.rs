//! Converts a cursor to persisted records and back.

use std::collections::BTreeMap;

use bytes::Bytes;
use hulse_events::log::CursorRecord;

use crate::changes::Changes;
use crate::codec::CursorError;
use crate::cursor::Cursor;
use crate::entry_ranges::EntryRanges;
use crate::position_set::PositionSet;
use crate::{delta, snapshot, spans};
use hulse_model::{AckSet, Position};

/// A snapshot replaces the deltas once their total size exceeds both this value and the size of the
/// last snapshot. This bounds write amplification to a factor of two.
pub const DELTAS_BYTES_MIN: usize = 16 * 1024;

impl Cursor {
    /// Restores a cursor from its latest snapshot and the following deltas. Deltas already
    /// contained in the snapshot are ignored. Call [`Cursor::clamp`] afterwards.
    ///
    /// # Errors
    /// If the data is corrupt or has a newer format.
    pub fn restore(snapshot: &[u8], deltas: &[Bytes]) -> Result<Cursor, CursorError> {
        let mut cursor = snapshot::decode(snapshot)?;
        let snapshot_sequence = cursor.save_state.sequence;
        let mut ordered = Vec::with_capacity(deltas.len());
        for bytes in deltas {
            ordered.push((delta::sequence(bytes)?, bytes));
        }
        ordered.sort_by_key(|(sequence, _)| *sequence);
        for (sequence, bytes) in ordered {
            if sequence > snapshot_sequence {
                delta::apply(&mut cursor, bytes)?;
                cursor.save_state.sequence = sequence;
                cursor.save_state.deltas_bytes += bytes.len();
            }
        }
        cursor.save_state.snapshot_bytes = snapshot.len();
        cursor.normalize();
        cursor.trimmed = crate::trimmed_acks::TrimmedAcks::restore(&cursor.properties);
        Ok(cursor)
    }

    /// Adds acks to a cursor that has not been saved yet. `partial` has the remaining messages of batches.
    #[must_use]
    pub fn with_acks(
        mut self,
        up_to: Position,
        acked: &PositionSet,
        partial: impl IntoIterator<Item = (Position, AckSet)>,
    ) -> Cursor {
        self.mark_delete = self.mark_delete.max(up_to);
        self.individually_acked.merge(acked);
        for (position, left) in partial {
            self.partial
                .entry(position)
                .and_modify(|it| it.intersect(&left))
                .or_insert(left);
        }
        self.normalize();
        self
    }

    /// Whether the cursor has unsaved changes.
    #[must_use]
    pub fn is_dirty(&self) -> bool {
        self.save_state.snapshot_due || !self.changes.is_empty()
    }

    /// Takes the changes since the last record, or `None` if there are none. The record is usually
    /// a delta. It is a snapshot when the deltas have outgrown the last one, and replaces the whole
    /// state after a failed save or a seek.
    pub fn take_record(&mut self, ranges: &EntryRanges) -> Option<CursorRecord> {
        if !self.is_dirty() {
            return None;
        }
        let sequence = self.save_state.sequence.saturating_add(1);
        self.save_state.sequence = sequence;
        if !self.save_state.snapshot_due {
            let bytes = delta::encode(self, sequence);
            let deltas_bytes = self.save_state.deltas_bytes.saturating_add(bytes.len());
            if deltas_bytes <= self.save_state.snapshot_bytes.max(DELTAS_BYTES_MIN) {
                self.save_state.deltas_bytes = deltas_bytes;
                self.changes = Changes::default();
                return Some(CursorRecord::Delta(bytes));
            }
        }
        // Invariant: a restored cursor is clamped before anything else, or its spans would be lost here.
        assert!(
            self.spans.is_empty(),
            "a cursor is saved before it was clamped"
        );
        let spans = spans::find(&self.individually_acked, ranges);
        let bytes = snapshot::encode(self, sequence, &spans, |ledger| {
            !spans::contains(&spans, ledger)
        });
        let is_reset = std::mem::take(&mut self.save_state.snapshot_due);
        self.save_state.snapshot_bytes = bytes.len();
        self.save_state.deltas_bytes = 0;
        self.changes = Changes::default();
        Some(match is_reset {
            true => CursorRecord::Reset(bytes),
            false => CursorRecord::Snapshot(bytes),
        })
    }

    /// Reports that saving a record failed or has an unknown outcome. The next record will be a
    /// snapshot.
    pub fn save_failed(&mut self) {
        self.require_snapshot();
    }

    /// Encodes the whole state, for creating the persisted cursor. Later records build on it.
    #[must_use]
    pub fn snapshot_bytes(&self) -> Bytes {
        snapshot::encode(self, self.save_state.sequence, &self.spans, |_| true)
    }

    /// The integer properties, set by client acks or by the broker.
    #[must_use]
    pub fn properties(&self) -> &BTreeMap<String, i64> {
        &self.properties
    }

    /// Sets a property, or removes it (`None`).
    pub fn set_property(&mut self, name: &str, value: Option<i64>) {
        if set(&mut self.properties, name, value) && self.is_durable() {
            self.changes.properties.insert(name.to_owned());
        }
    }

    /// Replaces all properties, as a cumulative ack with properties does.
    pub fn replace_properties(&mut self, properties: BTreeMap<String, i64>) {
        let removed: Vec<String> = self
            .properties
            .keys()
            .filter(|name| !properties.contains_key(*name))
            .cloned()
            .collect();
        for name in removed {
            self.set_property(&name, None);
        }
        for (name, value) in properties {
            self.set_property(&name, Some(value));
        }
    }

    /// The subscription's string properties.
    #[must_use]
    pub fn string_properties(&self) -> &BTreeMap<String, String> {
        &self.string_properties
    }

    /// Adds string properties to a cursor that has not been saved yet.
    #[must_use]
    pub fn with_string_properties(mut self, properties: &[(String, String)]) -> Cursor {
        self.string_properties.extend(properties.iter().cloned());
        self
    }

    /// Sets a string property, or removes it (`None`).
    pub fn set_string_property(&mut self, name: &str, value: Option<String>) {
        if set(&mut self.string_properties, name, value) && self.is_durable() {
            self.changes.string_properties.insert(name.to_owned());
        }
    }

    /// Resolves overlaps between restored records: the mark-delete position supersedes individual
    /// acks, which supersede batch index acks.
    fn normalize(&mut self) {
        self.prune_to_mark_delete();
        let done: Vec<_> = self
            .partial
            .iter()
            .filter(|(_, set)| set.is_empty())
            .map(|(at, _)| *at)
            .collect();
        for position in done {
            self.individually_acked.insert(crate::position_set::Run {
                ledger: position.ledger,
                first: position.entry,
                last: position.entry,
            });
        }
        let individually_acked = &self.individually_acked;
        self.partial
            .retain(|position, set| !set.is_empty() && !individually_acked.contains(*position));
        self.recount_partial_words();
    }
}

/// Sets or removes a property. Returns whether the map changed.
fn set<V: PartialEq>(properties: &mut BTreeMap<String, V>, name: &str, value: Option<V>) -> bool {
    if properties.get(name) == value.as_ref() {
        return false;
    }
    match value {
        Some(value) => properties.insert(name.to_owned(), value),
        None => properties.remove(name),
    };
    true
}

#[cfg(test)]
mod tests;
