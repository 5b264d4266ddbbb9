//! The outcomes of finished transactions, so that a repeated commit succeeds.
//!
//! They take about a bit each, in two generations. The older is dropped when the newer has both
//! [`COUNT_MIN`] outcomes and an age of [`AGE_MS_MIN`].

use bytes::{BufMut, BytesMut};
use hulse_cursor::codec::{Reader, put_number, put_positions, put_text};
use hulse_cursor::{CursorError, PositionSet};
use hulse_events::transactions::Outcome;
use hulse_model::{Position, WallTime};
use std::collections::BTreeMap;

const COUNT_MIN: u64 = 100_000;
const AGE_MS_MIN: u64 = 15 * 60 * 1000;

/// Sequence numbers by owner and outcome.
type Generation = BTreeMap<(Option<String>, Outcome), PositionSet>;

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    older: Generation,
    newer: Generation,
    newer_count: u64,
    newer_since: WallTime,
}

/// A sequence number as a member of a compressed set.
fn key(sequence: u64) -> Position {
    Position::new((sequence >> 32).cast_signed(), i64::from(sequence as u32))
}

impl Outcomes {
    pub fn insert(
        &mut self,
        sequence: u64,
        owner: Option<String>,
        outcome: Outcome,
        now: WallTime,
    ) {
        if self.newer_count >= COUNT_MIN && now.0.saturating_sub(self.newer_since.0) >= AGE_MS_MIN {
            self.older = std::mem::take(&mut self.newer);
            (self.newer_count, self.newer_since) = (0, now);
        }
        self.newer_count += 1;
        self.newer
            .entry((owner, outcome))
            .or_default()
            .insert_one(key(sequence));
    }

    /// The owner and the outcome.
    pub fn get(&self, sequence: u64) -> Option<&(Option<String>, Outcome)> {
        let mut all = self.newer.iter().chain(&self.older);
        all.find_map(|(found, set)| set.contains(key(sequence)).then_some(found))
    }

    pub fn encode(&self, out: &mut BytesMut) {
        put_number(out, self.newer_since.0);
        for generation in [&self.older, &self.newer] {
            put_number(out, generation.len() as u64);
            for ((owner, outcome), set) in generation {
                put_optional(out, owner.as_deref());
                put_outcome(out, *outcome);
                put_positions(out, set);
            }
        }
    }

    pub fn decode(&mut self, record: &mut Reader<'_>) -> Result<(), CursorError> {
        self.newer_since = WallTime(record.number("time")?);
        for generation in [&mut self.older, &mut self.newer] {
            for _ in 0..record.number("outcomes")? {
                let key = (read_optional(record)?, read_outcome(record)?);
                record.positions(generation.entry(key).or_default())?;
            }
        }
        self.newer_count = self
            .newer
            .values()
            .map(PositionSet::count)
            .fold(0, u64::saturating_add);
        Ok(())
    }
}

pub(super) fn put_optional(out: &mut BytesMut, text: Option<&str>) {
    out.put_u8(text.is_some().into());
    if let Some(text) = text {
        put_text(out, text);
    }
}

pub(super) fn read_optional(record: &mut Reader<'_>) -> Result<Option<String>, CursorError> {
    (record.byte("name")? != 0)
        .then(|| record.text("name"))
        .transpose()
}

pub(super) fn put_outcome(out: &mut BytesMut, outcome: Outcome) {
    out.put_u8(match outcome {
        Outcome::Committed => 0,
        Outcome::Aborted => 1,
        Outcome::TimedOut => 2,
    });
}

pub(super) fn read_outcome(record: &mut Reader<'_>) -> Result<Outcome, CursorError> {
    match record.byte("outcome")? {
        0 => Ok(Outcome::Committed),
        1 => Ok(Outcome::Aborted),
        2 => Ok(Outcome::TimedOut),
        _ => Err(CursorError::Corrupt("outcome")),
    }
}
