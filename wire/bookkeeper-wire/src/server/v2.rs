//! Protocol version 2; [`crate::frame`] describes its frames.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;

use super::v3::AuthMessage;
use super::{BATCH_ENTRY_BYTES, Call, Header, Operation, Output, Read, Reply, Tag, Write};
use crate::entry::EncodedEntry;
use crate::frame::{
    ADD, FENCE, FrameError, HIGH_PRIORITY, READ, RECOVERY_ADD, Status, VERSION, put_start, take_key,
};

const AUTHENTICATE: u8 = 3;
const BATCH_READ: u8 = 7;

pub(super) fn decode(mut frame: Bytes) -> Result<Call, FrameError> {
    let (version, opcode) = (frame.try_get_u8()?, frame.try_get_u8()?);
    let flags = frame.try_get_u16()?;
    let (mut ledger, mut entry, mut request_id) = (0, 0, 0);
    let operation = match (version, opcode) {
        (VERSION, ADD) => {
            let key = take_key(&mut frame)?;
            let stored = EncodedEntry::parse(frame).ok_or(FrameError::Truncated)?;
            (ledger, entry) = (stored.header().ledger, stored.header().entry);
            Operation::Write(Write::Add {
                key,
                entry: stored,
                is_recovery: flags & RECOVERY_ADD != 0,
                is_high_priority: flags & HIGH_PRIORITY != 0,
            })
        }
        (VERSION, READ | BATCH_READ) => {
            (ledger, entry) = (frame.try_get_i64()?, frame.try_get_i64()?);
            let mut read = Read::Entry { wants_lac: false };
            if opcode == BATCH_READ {
                request_id = frame.try_get_i64()?;
                read = Read::Batch {
                    count_max: limit(frame.try_get_i32()?.into()),
                    bytes_max: limit(frame.try_get_i64()?),
                };
            }
            match flags & FENCE {
                0 => Operation::Read(read),
                _ => Operation::FencingRead(take_key(&mut frame)?, read),
            }
        }
        (VERSION, AUTHENTICATE) => Operation::Authenticate,
        _ => return Err(FrameError::Unsupported(version, opcode)),
    };
    let tag = Tag {
        ledger,
        entry,
        header: Header::V2 { opcode, request_id },
    };
    Ok(Call { tag, operation })
}

/// A limit that is not positive means none.
fn limit(value: i64) -> usize {
    let value = usize::try_from(value).ok();
    value.filter(|value| *value > 0).unwrap_or(usize::MAX)
}

pub(super) fn respond(
    tag: &Tag,
    opcode: u8,
    request_id: i64,
    result: Result<Reply, Status>,
    output: &mut Output,
) {
    output.reserve_head();
    if opcode == AUTHENTICATE {
        // This response has no status.
        let message = AuthMessage::disabled().encode_to_vec();
        put_start(&mut output.tail, opcode, 0, message.len());
        output.tail.put_slice(&message);
        return;
    }
    let (status, reply) = match result {
        Ok(reply) => (0, reply),
        Err(status) => (status.0, Reply::Done),
    };
    let framing = match (&reply, opcode) {
        (Reply::Batch(entries), _) => 28 + entries.len() * BATCH_ENTRY_BYTES,
        (_, BATCH_READ) => 28,
        _ => 20,
    };
    put_start(&mut output.tail, opcode, 0, framing + reply.bytes());
    output.tail.put_i32(status);
    output.tail.put_i64(tag.ledger);
    output.tail.put_i64(tag.entry);
    if opcode == BATCH_READ {
        output.tail.put_i64(request_id);
    }
    match reply {
        Reply::Entry(entry, _) => output.put_entry(entry),
        Reply::Batch(entries) => {
            for entry in entries {
                output.reserve_head();
                output.tail.put_u32(entry.size() as u32);
                output.put_entry(entry);
            }
        }
        _ => {}
    }
}
