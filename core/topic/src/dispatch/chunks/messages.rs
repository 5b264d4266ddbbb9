//! Groups entries into chunked messages. Clients request redelivery of the last chunk to mean the
//! whole message, and a single chunk is useless, so chunks are redelivered and dead-lettered
//! together.

use super::Chunk;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// Chunked messages with at least one delivered, unacknowledged chunk.
#[derive(Debug, Default)]
pub(crate) struct ChunkedMessages {
    messages: BTreeMap<MessageKey, Message>,
    /// The message of each entry.
    by_position: BTreeMap<Position, MessageKey>,
}

/// [`Chunk::message`] plus the first delivered position. The position is needed because a producer
/// that restarts without its sequence ids reuses uuids.
type MessageKey = (u64, Position);

#[derive(Debug, Default)]
struct Message {
    chunks: BTreeSet<Position>,
    /// All chunks have been delivered at least once.
    is_complete: bool,
    /// The most recently delivered chunk was not the last one. Also applies during a redelivery.
    is_in_progress: bool,
    /// The highest redelivery count among the chunks.
    redelivery_count: u32,
    /// Its transfer to the dead-letter topic has been restarted after a stall.
    has_stalled: bool,
}

impl ChunkedMessages {
    /// Number of tracked entries.
    pub fn len(&self) -> usize {
        self.by_position.len()
    }

    /// Whether this chunk has been delivered.
    pub fn contains(&self, position: Position) -> bool {
        self.by_position.contains_key(&position)
    }

    /// Records a delivery or redelivery of a chunk.
    pub fn on_delivered(&mut self, chunk: &Chunk, position: Position) {
        let known = self.by_position.get(&position).copied();
        let key = known.unwrap_or_else(|| self.key_for(chunk, position));
        let message = self.messages.entry(key).or_default();
        message.is_complete |= chunk.is_last;
        message.is_in_progress = !chunk.is_last;
        message.chunks.insert(position);
        self.by_position.insert(position, key);
    }

    /// The message key for a chunk on its first delivery. A first chunk starts a new message,
    /// unless the previous message with its uuid is incomplete, which means that the producer
    /// resent it.
    fn key_for(&self, chunk: &Chunk, position: Position) -> MessageKey {
        let before = (chunk.message, Position::EARLIEST)..(chunk.message, position);
        let last = self.messages.range(before).next_back();
        let last = last.filter(|(_, last)| !(chunk.is_first && last.is_complete));
        last.map_or((chunk.message, position), |(key, _)| *key)
    }

    /// Extends a redelivery request with the other chunks of each message.
    pub fn with_siblings(&self, positions: Vec<Position>) -> Vec<Position> {
        if self.by_position.is_empty() {
            return positions;
        }
        let messages = positions
            .iter()
            .filter_map(|position| self.by_position.get(position));
        let messages: BTreeSet<MessageKey> = messages.copied().collect();
        let others = messages
            .iter()
            .filter_map(|message| self.messages.get(message));
        let others = others.flat_map(|message| &message.chunks).copied();
        let unchunked = positions.iter().copied();
        let unchunked = unchunked.filter(|position| !self.by_position.contains_key(position));
        unchunked.chain(others).collect()
    }

    /// Records the redelivery count of an entry.
    pub fn record_redelivery(&mut self, position: Position, count: u32) {
        if let Some(message) = self.message_of(position) {
            message.redelivery_count = message.redelivery_count.max(count);
        }
    }

    /// The highest redelivery count in the entry's message. `None` if it is not a chunk.
    pub fn max_redelivery_count(&self, position: Position) -> Option<u32> {
        let message = self.messages.get(self.by_position.get(&position)?)?;
        Some(message.redelivery_count)
    }

    /// The redelivery count for dead-lettering: 0 until the message has been delivered completely.
    /// `None` if the entry is not a chunk.
    pub fn effective_redelivery_count(&self, position: Position) -> Option<u32> {
        let message = self.messages.get(self.by_position.get(&position)?)?;
        Some(match message.is_complete {
            true => message.redelivery_count,
            false => 0,
        })
    }

    /// All known chunks of the message of a chunk that is about to be delivered, possibly for the
    /// first time.
    pub fn chunks_of(&self, chunk: &Chunk, position: Position) -> Option<&BTreeSet<Position>> {
        let known = self.by_position.get(&position).copied();
        let key = known.unwrap_or_else(|| self.key_for(chunk, position));
        Some(&self.messages.get(&key)?.chunks)
    }

    /// All unacknowledged chunks of the entry's message. `None` if it is not a chunk.
    pub fn unacked_chunks(&self, position: Position) -> Option<&BTreeSet<Position>> {
        Some(&self.messages.get(self.by_position.get(&position)?)?.chunks)
    }

    /// The chunks of the message whose last chunk this delivered entry is.
    pub fn completed_by(&self, position: Position) -> Vec<Position> {
        let message = self
            .by_position
            .get(&position)
            .and_then(|key| self.messages.get(key));
        let message = message.filter(|it| it.is_complete && it.chunks.last() == Some(&position));
        message
            .into_iter()
            .flat_map(|it| &it.chunks)
            .copied()
            .collect()
    }

    /// The delivered chunks of the message that this undelivered chunk would complete.
    pub fn waiting_for(&self, chunk: &Chunk, position: Position) -> Vec<Position> {
        let message = self.messages.get(&self.key_for(chunk, position));
        let message = message.filter(|it| chunk.is_last && !it.is_complete);
        message
            .into_iter()
            .flat_map(|it| it.chunks.range(..position))
            .copied()
            .collect()
    }

    /// Records that the message's dead-letter transfer stalled. Returns true the first time.
    pub fn record_stall(&mut self, position: Position) -> bool {
        let message = self.message_of(position);
        message.is_some_and(|it| !std::mem::replace(&mut it.has_stalled, true))
    }

    /// The unacknowledged chunk before this one in its message.
    pub fn previous(&self, position: Position) -> Option<Position> {
        self.unacked_chunks(position)?
            .range(..position)
            .next_back()
            .copied()
    }

    /// The unacknowledged chunk after this one in its message.
    pub fn next(&self, position: Position) -> Option<Position> {
        self.unacked_chunks(position)?
            .range(position..)
            .nth(1)
            .copied()
    }

    /// Removes an acknowledged chunk. Returns [`Chunk::message`] if it was the last known one, so
    /// that no more are expected. This includes complete messages, which may since have been partly
    /// redelivered.
    pub fn on_acked(&mut self, position: Position) -> Option<u64> {
        let key = self.by_position.remove(&position)?;
        let message = self.messages.get_mut(&key)?;
        message.chunks.remove(&position);
        if !message.chunks.is_empty() {
            return None;
        }
        self.messages.remove(&key);
        let same_uuid = (key.0, Position::EARLIEST)..=(key.0, Position::LATEST);
        let mut others = self.messages.range(same_uuid);
        others
            .all(|(_, other)| !other.is_in_progress)
            .then_some(key.0)
    }

    /// Applies [`ChunkedMessages::on_acked`] to all chunks up to `mark_delete` and collects the
    /// results.
    pub fn on_mark_delete(&mut self, mark_delete: Position) -> Vec<u64> {
        let mut removed = Vec::new();
        while let Some((position, _)) = self.by_position.first_key_value()
            && *position <= mark_delete
        {
            let position = *position;
            removed.extend(self.on_acked(position));
        }
        removed
    }

    /// Drops messages with no wanted entry. They are tracked again when redelivered.
    pub fn retain(&mut self, is_wanted: impl Fn(Position) -> bool) {
        let all: Vec<Position> = self.by_position.keys().copied().collect();
        let wanted: BTreeSet<MessageKey> = all
            .iter()
            .filter(|position| is_wanted(**position))
            .filter_map(|position| self.by_position.get(position).copied())
            .collect();
        self.by_position.retain(|_, key| wanted.contains(key));
        self.messages.retain(|key, _| wanted.contains(key));
    }

    fn message_of(&mut self, position: Position) -> Option<&mut Message> {
        self.messages.get_mut(self.by_position.get(&position)?)
    }
}
