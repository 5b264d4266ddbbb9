//! Frames on their way into a socket: headers are gathered in one buffer, entries stay where they are, and one vectored
//! write takes as much of it as the socket has room for.
//!
//! Entries that the socket does not take can be put away: their places stay, and their bytes are read again from the log
//! when their turn has come.

use bytes::{Buf, Bytes, BytesMut};
use hulse_model::{Position, TopicName};
use hulse_pulsar_wire::frame::{encode_command, encode_payload_header};
use hulse_session::{OutFrame, WriteToken, WrittenFrames};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use tokio::net::TcpStream;

/// Pieces of one write; Linux takes up to 1024.
const SLICES_MAX: usize = 64;

/// Entries up to this size are copied behind their header: that is cheaper than a piece of their own.
const COPIED_BYTES_MAX: usize = 512;

/// Header buffers are cut at this size, so that a written part can be given back.
const HEADER_BYTES: usize = 16 * 1024;

/// Frames that the socket has not taken yet. How many there can be is bounded by the session (answers) and the topics
/// (deliveries), which learn from [`WrittenFrames`] when there is room again.
#[derive(Default)]
pub struct Outbox {
    gathered: BytesMut,
    /// An empty one stands for the next entry that was put away.
    pieces: VecDeque<Bytes>,
    away: VecDeque<Away>,
    away_bytes: u64,
    /// Frames up to here hold nothing that could be put away.
    seen_bytes: u64,
    tokens: VecDeque<Token>,
    queued_bytes: u64,
    written_bytes: u64,
}

/// What a frame settles when it is written.
struct Token {
    /// Where the frame ends, in bytes since the beginning.
    end: u64,
    /// Its entry is a piece of its own.
    is_own_piece: bool,
    token: WriteToken,
}

/// An entry that was put away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Away {
    /// Whose.
    pub topic: TopicName,
    /// Where it lies.
    pub position: Position,
    /// Bytes at its end that the socket has not taken.
    pub left: usize,
}

impl Outbox {
    /// Adds a frame behind the others.
    pub fn push(&mut self, frame: OutFrame) {
        let before = self.gathered.len();
        let mut is_own_piece = false;
        match frame.payload {
            None => {
                encode_command(&frame.command, &mut self.gathered);
                self.queued_bytes += (self.gathered.len() - before) as u64;
            }
            Some(payload) => {
                encode_payload_header(&frame.command, payload.len(), &mut self.gathered);
                self.queued_bytes += (self.gathered.len() - before + payload.len()) as u64;
                if payload.len() <= COPIED_BYTES_MAX {
                    self.gathered.extend_from_slice(&payload);
                } else {
                    self.cut();
                    self.pieces.push_back(payload);
                    is_own_piece = true;
                }
            }
        }
        if self.gathered.len() >= HEADER_BYTES {
            self.cut();
        }
        self.tokens.push_back(Token {
            end: self.queued_bytes,
            is_own_piece,
            token: frame.token,
        });
    }

    /// True when the socket has taken everything.
    pub fn is_empty(&self) -> bool {
        self.written_bytes == self.queued_bytes
    }

    /// Bytes that the socket has taken since the beginning.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Bytes that wait here, in memory.
    pub fn held_bytes(&self) -> u64 {
        self.queued_bytes - self.written_bytes - self.away_bytes
    }

    /// Whether there may be entries that could be put away.
    pub fn may_put_away(&self) -> bool {
        self.queued_bytes > self.seen_bytes
    }

    /// Lets go of the bytes of all entries that can be read again.
    pub fn put_away(&mut self, kept_at: impl Fn(&WriteToken) -> Option<(TopicName, Position)>) {
        self.cut();
        self.seen_bytes = self.queued_bytes;
        let mut before = std::mem::take(&mut self.away).into_iter();
        let mut tokens = self.tokens.iter().peekable();
        let mut end = self.written_bytes;
        for piece in &mut self.pieces {
            if piece.is_empty() {
                if let Some(away) = before.next() {
                    end += away.left as u64;
                    self.away.push_back(away);
                }
                continue;
            }
            end += piece.len() as u64;
            while tokens.next_if(|token| token.end < end).is_some() {}
            let entry = tokens
                .peek()
                .filter(|token| token.end == end && token.is_own_piece);
            if let Some((topic, position)) = entry.and_then(|entry| kept_at(&entry.token)) {
                let left = piece.len();
                self.away_bytes += left as u64;
                self.away.push_back(Away {
                    topic,
                    position,
                    left,
                });
                *piece = Bytes::new();
            }
        }
    }

    /// The entry that has to be brought back before anything more can be written.
    pub fn wanted(&self) -> Option<&Away> {
        let is_away = self.pieces.front().is_some_and(Bytes::is_empty);
        self.away.front().filter(|_| is_away)
    }

    /// That entry is here again. False if it cannot be the same.
    pub fn bring_back(&mut self, entry: &Bytes) -> bool {
        let (Some(away), Some(piece)) = (self.away.pop_front(), self.pieces.front_mut()) else {
            return false;
        };
        let Some(from) = entry.len().checked_sub(away.left) else {
            return false;
        };
        *piece = entry.slice(from..);
        self.away_bytes -= away.left as u64;
        self.seen_bytes = 0;
        true
    }

    /// Writes until the socket has no more room or nothing is left; tokens of frames written whole are added to `written`.
    pub fn write(&mut self, socket: &TcpStream, written: &mut WrittenFrames) -> io::Result<()> {
        self.cut();
        while self.pieces.front().is_some_and(|piece| !piece.is_empty()) {
            let taken = {
                let mut slices = [IoSlice::new(&[]); SLICES_MAX];
                let mut count = 0;
                let here = self.pieces.iter().take_while(|piece| !piece.is_empty());
                for (slice, piece) in slices.iter_mut().zip(here) {
                    *slice = IoSlice::new(piece);
                    count += 1;
                }
                let filled = slices.get(..count).unwrap_or_default();
                match socket.try_write_vectored(filled) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(taken) => taken,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) => return Err(error),
                }
            };
            self.advance(taken);
        }
        self.settle(written);
        Ok(())
    }

    fn cut(&mut self) {
        if !self.gathered.is_empty() {
            self.pieces.push_back(self.gathered.split().freeze());
        }
    }

    fn advance(&mut self, taken: usize) {
        self.written_bytes += taken as u64;
        let mut left = taken;
        while left > 0 {
            let Some(first) = self.pieces.front_mut() else {
                break;
            };
            if first.len() > left {
                first.advance(left);
                break;
            }
            left -= first.len();
            self.pieces.pop_front();
        }
    }

    fn settle(&mut self, written: &mut WrittenFrames) {
        let is_written = |token: &mut Token| token.end <= self.written_bytes;
        while let Some(frame) = self.tokens.pop_front_if(is_written) {
            written.add(frame.token);
        }
    }
}
