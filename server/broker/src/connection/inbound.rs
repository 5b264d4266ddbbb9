//! Bytes from a socket, and the frames in them.

use bytes::BytesMut;
use hulse_pulsar_wire::frame::{
    Frame, FrameError, check_command_size, decode_frame, missing_bytes,
};
use std::io;
use tokio::net::TcpStream;

/// Room for one read of a quiet connection, bytes.
const READ_BYTES_MIN: usize = 4 * 1024;

/// Room for one read of a busy connection, bytes: a batch of 128 KiB, as clients fill them, and what stands before it.
pub const READ_BYTES_MAX: usize = 136 * 1024;

/// A frame from this size on gets a buffer that ends with it. Its entry is kept for those who read along, and would keep
/// the rest of a larger buffer too.
const LARGE_FRAME_BYTES: usize = 64 * 1024;

/// The largest frame of a client that has not been let in yet, bytes: CONNECT with credentials of some length. A
/// command can take 45 times its size in memory once decoded; nobody gets that much who has not introduced himself.
const HANDSHAKE_FRAME_BYTES_MAX: u32 = 64 * 1024;

/// The largest command of a client, bytes; entries do not count. Clients send acks in lists of a thousand, of at most
/// 200 bytes each; the largest commands are schemas. Once decoded, a hostile command is 45 times as large.
const COMMAND_BYTES_MAX: u32 = 1024 * 1024;

/// A message larger than this needs a share of the memory that all connections have for such ...
const LARGE_MESSAGE_BYTES: usize = 256 * 1024;

/// ... before more than so much of it is read.
const PREFIX_BYTES: usize = 16 * 1024;

/// The same where memory for messages is scarce: thousands of clients may come back at once, each with a full batch.
const LARGE_MESSAGE_BYTES_LOW_MEMORY: usize = 32 * 1024;

/// The read side of a connection. Frames are slices of its buffer.
pub struct Inbound {
    buffer: BytesMut,
    connected_frame_bytes_max: u32,
    frame_bytes_max: u32,
    read_bytes: usize,
    /// See [`Inbound::take_partial_progress`].
    made_progress: bool,
}

/// What a read found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// So many bytes.
    Bytes(usize),
    /// Nothing at the moment.
    WouldBlock,
    /// The peer has closed its side.
    Eof,
}

impl Inbound {
    /// An empty one that refuses frames beyond that size, and before the client was let in, beyond a small one.
    pub fn new(connected_frame_bytes_max: u32) -> Inbound {
        Inbound {
            buffer: BytesMut::new(),
            connected_frame_bytes_max,
            frame_bytes_max: connected_frame_bytes_max.min(HANDSHAKE_FRAME_BYTES_MAX),
            read_bytes: READ_BYTES_MIN,
            made_progress: false,
        }
    }

    /// Bytes of the message under way, if it is a large one of which a good part has come.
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

    /// Whether some of a frame has come since this was last asked, and the rest has not. A large one may take minutes on a slow line.
    pub fn take_partial_progress(&mut self) -> bool {
        std::mem::take(&mut self.made_progress) && !self.buffer.is_empty()
    }

    /// Reads once. `has_share`: there is memory for the whole message. `is_scarce`: without one only a little is read.
    pub fn read(
        &mut self,
        socket: &TcpStream,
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

    /// The next frame that is there as a whole.
    pub fn next_frame(&mut self, connected: bool) -> Result<Option<Frame>, FrameError> {
        if connected {
            self.frame_bytes_max = self.connected_frame_bytes_max;
        }
        check_command_size(&self.buffer, COMMAND_BYTES_MAX)?;
        let before = self.buffer.len();
        let frame = decode_frame(&mut self.buffer, self.frame_bytes_max)?;
        if before - self.buffer.len() > LARGE_MESSAGE_BYTES {
            self.buffer = BytesMut::from(&self.buffer[..]);
            // The next is as large, perhaps, and while it waits for its share it shall cost little.
            self.read_bytes = READ_BYTES_MIN;
        }
        Ok(frame)
    }

    /// Room for the next read. `BytesMut` would double a buffer that is too small.
    fn reserve(&mut self, has_permit: bool) {
        // A large message gets a buffer of its own size: the next one must not begin in it, or each would keep the other.
        let missing = missing_bytes(&self.buffer, self.frame_bytes_max);
        let additional = missing.filter(|missing| has_permit && *missing > 0);
        let additional = additional.unwrap_or_else(|| self.next_read_size());
        let buffered = self.buffer.len();
        // Nobody may hold anything of the buffer any more: then it is used again.
        if !self.buffer.try_reclaim(additional) {
            let mut larger = BytesMut::with_capacity(buffered + additional);
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
    }

    /// What the frame under way still needs, but no more than twice what has come of it: who claims a large frame must
    /// send it before it costs memory.
    fn next_read_size(&self) -> usize {
        let buffered = self.buffer.len();
        let missing = missing_bytes(&self.buffer, self.frame_bytes_max).unwrap_or(0);
        let max = buffered.saturating_mul(2).max(self.read_bytes);
        if missing > 0 && buffered + missing >= LARGE_FRAME_BYTES {
            return missing.min(max);
        }
        self.read_bytes
    }

    /// A connection that fills its buffer gets a larger one.
    fn adapt_read_size(&mut self, count: usize) {
        if count >= self.read_bytes {
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
        } else if count < self.read_bytes / 4 {
            self.read_bytes = (self.read_bytes / 2).max(READ_BYTES_MIN);
        }
    }

    /// A connection on which nothing comes keeps no buffer.
    fn release_empty_buffer(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Inbound, READ_BYTES_MAX};

    /// A reader in the middle of a frame of so many bytes, of which so many are here.
    fn reader(frame: u32, buffered: usize) -> Inbound {
        let mut inbound = Inbound::new(5 * 1024 * 1024);
        inbound.frame_bytes_max = inbound.connected_frame_bytes_max;
        inbound.read_bytes = READ_BYTES_MAX;
        inbound.buffer.extend_from_slice(&(frame - 4).to_be_bytes());
        inbound.buffer.resize(buffered, 7);
        inbound.reserve(false);
        inbound
    }

    #[test]
    fn a_large_frame_gets_a_buffer_of_its_size() {
        let inbound = reader(130_000, 6000);
        assert_eq!(inbound.buffer.capacity(), 130_000);
        assert_eq!(inbound.buffer.len(), 6000);
        assert_eq!(inbound.buffer[5999], 7);
    }

    #[test]
    fn small_frame_buffer_has_capacity_for_more_frames() {
        let inbound = reader(1000, 600);
        assert!(inbound.buffer.capacity() >= 600 + READ_BYTES_MAX);
    }

    #[test]
    fn declared_frame_size_is_not_preallocated() {
        let inbound = reader(5_000_000, 100);
        assert!(inbound.buffer.capacity() <= 100 + READ_BYTES_MAX);
    }
}
