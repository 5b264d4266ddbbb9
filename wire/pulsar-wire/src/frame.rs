//! Frames: `total:u32 | command_length:u32 | BaseCommand [| payload]`. Integers are big-endian, and
//! `total` excludes itself. Only SEND and MESSAGE carry a payload (see `entry`).
//!
//! Decoding is stateless and checks lengths before allocating. After an error the buffer is
//! unusable and the connection must be closed.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use thiserror::Error;

use crate::proto::BaseCommand;
use crate::proto::base_command::{Cmd, Type};
use crate::validate::InvalidCommand;

/// The default `maxMessageSize`, in bytes.
pub const DEFAULT_MAX_MESSAGE_SIZE: u32 = 5 * 1024 * 1024;

/// Bytes allowed beyond `maxMessageSize`, for the command and headers.
pub const FRAME_PADDING: u32 = 10 * 1024;

/// Width of each of the two length fields.
const LENGTH_SIZE: usize = 4;

/// The largest `total` to accept or send for the given maximum message size.
pub fn max_frame_size(max_message_size: u32) -> u32 {
    max_message_size.saturating_add(FRAME_PADDING)
}

/// Space reserved for the MESSAGE command, excluding the ack set. The frame limit is the same in
/// both directions and MESSAGE is longer than SEND, so without this some entries could be published
/// but never delivered.
///
/// `Expectation:` entries are checked against the frame limit, not `max_message_size`. Chunks from
/// the C++ client (and so Python and Node) exceed the latter by the checksum and metadata length,
/// and Java applies it only to the payload. Pulsar also checks only the frame limit, unless the
/// topic has a smaller one.
const MESSAGE_HEADER_BYTES_MAX: u32 = 1024;

/// Maximum encoded size of one ack set word (64 messages) in MESSAGE.
const ACK_WORD_BYTES_MAX: usize = 11;

/// The size of the largest entry with this many messages that can be delivered.
#[must_use]
pub fn max_entry_size(max_message_size: u32, messages: u32) -> usize {
    let limit = max_frame_size(max_message_size).saturating_sub(MESSAGE_HEADER_BYTES_MAX) as usize;
    let words = if messages > 1 {
        messages.div_ceil(64) as usize
    } else {
        0
    };
    limit.saturating_sub(words * ACK_WORD_BYTES_MAX)
}

/// One frame, validated: the command's body matches its type and lacks no required field.
#[derive(Debug, Clone, PartialEq)]
pub struct Frame {
    /// The command.
    pub command: BaseCommand,
    /// Everything after the command, sharing the read buffer: an entry's headers and payload. Present exactly for
    /// SEND and MESSAGE.
    pub payload: Option<Bytes>,
}

/// The reason a frame was rejected. Every error closes the connection, because frame boundaries can
/// no longer be trusted.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum FrameError {
    /// `total` exceeds the limit. Detected from the first four bytes.
    #[error(
        "frame of {total} bytes exceeds the limit of {limit}; send smaller messages or raise maxMessageSize"
    )]
    TooLarge {
        /// The declared frame size, excluding the size field.
        total: u32,
        /// The maximum frame size.
        limit: u32,
    },
    /// `total` is too small to contain the command length.
    #[error("frame of {total} bytes cannot hold the length of its command")]
    TooShort {
        /// The declared frame size, excluding the size field.
        total: u32,
    },
    /// The command would end after the frame.
    #[error("command of {command_length} bytes does not fit into its frame of {total} bytes")]
    CommandBeyondFrame {
        /// The declared command length.
        command_length: u32,
        /// The declared frame size, excluding the size field.
        total: u32,
    },
    /// The command exceeds the command size limit. Detected from the first eight bytes.
    #[error("command of {command_length} bytes exceeds the limit of {limit} for commands")]
    CommandTooLarge {
        /// The declared command length.
        command_length: u32,
        /// The maximum command length.
        limit: u32,
    },
    /// The command is not a valid protobuf BaseCommand.
    #[error("command of {command_length} bytes cannot be decoded: {reason}")]
    Undecodable {
        /// The command's length.
        command_length: u32,
        /// The protobuf decoding error.
        reason: prost::DecodeError,
    },
    /// A required field is missing, the type is unknown, or the body does not match the type.
    #[error("invalid command: {0}")]
    Invalid(#[from] InvalidCommand),
    /// A SEND or MESSAGE has no payload.
    #[error("{command:?} command carries no payload")]
    MissingPayload {
        /// The command.
        command: Type,
    },
}

/// Removes and decodes the first frame in the buffer. Returns `None` while it is incomplete.
///
/// `max_frame_size` bounds `total` (see [`max_frame_size`]); a larger frame is rejected before its
/// body arrives. A hostile command can expand about 45-fold when decoded (two bytes become one
/// MessageIdData), so use a small limit before the handshake.
pub fn decode_frame(
    buffer: &mut BytesMut,
    max_frame_size: u32,
) -> Result<Option<Frame>, FrameError> {
    let Some(layout) = FrameLayout::read(buffer, max_frame_size)? else {
        return Ok(None);
    };
    let command_length = layout.command_length;
    let mut frame = buffer
        .split_to(LENGTH_SIZE + layout.total as usize)
        .freeze();
    frame.advance(2 * LENGTH_SIZE);
    let command_bytes = frame.split_to(command_length as usize);
    let command = BaseCommand::decode(command_bytes).map_err(|reason| FrameError::Undecodable {
        command_length,
        reason,
    })?;
    let body = command.validate()?;
    let kind = body.command_type();
    let payload = match (carries_payload(body), frame.is_empty()) {
        (true, false) => Some(frame),
        (true, true) => return Err(FrameError::MissingPayload { command: kind }),
        // As in Pulsar, bytes after a command without payload are ignored. A later protocol version
        // may use them.
        (false, _) => None,
    };
    Ok(Some(Frame { command, payload }))
}

/// Rejects the first frame in the buffer if its command, excluding the payload, exceeds `limit`.
/// Call this before [`decode_frame`] on untrusted input, because a command can expand 45-fold when
/// decoded.
///
/// # Errors
/// [`FrameError::CommandTooLarge`].
pub fn check_command_size(buffer: &[u8], limit: u32) -> Result<(), FrameError> {
    match read_u32(buffer, LENGTH_SIZE) {
        Some(command_length) if command_length > limit => Err(FrameError::CommandTooLarge {
            command_length,
            limit,
        }),
        _ => Ok(()),
    }
}

/// The number of bytes still missing from the first frame, if its length is known and within the
/// limit. Lets a reader reserve capacity once.
pub fn missing_bytes(buffer: &[u8], max_frame_size: u32) -> Option<usize> {
    let total = read_u32(buffer, 0).filter(|total| *total <= max_frame_size)?;
    Some((LENGTH_SIZE + total as usize).saturating_sub(buffer.len()))
}

/// Whether frames of this command carry a payload.
fn carries_payload(body: &Cmd) -> bool {
    matches!(body, Cmd::Send(_) | Cmd::Message(_))
}

/// The two length fields of a frame that has arrived whole.
pub(crate) struct FrameLayout {
    total: u32,
    command_length: u32,
}

impl FrameLayout {
    /// Checks the lengths as far as they have arrived. Returns `None` while the frame is incomplete.
    #[inline]
    pub fn read(buffer: &[u8], limit: u32) -> Result<Option<FrameLayout>, FrameError> {
        let Some(total) = read_u32(buffer, 0) else {
            return Ok(None);
        };
        if total > limit {
            return Err(FrameError::TooLarge { total, limit });
        }
        let Some(available) = total.checked_sub(LENGTH_SIZE as u32) else {
            return Err(FrameError::TooShort { total });
        };
        let Some(command_length) = read_u32(buffer, LENGTH_SIZE) else {
            return Ok(None);
        };
        if command_length > available {
            return Err(FrameError::CommandBeyondFrame {
                command_length,
                total,
            });
        }
        let is_complete = buffer.len() >= LENGTH_SIZE + total as usize;
        Ok(is_complete.then_some(FrameLayout {
            total,
            command_length,
        }))
    }

    /// The encoded command, in the buffer that the layout was read from.
    pub fn command<'a>(&self, buffer: &'a [u8]) -> &'a [u8] {
        let range = 2 * LENGTH_SIZE..self.payload_start();
        buffer.get(range).unwrap_or_default()
    }

    pub fn payload_start(&self) -> usize {
        2 * LENGTH_SIZE + self.command_length as usize
    }

    pub fn payload_length(&self) -> usize {
        LENGTH_SIZE + self.total as usize - self.payload_start()
    }
}

fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    bytes
        .get(at..)?
        .first_chunk()
        .map(|chunk| u32::from_be_bytes(*chunk))
}

/// Writes the frame of a command without payload.
///
/// # Panics
/// If the command is invalid or requires a payload, which is a bug in the caller.
pub fn encode_command(command: &BaseCommand, buffer: &mut BytesMut) {
    write_header(command, 0, buffer);
}

/// Writes `total | command_length | command` of a SEND or MESSAGE. The caller must then send the
/// `payload_length` bytes of the entry unchanged; a vectored write avoids a copy.
///
/// # Panics
/// If the command is invalid or takes no payload, or the frame size overflows its length field.
/// These are bugs in the caller.
pub fn encode_payload_header(command: &BaseCommand, payload_length: usize, buffer: &mut BytesMut) {
    // Invariant: an entry is never empty, it has at least the length of its metadata.
    assert!(payload_length > 0, "a payload frame without payload");
    write_header(command, payload_length, buffer);
}

fn write_header(command: &BaseCommand, payload_length: usize, buffer: &mut BytesMut) {
    let body = match command.validate() {
        Ok(body) => body,
        // Invariant: outgoing commands pass the same validation as incoming ones.
        Err(error) => panic!("Invariant: an invalid command was about to be sent: {error}"),
    };
    // Invariant: payloads follow SEND and MESSAGE and nothing else.
    assert_eq!(
        carries_payload(body),
        payload_length > 0,
        "payload and {:?} do not fit",
        body.command_type()
    );
    let command_length = command.encoded_len();
    let total = LENGTH_SIZE + command_length + payload_length;
    // Invariant: callers keep entries within the negotiated size, far below 4 GiB.
    assert!(u32::try_from(total).is_ok(), "a frame of {total} bytes");
    buffer.reserve(2 * LENGTH_SIZE + command_length);
    buffer.put_u32(total as u32);
    buffer.put_u32(command_length as u32);
    command.encode_raw(buffer);
}

#[cfg(test)]
mod tests;
