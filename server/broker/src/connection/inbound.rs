//! Read buffering and frame decoding.

use super::Transport;
use bytes::BytesMut;
use hulse_pulsar_wire::client_frame::{ClientFrame, decode_client_frame};
use hulse_pulsar_wire::frame::{FrameError, check_command_size, missing_bytes};
use std::io;

/// Read size for a quiet connection.
const READ_BYTES_MIN: usize = 4 * 1024;

/// Read size for a busy connection: a full 128 KiB client batch plus headers.
pub const READ_BYTES_MAX: usize = 136 * 1024;

/// Frames of at least this size get a buffer that ends with the frame. The entry stays in the tail
/// cache and would otherwise pin the rest of a larger buffer.
const LARGE_FRAME_BYTES: usize = 64 * 1024;

/// Frame size limit before the handshake, enough for CONNECT with long credentials. A decoded
/// command can take 45 times its wire size, so unauthenticated peers get a low limit.
const HANDSHAKE_FRAME_BYTES_MAX: u32 = 64 * 1024;

/// Command size limit, excluding the payload. Clients send up to a thousand acks of at most 200
/// bytes each, and the largest commands carry schemas. A hostile command can grow 45-fold when
/// decoded.
const COMMAND_BYTES_MAX: u32 = 1024 * 1024;

/// Larger messages need a permit from the broker-wide inbound memory limit.
const LARGE_MESSAGE_BYTES: usize = 256 * 1024;

/// How much of a large message may be read without a permit.
const PREFIX_BYTES: usize = 16 * 1024;

/// The large-message threshold while the publish buffer is full. Thousands of clients may reconnect
/// at once, each with a full batch.
const LARGE_MESSAGE_BYTES_LOW_MEMORY: usize = 32 * 1024;

/// The read side of a connection. Frames are slices of its buffer.
pub struct Inbound {
    buffer: BytesMut,
    connected_frame_bytes_max: u32,
    frame_bytes_max: u32,
    read_bytes: usize,
    /// See [`Inbound::take_partial_progress`].
    made_progress: bool,
    /// The last read left room in the buffer, so the peer may send nothing for a long time.
    is_drained: bool,
}

/// The result of one socket read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// This many bytes were read.
    Bytes(usize),
    /// No data is available yet.
    WouldBlock,
    /// The peer has closed its side.
    Eof,
}

impl Inbound {
    /// Creates an empty buffer with the given frame size limit. A lower limit applies until the
    /// handshake completes.
    pub fn new(connected_frame_bytes_max: u32) -> Inbound {
        Inbound {
            buffer: BytesMut::new(),
            connected_frame_bytes_max,
            frame_bytes_max: connected_frame_bytes_max.min(HANDSHAKE_FRAME_BYTES_MAX),
            read_bytes: READ_BYTES_MIN,
            made_progress: false,
            is_drained: false,
        }
    }

    /// The total size of the incomplete message, if it is large and its prefix has arrived.
    pub fn large_message(&self, is_memory_low: bool) -> Option<u32> {
        let large_bytes = match is_memory_low {
            true => LARGE_MESSAGE_BYTES_LOW_MEMORY,
            false => LARGE_MESSAGE_BYTES,
        };
        let missing = missing_bytes(&self.buffer, self.frame_bytes_max)?;
        let total = self.buffer.len() + missing;
        let is_large = missing > 0 && total > large_bytes && self.buffer.len() >= PREFIX_BYTES;
        is_large.then(|| u32::try_from(total).unwrap_or(u32::MAX))
    }

    /// Whether part of a still incomplete frame has arrived since the last call. A large frame can
    /// take minutes on a slow link.
    pub fn take_partial_progress(&mut self) -> bool {
        std::mem::take(&mut self.made_progress) && !self.buffer.is_empty()
    }

    /// Reads once. With `has_permit`, memory for the whole message is allocated. Without it,
    /// `is_memory_low` reduces the read size.
    pub fn read(
        &mut self,
        socket: &mut Transport,
        has_permit: bool,
        is_memory_low: bool,
    ) -> io::Result<ReadOutcome> {
        if is_memory_low {
            self.read_bytes = self.read_bytes.min(PREFIX_BYTES);
        }
        self.reserve(has_permit);
        match socket.try_read_buf(&mut self.buffer) {
            Ok(0) => Ok(ReadOutcome::Eof),
            Ok(count) => {
                self.made_progress = true;
                self.is_drained = self.buffer.len() < self.buffer.capacity();
                self.adapt_read_size(count);
                Ok(ReadOutcome::Bytes(count))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.release_empty_buffer();
                Ok(ReadOutcome::WouldBlock)
            }
            Err(error) => Err(error),
        }
    }

    /// Whether the undecoded input begins with these bytes.
    pub fn starts_with(&self, bytes: &[u8]) -> bool {
        self.buffer.starts_with(bytes)
    }

    /// Decodes the next complete frame.
    pub fn next_frame(&mut self, connected: bool) -> Result<Option<ClientFrame>, FrameError> {
        if connected {
            self.frame_bytes_max = self.connected_frame_bytes_max;
        }
        check_command_size(&self.buffer, COMMAND_BYTES_MAX)?;
        let before = self.buffer.len();
        let frame = decode_client_frame(&mut self.buffer, self.frame_bytes_max)?;
        if before - self.buffer.len() > LARGE_MESSAGE_BYTES {
            self.buffer = BytesMut::from(&self.buffer[..]);
            // The next message may be large too, and should use little memory while it waits for a
            // permit.
            self.read_bytes = READ_BYTES_MIN;
        }
        if frame.is_none() && self.is_drained {
            self.release_empty_buffer();
        }
        Ok(frame)
    }

    /// Reserves capacity for the next read, avoiding the doubling that `BytesMut` would do.
    fn reserve(&mut self, has_permit: bool) {
        // A large message gets an exactly sized buffer. If the next one started in it, each would
        // pin the other.
        let missing = missing_bytes(&self.buffer, self.frame_bytes_max);
        let additional = missing.filter(|missing| has_permit && *missing > 0);
        let additional = additional.unwrap_or_else(|| self.next_read_size());
        let buffered = self.buffer.len();
        // Reuse the allocation if no slice refers to it.
        if !self.buffer.try_reclaim(additional) {
            let mut larger = BytesMut::with_capacity(buffered + additional);
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
    }

    /// For a large frame, the missing bytes capped at twice the bytes received, so that declaring a
    /// large frame does not by itself cost memory.
    fn next_read_size(&self) -> usize {
        let buffered = self.buffer.len();
        let missing = missing_bytes(&self.buffer, self.frame_bytes_max).unwrap_or(0);
        let max = buffered.saturating_mul(2).max(self.read_bytes);
        if missing > 0 && buffered + missing >= LARGE_FRAME_BYTES {
            return missing.min(max);
        }
        self.read_bytes
    }

    /// Grows the read size after a full read and shrinks it after a small one.
    fn adapt_read_size(&mut self, count: usize) {
        if count >= self.read_bytes {
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
        } else if count < self.read_bytes / 4 {
            self.read_bytes = (self.read_bytes / 2).max(READ_BYTES_MIN);
        }
    }

    /// Idle connections hold no buffer.
    fn release_empty_buffer(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
    }
}

#[cfg(test)]
mod tests;
