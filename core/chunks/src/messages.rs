//! The chunked messages, by name and by position.

use crate::chunk::Chunk;
use crate::message::{ChunkedMessage, State};
use hulse_model::Position;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

/// A message's name, and the first of its positions that was known.
pub(crate) type Key = (u64, Position);

#[derive(Debug, Default)]
pub(crate) struct Messages {
    by_key: BTreeMap<Key, ChunkedMessage>,
    by_position: BTreeMap<Position, Key>,
}

impl Messages {
    pub fn chunk_count(&self) -> usize {
        self.by_position.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Key, &ChunkedMessage)> {
        self.by_key.iter()
    }

    pub fn get(&self, key: Key) -> Option<&ChunkedMessage> {
        self.by_key.get(&key)
    }

    pub fn at(&self, position: Position) -> Option<&ChunkedMessage> {
        self.get(self.key_at(position)?)
    }

    fn key_at(&self, position: Position) -> Option<Key> {
        self.by_position.get(&position).copied()
    }

    /// Whether this chunk was added to a message of which only later chunks were known.
    pub fn was_prepended(&self, position: Position) -> bool {
        self.key_at(position)
            .is_some_and(|(_, first_known)| position < first_known)
    }

    /// The chunks after `after` up to `up_to`, each with its message.
    pub fn between(
        &self,
        after: Position,
        up_to: Position,
    ) -> impl DoubleEndedIterator<Item = (Position, &ChunkedMessage)> {
        let range = (Excluded(after), Included(up_to.max(after)));
        let chunks = self.by_position.range(range);
        chunks.filter_map(|(position, key)| Some((*position, self.get(*key)?)))
    }

    /// The last message of this name that began before a position.
    pub fn latest(&self, name: u64, before: Position) -> Option<(Key, &ChunkedMessage)> {
        let mut earlier = self
            .by_key
            .range((name, Position::EARLIEST)..(name, before));
        earlier.next_back().map(|(key, message)| (*key, message))
    }

    pub fn set_state(&mut self, key: Key, state: State) {
        if let Some(message) = self.by_key.get_mut(&key) {
            message.state = state;
        }
    }

    pub fn insert(&mut self, key: Key, message: ChunkedMessage) {
        let chunks = message.chunks.iter().map(|position| (*position, key));
        self.by_position.extend(chunks);
        self.by_key.insert(key, message);
    }

    /// Adds a chunk to the message that it continues or precedes, or else to a new one. Old chunks
    /// can come in any order.
    pub fn add(&mut self, position: Position, chunk: &Chunk) -> Key {
        // Older versions stored a resent chunk again, also the first.
        let continued = self.latest(chunk.name, position).filter(|(_, message)| {
            let has_ended = message.state == State::Complete && message.last() < position;
            !chunk.is_first() && !has_ended
        });
        let later = (chunk.name, position)..=(chunk.name, Position::LATEST);
        let later = self.by_key.range(later).next();
        let preceded = later.filter(|(_, message)| !chunk.is_last && message.ids.0 > chunk.id);
        let key = continued.map(|it| it.0).or(preceded.map(|it| *it.0));
        let key = key.unwrap_or((chunk.name, position));
        (self.by_key.entry(key))
            .and_modify(|message| message.add(position, chunk))
            .or_insert_with(|| ChunkedMessage::new(position, chunk));
        self.by_position.insert(position, key);
        key
    }

    /// Removes the message that has this chunk, and returns its key.
    pub fn remove(&mut self, position: Position) -> Option<Key> {
        let key = self.key_at(position)?;
        for chunk in self.by_key.remove(&key)?.chunks {
            self.by_position.remove(&chunk);
        }
        Some(key)
    }

    /// Removes the chunks after `end` from the messages that have begun by then, which are open again.
    /// Abandoned messages stay as they are.
    pub fn reopen_after(&mut self, end: Position) {
        for message in self.by_key.values_mut() {
            let is_cut = message.first() <= end && end < message.last();
            if is_cut && message.state != State::Abandoned {
                for position in message.reopen_after(end) {
                    self.by_position.remove(&position);
                }
            }
        }
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&ChunkedMessage) -> bool) {
        self.by_key.retain(|_, message| keep(message));
        self.by_position
            .retain(|_, key| self.by_key.contains_key(key));
    }
}
