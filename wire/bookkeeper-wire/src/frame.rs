//! The frames of protocol version 2, which Pulsar uses by default: a 32-bit length, a version byte,
//! an opcode byte, 16 bits of flags and the body.
//!
//! There are no request ids. A response names its operation, ledger and entry, and responses may
//! arrive in any order.

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};

use crate::entry::{EncodedEntry, MasterKey};

/// The entry id that reads the last entry that a bookie has.
pub const LAST_ENTRY: i64 = -1;

/// The bytes of an add's frame that are not its entry, including the length.
pub const ADD_OVERHEAD_BYTES: usize = 28;

pub(crate) const VERSION: u8 = 2;
pub(crate) const ADD: u8 = 1;
pub(crate) const READ: u8 = 2;
pub(crate) const FENCE: u16 = 1;
pub(crate) const RECOVERY_ADD: u16 = 2;
pub(crate) const HIGH_PRIORITY: u16 = 4;

/// A request to a bookie.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Stores an entry durably.
    Add {
        /// The ledger's key.
        master_key: MasterKey,
        /// The entry.
        entry: EncodedEntry,
        /// Accepted even if the ledger is fenced.
        recovery: bool,
        /// Accepted even if the bookie is read-only.
        high_priority: bool,
    },
    /// Reads an entry.
    Read {
        /// The ledger id.
        ledger: i64,
        /// The entry id, or [`LAST_ENTRY`].
        entry: i64,
        /// Fences the ledger with this key before reading.
        fence: Option<MasterKey>,
        /// Served before other reads.
        high_priority: bool,
    },
}

/// A bookie's response. The ids are those of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant's doc explains its fields")]
pub enum Response {
    /// Response to `Add`.
    Add {
        ledger: i64,
        entry: i64,
        result: Result<(), Status>,
    },
    /// Response to `Read`: the stored bytes of the entry.
    Read {
        ledger: i64,
        entry: i64,
        result: Result<Bytes, Status>,
    },
}

/// A bookie's error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status(pub i32);

impl Status {
    /// The bookie has nothing of the ledger.
    pub const NO_LEDGER: Status = Status(1);
    /// The bookie does not have the entry.
    pub const NO_ENTRY: Status = Status(2);
    /// The request is invalid.
    pub const BAD_REQUEST: Status = Status(100);
    /// The bookie's storage failed.
    pub const IO: Status = Status(101);
    /// The master key is wrong, or the connection is not authenticated.
    pub const UNAUTHORIZED: Status = Status(102);
    /// The protocol version is not supported.
    pub const BAD_VERSION: Status = Status(103);
    /// The ledger is fenced.
    pub const FENCED: Status = Status(104);
    /// The bookie is read-only.
    pub const READ_ONLY: Status = Status(105);
    /// The bookie is overloaded.
    pub const TOO_MANY_REQUESTS: Status = Status(106);
    /// The bookie may have lost entries of the ledger.
    pub const UNKNOWN_LEDGER_STATE: Status = Status(107);
}

impl std::fmt::Display for Status {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match *self {
            Status::NO_LEDGER => "no such ledger",
            Status::NO_ENTRY => "no such entry",
            Status::BAD_REQUEST => "bad request",
            Status::IO => "I/O error",
            Status::UNAUTHORIZED => "unauthorized",
            Status::BAD_VERSION => "unsupported protocol version",
            Status::FENCED => "ledger is fenced",
            Status::READ_ONLY => "read-only",
            Status::TOO_MANY_REQUESTS => "too many requests",
            Status::UNKNOWN_LEDGER_STATE => "unknown ledger state",
            Status(code) => return write!(formatter, "error code {code}"),
        })
    }
}

/// Why bytes are not a frame. The connection cannot be used afterwards.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The length exceeds the receiver's limit.
    #[error("a frame of {0} bytes exceeds the limit of {1}")]
    TooLarge(usize, usize),
    /// The frame ends within a field.
    #[error("a frame is shorter than its fields")]
    Truncated,
    /// A version 3 frame is not a request.
    #[error("a frame is not a valid protobuf request")]
    Malformed,
    /// The protocol version or the opcode is not supported.
    #[error("protocol version {0} with opcode {1} is not supported")]
    Unsupported(u8, u8),
}

impl From<TryGetError> for FrameError {
    fn from(_: TryGetError) -> FrameError {
        FrameError::Truncated
    }
}

impl Request {
    /// Writes the head of the frame to `out` and returns the rest, which the caller must send next.
    #[must_use]
    pub fn encode(&self, out: &mut impl BufMut) -> Option<&Bytes> {
        match self {
            Request::Add {
                master_key,
                entry,
                recovery,
                high_priority,
            } => {
                let flags = flag(*recovery, RECOVERY_ADD) | flag(*high_priority, HIGH_PRIORITY);
                put_start(out, ADD, flags, master_key.0.len() + entry.size());
                out.put_slice(&master_key.0);
                entry.put_head(out);
                Some(entry.tail())
            }
            Request::Read {
                ledger,
                entry,
                fence,
                high_priority,
            } => {
                let flags = flag(fence.is_some(), FENCE) | flag(*high_priority, HIGH_PRIORITY);
                let key = fence.as_ref().map_or(&[][..], |key| &key.0);
                put_start(out, READ, flags, 16 + key.len());
                out.put_i64(*ledger);
                out.put_i64(*entry);
                out.put_slice(key);
                None
            }
        }
    }

    /// Takes the first request from `input`, or returns `None` if it is incomplete.
    ///
    /// # Errors
    /// The frame is malformed, unsupported or longer than `bytes_max`.
    pub fn decode(input: &mut BytesMut, bytes_max: usize) -> Result<Option<Request>, FrameError> {
        let Some((opcode, flags, size)) = take_start(input, bytes_max)? else {
            return Ok(None);
        };
        let mut body = input.split_to(size).freeze();
        let high_priority = flags & HIGH_PRIORITY != 0;
        Ok(Some(match opcode {
            ADD => Request::Add {
                master_key: take_key(&mut body)?,
                entry: EncodedEntry::parse(body).ok_or(FrameError::Truncated)?,
                recovery: flags & RECOVERY_ADD != 0,
                high_priority,
            },
            _ => Request::Read {
                ledger: body.try_get_i64()?,
                entry: body.try_get_i64()?,
                fence: (flags & FENCE != 0)
                    .then(|| take_key(&mut body))
                    .transpose()?,
                high_priority,
            },
        }))
    }
}

impl Response {
    /// The status, the ledger id and the entry id.
    const FIELD_BYTES: usize = 20;

    /// Writes the head of the frame to `out` and returns the rest, which the caller must send next.
    #[must_use]
    pub fn encode(&self, out: &mut impl BufMut) -> Option<&Bytes> {
        let (opcode, ledger, entry, status, stored) = match self {
            Response::Add {
                ledger,
                entry,
                result,
            } => (ADD, ledger, entry, result.as_ref().err(), None),
            Response::Read {
                ledger,
                entry,
                result,
            } => (
                READ,
                ledger,
                entry,
                result.as_ref().err(),
                result.as_ref().ok(),
            ),
        };
        put_start(
            out,
            opcode,
            0,
            Self::FIELD_BYTES + stored.map_or(0, Bytes::len),
        );
        out.put_i32(status.map_or(0, |status| status.0));
        out.put_i64(*ledger);
        out.put_i64(*entry);
        stored
    }

    /// Takes the first response from `input`, or returns `None` if it is incomplete.
    ///
    /// # Errors
    /// The frame is malformed, unsupported or longer than `bytes_max`.
    pub fn decode(input: &mut BytesMut, bytes_max: usize) -> Result<Option<Response>, FrameError> {
        let Some((opcode, _, size)) = take_start(input, bytes_max)? else {
            return Ok(None);
        };
        let rest = size
            .checked_sub(Self::FIELD_BYTES)
            .ok_or(FrameError::Truncated)?;
        let result = match input.get_i32() {
            0 => Ok(()),
            code => Err(Status(code)),
        };
        let (ledger, entry) = (input.get_i64(), input.get_i64());
        if opcode == ADD {
            input.advance(rest);
            return Ok(Some(Response::Add {
                ledger,
                entry,
                result,
            }));
        }
        let stored = input.split_to(rest).freeze();
        Ok(Some(Response::Read {
            ledger,
            entry,
            result: result.map(|()| stored),
        }))
    }
}

fn flag(is_set: bool, bit: u16) -> u16 {
    if is_set { bit } else { 0 }
}

pub(crate) fn put_start(out: &mut impl BufMut, opcode: u8, flags: u16, body_bytes: usize) {
    out.put_u32(u32::try_from(4 + body_bytes).expect("entries are smaller than 4 GiB"));
    out.put_slice(&[VERSION, opcode]);
    out.put_u16(flags);
}

/// If a whole frame is there, consumes it up to its body and returns the opcode, the flags and the
/// body's size. Otherwise reserves room for the rest.
fn take_start(
    input: &mut BytesMut,
    bytes_max: usize,
) -> Result<Option<(u8, u16, usize)>, FrameError> {
    let Some(length) = input.first_chunk() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if length > bytes_max {
        return Err(FrameError::TooLarge(length, bytes_max));
    }
    let body_bytes = length.checked_sub(4).ok_or(FrameError::Truncated)?;
    if input.len() < 4 + length {
        input.reserve(4 + length - input.len());
        return Ok(None);
    }
    input.advance(4);
    match (input.get_u8(), input.get_u8()) {
        (VERSION, opcode @ (ADD | READ)) => Ok(Some((opcode, input.get_u16(), body_bytes))),
        (version, opcode) => Err(FrameError::Unsupported(version, opcode)),
    }
}

pub(crate) fn take_key(body: &mut Bytes) -> Result<MasterKey, FrameError> {
    let mut key = MasterKey(Default::default());
    body.try_copy_to_slice(&mut key.0)?;
    Ok(key)
}
