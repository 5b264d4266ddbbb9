//! A consumer's unacked messages. Chunked messages are reassembled here and then treated as a unit.

use crate::checks::{MessageLocation, MessageName};
use hulse_client_core::MessageId;
use hulse_model::Position;
use std::collections::BTreeMap;

/// Complete messages, oldest first, and incomplete chunked messages.
#[derive(Debug, Default)]
pub(super) struct UnackedMessages {
    messages: Vec<MessageId>,
    /// Maps each chunk of a reassembled message to the chunk that completed it.
    reassembled: BTreeMap<Position, Position>,
    /// By chunk uuid.
    partial: BTreeMap<String, PartialMessage>,
}

/// An incomplete chunked message.
#[derive(Debug)]
struct PartialMessage {
    message: MessageName,
    /// The next expected chunk index.
    next: i32,
    /// All received chunks, including duplicates.
    ids: Vec<MessageId>,
}

/// One chunk of a message.
#[derive(Clone, Debug)]
pub(super) struct Chunk<'a> {
    pub uuid: &'a str,
    pub index: i32,
    pub count: i32,
    pub message: MessageName,
}

impl UnackedMessages {
    pub fn len(&self) -> usize {
        self.messages.len()
    }

    /// Whether nothing can be acknowledged.
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Whether no chunked message is incomplete.
    pub fn has_no_partial(&self) -> bool {
        self.partial.is_empty()
    }

    pub fn clear(&mut self) {
        *self = UnackedMessages::default();
    }

    /// Clears the complete messages for redelivery. Partial ones are kept, because chunks in flight
    /// may still complete them.
    pub fn clear_complete(&mut self) {
        self.messages.clear();
        self.reassembled.clear();
    }

    /// Adds a received message.
    pub fn add(&mut self, id: MessageId) {
        // Keep only one copy of a redelivered message.
        if self.messages.last().is_some_and(|last| *last >= id) {
            self.messages.retain(|held| *held != id);
        }
        self.messages.push(id);
    }

    /// Adds a chunk and returns whether its message is now complete. Producers resend unconfirmed
    /// chunks, so duplicates and stray chunks occur.
    pub fn add_chunk(&mut self, id: MessageId, chunk: &Chunk<'_>) -> bool {
        let uuid = chunk.uuid.to_owned();
        let partial = self.partial.entry(uuid).or_insert_with(|| PartialMessage {
            message: chunk.message,
            next: 0,
            ids: Vec::new(),
        });
        if !partial.ids.contains(&id) {
            partial.ids.push(id);
        }
        if chunk.index == 0 {
            partial.next = 0;
        }
        if chunk.index == partial.next {
            partial.next += 1;
        }
        if partial.next < chunk.count {
            return false;
        }
        let ids = self.partial.remove(chunk.uuid).map(|partial| partial.ids);
        for part in ids.unwrap_or_default() {
            self.add(part);
            self.reassembled.insert(part.position, id.position);
        }
        true
    }

    /// Makes the chunks of messages that will never complete individually ackable. The second
    /// argument of `is_settled` is whether the first chunk was received.
    pub fn abandon_partial(&mut self, is_settled: impl Fn(MessageName, bool) -> bool) {
        let is_settled = |partial: &PartialMessage| is_settled(partial.message, partial.next > 0);
        let settled = self
            .partial
            .extract_if(.., |_, partial| is_settled(partial));
        let settled: Vec<MessageId> = settled.flat_map(|(_, partial)| partial.ids).collect();
        settled.into_iter().for_each(|id| self.add(id));
    }

    /// The lowest position, including partial messages.
    pub fn first(&self) -> Option<Position> {
        let partial = self.partial.values().flat_map(|partial| &partial.ids);
        let all = self.messages.iter().chain(partial);
        all.map(|id| id.position).min()
    }

    pub fn get(&self, at: u64) -> Option<MessageId> {
        self.messages.get(at as usize).copied()
    }

    pub fn latest(&self) -> Option<MessageId> {
        self.messages.iter().copied().max_by_key(|id| location(*id))
    }

    /// The highest id up to `wanted` that can be acked cumulatively without splitting a chunked
    /// message.
    pub fn cumulative_ack_limit(&self, wanted: MessageId) -> Option<MessageId> {
        let mut limit = wanted;
        while let Some(first) = self.first_split_by(limit.position) {
            let before = self.messages.iter().filter(|id| id.position < first);
            limit = *before.max_by_key(|id| location(**id))?;
        }
        Some(limit)
    }

    fn first_split_by(&self, cut: Position) -> Option<Position> {
        let reassembled = self.reassembled.iter().filter(|(_, last)| **last > cut);
        let reassembled = reassembled.map(|(position, _)| *position);
        let partial = self.partial.values().flat_map(|partial| &partial.ids);
        let all = reassembled.chain(partial.map(|id| id.position));
        all.filter(|position| *position <= cut).min()
    }

    /// Removes the matching messages, along with the other chunks of each.
    pub fn take(&mut self, predicate: impl FnMut(&MessageId) -> bool) -> Vec<MessageId> {
        if self.reassembled.is_empty() {
            let mut predicate = predicate;
            return self.messages.extract_if(.., |id| predicate(id)).collect();
        }
        let chosen: Vec<bool> = self.messages.iter().map(predicate).collect();
        let chosen_chunked = self.messages.iter().zip(&chosen);
        let chosen_chunked = chosen_chunked.filter(|(_, is_chosen)| **is_chosen);
        let chosen_chunked: Vec<Position> = chosen_chunked
            .filter_map(|(id, _)| self.reassembled.get(&id.position).copied())
            .collect();
        let (mut taken, mut kept) = (Vec::new(), Vec::new());
        for (id, is_chosen) in std::mem::take(&mut self.messages).into_iter().zip(chosen) {
            let last = self.reassembled.get(&id.position);
            if is_chosen || last.is_some_and(|last| chosen_chunked.contains(last)) {
                self.reassembled.remove(&id.position);
                taken.push(id);
            } else {
                kept.push(id);
            }
        }
        self.messages = kept;
        taken
    }
}

pub(super) fn location(id: MessageId) -> MessageLocation {
    MessageLocation {
        position: id.position,
        index: id.batch.map_or(0, |(index, _)| index),
    }
}

#[cfg(test)]
mod tests;
