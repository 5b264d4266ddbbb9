//! The snapshot format: the complete state of a cursor.
//!
//! ```text
//! byte     0x01, 0x02 if there are spans, or 0x03 if there are pending acks
//! number   sequence: deltas up to this one are contained
//! position mark-delete position
//! number   spans, each:     signed first id, signed last id (not in 0x01; fully acknowledged ledgers, see `spans`)
//! number   ledgers, each:   signed id, entry set (individually acknowledged)
//! number   batches, each:   position, ack set (messages that remain)
//! number   properties, each: text name, signed value
//! number   texts, each:      text name, text value
//! the rest  see `pending_acks` (only in 0x03)
//! ```
//! Numbers, positions, texts and sets are written as in `codec`. There is no read position: what was
//! delivered and not acknowledged is delivered again.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{
    CursorError, Reader, put_ack_set, put_entry_set, put_number, put_position, put_signed, put_text,
};
use crate::cursor::Cursor;
use crate::spans::Span;

/// The latest snapshot format version.
pub const VERSION: u8 = 0x03;

/// Written when no transaction holds a message.
const VERSION_WITHOUT_PENDING_ACKS: u8 = 0x02;

/// The first format. Written when there are no spans, so that older versions can read the
/// snapshot.
const VERSION_WITHOUT_SPANS: u8 = 0x01;

/// `listed` selects the ledgers whose entry sets are written in addition to `spans`.
pub(crate) fn encode(
    cursor: &Cursor,
    sequence: u64,
    spans: &[Span],
    listed: impl Fn(i64) -> bool,
) -> Bytes {
    let mut out = BytesMut::new();
    let pending = cursor.pending_acks().filter(|all| !all.is_empty());
    let version = match (pending, spans) {
        (Some(_), _) => VERSION,
        (None, []) => VERSION_WITHOUT_SPANS,
        (None, _) => VERSION_WITHOUT_PENDING_ACKS,
    };
    out.put_u8(version);
    put_number(&mut out, sequence);
    put_position(&mut out, cursor.mark_delete);
    if version != VERSION_WITHOUT_SPANS {
        put_number(&mut out, spans.len() as u64);
        for span in spans {
            put_signed(&mut out, *span.start());
            put_signed(&mut out, *span.end());
        }
    }
    let ledgers = cursor.individually_acked.ledgers().iter();
    let ledgers = ledgers.filter(|(ledger, _)| listed(**ledger));
    put_number(&mut out, ledgers.clone().count() as u64);
    for (ledger, set) in ledgers {
        put_signed(&mut out, *ledger);
        put_entry_set(&mut out, set);
    }
    put_number(&mut out, cursor.partial.len() as u64);
    for (position, set) in &cursor.partial {
        put_position(&mut out, *position);
        put_ack_set(&mut out, set);
    }
    put_number(&mut out, cursor.properties.len() as u64);
    for (name, value) in &cursor.properties {
        put_text(&mut out, name);
        put_signed(&mut out, *value);
    }
    put_number(&mut out, cursor.string_properties.len() as u64);
    for (name, value) in &cursor.string_properties {
        put_text(&mut out, name);
        put_text(&mut out, value);
    }
    if let Some(pending) = pending {
        pending.encode(&mut out);
    }
    out.freeze()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Cursor, CursorError> {
    let mut reader = Reader::new(bytes);
    let found = reader.byte("version")?;
    if !(VERSION_WITHOUT_SPANS..=VERSION).contains(&found) {
        return Err(CursorError::Version {
            found,
            known: VERSION,
        });
    }
    let sequence = reader.number("sequence")?;
    let mut cursor = Cursor::at(reader.position("mark")?);
    cursor.save_state.sequence = sequence;
    if found != VERSION_WITHOUT_SPANS {
        let count = reader.number("spans")?;
        let span = |_| Ok(reader.signed("span")?..=reader.signed("span")?);
        cursor.spans = (0..count).map(span).collect::<Result<_, CursorError>>()?;
    }
    for _ in 0..reader.number("ledgers")? {
        let ledger = reader.signed("ledger")?;
        cursor
            .individually_acked
            .union(ledger, reader.entry_set("acknowledged entries")?);
    }
    for _ in 0..reader.number("batches")? {
        let position = reader.position("batch")?;
        cursor.partial.insert(position, reader.ack_set("ack set")?);
    }
    for _ in 0..reader.number("properties")? {
        let name = reader.text("property")?;
        cursor.properties.insert(name, reader.signed("property")?);
    }
    for _ in 0..reader.number("text properties")? {
        let name = reader.text("text property")?;
        cursor
            .string_properties
            .insert(name, reader.text("text property")?);
    }
    if found == VERSION {
        cursor
            .pending_acks
            .get_or_insert_default()
            .decode(&mut reader)?;
    }
    reader.end()?;
    Ok(cursor)
}
