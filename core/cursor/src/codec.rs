//! Encoding of the integers, strings and sets in snapshots and deltas.
//!
//! ```text
//! number     varint: seven bits per byte, lowest first; the high bit marks continuation
//! signed     number with the sign in the lowest bit: 0, -1, 1, -2 are 0, 1, 2, 3
//! position   signed ledger, signed entry
//! text       number size, that many bytes of UTF-8
//! ack set    number words, that many words; bit set: message remains
//! entry set  number parts, each:
//!              number skip << 1 | kind   starts `skip` after the end of the previous part (initially entry 0)
//!              kind 0  number more       this entry and that many more are in the set
//!              kind 1  number words, that many words; bit set: entry is in the set
//! positions  number ledgers, each: signed id, entry set
//! txn id     number coordinator, number sequence
//! word       eight bytes, the lowest first; its lowest bit comes first
//! ```

#![expect(
    missing_docs,
    reason = "the functions are named after the encodings above"
)]

use crate::PositionSet;
use bytes::{BufMut, BytesMut};
use hulse_events::transactions::TxnId;
use hulse_model::{AckSet, Position, varint};

use crate::block::Block;
use crate::entry_set::{EntrySet, Part};

/// The highest entry id accepted in a saved cursor; far more than a ledger can hold.
const ENTRY_MAX: u64 = 1 << 47;

/// An error decoding a saved cursor: the data is corrupt or was written by a newer version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CursorError {
    /// The data ends inside the named field.
    #[error("the saved cursor is truncated: incomplete {0}")]
    Truncated(&'static str),
    /// The named field has an invalid value.
    #[error("the saved cursor is corrupt: invalid {0}")]
    Corrupt(&'static str),
    /// The format version in the first byte is not supported.
    #[error(
        "the saved cursor has format {found:#04x}, but this version supports {known:#04x}: a \
         newer version may have written it"
    )]
    Version {
        /// The format version found.
        found: u8,
        /// The newest supported format version.
        known: u8,
    },
}

/// Decodes values from a byte slice.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes }
    }

    pub fn byte(&mut self, field: &'static str) -> Result<u8, CursorError> {
        let (byte, rest) = self
            .rest
            .split_first()
            .ok_or(CursorError::Truncated(field))?;
        self.rest = rest;
        Ok(*byte)
    }

    pub fn take(&mut self, size: u64, field: &'static str) -> Result<&'a [u8], CursorError> {
        let size = usize::try_from(size).map_err(|_| CursorError::Truncated(field))?;
        let (taken, rest) = self
            .rest
            .split_at_checked(size)
            .ok_or(CursorError::Truncated(field))?;
        self.rest = rest;
        Ok(taken)
    }

    pub fn number(&mut self, field: &'static str) -> Result<u64, CursorError> {
        let mut truncated = Ok(());
        let read = varint::decode(|| match self.byte(field) {
            Ok(byte) => Some(byte),
            Err(error) => {
                truncated = Err(error);
                None
            }
        });
        truncated?;
        read.ok_or(CursorError::Corrupt(field))
    }

    /// Reads a zigzag-encoded varint.
    pub fn signed(&mut self, field: &'static str) -> Result<i64, CursorError> {
        self.number(field).map(varint::zigzag_decode)
    }

    pub fn position(&mut self, field: &'static str) -> Result<Position, CursorError> {
        Ok(Position::new(self.signed(field)?, self.signed(field)?))
    }

    pub fn text(&mut self, field: &'static str) -> Result<String, CursorError> {
        let size = self.number(field)?;
        let bytes = self.take(size, field)?;
        String::from_utf8(bytes.to_vec()).map_err(|_| CursorError::Corrupt(field))
    }

    pub fn ack_set(&mut self, field: &'static str) -> Result<AckSet, CursorError> {
        let words = self.number(field)?;
        let bytes = self.take(
            words.checked_mul(8).ok_or(CursorError::Truncated(field))?,
            field,
        )?;
        let (words, _) = bytes.as_chunks::<8>();
        let words: Vec<i64> = words.iter().map(|word| i64::from_le_bytes(*word)).collect();
        Ok(AckSet::from_wire(&words))
    }

    pub fn entry_set(&mut self, field: &'static str) -> Result<EntrySet, CursorError> {
        let mut set = EntrySet::default();
        let mut from = 0u64;
        for _ in 0..self.number(field)? {
            let head = self.number(field)?;
            let size = self.number(field)?;
            let base = checked_entry_id(from, head >> 1, field)?;
            if head & 1 == 0 {
                let last = checked_entry_id(base, size, field)?;
                set.insert(base as i64, last as i64);
                from = last + 1;
            } else {
                from = checked_entry_id(base, size.saturating_mul(64), field)?;
                let bytes = self.take(size.saturating_mul(8), field)?;
                let (words, _) = bytes.as_chunks::<8>();
                for (word, at) in words.iter().zip((base..).step_by(64)) {
                    set.insert_word(at as i64, u64::from_le_bytes(*word));
                }
            }
        }
        Ok(set)
    }

    pub fn positions(&mut self, into: &mut PositionSet) -> Result<(), CursorError> {
        for _ in 0..self.number("ledgers")? {
            into.union(self.signed("ledger")?, self.entry_set("entries")?);
        }
        Ok(())
    }

    pub fn txn_id(&mut self) -> Result<TxnId, CursorError> {
        Ok(TxnId {
            coordinator: self.number("transaction")?,
            sequence: self.number("transaction")?,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn end(&self) -> Result<(), CursorError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(CursorError::Corrupt("end"))
        }
    }
}

pub fn put_number(out: &mut BytesMut, number: u64) {
    varint::encode(number).for_each(|byte| out.put_u8(byte));
}

pub fn put_signed(out: &mut BytesMut, number: i64) {
    put_number(out, varint::zigzag_encode(number));
}

pub fn put_position(out: &mut BytesMut, position: Position) {
    put_signed(out, position.ledger);
    put_signed(out, position.entry);
}

pub fn put_positions(out: &mut BytesMut, positions: &PositionSet) {
    put_number(out, positions.ledgers().len() as u64);
    for (ledger, set) in positions.ledgers() {
        put_signed(out, *ledger);
        put_entry_set(out, set);
    }
}

pub fn put_txn_id(out: &mut BytesMut, id: TxnId) {
    put_number(out, id.coordinator);
    put_number(out, id.sequence);
}

pub fn put_text(out: &mut BytesMut, text: &str) {
    put_number(out, text.len() as u64);
    out.put_slice(text.as_bytes());
}

pub fn put_ack_set(out: &mut BytesMut, set: &AckSet) {
    put_number(out, set.words().len() as u64);
    for word in set.words() {
        out.put_u64_le(*word);
    }
}

pub fn put_entry_set(out: &mut BytesMut, set: &EntrySet) {
    let mut parts = Parts::default();
    for part in set.parts() {
        match part {
            Part::Run { first, last } => parts.run(first, last),
            Part::Bits { base, block } => parts.bits(base, block),
        }
    }
    parts.flush();
    if let Some(bits) = as_words(set, parts.out.len()) {
        parts = bits;
    }
    put_number(out, parts.count);
    out.put_slice(&parts.out);
}

/// Encodes the whole set as one bitmap, if that takes fewer than `bytes_max` bytes.
fn as_words(set: &EntrySet, bytes_max: usize) -> Option<Parts> {
    let first = set.next_present(0)?;
    let base = first - first % 64;
    let (mut words, mut parts) = (Vec::new(), Parts::default());
    for (first, last) in set.runs() {
        let needed = usize::try_from((last - base) / 64 + 1).ok()?;
        if needed.saturating_mul(8) >= bytes_max {
            return None;
        }
        words.resize(needed, 0u64);
        for entry in first..=last {
            if let Some(word) = words.get_mut(((entry - base) / 64) as usize) {
                *word |= 1 << ((entry - base) % 64);
            }
        }
    }
    parts.words(base, &words);
    (parts.out.len() < bytes_max).then_some(parts)
}

/// Encoder for the parts of an entry set.
#[derive(Clone, Default)]
struct Parts {
    out: BytesMut,
    count: u64,
    /// The first entry id after the last part written.
    from: i64,
    /// A run that is not written yet, because the next run may extend it.
    open: Option<(i64, i64)>,
}

impl Parts {
    fn run(&mut self, first: i64, last: i64) {
        match &mut self.open {
            Some((_, end)) if *end + 1 == first => *end = last,
            _ => {
                self.flush();
                self.open = Some((first, last));
            }
        }
    }

    fn flush(&mut self) {
        if let Some((first, last)) = self.open.take() {
            self.head(first, 0);
            put_number(&mut self.out, last.abs_diff(first));
            self.from = last + 1;
        }
    }

    /// Writes a block as a bitmap or as runs, whichever is smaller.
    fn bits(&mut self, base: i64, block: &Block) {
        let mut as_runs = Parts {
            out: BytesMut::new(),
            ..*self
        };
        for (first, last) in block.runs() {
            as_runs.run(base + first as i64, base + last as i64);
        }
        let words = block.words();
        let skipped = words.iter().take_while(|word| **word == 0).count();
        let ended = words
            .iter()
            .rposition(|word| *word != 0)
            .map_or(0, |last| last + 1);
        let mut as_words = Parts {
            out: BytesMut::new(),
            ..*self
        };
        as_words.flush();
        as_words.words(
            base + skipped as i64 * 64,
            words.get(skipped..ended).unwrap_or_default(),
        );
        let mut closed = as_runs.clone();
        closed.flush();
        let chosen = if closed.out.len() <= as_words.out.len() {
            as_runs
        } else {
            as_words
        };
        self.out.put_slice(&chosen.out);
        (self.count, self.from, self.open) = (chosen.count, chosen.from, chosen.open);
    }

    fn words(&mut self, base: i64, words: &[u64]) {
        self.head(base, 1);
        put_number(&mut self.out, words.len() as u64);
        for word in words {
            self.out.put_u64_le(*word);
        }
        self.from = base + words.len() as i64 * 64;
    }

    fn head(&mut self, base: i64, kind: u64) {
        put_number(&mut self.out, base.abs_diff(self.from) << 1 | kind);
        self.count += 1;
    }
}

/// Returns `from + more`, or an error if that exceeds `ENTRY_MAX`.
fn checked_entry_id(from: u64, more: u64, field: &'static str) -> Result<u64, CursorError> {
    from.checked_add(more)
        .filter(|sum| *sum <= ENTRY_MAX)
        .ok_or(CursorError::Corrupt(field))
}
