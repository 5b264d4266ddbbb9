//! The bookie's side of protocol versions 2 and 3, as one set of requests and replies. Entry bytes
//! are shared with the input buffer and with the output, not copied.
//!
//! Each frame's first byte tells its version, because a version 2 client starts TLS with a version 3
//! frame.

mod availability;
mod output;
mod v2;
mod v3;

#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};

use crate::entry::{EncodedEntry, MasterKey};
use crate::frame::{FrameError, Status};

pub use availability::encode_entry_list;
pub use output::Output;

/// A decoded request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// What its response repeats.
    pub tag: Tag,
    /// What it asks for.
    pub operation: Operation,
}

/// Identifies a request in its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag {
    /// The ledger, or 0 if the operation has none.
    pub ledger: i64,
    /// The entry or [`LAST_ENTRY`](crate::frame::LAST_ENTRY), or 0 if the operation has none.
    pub entry: i64,
    header: Header,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Header {
    V2 { opcode: u8, request_id: i64 },
    V3(v3::Header),
}

/// What a request asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A change that is durable before it is answered.
    Write(Write),
    /// A read.
    Read(Read),
    /// Fences the ledger durably with this key, then reads.
    FencingRead(MasterKey, Read),
    /// The disk's size and free space.
    BookieInfo,
    /// A client's authentication message. [`Reply::Done`] says that none is needed.
    Authenticate,
    /// Switches the connection to TLS after the response.
    StartTls,
    /// A well-formed frame that can only be answered with this error.
    Invalid(Status),
}

/// A change to a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Stores an entry.
    Add {
        /// The ledger's key.
        key: MasterKey,
        /// The entry.
        entry: EncodedEntry,
        /// Accepted even if the ledger is fenced.
        is_recovery: bool,
        /// Accepted even if the bookie is read-only.
        is_high_priority: bool,
    },
    /// The first step of a fencing read.
    Fence(MasterKey),
    /// Stores an explicit last-add-confirmed (LAC).
    Lac {
        /// The ledger's key.
        key: MasterKey,
        /// The entry id.
        lac: i64,
        /// The ledger id, the entry id and their digest.
        body: Bytes,
    },
    /// Waits until earlier adds are durable.
    Force,
}

/// A read of a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// The tag's entry.
    Entry {
        /// The reply includes the highest known LAC.
        wants_lac: bool,
    },
    /// Consecutive entries from the tag's, at least one.
    Batch {
        /// The most entries.
        count_max: usize,
        /// The size limit of the response.
        bytes_max: usize,
    },
    /// Waits until the LAC exceeds `previous_lac`, then reads.
    LongPoll {
        /// The LAC that the client knows.
        previous_lac: i64,
        /// The longest wait.
        timeout: Duration,
        /// Reads the entry after `previous_lac`, if it is confirmed, instead of the tag's.
        is_piggyback: bool,
    },
    /// The explicit LAC and the last entry.
    Lac,
    /// The ids of all stored entries.
    List,
}

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Answers a write, `Authenticate` or `StartTls`.
    Done,
    /// An entry and the highest known LAC.
    Entry(EncodedEntry, Option<i64>),
    /// The LAC, and the entry after the client's LAC if it is confirmed and stored here.
    Piggyback(i64, Option<EncodedEntry>),
    /// Consecutive entries.
    Batch(Vec<EncodedEntry>),
    /// The body of the explicit LAC, and the last entry.
    Lac(Option<Bytes>, Option<EncodedEntry>),
    /// The result of [`encode_entry_list`].
    List(Bytes),
    /// The disk's size and its free bytes.
    BookieInfo(u64, u64),
}

/// The bytes that a batch response counts before its entries.
pub const BATCH_HEAD_BYTES: usize = 36;
/// The bytes that a batch response adds to each entry.
pub const BATCH_ENTRY_BYTES: usize = 4;

impl Call {
    /// Takes the first request from `input`. If it is incomplete, reserves room for the rest and
    /// returns `None`.
    ///
    /// # Errors
    /// The frame is malformed, unsupported or longer than `bytes_max`.
    pub fn decode(input: &mut BytesMut, bytes_max: usize) -> Result<Option<Call>, FrameError> {
        let Some(length) = input.first_chunk() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*length) as usize;
        if length > bytes_max {
            return Err(FrameError::TooLarge(length, bytes_max));
        }
        if input.len() < 4 + length {
            input.reserve(4 + length - input.len());
            return Ok(None);
        }
        input.advance(4);
        let frame = input.split_to(length).freeze();
        match frame.first() {
            None => Err(FrameError::Truncated),
            // No protobuf message starts with such a byte, because there is no field 0.
            Some(0..8) => v2::decode(frame).map(Some),
            Some(_) => v3::decode(frame).map(Some),
        }
    }
}

impl Tag {
    /// Appends the response to `output`.
    pub fn respond(&self, result: Result<Reply, Status>, output: &mut Output) {
        match self.header {
            Header::V2 { opcode, request_id } => {
                v2::respond(self, opcode, request_id, result, output);
            }
            Header::V3(header) => v3::respond(self, header, result, output),
        }
    }
}

impl Reply {
    /// The size of the entries or the list in this reply.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Reply::Entry(entry, _)
            | Reply::Piggyback(_, Some(entry))
            | Reply::Lac(_, Some(entry)) => entry.size(),
            Reply::Batch(entries) => entries.iter().map(EncodedEntry::size).sum(),
            Reply::List(list) => list.len(),
            _ => 0,
        }
    }
}
