//! The least sizes of batches whose acks came without one. They outlive an abort, and show that a
//! later ack of the whole entry covers several messages.

use super::BATCH;
use crate::codec::{Reader, put_number, put_position};
use crate::cursor::BATCH_MESSAGES_MAX;
use crate::{Cursor, CursorError};
use bytes::{BufMut, BytesMut};
use hulse_model::{AckSet, Position};
use std::collections::BTreeMap;

/// Acknowledged entries are dropped whenever their number has doubled, from this one on.
const PRUNE_AT_MIN: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct BatchSizes {
    sizes: BTreeMap<Position, u32>,
    prune_at: usize,
}

impl BatchSizes {
    pub fn get(&self, position: Position) -> u32 {
        self.sizes.get(&position).copied().unwrap_or(0)
    }

    pub fn is_empty(&self) -> bool {
        self.sizes.is_empty()
    }

    pub fn encode(&self, out: &mut BytesMut) {
        for (position, size) in &self.sizes {
            put_size(out, *position, *size);
        }
    }

    /// Reads one size after its tag.
    pub fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CursorError> {
        self.sizes
            .insert(reader.position("batch")?, read_size(reader)?);
        Ok(())
    }
}

fn put_size(out: &mut BytesMut, position: Position, size: u32) {
    out.put_u8(BATCH);
    put_position(out, position);
    put_number(out, size.into());
}

pub(super) fn read_size(reader: &mut Reader<'_>) -> Result<u32, CursorError> {
    const FIELD: &str = "batch size";
    let size = u32::try_from(reader.number(FIELD)?).ok();
    size.filter(|size| *size <= BATCH_MESSAGES_MAX)
        .ok_or(CursorError::Corrupt(FIELD))
}

impl Cursor {
    /// Notes the ack set of an ack in a transaction. Pruning keeps the last `limit` batches.
    pub fn note_batch(&mut self, position: Position, remaining: &AckSet, limit: usize) {
        let length = remaining.length().min(u64::from(BATCH_MESSAGES_MAX - 1)) as u32;
        let size = length.max(remaining.count_within(length) + 1);
        let mut pending = self.pending_acks.take().unwrap_or_default();
        let known = &mut pending.batch_sizes;
        if size > known.get(position) {
            known.sizes.insert(position, size);
            if self.is_durable() {
                put_size(
                    self.changes.pending_acks.get_or_insert_default(),
                    position,
                    size,
                );
            }
        }
        if known.sizes.len() >= known.prune_at.max(PRUNE_AT_MIN) {
            known.sizes.retain(|at, _| !self.is_acked(*at));
            while known.sizes.len() > limit {
                known.sizes.pop_first();
            }
            known.prune_at = known.sizes.len() * 2;
        }
        self.pending_acks = Some(pending);
    }
}

#[cfg(test)]
mod tests;
