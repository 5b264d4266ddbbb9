//! Protocol version 3: protobuf messages with the field numbers of `BookkeeperProtocol.proto`.
//!
//! Responses are written field by field, so that the entry comes last and need not be copied.

use std::time::Duration;

use bytes::{BufMut, Bytes};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

use super::{Call, Operation, Output, Read, Reply, Tag, Write};
use crate::entry::{EncodedEntry, MasterKey};
use crate::frame::{FrameError, LAST_ENTRY, Status};

const VERSION: i32 = 3;

const READ: i32 = 1;
const ADD: i32 = 2;
const AUTHENTICATE: i32 = 5;
const WRITE_LAC: i32 = 6;
const READ_LAC: i32 = 7;
const BOOKIE_INFO: i32 = 8;
const START_TLS: i32 = 9;
const FORCE: i32 = 10;
const LIST: i32 = 11;

const FLAG_FENCE: i32 = 1;
const FLAG_PIGGYBACK: i32 = 2;
const FLAG_RECOVERY: i32 = 1;

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Header {
    #[prost(int32, required, tag = "1")]
    version: i32,
    #[prost(int32, required, tag = "2")]
    operation: i32,
    #[prost(uint64, required, tag = "3")]
    transaction_id: u64,
    #[prost(uint32, optional, tag = "4")]
    priority: Option<u32>,
}

#[derive(Message)]
struct Request {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(message, optional, tag = "100")]
    read: Option<ReadRequest>,
    #[prost(message, optional, tag = "101")]
    add: Option<WriteRequest>,
    #[prost(message, optional, tag = "103")]
    write_lac: Option<WriteRequest>,
    #[prost(message, optional, tag = "104")]
    read_lac: Option<LedgerRequest>,
    #[prost(message, optional, tag = "107")]
    force: Option<LedgerRequest>,
    #[prost(message, optional, tag = "108")]
    list: Option<LedgerRequest>,
}

#[derive(Message)]
struct ReadRequest {
    #[prost(int64, required, tag = "1")]
    ledger: i64,
    #[prost(int64, required, tag = "2")]
    entry: i64,
    #[prost(bytes = "bytes", optional, tag = "3")]
    key: Option<Bytes>,
    #[prost(int64, optional, tag = "4")]
    previous_lac: Option<i64>,
    #[prost(int64, optional, tag = "5")]
    timeout_ms: Option<i64>,
    #[prost(int32, optional, tag = "100")]
    flag: Option<i32>,
}

/// `AddRequest` or `WriteLacRequest`. A deferred sync (field 5) is ignored: every add is synced.
#[derive(Message)]
struct WriteRequest {
    #[prost(int64, required, tag = "1")]
    ledger: i64,
    #[prost(int64, required, tag = "2")]
    entry: i64,
    #[prost(bytes = "bytes", required, tag = "3")]
    key: Bytes,
    #[prost(bytes = "bytes", required, tag = "4")]
    body: Bytes,
    #[prost(int32, optional, tag = "100")]
    flag: Option<i32>,
}

#[derive(Message)]
struct LedgerRequest {
    #[prost(int64, required, tag = "1")]
    ledger: i64,
}

#[derive(Message)]
pub(super) struct AuthMessage {
    #[prost(string, required, tag = "1")]
    plugin: String,
    #[prost(bytes = "vec", required, tag = "2")]
    payload: Vec<u8>,
}

impl AuthMessage {
    /// Tells a client that it need not authenticate.
    pub(super) fn disabled() -> AuthMessage {
        AuthMessage {
            plugin: "AuthDisabledPlugin".to_owned(),
            payload: Vec::new(),
        }
    }
}

pub(super) fn decode(frame: Bytes) -> Result<Call, FrameError> {
    let request = Request::decode(frame).map_err(|_| FrameError::Malformed)?;
    let header = request.header.ok_or(FrameError::Malformed)?;
    let of_ledger = |request: Option<LedgerRequest>, operation| {
        request.map(|request| (request.ledger, 0, Some(operation)))
    };
    let decoded = match header.operation {
        READ => request.read.map(|it| (it.ledger, it.entry, read(&it))),
        ADD => request.add.map(|it| (it.ledger, it.entry, add(header, it))),
        WRITE_LAC => request.write_lac.map(|request| {
            let write = Write::Lac {
                key: master_key(&request.key),
                lac: request.entry,
                body: request.body,
            };
            (request.ledger, 0, Some(Operation::Write(write)))
        }),
        READ_LAC => of_ledger(request.read_lac, Operation::Read(Read::Lac)),
        FORCE => of_ledger(request.force, Operation::Write(Write::Force)),
        LIST => of_ledger(request.list, Operation::Read(Read::List)),
        AUTHENTICATE => Some((0, 0, Some(Operation::Authenticate))),
        BOOKIE_INFO => Some((0, 0, Some(Operation::BookieInfo))),
        START_TLS => Some((0, 0, Some(Operation::StartTls))),
        _ => None,
    };
    let (ledger, entry, operation) = decoded.unwrap_or((0, 0, None));
    let operation = match header.version {
        VERSION => operation.unwrap_or(Operation::Invalid(Status::BAD_REQUEST)),
        _ => Operation::Invalid(Status::BAD_VERSION),
    };
    let tag = Tag {
        ledger,
        entry,
        header: super::Header::V3(header),
    };
    Ok(Call { tag, operation })
}

fn read(request: &ReadRequest) -> Option<Operation> {
    if request.flag == Some(FLAG_FENCE) {
        let key = master_key(request.key.as_ref()?);
        let read = Read::Entry { wants_lac: false };
        return Some(Operation::FencingRead(key, read));
    }
    let Some(previous_lac) = request.previous_lac else {
        return Some(Operation::Read(Read::Entry { wants_lac: true }));
    };
    let is_piggyback = request.flag == Some(FLAG_PIGGYBACK);
    let timeout_ms = request.timeout_ms.and_then(|ms| u64::try_from(ms).ok());
    let poll = Read::LongPoll {
        previous_lac,
        timeout: Duration::from_millis(timeout_ms.unwrap_or(0)),
        is_piggyback,
    };
    (!is_piggyback || request.entry == LAST_ENTRY).then_some(Operation::Read(poll))
}

fn add(header: Header, request: WriteRequest) -> Option<Operation> {
    let entry = EncodedEntry::parse(request.body)?;
    let ids = (entry.header().ledger, entry.header().entry);
    let write = Write::Add {
        key: master_key(&request.key),
        entry,
        is_recovery: request.flag == Some(FLAG_RECOVERY),
        is_high_priority: header.priority.is_some_and(|priority| priority > 0),
    };
    (ids == (request.ledger, request.entry)).then_some(Operation::Write(write))
}

/// Clients send 20 bytes, but this version allows any length. Other keys are hashed to that size.
fn master_key(bytes: &[u8]) -> MasterKey {
    let key = bytes.try_into();
    key.map_or_else(|_| MasterKey::new(bytes), MasterKey)
}

/// A field of an operation's response.
enum Field {
    Absent,
    Number(u32, i64),
    Bytes(u32, Bytes),
    Entry(u32, EncodedEntry),
}

impl Field {
    fn size(&self) -> usize {
        match self {
            Field::Absent => 0,
            Field::Number(field, value) => key_len(*field) + encoded_len_varint(*value as u64),
            Field::Bytes(field, bytes) => delimited_size(*field, bytes.len()),
            Field::Entry(field, entry) => delimited_size(*field, entry.size()),
        }
    }

    fn write(self, output: &mut Output) {
        match self {
            Field::Absent => {}
            Field::Number(field, value) => {
                encode_key(field, WireType::Varint, &mut output.tail);
                encode_varint(value as u64, &mut output.tail);
            }
            Field::Bytes(field, bytes) => {
                start_delimited(field, bytes.len(), output);
                output.put_shared(bytes);
            }
            Field::Entry(field, entry) => {
                start_delimited(field, entry.size(), output);
                output.put_entry(entry);
            }
        }
    }
}

fn delimited_size(field: u32, bytes: usize) -> usize {
    key_len(field) + encoded_len_varint(bytes as u64) + bytes
}

fn start_delimited(field: u32, bytes: usize, output: &mut Output) {
    encode_key(field, WireType::LengthDelimited, &mut output.tail);
    encode_varint(bytes as u64, &mut output.tail);
}

/// Version 3 numbers its errors differently.
fn status_code(status: Status) -> i64 {
    match status {
        Status::NO_LEDGER => 402,
        Status::NO_ENTRY => 403,
        Status::BAD_REQUEST => 404,
        Status(code) => i64::from(code) + 400,
    }
}

pub(super) fn respond(
    tag: &Tag,
    header: Header,
    result: Result<Reply, Status>,
    output: &mut Output,
) {
    let status = result.as_ref().err().copied().map_or(0, status_code);
    let nested = nested_response(tag, header.operation, status, result.ok());
    let nested_size = nested.iter().flat_map(|(_, fields)| fields);
    let nested_size: usize = nested_size.map(Field::size).sum();
    let status = Field::Number(2, status);
    let size = delimited_size(1, header.encoded_len())
        + status.size()
        + nested
            .as_ref()
            .map_or(0, |(field, _)| delimited_size(*field, nested_size));
    output.reserve_head();
    output.tail.put_u32(size as u32);
    prost::encoding::message::encode(1, &header, &mut output.tail);
    status.write(output);
    if let Some((field, fields)) = nested {
        start_delimited(field, nested_size, output);
        fields.into_iter().for_each(|field| field.write(output));
    }
}

/// The field number and the fields of the operation's own response message.
fn nested_response(
    tag: &Tag,
    operation: i32,
    status: i64,
    reply: Option<Reply>,
) -> Option<(u32, [Field; 5])> {
    use Field::{Absent, Number};
    let mut fields = [
        Number(1, status),
        Number(2, tag.ledger),
        Absent,
        Absent,
        Absent,
    ];
    let number = match operation {
        READ | ADD => {
            fields[2] = Number(3, tag.entry);
            if operation == READ { 100 } else { 101 }
        }
        AUTHENTICATE => {
            let message = AuthMessage::disabled();
            fields[0] = Field::Bytes(1, message.plugin.into());
            fields[1] = Field::Bytes(2, message.payload.into());
            102
        }
        WRITE_LAC => 103,
        READ_LAC => 104,
        BOOKIE_INFO => {
            fields[1] = Absent;
            105
        }
        START_TLS => return Some((106, [const { Absent }; 5])),
        FORCE => 107,
        LIST => 108,
        _ => return None,
    };
    match reply {
        None | Some(Reply::Done | Reply::Batch(_)) => {}
        Some(Reply::Entry(entry, lac)) => {
            fields[3] = lac.map_or(Absent, |lac| Number(5, lac));
            fields[4] = Field::Entry(4, entry);
        }
        Some(Reply::Piggyback(lac, entry)) => {
            fields[3] = Number(5, lac);
            if let Some(entry) = entry {
                fields[2] = Number(3, entry.header().entry);
                fields[4] = Field::Entry(4, entry);
            }
        }
        Some(Reply::Lac(explicit, last)) => {
            fields[2] = explicit.map_or(Absent, |body| Field::Bytes(3, body));
            fields[3] = last.map_or(Absent, |entry| Field::Entry(4, entry));
        }
        Some(Reply::List(list)) => fields[2] = Field::Bytes(3, list),
        Some(Reply::BookieInfo(total, free)) => {
            fields[1] = Number(2, total as i64);
            fields[2] = Number(3, free as i64);
        }
    }
    Some((number, fields))
}
