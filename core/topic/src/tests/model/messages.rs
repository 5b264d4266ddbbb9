//! Chunked messages in the model.

use super::{CHUNKS, Model, uuid_of};
use hulse_model::Position;

impl Model {
    /// The stored entries of an entry's message.
    pub(super) fn entries_of(&self, position: Position) -> Vec<Position> {
        let entries = &self.fixture.log.entries;
        let Some(uuid) = entries.get(&position).and_then(|body| uuid_of(body)) else {
            return vec![position];
        };
        let own = entries
            .iter()
            .filter(|(_, body)| uuid_of(body).as_ref() == Some(&uuid));
        own.map(|it| *it.0).collect()
    }

    /// The entry by which a client would acknowledge this message.
    pub(super) fn end_of(&self, position: Position) -> Position {
        let last = *self.entries_of(position).last().unwrap();
        match self.chunk_id(last).is_none_or(|id| id == CHUNKS - 1) {
            true => last,
            false => Position::LATEST,
        }
    }

    pub(super) fn first_of(&self, position: Position) -> Position {
        self.entries_of(position)[0]
    }

    pub(super) fn chunk_id(&self, position: Position) -> Option<i32> {
        crate::config::metadata_of(self.fixture.log.entries.get(&position)?)?.chunk_id
    }

    /// As a client does after a failure, the producer sends its open messages again.
    pub(super) fn resend_chunks(&mut self) {
        self.chunks_sent
            .values_mut()
            .for_each(|sent| *sent -= *sent % CHUNKS);
    }
}
