//! Where the entries of a ledger are in the stream. A sealed ledger's key holds an [`Index`] in
//! postcard's encoding.

use super::batch::Label;
use crate::record::Span;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A segment ends when it reaches either size.
const SEGMENT_BYTES: u64 = 1024 * 1024;
const SEGMENT_MESSAGES: u64 = 512;

/// What an entry costs in memory beyond its bytes, so that empty entries also fill a segment.
pub(super) const ENTRY_BYTES: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Index {
    entries: i64,
    /// The bytes of all entries.
    length: u64,
    segments: Vec<Segment>,
}

/// Consecutive batches, which are read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Segment {
    first_entry: i64,
    pub span: Span,
    /// How many messages of the span belong to the ledger.
    pub messages: u64,
    bytes: u64,
}

impl Index {
    pub fn entries(&self) -> i64 {
        self.entries
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    /// Adds the next batch in the stream.
    ///
    /// A writer that is being replaced can store a batch behind one that a claim displaced. Neither
    /// was confirmed, so the ledger ends before them. If the missing batch was confirmed, JetStream
    /// has lost it: the ledger goes on, and reading that batch fails.
    pub fn add(&mut self, batch: Label, span: Span) {
        if batch.first != self.entries && batch.confirmed <= self.entries {
            return;
        }
        let bytes = (batch.length.saturating_sub(self.length))
            .saturating_add((batch.count as u64).saturating_mul(ENTRY_BYTES as u64));
        match self.segments.last_mut() {
            Some(last) if last.bytes < SEGMENT_BYTES && last.messages < SEGMENT_MESSAGES => {
                last.span.last = span.last;
                last.messages += span.len();
                last.bytes = last.bytes.saturating_add(bytes);
            }
            _ => self.segments.push(Segment {
                first_entry: batch.first,
                span,
                messages: span.len(),
                bytes,
            }),
        }
        (self.entries, self.length) = (batch.end(), batch.length);
    }

    pub fn segment_of(&self, entry: i64) -> Option<Segment> {
        let after = self.segments.partition_point(|it| it.first_entry <= entry);
        let segment = self.segments[..after].last().copied();
        segment.filter(|_| entry < self.entries)
    }

    pub fn encode(&self) -> Bytes {
        let encoded = postcard::to_vec(self);
        encoded.expect("numbers can be encoded").into()
    }

    pub fn decode(value: &[u8]) -> Result<Index, impl std::error::Error + use<>> {
        postcard::from_bytes(value)
    }
}

#[cfg(test)]
mod tests;
