//! The outbound frame queue. Headers are gathered in one buffer, entries are referenced without
//! copying, and both are sent with vectored writes.
//!
//! Entries for a stalled socket can be evicted. A placeholder stays in the queue, and the entry is
//! reloaded from the log when it reaches the front.

use super::Transport;
use bytes::{Buf, Bytes, BytesMut};
use hulse_model::{Position, TopicName};
use hulse_session::{ChunkedDeliveryId, OutFrame, WriteToken, WrittenFrames};
use std::collections::VecDeque;
use std::io::{self, IoSlice};

/// Slices per vectored write. Linux accepts up to 1024.
const SLICES_MAX: usize = 256;

/// Entries up to this size are copied after their header, which is cheaper than a separate slice.
const COPIED_BYTES_MAX: usize = 512;

/// The header buffer is split at this size so that written parts can be freed.
const HEADER_BYTES: usize = 16 * 1024;

/// When frames queue up, the header buffer grows by this much, not by one header at a time.
const HEADER_RESERVE_BYTES: usize = 2 * 1024;

/// Frames not yet written to the socket. The session bounds responses and the topics bound
/// deliveries; both learn of freed capacity through [`WrittenFrames`].
#[derive(Default)]
pub struct Outbox {
    gathered: BytesMut,
    /// An empty chunk is the placeholder for the next entry in `evicted`.
    chunks: VecDeque<Bytes>,
    evicted: VecDeque<EvictedEntry>,
    evicted_bytes: u64,
    /// Frames up to this stream offset contain nothing evictable.
    scanned_bytes: u64,
    tokens: VecDeque<PendingFrame>,
    queued_bytes: u64,
    written_bytes: u64,
}

/// A queued frame and the token to report once it is written.
struct PendingFrame {
    /// Stream offset of the end of the frame.
    end: u64,
    /// The frame's entry is a separate chunk.
    has_own_chunk: bool,
    token: WriteToken,
}

/// A queued entry whose bytes were dropped from memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictedEntry {
    /// The entry's topic.
    pub topic: TopicName,
    /// The entry's position.
    pub position: Position,
    /// The id with which the session has prepared it.
    pub chunked_delivery: Option<ChunkedDeliveryId>,
    /// Trailing bytes not yet written to the socket.
    pub remaining: usize,
}

impl Outbox {
    /// Appends a frame.
    pub fn push(&mut self, frame: OutFrame) {
        let before = self.gathered.len();
        if !self.is_empty() && self.gathered.capacity() - before < HEADER_RESERVE_BYTES / 32 {
            self.gathered.reserve(HEADER_RESERVE_BYTES);
        }
        let mut has_own_chunk = false;
        match frame.payload {
            None => {
                frame.command.encode_header(0, &mut self.gathered);
                self.queued_bytes += (self.gathered.len() - before) as u64;
            }
            Some(payload) => {
                frame
                    .command
                    .encode_header(payload.len(), &mut self.gathered);
                self.queued_bytes += (self.gathered.len() - before + payload.len()) as u64;
                if payload.len() <= COPIED_BYTES_MAX {
                    self.gathered.extend_from_slice(&payload);
                } else {
                    self.finish_chunk();
                    self.chunks.push_back(payload);
                    has_own_chunk = true;
                }
            }
        }
        if self.gathered.len() >= HEADER_BYTES {
            self.finish_chunk();
        }
        self.tokens.push_back(PendingFrame {
            end: self.queued_bytes,
            has_own_chunk,
            token: frame.token,
        });
    }

    /// Appends the last words to a peer that speaks another protocol.
    pub fn push_text(&mut self, text: &str) {
        self.gathered.extend_from_slice(text.as_bytes());
        self.queued_bytes += text.len() as u64;
    }

    /// Whether everything has been written.
    pub fn is_empty(&self) -> bool {
        self.written_bytes == self.queued_bytes
    }

    /// Total bytes written to the socket.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Unwritten bytes held in memory.
    pub fn buffered_bytes(&self) -> u64 {
        self.queued_bytes - self.written_bytes - self.evicted_bytes
    }

    /// Whether the queue may contain evictable entries.
    pub fn may_evict(&self) -> bool {
        self.queued_bytes > self.scanned_bytes
    }

    /// Drops the bytes of all entries that can be reloaded.
    pub fn evict(&mut self, locate: impl Fn(&WriteToken) -> Option<(TopicName, Position)>) {
        self.finish_chunk();
        self.scanned_bytes = self.queued_bytes;
        let mut before = std::mem::take(&mut self.evicted).into_iter();
        let mut tokens = self.tokens.iter().peekable();
        let mut end = self.written_bytes;
        for chunk in &mut self.chunks {
            if chunk.is_empty() {
                if let Some(evicted) = before.next() {
                    end += evicted.remaining as u64;
                    self.evicted.push_back(evicted);
                }
                continue;
            }
            end += chunk.len() as u64;
            while tokens.next_if(|token| token.end < end).is_some() {}
            let entry = tokens
                .peek()
                .filter(|token| token.end == end && token.has_own_chunk);
            if let Some(entry) = entry
                && let Some((topic, position)) = locate(&entry.token)
            {
                let remaining = chunk.len();
                self.evicted_bytes += remaining as u64;
                self.evicted.push_back(EvictedEntry {
                    topic,
                    position,
                    chunked_delivery: entry.token.chunked_delivery(),
                    remaining,
                });
                *chunk = Bytes::new();
            }
        }
    }

    /// The evicted entry that must be reloaded before writing can continue.
    pub fn next_to_reload(&self) -> Option<&EvictedEntry> {
        let is_evicted = self.chunks.front().is_some_and(Bytes::is_empty);
        self.evicted.front().filter(|_| is_evicted)
    }

    /// Puts a reloaded entry back. Returns false if it cannot be the evicted one.
    pub fn restore(&mut self, entry: &Bytes) -> bool {
        let (Some(evicted), Some(chunk)) = (self.evicted.pop_front(), self.chunks.front_mut())
        else {
            return false;
        };
        let Some(from) = entry.len().checked_sub(evicted.remaining) else {
            return false;
        };
        *chunk = entry.slice(from..);
        self.evicted_bytes -= evicted.remaining as u64;
        self.scanned_bytes = 0;
        true
    }

    /// Writes until the socket would block or nothing writable is left. Adds the tokens of fully
    /// written frames to `written`.
    pub fn write(&mut self, socket: &mut Transport, written: &mut WrittenFrames) -> io::Result<()> {
        self.finish_chunk();
        while self.chunks.front().is_some_and(|chunk| !chunk.is_empty()) {
            let sent = {
                let mut slices = [IoSlice::new(&[]); SLICES_MAX];
                let mut count = 0;
                let resident = self.chunks.iter().take_while(|chunk| !chunk.is_empty());
                for (slice, chunk) in slices.iter_mut().zip(resident) {
                    *slice = IoSlice::new(chunk);
                    count += 1;
                }
                let filled = slices.get(..count).unwrap_or_default();
                match socket.try_write_vectored(filled) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(sent) => sent,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) => return Err(error),
                }
            };
            self.advance(sent);
        }
        self.collect_written(written);
        Ok(())
    }

    fn finish_chunk(&mut self) {
        if !self.gathered.is_empty() {
            self.chunks.push_back(self.gathered.split().freeze());
        }
    }

    fn advance(&mut self, sent: usize) {
        self.written_bytes += sent as u64;
        let mut remaining = sent;
        while remaining > 0 {
            let Some(first) = self.chunks.front_mut() else {
                break;
            };
            if first.len() > remaining {
                first.advance(remaining);
                break;
            }
            remaining -= first.len();
            self.chunks.pop_front();
        }
    }

    fn collect_written(&mut self, written: &mut WrittenFrames) {
        let is_written = |token: &mut PendingFrame| token.end <= self.written_bytes;
        while let Some(frame) = self.tokens.pop_front_if(is_written) {
            written.add(frame.token);
        }
    }
}

#[cfg(test)]
mod tests;
