//! The entries of a cursor ledger. A record of the cursor crate, which is opaque here, becomes one or
//! more entries:
//!
//! ```text
//! u8 format version (1) | u8 kind (1 snapshot, 2 delta) | i64 base | u32 part | u32 parts | bytes
//! ```
//!
//! `base` is the entry at which the newest complete snapshot begins, the record itself if it is one.
//! So the last entry of a ledger tells from where to read. All numbers are big-endian.

use bytes::{Buf, BufMut, Bytes, BytesMut};

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 18;

/// The type of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The whole state.
    Snapshot = 1,
    /// A change.
    Delta = 2,
}

/// One decoded entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub(crate) kind: Kind,
    pub(crate) base: i64,
    pub(crate) part: u32,
    pub(crate) parts: u32,
    pub(crate) bytes: Bytes,
}

/// Splits a record into entries with at most `part_bytes_max` payload bytes each.
#[must_use]
pub fn split(kind: Kind, base: i64, body: &Bytes, part_bytes_max: usize) -> Vec<Bytes> {
    let part_bytes_max = part_bytes_max.max(1);
    let parts = body.len().div_ceil(part_bytes_max).max(1);
    (0..parts)
        .map(|part| {
            let from = part * part_bytes_max;
            let bytes = body.slice(from..body.len().min(from + part_bytes_max));
            let mut entry = BytesMut::with_capacity(HEADER_BYTES + bytes.len());
            entry.put_u8(VERSION);
            entry.put_u8(kind as u8);
            entry.put_i64(base);
            entry.put_u32(part as u32);
            entry.put_u32(parts as u32);
            entry.put(bytes);
            entry.freeze()
        })
        .collect()
}

impl Part {
    /// Decodes the entry with id `entry`.
    pub fn decode(entry: i64, mut bytes: Bytes) -> Result<Part, String> {
        if bytes.len() < HEADER_BYTES {
            return Err(format!(
                "entry {entry} has {} bytes, fewer than a cursor record's header",
                bytes.len()
            ));
        }
        let (version, kind) = (bytes.get_u8(), bytes.get_u8());
        let (base, part, parts) = (bytes.get_i64(), bytes.get_u32(), bytes.get_u32());
        let kind = match (version, kind) {
            (VERSION, 1) => Kind::Snapshot,
            (VERSION, 2) => Kind::Delta,
            (VERSION, other) => {
                return Err(format!("entry {entry} has unknown kind {other}"));
            }
            (newer, _) => {
                return Err(format!(
                    "entry {entry} is of format {newer}, which this version cannot read"
                ));
            }
        };
        let first = entry - i64::from(part);
        let base_fits = match kind {
            Kind::Snapshot => base == first,
            Kind::Delta => base < first,
        };
        if base < 0 || part >= parts || !base_fits {
            return Err(format!(
                "entry {entry} has an invalid header: part {part} of {parts}, snapshot at {base}"
            ));
        }
        Ok(Part {
            kind,
            base,
            part,
            parts,
            bytes,
        })
    }

    /// Where the newest complete snapshot begins, if this is the last entry. Otherwise, the entry to ask instead.
    ///
    /// # Errors
    /// The entry is within an incomplete snapshot.
    pub fn complete_base(&self) -> Result<i64, i64> {
        match self.kind == Kind::Snapshot && self.has_more_parts() {
            false => Ok(self.base),
            true => Err(self.base - 1),
        }
    }

    /// More parts of the same record follow.
    pub(crate) fn has_more_parts(&self) -> bool {
        self.part + 1 < self.parts
    }
}

/// A saved state: the newest complete snapshot and what changed after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The whole state.
    pub snapshot: Bytes,
    /// The changes, in order.
    pub deltas: Vec<Bytes>,
}

/// Reassembles the records from entry `base` on. A truncated last record was never confirmed and is
/// skipped.
pub fn assemble(base: i64, entries: Vec<Bytes>) -> Result<State, String> {
    let mut records: Vec<Bytes> = Vec::new();
    let mut open = BytesMut::new();
    let mut expected: Option<Part> = None;
    for (entry, bytes) in (base..).zip(entries) {
        let part = Part::decode(entry, bytes)?;
        let kind = if records.is_empty() {
            Kind::Snapshot
        } else {
            Kind::Delta
        };
        let part_fits = match &expected {
            Some(before) => part.part == before.part + 1 && part.parts == before.parts,
            None => part.part == 0,
        };
        if part.kind != kind || part.base != base || !part_fits {
            return Err(format!(
                "entry {entry} is inconsistent with the previous entry"
            ));
        }
        if part.parts == 1 {
            records.push(part.bytes);
            continue;
        }
        open.extend_from_slice(&part.bytes);
        if part.has_more_parts() {
            expected = Some(Part {
                bytes: Bytes::new(),
                ..part
            });
        } else {
            records.push(open.split().freeze());
            expected = None;
        }
    }
    let mut records = records.into_iter();
    let Some(snapshot) = records.next() else {
        return Err(format!("the snapshot at entry {base} is incomplete"));
    };
    Ok(State {
        snapshot,
        deltas: records.collect(),
    })
}

#[cfg(test)]
mod tests;
