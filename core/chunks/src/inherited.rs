//! The index of a topic that Apache Pulsar has served, from the last entries of its log.

use crate::chunk::{Chunk, Sender};
use crate::forgotten::Forgotten;
use crate::format;
use crate::message::State;
use crate::messages::Messages;
use bytes::Bytes;
use hulse_model::{Position, WallTime};

/// Collects the messages whose chunks a producer may send again, or continue.
#[derive(Debug, Default)]
pub struct InheritedChunks(Messages);

impl InheritedChunks {
    /// Call for each chunk, in the order of the log.
    pub fn add(&mut self, position: Position, chunk: &Chunk) {
        let previous = self.0.latest(chunk.name, position).map(|it| it.0);
        let key = self.0.add(position, chunk);
        // Pulsar stores resent chunks, so only dispatch can tell what becomes of these.
        if let Some(previous) = previous.filter(|it| *it != key)
            && self
                .0
                .get(previous)
                .is_some_and(|it| it.state == State::Open)
        {
            self.0.set_state(previous, State::Fragment);
        }
        let state = match self.0.get(key).is_some_and(|it| it.has_gap()) {
            true => State::Fragment,
            false if chunk.is_last => State::Complete,
            false => State::Open,
        };
        self.0.set_state(key, state);
    }

    /// The stored index of a log that ends at `end`. Messages that were published before `since` may have
    /// chunks that were not added. `is_passed` tells whether any cursor has acknowledged an entry.
    #[must_use]
    pub fn into_record(
        mut self,
        end: Position,
        since: WallTime,
        is_passed: impl Fn(Position) -> bool,
    ) -> Bytes {
        // The last chunk would confirm a message that this cursor never delivers. A relay would not send it again.
        let passed = self.0.iter().filter(|(_, it)| {
            it.state == State::Open
                && !matches!(it.sender, Sender::Relay(_))
                && it.chunks.iter().copied().any(&is_passed)
        });
        for key in Vec::from_iter(passed.map(|it| *it.0)) {
            self.0.set_state(key, State::Abandoned);
        }
        format::encode(end, since.0, &self.0, &Forgotten::new(end, 0))
    }
}

#[cfg(test)]
mod tests;
