//! Follows which chunked messages Apache Pulsar has assigned to a Shared consumer.
//!
//! Sending a first chunk assigns its message, and only sending the last one ends that, not even a
//! close. The consumer must therefore receive the rest of these messages before it closes, or no
//! other consumer gets them. If the first chunk is redelivered after the last has arrived, it must
//! receive the last one again.

use hulse_model::Position;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::VecDeque;

/// The messages that are remembered, and the chunks of others after which an unfinished one is taken
/// to be abandoned or to have moved.
const REMEMBERED_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Assignments {
    last_chunks: VecDeque<LastChunk>,
    unfinished: Vec<Unfinished>,
}

#[derive(Debug)]
struct LastChunk {
    uuid: String,
    position: Position,
    is_assigned: bool,
}

#[derive(Debug)]
struct Unfinished {
    uuid: String,
    missing_chunks: u32,
    /// Since its latest chunk.
    other_chunks: usize,
}

impl Assignments {
    /// Notes that a chunk has arrived.
    pub fn observe(&mut self, position: Position, metadata: &MessageMetadata) {
        let (chunks, uuid) = (&mut self.last_chunks, metadata.uuid());
        self.unfinished.retain_mut(|it| {
            it.other_chunks += 1;
            it.uuid != uuid && it.other_chunks < REMEMBERED_MAX
        });
        let last = metadata.num_chunks_from_msg() - 1;
        if metadata.chunk_id() >= last {
            chunks.retain(|it| it.uuid != uuid);
            chunks.truncate(REMEMBERED_MAX - 1);
            chunks.push_front(LastChunk {
                uuid: uuid.to_owned(),
                position,
                is_assigned: false,
            });
            return;
        }
        self.unfinished.push(Unfinished {
            uuid: uuid.to_owned(),
            missing_chunks: last.abs_diff(metadata.chunk_id()),
            other_chunks: 0,
        });
        if let Some(last) = chunks.iter_mut().find(|it| it.uuid == uuid) {
            last.is_assigned |= metadata.chunk_id() == 0;
        }
    }

    /// The chunks that the unfinished messages still lack.
    pub fn missing_chunks(&self) -> u32 {
        (self.unfinished.iter()).fold(0, |sum, it| sum.saturating_add(it.missing_chunks))
    }

    /// The last chunks to ask for before a close.
    pub fn take_assigned(&mut self) -> Vec<Position> {
        let take = |it: &mut LastChunk| std::mem::take(&mut it.is_assigned).then_some(it.position);
        self.last_chunks.iter_mut().filter_map(take).collect()
    }
}
