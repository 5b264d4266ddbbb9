//! Splits one direction of a connection into frames. Undecodable bytes are passed through.

use bytes::{BufMut, Bytes, BytesMut};
use hulse_pulsar_wire::frame::{Frame, decode_frame, max_frame_size};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Buffer space reserved for each read.
const READ_BYTES: usize = 64 * 1024;

/// The largest supported `maxMessageSize`, in bytes. Larger frames pass through undecoded.
const MAX_MESSAGE_SIZE: u32 = 128 * 1024 * 1024;

/// A unit of received data.
#[derive(Debug, PartialEq)]
pub enum Chunk {
    /// A frame, and its bytes.
    Frame(Box<Frame>, Bytes),
    /// Bytes that could not be decoded as a frame.
    Bytes(Bytes),
}

/// The reader of one direction.
pub struct FrameReader<R> {
    source: R,
    buffer: BytesMut,
    is_desynced: bool,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(source: R) -> FrameReader<R> {
        FrameReader {
            source,
            buffer: BytesMut::new(),
            is_desynced: false,
        }
    }

    /// Returns the next chunk, or `None` once the peer has closed. Cancel safe.
    pub async fn next(&mut self) -> std::io::Result<Option<Chunk>> {
        loop {
            if let Some(chunk) = self.take() {
                return Ok(Some(chunk));
            }
            self.buffer.reserve(READ_BYTES);
            if self.source.read_buf(&mut self.buffer).await? == 0 {
                let rest = self.buffer.split().freeze();
                return Ok((!rest.is_empty()).then_some(Chunk::Bytes(rest)));
            }
        }
    }

    fn take(&mut self) -> Option<Chunk> {
        let length = match self.buffer.first_chunk::<4>() {
            Some(length) if !self.is_desynced => u32::from_be_bytes(*length),
            _ => return self.take_unframed(),
        };
        let limit = max_frame_size(MAX_MESSAGE_SIZE);
        if length > limit {
            self.is_desynced = true;
            return self.take_unframed();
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
