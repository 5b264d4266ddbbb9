//! Follows which chunked messages Apache Pulsar has assigned to a Shared consumer.
//!
//! Sending a first chunk assigns its message, and only sending the last one ends that, not even a
//! close. If the first chunk is redelivered after the last has arrived, the consumer must therefore
//! receive the last one again before it closes, or no other consumer gets the message.

use hulse_model::Position;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::VecDeque;

/// The last chunks that are remembered.
const REMEMBERED_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Assignments {
    last_chunks: VecDeque<LastChunk>,
}

#[derive(Debug)]
struct LastChunk {
    uuid: String,
    position: Position,
    is_assigned: bool,
}

impl Assignments {
    /// Notes that a chunk has arrived.
    pub fn observe(&mut self, position: Position, metadata: &MessageMetadata) {
        let (chunks, uuid) = (&mut self.last_chunks, metadata.uuid());
        if metadata.chunk_id() == metadata.num_chunks_from_msg() - 1 {
            chunks.retain(|it| it.uuid != uuid);
            chunks.truncate(REMEMBERED_MAX - 1);
            chunks.push_front(LastChunk {
                uuid: uuid.to_owned(),
                position,
                is_assigned: false,
            });
        } else if let Some(last) = chunks.iter_mut().find(|it| it.uuid == uuid) {
            last.is_assigned |= metadata.chunk_id() == 0;
        }
    }

    /// The last chunks to ask for before a close.
    pub fn take_assigned(&mut self) -> Vec<Position> {
        let take = |it: &mut LastChunk| std::mem::take(&mut it.is_assigned).then_some(it.position);
        self.last_chunks.iter_mut().filter_map(take).collect()
    }
}
