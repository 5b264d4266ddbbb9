//! The entries that a Shared subscription has dropped, until it asks for them again.
//!
//! Apache Pulsar gives a chunk to the consumer of its message's first chunk, and forgets that consumer
//! at the last one. A part of a message that returns alone therefore reaches nobody, and blocks the
//! partition for all consumers. So the first chunk decides whether a message is kept or dropped, and
//! a dropped one is asked for as a whole.

use hulse_model::{Instant, Position};
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The unfinished messages that are followed.
const UNFINISHED_MAX: usize = 64;

/// How long a dropped message waits for its next chunk before it is asked for anyway.
const CHUNK_PATIENCE: Duration = Duration::from_secs(1);

/// What the budget allows an entry that arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    Free,
    /// Only for the rest of a chunked message.
    Reserve,
    Full,
}

#[derive(Debug, Default)]
pub(super) struct Dropped {
    /// What to ask for, by its first entry.
    due: BTreeMap<Position, Entries>,
    /// Messages whose first chunk has arrived, but not their last.
    unfinished: VecDeque<Unfinished>,
    has_dropped_latest: bool,
}

#[derive(Debug, Default)]
struct Entries {
    positions: Vec<Position>,
    bytes: u64,
}

#[derive(Debug)]
struct Unfinished {
    uuid: String,
    last_chunk_at: Instant,
    /// Empty if its first chunk was kept.
    dropped: Entries,
}

impl Unfinished {
    fn is_dropped(&self) -> bool {
        !self.dropped.positions.is_empty()
    }
}

impl Dropped {
    /// Whether to keep an entry that needs no other.
    pub fn admit(&mut self, position: Position, bytes: u64, has_room: bool) -> bool {
        if let Entry::Occupied(due) = self.due.entry(position)
            && due.get().positions.len() == 1
        {
            due.remove();
        }
        self.has_dropped_latest = !has_room;
        if !has_room {
            let positions = vec![position];
            self.make_due(Entries { positions, bytes });
        }
        has_room
    }

    /// Whether to keep a chunk from Apache Pulsar.
    pub fn admit_chunk(
        &mut self,
        now: Instant,
        (position, bytes): (Position, u64),
        metadata: &MessageMetadata,
        room: Room,
    ) -> bool {
        let (uuid, index) = (metadata.uuid(), metadata.chunk_id());
        let found = self.unfinished.iter().position(|it| it.uuid == uuid);
        let found = found.and_then(|at| self.unfinished.remove(at));
        if found.is_none() && index > 0 {
            return self.admit(position, bytes, room == Room::Free);
        }
        let is_dropped = (found.as_ref()).map_or(room != Room::Free, Unfinished::is_dropped);
        let mut message = found.unwrap_or_else(|| Unfinished {
            uuid: uuid.to_owned(),
            last_chunk_at: now,
            dropped: Entries::default(),
        });
        message.last_chunk_at = now;
        if is_dropped {
            message.dropped.positions.push(position);
            message.dropped.bytes += bytes;
        }
        let finished = match index + 1 < metadata.num_chunks_from_msg() {
            true => {
                self.unfinished.push_back(message);
                let is_full = self.unfinished.len() > UNFINISHED_MAX;
                self.unfinished.pop_front_if(|_| is_full)
            }
            false => Some(message),
        };
        finished
            .into_iter()
            .for_each(|it| self.make_due(it.dropped));
        !is_dropped && self.admit(position, bytes, room != Room::Full)
    }

    pub fn has_dropped_latest(&self) -> bool {
        self.has_dropped_latest
    }

    pub fn is_empty(&self) -> bool {
        self.due.is_empty() && !self.unfinished.iter().any(Unfinished::is_dropped)
    }

    /// What to ask for with `room` free bytes: at least one message, unless all wait for chunks.
    pub fn take(&mut self, now: Instant, mut room: u64) -> Vec<Position> {
        let is_late = |it: &Unfinished| now.since(it.last_chunk_at) >= CHUNK_PATIENCE;
        while let Some(message) = self.unfinished.pop_front_if(|it| is_late(it)) {
            self.make_due(message.dropped);
        }
        let mut positions = Vec::new();
        while (room > 0 || positions.is_empty())
            && let Some((_, entries)) = self.due.pop_first()
        {
            positions.extend(entries.positions);
            room = room.saturating_sub(entries.bytes);
        }
        positions
    }

    fn make_due(&mut self, entries: Entries) {
        if let Some(first) = entries.positions.first() {
            // The broker may send an entry twice.
            let due = self.due.entry(*first).or_default();
            due.positions.extend(entries.positions);
            due.bytes += entries.bytes;
        }
    }
}

#[cfg(test)]
mod tests;
