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
        let encoded = postcard::to_stdvec(self);
        encoded.expect("numbers can be encoded").into()
    }

    pub fn decode(value: &[u8]) -> Result<Index, postcard::Error> {
        postcard::from_bytes(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each batch has 2 entries of 5 bytes, and is given as its first entry and the confirmed count.
    fn index(batches: &[(i64, i64)]) -> Index {
        let mut index = Index::default();
        for (last, &(first, confirmed)) in (10..).zip(batches) {
            let label = Label::parse(&[first, 2, (first + 2) * 5, confirmed]).unwrap();
            index.add(label, Span { first: last, last });
        }
        index
    }

    #[test]
    fn a_ledger_ends_before_an_unconfirmed_gap() {
        let index = index(&[(0, 0), (4, 2), (6, 2)]);
        assert_eq!((index.entries(), index.length()), (2, 10));
        assert_eq!(index.segment_of(2), None);
    }

    #[test]
    fn a_ledger_goes_on_behind_lost_entries() {
        let index = index(&[(0, 0), (4, 2), (6, 4)]);
        assert_eq!((index.entries(), index.length()), (8, 40));
    }

    #[test]
    fn the_stored_form_of_an_index_is_stable() {
        let stored = b"\x08\x14\x01\x00\x0a\x0b\x02\x94\x02";
        assert_eq!(index(&[(0, 0), (2, 0)]).encode(), &stored[..]);
        assert_eq!(Index::decode(stored), Ok(index(&[(0, 0), (2, 0)])));
    }
}
