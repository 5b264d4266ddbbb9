//! What a consumer's application has and has not acknowledged. A message in chunks is put together here, and stays together.

use crate::checks::{MessageName, MessagePlace};
use hulse_client_core::MessageId;
use hulse_model::Position;
use std::collections::BTreeMap;

/// Messages at hand, oldest first, and those of which some chunks are missing.
#[derive(Debug, Default)]
pub(super) struct Holding {
    messages: Vec<MessageId>,
    /// Of chunks that were put together: the one that completed the message.
    whole: BTreeMap<Position, Position>,
    /// By the id that chunks of a message share.
    parts: BTreeMap<String, Parts>,
}

/// A message of which some chunks are missing.
#[derive(Debug)]
struct Parts {
    message: MessageName,
    /// The chunk that would go on with it.
    next: i32,
    /// Every chunk that came, also those that came twice.
    ids: Vec<MessageId>,
}

/// Which chunk of which message.
#[derive(Clone, Debug)]
pub(super) struct Chunk<'a> {
    pub uuid: &'a str,
    pub index: i32,
    pub count: i32,
    pub message: MessageName,
}

impl Holding {
    pub fn len(&self) -> usize {
        self.messages.len()
    }

    /// Whether nothing can be acknowledged.
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Whether no chunk waits for others.
    pub fn is_whole(&self) -> bool {
        self.parts.is_empty()
    }

    pub fn clear(&mut self) {
        *self = Holding::default();
    }

    /// Everything comes again. What is on its way still comes before that, and may complete a message.
    pub fn give_back_all(&mut self) {
        self.messages.clear();
        self.whole.clear();
    }

    /// A message came.
    pub fn add(&mut self, id: MessageId) {
        // Delivered again while it was held: it is held once.
        if self.messages.last().is_some_and(|last| *last >= id) {
            self.messages.retain(|held| *held != id);
        }
        self.messages.push(id);
    }

    /// A chunk came. Answers whether its message is whole now. A client sends chunks again whose receipts it missed, so some
    /// come twice, and some alone.
    pub fn add_chunk(&mut self, id: MessageId, chunk: &Chunk<'_>) -> bool {
        let uuid = chunk.uuid.to_owned();
        let parts = self.parts.entry(uuid).or_insert_with(|| Parts {
            message: chunk.message,
            next: 0,
            ids: Vec::new(),
        });
        if !parts.ids.contains(&id) {
            parts.ids.push(id);
        }
        if chunk.index == 0 {
            parts.next = 0;
        }
        if chunk.index == parts.next {
            parts.next += 1;
        }
        if parts.next < chunk.count {
            return false;
        }
        let ids = self.parts.remove(chunk.uuid).map(|parts| parts.ids);
        for part in ids.unwrap_or_default() {
            self.add(part);
            self.whole.insert(part.position, id.position);
        }
        true
    }

    /// Chunks of messages that will never be whole are done one by one. `is_over` hears whether the first chunk is there.
    pub fn give_up_parts(&mut self, is_over: impl Fn(MessageName, bool) -> bool) {
        let is_over = |parts: &Parts| is_over(parts.message, parts.next > 0);
        let over = self.parts.extract_if(.., |_, parts| is_over(parts));
        let over: Vec<MessageId> = over.flat_map(|(_, parts)| parts.ids).collect();
        over.into_iter().for_each(|id| self.add(id));
    }

    /// The first entry of all.
    pub fn first(&self) -> Option<Position> {
        let parts = self.parts.values().flat_map(|parts| &parts.ids);
        let all = self.messages.iter().chain(parts);
        all.map(|id| id.position).min()
    }

    pub fn get(&self, at: u64) -> Option<MessageId> {
        self.messages.get(at as usize).copied()
    }

    pub fn latest(&self) -> Option<MessageId> {
        self.messages.iter().copied().max_by_key(|id| place(*id))
    }

    /// Up to where all may be acknowledged, at most up to this one: no message is cut in two.
    pub fn up_to(&self, wanted: MessageId) -> Option<MessageId> {
        let mut up_to = wanted;
        while let Some(first) = self.first_cut_by(up_to.position) {
            let before = self.messages.iter().filter(|id| id.position < first);
            up_to = *before.max_by_key(|id| place(**id))?;
        }
        Some(up_to)
    }

    fn first_cut_by(&self, cut: Position) -> Option<Position> {
        let whole = self.whole.iter().filter(|(_, last)| **last > cut);
        let whole = whole.map(|(position, _)| *position);
        let parts = self.parts.values().flat_map(|parts| &parts.ids);
        let all = whole.chain(parts.map(|id| id.position));
        all.filter(|position| *position <= cut).min()
    }

    /// Takes some out, and with a chunk all of its message.
    pub fn take(&mut self, which: impl FnMut(&MessageId) -> bool) -> Vec<MessageId> {
        if self.whole.is_empty() {
            let mut which = which;
            return self.messages.extract_if(.., |id| which(id)).collect();
        }
        let chosen: Vec<bool> = self.messages.iter().map(which).collect();
        let with_them = self.messages.iter().zip(&chosen);
        let with_them = with_them.filter(|(_, is_chosen)| **is_chosen);
        let with_them: Vec<Position> = with_them
            .filter_map(|(id, _)| self.whole.get(&id.position).copied())
            .collect();
        let (mut taken, mut kept) = (Vec::new(), Vec::new());
        for (id, is_chosen) in std::mem::take(&mut self.messages).into_iter().zip(chosen) {
            let last = self.whole.get(&id.position);
            if is_chosen || last.is_some_and(|last| with_them.contains(last)) {
                self.whole.remove(&id.position);
                taken.push(id);
            } else {
                kept.push(id);
            }
        }
        self.messages = kept;
        taken
    }
}

pub(super) fn place(id: MessageId) -> MessagePlace {
    MessagePlace {
        position: id.position,
        index: id.batch.map_or(0, |(index, _)| index),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(entry: i64) -> MessageId {
        let position = Position::new(1, entry);
        MessageId {
            position,
            batch: None,
        }
    }

    fn add_chunk(holding: &mut Holding, entry: i64, index: i32) -> bool {
        let message = MessageName {
            producer: 0,
            number: 0,
        };
        let chunk = Chunk {
            uuid: "m",
            index,
            count: 3,
            message,
        };
        holding.add_chunk(id(entry), &chunk)
    }

    #[test]
    fn chunks_are_put_together_and_stay_together() {
        let mut holding = Holding::default();
        let chunks = [(0, 1), (1, 0), (2, 1), (4, 1)];
        for (entry, index) in chunks {
            assert!(!add_chunk(&mut holding, entry, index), "{entry}");
        }
        holding.add(id(3));
        assert_eq!(holding.first(), Some(Position::new(1, 0)));
        assert_eq!(holding.up_to(id(3)), None, "it would cut the message");
        assert!(add_chunk(&mut holding, 5, 2));
        assert!(holding.is_whole());
        assert_eq!(holding.up_to(id(3)), None);
        assert_eq!(holding.up_to(id(5)), Some(id(5)));
        let taken = holding.take(|one| *one == id(2));
        assert_eq!(taken, [id(0), id(1), id(2), id(4), id(5)]);
        assert_eq!(holding.get(0), Some(id(3)));
    }

    #[test]
    fn chunks_that_are_given_up_are_done_one_by_one() {
        let mut holding = Holding::default();
        add_chunk(&mut holding, 0, 0);
        holding.give_up_parts(|_, has_begun| !has_begun);
        assert!(!holding.is_whole());
        holding.give_up_parts(|_, has_begun| has_begun);
        assert_eq!(holding.take(|_| true), [id(0)]);
    }
}
