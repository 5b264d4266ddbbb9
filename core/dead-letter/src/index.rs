//! Knows whose dead letters the entries of a topic are, so that they can be counted without reading them again.

use crate::contents::Contents;
use crate::owner::Owner;
use hulse_cursor::PositionSet;
use hulse_events::StoredEntry;
use hulse_model::{AckSet, Position, TopicName};
use std::collections::BTreeMap;

/// With this many owners, the index takes no more entries until earlier ones are gone.
const OWNERS_MAX: usize = 10_000;

/// The same for batches. Single messages take a bit each, or less.
const BATCHES_MAX: usize = 200_000;

/// The dead letters of one owner. A chunked message is at its last chunk.
#[derive(Debug, Default)]
pub struct OwnedEntries {
    singles: PositionSet,
    batches: BTreeMap<Position, Batch>,
    received: u64,
}

#[derive(Debug)]
enum Batch {
    /// It cannot be taken apart, and has this many messages.
    Whole(u32),
    Split {
        size: u32,
        own: AckSet,
    },
}

impl OwnedEntries {
    /// The entries with one message.
    #[must_use]
    pub fn singles(&self) -> &PositionSet {
        &self.singles
    }

    /// The batches after a position, each with its size and, if it can be taken apart, the owner's messages.
    pub fn batches(
        &self,
        after: Position,
    ) -> impl Iterator<Item = (Position, u32, Option<&AckSet>)> {
        let later = self.batches.range(after.after()..);
        later.map(|(position, batch)| match batch {
            Batch::Whole(size) => (*position, *size, None),
            Batch::Split { size, own } => (*position, *size, Some(own)),
        })
    }

    /// How many messages have arrived since the index was created.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.received
    }

    fn is_empty(&self) -> bool {
        self.singles.is_empty() && self.batches.is_empty()
    }
}

/// The dead letters of one topic or partition, by owner.
#[derive(Debug)]
pub struct DeadLetterIndex {
    owners: BTreeMap<Owner, OwnedEntries>,
    /// The entries with a message that is no dead letter.
    others: PositionSet,
    batches: usize,
    /// Publish times. An entry has that of the nearest one at or before it.
    times: BTreeMap<Position, u64>,
    /// Later entries count as received.
    created_at: Position,
}

impl DeadLetterIndex {
    /// An empty index for a topic that ends at this position.
    #[must_use]
    pub fn new(log_end: Position) -> DeadLetterIndex {
        DeadLetterIndex {
            owners: BTreeMap::new(),
            others: PositionSet::default(),
            batches: 0,
            times: BTreeMap::new(),
            created_at: log_end,
        }
    }

    /// Whether no more entries may be added.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.owners.len() >= OWNERS_MAX || self.batches >= BATCHES_MAX
    }

    /// Adds the next entry of `topic`.
    pub fn add(&mut self, entry: &StoredEntry, topic: &TopicName) {
        let position = entry.position;
        let Some(contents) = Contents::parse(&entry.body) else {
            return self.others.insert_one(position);
        };
        let metadata = &contents.metadata;
        let is_earlier_chunk = metadata.chunk_id() < metadata.num_chunks_from_msg().max(1) - 1;
        if metadata.marker_type.is_some() || is_earlier_chunk {
            return;
        }
        self.add_time(position, metadata.publish_time());
        let size = contents.messages.len() as u32;
        let mut indexes = BTreeMap::<Owner, Vec<u32>>::new();
        for (index, message) in (0..).zip(&contents.messages) {
            match Owner::of(&contents, message, topic) {
                Some(owner) => indexes.entry(owner).or_default().push(index),
                None => self.others.insert_one(position),
            }
        }
        for (owner, indexes) in indexes {
            let entries = self.owners.entry(owner).or_default();
            let messages = match contents.messages.as_slice() {
                [only] => only.count(),
                _ => indexes.len() as u32,
            };
            if position > self.created_at {
                entries.received += u64::from(messages);
            }
            let batch = match (size, messages) {
                (1, 1) => {
                    entries.singles.insert_one(position);
                    continue;
                }
                (1, _) => Batch::Whole(messages),
                _ => Batch::Split {
                    size,
                    own: only(size, &indexes),
                },
            };
            entries.batches.insert(position, batch);
            self.batches += 1;
        }
    }

    /// Keeps a time only if it differs from the last one by a second, and by one more for each thousand
    /// that are kept. A month then needs 70,000.
    fn add_time(&mut self, position: Position, time_ms: u64) {
        let step_ms = 1000 + self.times.len() as u64;
        let last = self.times.last_key_value();
        if last.is_none_or(|(_, last_ms)| last_ms.abs_diff(time_ms) >= step_ms) {
            self.times.insert(position, time_ms);
        }
    }

    /// When an entry was published, in Unix milliseconds.
    #[must_use]
    pub fn time_of(&self, position: Position) -> Option<u64> {
        let (_, time_ms) = self.times.range(..=position).next_back()?;
        Some(*time_ms)
    }

    /// Forgets the entries up to a position.
    pub fn remove_to(&mut self, up_to: Position) {
        let was_full = self.is_full();
        self.others.remove_to(up_to);
        for entries in self.owners.values_mut() {
            entries.singles.remove_to(up_to);
            let later = entries.batches.split_off(&up_to.after());
            self.batches -= std::mem::replace(&mut entries.batches, later).len();
        }
        // Otherwise an owner stays, with its counter.
        if was_full {
            self.owners.retain(|_, entries| !entries.is_empty());
        }
        if let Some((&first_needed, _)) = self.times.range(..=up_to).next_back() {
            self.times = self.times.split_off(&first_needed);
        }
    }

    /// All owners, with their dead letters.
    pub fn owners(&self) -> impl Iterator<Item = (&Owner, &OwnedEntries)> {
        self.owners.iter()
    }

    /// The entries with a message that is no dead letter.
    #[must_use]
    pub fn others(&self) -> &PositionSet {
        &self.others
    }
}

/// The set of these indexes, which are sorted.
fn only(size: u32, indexes: &[u32]) -> AckSet {
    let mut set = AckSet::full(size);
    for index in 0..size {
        if indexes.binary_search(&index).is_err() {
            set.clear(index);
        }
    }
    set
}
