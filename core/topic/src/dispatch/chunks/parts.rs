//! Which entries are the chunks of one message. Clients give back the last one and mean all of them, and one chunk alone is
//! worth nothing to anybody: so they come again together, and go to the dead-letter topic together.

use super::Chunk;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// Chunked messages of which somebody was sent a chunk that is not acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    messages: BTreeMap<Name, Message>,
    /// The message of each entry.
    of: BTreeMap<Position, Name>,
}

/// [`Chunk::message`], and the first entry of it that was delivered: a producer that comes again without its sequence ids
/// gives the same uuids again.
type Name = (u64, Position);

#[derive(Debug, Default)]
struct Message {
    chunks: BTreeSet<Position>,
    /// All of them were delivered.
    is_whole: bool,
    /// The last that was delivered was not the end of it: the rest is to come, be it for the second time.
    is_half: bool,
    /// How often one of them was given back, at most.
    given_back: u32,
    /// Its chunks go to the dead-letter topic one after the other, since one of them was refused there.
    moves_singly: bool,
}

impl Parts {
    /// How many entries are known.
    pub fn len(&self) -> usize {
        self.of.len()
    }

    /// Whether somebody was sent this chunk.
    pub fn knows(&self, position: Position) -> bool {
        self.of.contains_key(&position)
    }

    /// A chunk was delivered, not for the first time perhaps.
    pub fn delivered(&mut self, chunk: &Chunk, position: Position) {
        let known = self.of.get(&position).copied();
        let name = known.unwrap_or_else(|| self.name(chunk, position));
        let message = self.messages.entry(name).or_default();
        message.is_whole |= chunk.is_last;
        message.is_half = !chunk.is_last;
        message.chunks.insert(position);
        self.of.insert(position, name);
    }

    /// Of the message that this chunk belongs to, which is delivered for the first time. The first chunk begins one, unless
    /// the last one with its uuid is not whole yet: then its producer sent that again.
    fn name(&self, chunk: &Chunk, position: Position) -> Name {
        let before = (chunk.message, Position::EARLIEST)..(chunk.message, position);
        let last = self.messages.range(before).next_back();
        let last = last.filter(|(_, last)| !(chunk.is_first && last.is_whole));
        last.map_or((chunk.message, position), |(name, _)| *name)
    }

    /// Entries that somebody gives back, and the other chunks of their messages.
    pub fn with_others(&self, given_back: Vec<Position>) -> Vec<Position> {
        if self.of.is_empty() {
            return given_back;
        }
        let messages = given_back
            .iter()
            .filter_map(|position| self.of.get(position));
        let messages: BTreeSet<Name> = messages.copied().collect();
        let others = messages
            .iter()
            .filter_map(|message| self.messages.get(message));
        let others = others.flat_map(|message| &message.chunks).copied();
        let alone = given_back.iter().copied();
        let alone = alone.filter(|position| !self.of.contains_key(position));
        alone.chain(others).collect()
    }

    /// An entry was given back so many times.
    pub fn given_back(&mut self, position: Position, times: u32) {
        if let Some(message) = self.message_of(position) {
            message.given_back = message.given_back.max(times);
        }
    }

    /// How often a chunk of its message was given back, at most. `None`: it is no chunk.
    pub fn most_given_back(&self, position: Position) -> Option<u32> {
        let message = self.messages.get(self.of.get(&position)?)?;
        Some(message.given_back)
    }

    /// How often the message of this chunk was given back, as far as it matters: one that nobody has seen whole was not.
    /// `None`: it is no chunk.
    pub fn times_given_back(&self, position: Position) -> Option<u32> {
        let message = self.messages.get(self.of.get(&position)?)?;
        Some(match message.is_whole {
            true => message.given_back,
            false => 0,
        })
    }

    /// All known chunks of the message that one belongs to that is about to be delivered, perhaps for the first time.
    pub fn chunks_of(&self, chunk: &Chunk, position: Position) -> Option<&BTreeSet<Position>> {
        let known = self.of.get(&position).copied();
        let name = known.unwrap_or_else(|| self.name(chunk, position));
        Some(&self.messages.get(&name)?.chunks)
    }

    /// All chunks of the message of this one that are not acknowledged. `None`: it is no chunk.
    pub fn chunks_with(&self, position: Position) -> Option<&BTreeSet<Position>> {
        Some(&self.messages.get(self.of.get(&position)?)?.chunks)
    }

    pub fn moves_singly(&self, position: Position) -> bool {
        let message = self.of.get(&position);
        let message = message.and_then(|name| self.messages.get(name));
        message.is_some_and(|message| message.moves_singly)
    }

    pub fn move_singly(&mut self, position: Position) {
        if let Some(message) = self.message_of(position) {
            message.moves_singly = true;
        }
    }

    /// It was acknowledged. Answers [`Chunk::message`] if that was the last one known of it: nobody will get more. Also one that
    /// was whole once may have been half delivered again since then.
    pub fn acked(&mut self, position: Position) -> Option<u64> {
        let name = self.of.remove(&position)?;
        let message = self.messages.get_mut(&name)?;
        message.chunks.remove(&position);
        if !message.chunks.is_empty() {
            return None;
        }
        self.messages.remove(&name);
        let same_uuid = (name.0, Position::EARLIEST)..=(name.0, Position::LATEST);
        let mut others = self.messages.range(same_uuid);
        others.all(|(_, other)| !other.is_half).then_some(name.0)
    }

    /// Everything up to here was acknowledged. Answers as [`Parts::acked`].
    pub fn acked_to(&mut self, mark: Position) -> Vec<u64> {
        let mut gone = Vec::new();
        while let Some((position, _)) = self.of.first_key_value()
            && *position <= mark
        {
            let position = *position;
            gone.extend(self.acked(position));
        }
        gone
    }

    /// Forgets messages of which no entry is wanted: they will be met again.
    pub fn keep(&mut self, is_wanted: impl Fn(Position) -> bool) {
        let all: Vec<Position> = self.of.keys().copied().collect();
        let wanted: BTreeSet<Name> = all
            .iter()
            .filter(|position| is_wanted(**position))
            .filter_map(|position| self.of.get(position).copied())
            .collect();
        self.of.retain(|_, name| wanted.contains(name));
        self.messages.retain(|name, _| wanted.contains(name));
    }

    fn message_of(&mut self, position: Position) -> Option<&mut Message> {
        self.messages.get_mut(self.of.get(&position)?)
    }
}
