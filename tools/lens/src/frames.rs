//! Splits one direction of a connection into frames. Undecodable bytes are passed through.

use bytes::{BufMut, Bytes, BytesMut};
use hulse_pulsar_wire::frame::{Frame, decode_frame, max_frame_size};
use hulse_pulsar_wire::proto::base_command::Type;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::Instant;

/// Buffer space reserved for each read.
const READ_BYTES: usize = 64 * 1024;

/// The largest supported `maxMessageSize`, in bytes. Larger frames pass through undecoded.
const MAX_MESSAGE_SIZE: u32 = 128 * 1024 * 1024;

/// A unit of received data.
#[derive(Debug, PartialEq)]
pub enum Chunk {
    /// A frame, and its bytes.
    Frame(Box<Frame>, Bytes),
    /// Bytes that could not be decoded as a frame, or frames that the caller did not select.
    Bytes(Bytes),
}

/// The command types that a caller needs decoded, one bit for each.
#[derive(Clone, Copy)]
pub(crate) struct Selection(u128);

impl Selection {
    pub const ALL: Selection = Selection(u128::MAX);

    /// Unknown types are always selected.
    pub fn of(is_selected: impl Fn(Type) -> bool) -> Selection {
        let numbers = (0..128).filter(|number| Type::try_from(*number).map_or(true, &is_selected));
        Selection(numbers.fold(0, |bits, number| bits | (1 << number)))
    }

    /// The total length of the complete frames at the start of `bytes` that are not selected.
    fn unselected_len(self, bytes: &[u8]) -> usize {
        let mut rest = bytes;
        // Encoders put the type first. A frame that starts otherwise is decoded.
        while let [a, b, c, d, _, _, _, _, 0x08, kind @ 0..128, ..] = *rest
            && self.0 & (1 << kind) == 0
            && let length @ 6.. = u32::from_be_bytes([a, b, c, d]) as usize
            && let Some(after) = rest.get(length.saturating_add(4)..)
        {
            rest = after;
        }
        bytes.len() - rest.len()
    }
}

/// The reader of one direction.
pub struct FrameReader<R> {
    source: R,
    buffer: BytesMut,
    is_desynced: bool,
    has_ended: bool,
    read_at: Instant,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Reads from `source`, which must be at the start of a frame.
    pub fn new(source: R) -> FrameReader<R> {
        FrameReader {
            source,
            buffer: BytesMut::new(),
            is_desynced: false,
            has_ended: false,
            read_at: Instant::now(),
        }
    }

    /// Returns the next chunk, or `None` once the peer has closed. Cancel safe.
    pub async fn next(&mut self) -> std::io::Result<Option<Chunk>> {
        self.next_of(Selection::ALL).await
    }

    /// Like `next`, but returns consecutive unselected frames together, without decoding them.
    pub(crate) async fn next_of(&mut self, selection: Selection) -> std::io::Result<Option<Chunk>> {
        loop {
            if let Some(chunk) = self.take(selection) {
                return Ok(Some(chunk));
            }
            self.buffer.reserve(READ_BYTES);
            if self.source.read_buf(&mut self.buffer).await? == 0 {
                self.has_ended = true;
                let rest = self.buffer.split().freeze();
                return Ok((!rest.is_empty()).then_some(Chunk::Bytes(rest)));
            }
            self.read_at = Instant::now();
        }
    }

    /// Whether the peer has closed. The last chunk is then the start of an incomplete frame.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// When the last chunk was read from the source.
    pub(crate) fn read_at(&self) -> Instant {
        self.read_at
    }

    /// Whether another whole frame is buffered.
    pub(crate) fn has_frame(&self) -> bool {
        let split = self.buffer.split_first_chunk();
        split.is_some_and(|(length, rest)| u32::from_be_bytes(*length) as usize <= rest.len())
    }

    fn take(&mut self, selection: Selection) -> Option<Chunk> {
        let length = match self.buffer.first_chunk::<4>() {
            Some(length) if !self.is_desynced => u32::from_be_bytes(*length),
            _ => return self.take_unframed(),
        };
        let limit = max_frame_size(MAX_MESSAGE_SIZE);
        if length > limit {
            self.is_desynced = true;
            return self.take_unframed();
        }
        if let unselected @ 1.. = selection.unselected_len(&self.buffer) {
            return Some(Chunk::Bytes(self.buffer.split_to(unselected).freeze()));
        }
        let frame_len = usize::try_from(length).ok()?.checked_add(4)?;
        if self.buffer.len() < frame_len {
            return None;
        }
        let bytes = self.buffer.split_to(frame_len).freeze();
        let mut copy = BytesMut::with_capacity(bytes.len());
        copy.put_slice(&bytes);
        match decode_frame(&mut copy, limit) {
            Ok(Some(frame)) => Some(Chunk::Frame(Box::new(frame), bytes)),
            // The frame boundary is known, so later frames can still be decoded.
            _ => Some(Chunk::Bytes(bytes)),
        }
    }

    fn take_unframed(&mut self) -> Option<Chunk> {
        if !self.is_desynced || self.buffer.is_empty() {
            return None;
        }
        Some(Chunk::Bytes(self.buffer.split().freeze()))
    }
}

#[cfg(test)]
mod tests;
