//! Assembles chunked messages.
//!
//! A chunk is acknowledged only with its message, as a known duplicate, or by a cumulative ack. The
//! chunks of a message that never completes stay unacknowledged, because its producer may still
//! finish it.

use bytes::Bytes;
use hulse_model::Position;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::VecDeque;

/// Incomplete messages, and completed ones that are remembered. Beyond it the oldest is forgotten.
const MESSAGES_MAX: usize = 100;

/// The bytes of all incomplete messages together, and so the size of the largest message.
const BYTES_MAX: usize = 256 * 1024 * 1024;

/// A partition and its generation.
pub(super) type Source = (u64, u64);

#[derive(Default)]
pub(super) struct Chunks {
    incomplete: VecDeque<Assembly>,
    /// The source, uuid and last position of recent messages.
    completed: VecDeque<(Source, String, Position)>,
}

struct Assembly {
    source: Source,
    uuid: String,
    next_index: i32,
    payload: Vec<u8>,
    /// Those of the chunks in `payload`, and of their duplicates.
    positions: Vec<Position>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Chunk {
    Stored,
    /// The message's payload, and its other entries, starting with the first chunk.
    Completed(Bytes, Vec<Position>),
    /// The producer resent it after the message was complete.
    Duplicate,
    /// An earlier chunk is missing.
    Orphan,
}

impl Chunks {
    pub fn add(
        &mut self,
        source: Source,
        position: Position,
        metadata: &MessageMetadata,
        payload: &[u8],
    ) -> Chunk {
        let (uuid, index) = (metadata.uuid(), metadata.chunk_id());
        (self.incomplete).retain(|it| it.source.0 != source.0 || it.source == source);
        let mut incomplete = self.incomplete.iter();
        let found = incomplete.position(|it| it.source == source && it.uuid == uuid);
        let mut assembly = match found.and_then(|at| self.incomplete.remove(at)) {
            Some(assembly) => assembly,
            None if index == 0 => Assembly {
                source,
                uuid: uuid.to_owned(),
                next_index: 0,
                payload: Vec::new(),
                positions: Vec::new(),
            },
            None => {
                let mut completed = self.completed.iter();
                let is_resent = completed
                    .any(|(from, name, last)| *from == source && name == uuid && *last < position);
                return match is_resent {
                    true => Chunk::Duplicate,
                    false => Chunk::Orphan,
                };
            }
        };
        assembly.positions.retain(|known| *known != position);
        if index == 0 {
            // The message starts again. It replaces the earlier chunks.
            assembly.payload.clear();
            assembly.next_index = 0;
        }
        if index > assembly.next_index {
            self.keep(assembly);
            return Chunk::Orphan;
        }
        if index == assembly.next_index {
            assembly.payload.extend_from_slice(payload);
            assembly.next_index += 1;
        }
        if assembly.next_index < metadata.num_chunks_from_msg() {
            let at = if index == 0 {
                0
            } else {
                assembly.positions.len()
            };
            assembly.positions.insert(at, position);
            self.keep(assembly);
            return Chunk::Stored;
        }
        if self.completed.len() == MESSAGES_MAX {
            self.completed.pop_front();
        }
        self.completed.push_back((source, assembly.uuid, position));
        Chunk::Completed(assembly.payload.into(), assembly.positions)
    }

    fn keep(&mut self, assembly: Assembly) {
        self.incomplete.push_back(assembly);
        let mut bytes: usize = self.incomplete.iter().map(|it| it.payload.len()).sum();
        while (self.incomplete.len() > MESSAGES_MAX || bytes > BYTES_MAX)
            && let Some(oldest) = self.incomplete.pop_front()
        {
            bytes -= oldest.payload.len();
            tracing::warn!(
                "the incomplete chunked message {:?} stays unacknowledged: a consumer assembles at \
                 most {MESSAGES_MAX} messages or {BYTES_MAX} bytes at a time",
                oldest.uuid
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(entry: i64) -> Position {
        Position::new(1, entry)
    }

    /// Adds chunk `index` of three.
    fn add(chunks: &mut Chunks, entry: i64, uuid: &str, index: i32, text: &str) -> Chunk {
        let metadata = MessageMetadata {
            uuid: Some(uuid.to_owned()),
            chunk_id: Some(index),
            num_chunks_from_msg: Some(3),
            ..MessageMetadata::default()
        };
        chunks.add((0, 0), at(entry), &metadata, text.as_bytes())
    }

    #[test]
    fn resent_chunks_are_acknowledged_with_their_message_or_as_duplicates() {
        let chunks = &mut Chunks::default();
        assert_eq!(add(chunks, 0, "m", 0, "a"), Chunk::Stored);
        assert_eq!(add(chunks, 1, "other", 0, "x"), Chunk::Stored);
        assert_eq!(add(chunks, 2, "m", 1, "b"), Chunk::Stored);
        assert_eq!(add(chunks, 3, "m", 1, "b"), Chunk::Stored);
        let whole = Chunk::Completed("abc".into(), vec![at(0), at(2), at(3)]);
        assert_eq!(add(chunks, 4, "m", 2, "c"), whole);
        assert_eq!(add(chunks, 5, "m", 2, "c"), Chunk::Duplicate);
        // A redelivered chunk is part of the message, not a duplicate.
        assert_eq!(add(chunks, 4, "m", 2, "c"), Chunk::Orphan);
    }

    #[test]
    fn a_restarted_message_does_not_mix_with_the_abandoned_one() {
        let chunks = &mut Chunks::default();
        for (entry, index, text) in [(0, 0, "x"), (1, 1, "y"), (2, 0, "a"), (3, 1, "b")] {
            assert_eq!(add(chunks, entry, "m", index, text), Chunk::Stored);
        }
        let whole = Chunk::Completed("abc".into(), vec![at(2), at(0), at(1), at(3)]);
        assert_eq!(add(chunks, 4, "m", 2, "c"), whole);
    }

    #[test]
    fn a_gap_or_an_eviction_completes_nothing() {
        let chunks = &mut Chunks::default();
        add(chunks, 0, "m", 0, "a");
        assert_eq!(add(chunks, 1, "m", 2, "c"), Chunk::Orphan);
        for number in 0..MESSAGES_MAX {
            add(chunks, 2, &number.to_string(), 0, "x");
        }
        assert_eq!(add(chunks, 3, "m", 1, "b"), Chunk::Orphan);
    }
}
