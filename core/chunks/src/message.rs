//! A message that spans entries.

use crate::chunk::{Chunk, Sender};
use hulse_cursor::EntryRanges;
use hulse_model::Position;

/// How much of a message the log has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Its last chunk has not been published yet.
    Open,
    /// Its last chunk is stored.
    Complete,
    /// Its producer is gone. It takes no more chunks, and is open until that is stored.
    Abandoning,
    /// It will never be complete, and counts as acknowledged in every subscription.
    Abandoned,
    /// Its first chunks were read from the log, and the others may still be.
    PartlyRead,
    /// Partly read, and no longer waited for. A subscription that has read the whole log skips it.
    Fragment,
}

/// The chunks of one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkedMessage {
    /// Sorted, and never empty.
    pub(crate) chunks: Vec<Position>,
    pub(crate) state: State,
    /// The ids of the first and the last of `chunks`.
    pub(crate) ids: (u32, u32),
    pub(crate) published_ms: u64,
    pub(crate) content: u32,
    pub(crate) sender: Sender,
}

impl ChunkedMessage {
    pub(crate) fn new(position: Position, chunk: &Chunk) -> ChunkedMessage {
        ChunkedMessage {
            chunks: vec![position],
            state: State::PartlyRead,
            ids: (chunk.id, chunk.id),
            published_ms: chunk.published_ms,
            content: chunk.content,
            sender: chunk.sender,
        }
    }

    pub(crate) fn add(&mut self, position: Position, chunk: &Chunk) {
        let at = self.chunks.partition_point(|other| *other < position);
        if at == 0 {
            (self.ids.0, self.content) = (chunk.id, chunk.content);
        }
        if at == self.chunks.len() {
            self.ids.1 = chunk.id;
        }
        self.chunks.insert(at, position);
    }

    /// Removes and returns the chunks after `end`, and waits for them again. The first must be up to `end`.
    pub(crate) fn reopen_after(&mut self, end: Position) -> Vec<Position> {
        let kept = self.chunks.partition_point(|chunk| *chunk <= end);
        let removed = self.chunks.split_off(kept);
        self.ids.1 = self.ids.1.saturating_sub(removed.len() as u32);
        self.state = State::Open;
        removed
    }

    /// How much of it the log has.
    #[must_use]
    pub fn state(&self) -> State {
        self.state
    }

    /// The positions of its chunks, in order.
    #[must_use]
    pub fn chunks(&self) -> &[Position] {
        &self.chunks
    }

    /// Its first chunk, by which a subscription tracks it.
    #[must_use]
    pub fn first(&self) -> Position {
        self.chunks.first().copied().unwrap_or(Position::EARLIEST)
    }

    /// Its latest chunk.
    #[must_use]
    pub fn last(&self) -> Position {
        self.chunks.last().copied().unwrap_or(Position::EARLIEST)
    }

    /// Its last chunk, by which clients name it. After all entries while more may come.
    #[must_use]
    pub fn end(&self) -> Position {
        match self.state {
            State::Complete | State::Abandoned => self.last(),
            _ => Position::LATEST,
        }
    }

    /// The chunk before a position.
    #[must_use]
    pub fn before(&self, position: Position) -> Option<Position> {
        let count = self.chunks.partition_point(|chunk| *chunk < position);
        self.chunks.get(count.checked_sub(1)?).copied()
    }

    /// The chunks after a position.
    #[must_use]
    pub fn after(&self, position: Position) -> &[Position] {
        let count = self.chunks.partition_point(|chunk| *chunk <= position);
        self.chunks.split_at(count).1
    }

    /// How many entries follow its first chunk, up to its latest.
    pub(crate) fn length(&self, ranges: &EntryRanges) -> u64 {
        ranges.count(self.first(), self.last())
    }

    /// Whether it lacks the chunk that a consumer begins with.
    #[must_use]
    pub fn lacks_start(&self) -> bool {
        self.ids.0 > 0
    }

    /// Whether it lacks a chunk before its latest.
    #[must_use]
    pub fn has_gap(&self) -> bool {
        self.chunks.len() <= self.ids.1 as usize
    }

    /// The chunk with this id.
    pub(crate) fn position_of(&self, id: u32) -> Option<Position> {
        self.chunks
            .get(id.checked_sub(self.ids.0)? as usize)
            .copied()
    }
}
