//! The stored index. It is a subscription's cursor with properties, so that an older version
//! opens the topic, and takes it for an unused subscription. Three numbers `hulse.forgotten.*` say up to
//! where messages are missing, and how long they are. The text `hulse.chunks` is base64 of:
//!
//! ```text
//! byte      1
//! position  the last entry covered
//! number    when the index was created, in Unix milliseconds
//! the rest  messages, each:
//!   byte      0 open, 1 complete, 2 abandoned
//!   8 bytes   name
//!   number    publish time
//!   number    checksum of the first chunk
//!   2 numbers ids of the first and the last chunk
//!   byte      sender: 2 a relay, and then its source in 8 bytes; else 0, or 1 from older versions
//!   number    chunks, each: signed ledger and entry id, as differences from the chunk before
//! ```
//! Numbers are written as in `hulse_cursor::codec`.

use crate::chunk::Sender;
use crate::forgotten::Forgotten;
use crate::message::{ChunkedMessage, State};
use crate::messages::Messages;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{BufMut, Bytes, BytesMut};
use hulse_cursor::codec::{Reader, put_number, put_position, put_signed};
use hulse_cursor::{Cursor, CursorError};
use hulse_events::SavedCursor;
use hulse_model::Position;

const VERSION: u8 = 1;
const PROPERTY: &str = "hulse.chunks";
const FORGOTTEN: [&str; 3] = [
    "hulse.forgotten.ledger",
    "hulse.forgotten.entry",
    "hulse.forgotten.length",
];
const FIELD: &str = "chunk index";

/// Leaves out messages that were only partly read: their next read finds them again.
pub(crate) fn encode(
    covered: Position,
    since_ms: u64,
    messages: &Messages,
    forgotten: &Forgotten,
) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(VERSION);
    put_position(&mut out, covered);
    put_number(&mut out, since_ms);
    for ((name, _), message) in messages.iter() {
        out.put_u8(match message.state {
            State::Open => 0,
            State::Complete => 1,
            State::Abandoning | State::Abandoned => 2,
            State::PartlyRead | State::Fragment => continue,
        });
        out.put_u64(*name);
        put_number(&mut out, message.published_ms);
        for number in [message.content, message.ids.0, message.ids.1] {
            put_number(&mut out, number.into());
        }
        match message.sender {
            Sender::Client | Sender::Link => out.put_u8(0),
            Sender::Relay(source) => {
                out.put_u8(2);
                out.put_u64(source);
            }
        }
        put_number(&mut out, message.chunks.len() as u64);
        let mut before = Position::new(0, 0);
        for chunk in &message.chunks {
            put_signed(&mut out, chunk.ledger - before.ledger);
            put_signed(&mut out, chunk.entry - before.entry);
            before = *chunk;
        }
    }
    let property = (PROPERTY.to_owned(), STANDARD.encode(out));
    let mut cursor = Cursor::at(covered).with_string_properties(&[property]);
    let (up_to, length) = forgotten.stored();
    for (name, number) in FORGOTTEN
        .iter()
        .zip([up_to.ledger, up_to.entry, length.cast_signed()])
    {
        cursor.set_property(name, Some(number));
    }
    cursor.snapshot_bytes()
}

/// Returns the arguments of [`encode`].
pub(crate) fn decode(
    saved: &SavedCursor,
) -> Result<(Position, u64, Messages, Forgotten), CursorError> {
    let cursor = Cursor::restore(&saved.snapshot, &saved.deltas)?;
    let text = cursor.string_properties().get(PROPERTY);
    let bytes = text.and_then(|text| STANDARD.decode(text).ok());
    let bytes = bytes.ok_or(CursorError::Corrupt(FIELD))?;
    let mut reader = Reader::new(&bytes);
    let (found, known) = (reader.byte(FIELD)?, VERSION);
    if found != known {
        return Err(CursorError::Version { found, known });
    }
    let (covered, since_ms) = (reader.position(FIELD)?, reader.number(FIELD)?);
    let mut messages = Messages::default();
    while !reader.is_empty() {
        let (name, message) = read_message(&mut reader)?;
        messages.insert((name, message.first()), message);
    }
    let forgotten = match FORGOTTEN.map(|name| cursor.properties().get(name).copied()) {
        [Some(ledger), Some(entry), Some(length)] => {
            Forgotten::new(Position::new(ledger, entry), length.unsigned_abs())
        }
        _ => Forgotten::new(covered, 0),
    };
    Ok((covered, since_ms, messages, forgotten))
}

fn read_message(reader: &mut Reader<'_>) -> Result<(u64, ChunkedMessage), CursorError> {
    let corrupt = || CursorError::Corrupt(FIELD);
    let hash = |reader: &mut Reader<'_>| {
        let bytes = reader.take(8, FIELD)?.try_into();
        bytes.map(u64::from_be_bytes).map_err(|_| corrupt())
    };
    let states = [State::Open, State::Complete, State::Abandoned];
    let state = states.get(usize::from(reader.byte(FIELD)?));
    let (name, published_ms) = (hash(reader)?, reader.number(FIELD)?);
    let mut small = || u32::try_from(reader.number(FIELD)?).map_err(|_| corrupt());
    let (content, ids) = (small()?, (small()?, small()?));
    let sender = match reader.byte(FIELD)? {
        0 | 1 => Sender::Client,
        _ => Sender::Relay(hash(reader)?),
    };
    let (mut chunks, mut at) = (Vec::new(), Position::new(0, 0));
    for _ in 0..reader.number(FIELD)? {
        at.ledger = at.ledger.wrapping_add(reader.signed(FIELD)?);
        at.entry = at.entry.wrapping_add(reader.signed(FIELD)?);
        chunks.push(at);
    }
    let state = state.filter(|_| !chunks.is_empty() && chunks.is_sorted());
    let message = ChunkedMessage {
        state: *state.ok_or_else(corrupt)?,
        chunks,
        ids,
        published_ms,
        content,
        sender,
    };
    Ok((name, message))
}
