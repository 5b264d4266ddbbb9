//! Which entries are the chunks of one message. Clients give back the last one and mean all of them, and one chunk alone is
//! worth nothing to anybody: so they come again together, and go to the dead-letter topic together.

use super::Chunk;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// Chunked messages of which somebody was sent a chunk that is not acknowledged.
#[derive(Debug, Default)]
pub(crate) struct ChunkedMessages {
    messages: BTreeMap<MessageKey, Message>,
    /// The message of each entry.
    by_position: BTreeMap<Position, MessageKey>,
}

/// [`Chunk::message`], and the first entry of it that was delivered: a producer that comes again without its sequence ids
/// gives the same uuids again.
type MessageKey = (u64, Position);

#[derive(Debug, Default)]
struct Message {
    chunks: BTreeSet<Position>,
    /// All of them were delivered.
    is_complete: bool,
    /// The last that was delivered was not the end of it: the rest is to come, be it for the second time.
    is_in_progress: bool,
    /// How often one of them was given back, at most.
    redelivery_count: u32,
    /// Its chunks go to the dead-letter topic one after the other, since one of them was refused there.
    is_sequential: bool,
}

impl ChunkedMessages {
    /// How many entries are known.
    pub fn len(&self) -> usize {
        self.by_position.len()
    }

    /// Whether somebody was sent this chunk.
    pub fn contains(&self, position: Position) -> bool {
        self.by_position.contains_key(&position)
    }

    /// A chunk was delivered, not for the first time perhaps.
    pub fn on_delivered(&mut self, chunk: &Chunk, position: Position) {
        let known = self.by_position.get(&position).copied();
        let key = known.unwrap_or_else(|| self.key_for(chunk, position));
        let message = self.messages.entry(key).or_default();
        message.is_complete |= chunk.is_last;
        message.is_in_progress = !chunk.is_last;
        message.chunks.insert(position);
        self.by_position.insert(position, key);
    }

    /// Of the message that this chunk belongs to, which is delivered for the first time. The first chunk begins one, unless
    /// the last one with its uuid is not whole yet: then its producer sent that again.
    fn key_for(&self, chunk: &Chunk, position: Position) -> MessageKey {
        let before = (chunk.message, Position::EARLIEST)..(chunk.message, position);
        let last = self.messages.range(before).next_back();
        let last = last.filter(|(_, last)| !(chunk.is_first && last.is_complete));
        last.map_or((chunk.message, position), |(key, _)| *key)
    }

    /// Entries that somebody gives back, and the other chunks of their messages.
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

    /// An entry was given back so many times.
    pub fn record_redelivery(&mut self, position: Position, count: u32) {
        if let Some(message) = self.message_of(position) {
            message.redelivery_count = message.redelivery_count.max(count);
        }
    }

    /// How often a chunk of its message was given back, at most. `None`: it is no chunk.
    pub fn max_redelivery_count(&self, position: Position) -> Option<u32> {
        let message = self.messages.get(self.by_position.get(&position)?)?;
        Some(message.redelivery_count)
    }

    /// How often the message of this chunk was given back, as far as it matters: one that nobody has seen whole was not.
    /// `None`: it is no chunk.
    pub fn effective_redelivery_count(&self, position: Position) -> Option<u32> {
        let message = self.messages.get(self.by_position.get(&position)?)?;
        Some(match message.is_complete {
            true => message.redelivery_count,
            false => 0,
        })
    }

    /// All known chunks of the message that one belongs to that is about to be delivered, perhaps for the first time.
    pub fn chunks_of(&self, chunk: &Chunk, position: Position) -> Option<&BTreeSet<Position>> {
        let known = self.by_position.get(&position).copied();
        let key = known.unwrap_or_else(|| self.key_for(chunk, position));
        Some(&self.messages.get(&key)?.chunks)
    }

    /// All chunks of the message of this one that are not acknowledged. `None`: it is no chunk.
    pub fn unacked_chunks(&self, position: Position) -> Option<&BTreeSet<Position>> {
        Some(&self.messages.get(self.by_position.get(&position)?)?.chunks)
    }

    pub fn is_sequential(&self, position: Position) -> bool {
        let message = self.by_position.get(&position);
        let message = message.and_then(|key| self.messages.get(key));
        message.is_some_and(|message| message.is_sequential)
    }

    pub fn set_sequential(&mut self, position: Position) {
        if let Some(message) = self.message_of(position) {
            message.is_sequential = true;
        }
    }

    /// It was acknowledged. Answers [`Chunk::message`] if that was the last one known of it: nobody will get more. Also one that
    /// was whole once may have been half delivered again since then.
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

    /// Everything up to here was acknowledged. Answers as [`ChunkedMessages::on_acked`].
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

    /// Forgets messages of which no entry is wanted: they will be met again.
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
