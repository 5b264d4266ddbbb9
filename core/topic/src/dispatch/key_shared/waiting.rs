//! Key_Shared entries that could not be delivered yet, indexed by hash and by the consumer that may
//! receive them.
//!
//! Only positions and sizes are kept. When a consumer has permits, only its own entries are
//! examined and read. When many entries wait, the first of each hash are fully indexed ("unpacked")
//! and the rest are kept in a [`PackedQueue`].

use super::packed_queue::PackedQueue;
use hulse_cursor::Cursor;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// When a hash has no unpacked entries left, `unpacked_max / UNPACK_DIVISOR` more are unpacked.
const UNPACK_DIVISOR: usize = 10;

/// Number of packed entries that use the memory of one unpacked entry. Lower in tests.
pub(in crate::dispatch) const PACKING_RATIO: usize = if cfg!(test) { 2 } else { 15 };

/// The bytes and permits that an entry will cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntrySize {
    pub bytes: u32,
    pub messages: u32,
}

/// Bounded by the unacknowledged deliveries plus the look-ahead limit.
#[derive(Debug, Default)]
pub(crate) struct WaitingEntries {
    by_hash: BTreeMap<(u16, Position), EntrySize>,
    /// The hash of each entry that is not packed.
    by_position: BTreeMap<Position, u16>,
    /// Deliverable entries by consumer index. Sorted by position, which preserves key order.
    ready: BTreeMap<usize, BTreeSet<(Position, u16)>>,
    /// `Invariant:` a hash with packed entries also has an entry in `by_hash` that precedes them
    /// all.
    packed: BTreeMap<u16, PackedQueue>,
    packed_len: usize,
    /// Delayed or redelivered entries that belong in the middle of a packed queue. `Invariant:`
    /// each is after the first packed entry of its hash.
    late: BTreeMap<(u16, Position), EntrySize>,
    /// Upper bound on the packed entries that have been acknowledged.
    packed_acked: usize,
    /// The consumer that the last read ended with.
    last_served: usize,
    /// Beyond this many unpacked entries, further entries of the same hashes are packed.
    unpacked_max: usize,
}

impl WaitingEntries {
    pub fn new(unpacked_max: usize) -> WaitingEntries {
        WaitingEntries {
            unpacked_max,
            ..WaitingEntries::default()
        }
    }

    pub fn len(&self) -> usize {
        self.by_hash.len() + self.late.len() + self.packed_len
    }

    /// The number of packed entries and of late entries.
    pub fn packed_counts(&self) -> (usize, usize) {
        (self.packed_len, self.late.len())
    }

    /// Memory usage, in units of one unpacked entry.
    pub fn weight(&self) -> usize {
        self.by_hash.len() + self.late.len() + self.packed_len / PACKING_RATIO
    }

    /// The hash of a waiting entry that is not packed.
    pub fn hash_of(&self, position: Position) -> Option<u16> {
        self.by_position.get(&position).copied()
    }

    /// Whether this entry is waiting.
    pub fn contains(&self, hash: u16, position: Position) -> bool {
        let packed = self.packed.get(&hash);
        self.by_position.contains_key(&position)
            || packed.is_some_and(|packed| packed.contains(position))
    }

    /// The hash of any waiting entry. May scan all entries.
    pub fn find(&self, position: Position) -> Option<u16> {
        let find_packed = || {
            let mut packed = self.packed.iter();
            let found = packed.find(|(_, packed)| packed.contains(position))?;
            Some(*found.0)
        };
        self.hash_of(position).or_else(find_packed)
    }

    /// Whether `ready` indexes exactly the deliverable entries under the right consumers. Scans all
    /// entries.
    pub fn is_consistent(&self, recipient: impl Fn(u16) -> Option<usize>) -> bool {
        let ready = |(hash, position): &(u16, Position)| {
            let recipient = recipient(*hash)?;
            Some((recipient, *position, *hash))
        };
        let expected: BTreeSet<_> = self.by_hash.keys().filter_map(ready).collect();
        let actual = self.ready.iter().flat_map(|(recipient, ready)| {
            let of = |(position, hash): &(Position, u16)| (*recipient, *position, *hash);
            ready.iter().map(of)
        });
        actual.collect::<BTreeSet<_>>() == expected
    }

    /// The first waiting entry of a hash.
    pub fn first_of(&self, hash: u16) -> Option<Position> {
        if self.by_hash.is_empty() {
            return None;
        }
        self.entries_of(hash).next().map(|(position, _)| position)
    }

    fn entries_of(&self, hash: u16) -> impl DoubleEndedIterator<Item = (Position, EntrySize)> + '_ {
        let range = (hash, Position::EARLIEST)..=(hash, Position::LATEST);
        let range = self.by_hash.range(range);
        range.map(|((_, position), size)| (*position, *size))
    }

    /// `recipient` is the consumer that may receive the entry now, if any.
    pub fn add(
        &mut self,
        hash: u16,
        position: Position,
        size: EntrySize,
        recipient: Option<usize>,
    ) {
        if let Some(packed) = self.packed.get_mut(&hash) {
            if packed.ends_before(position) {
                self.packed_len += 1;
                return packed.push(position, size);
            }
            if packed.first().is_some_and(|first| first < position) {
                self.by_position.insert(position, hash);
                self.late.insert((hash, position), size);
                return;
            }
        } else if self.by_hash.len() >= self.unpacked_max
            && self
                .entries_of(hash)
                .next_back()
                .is_some_and(|(last, _)| last < position)
        {
            self.packed.entry(hash).or_default().push(position, size);
            self.packed_len += 1;
            return;
        }
        self.insert_unpacked(hash, position, size, recipient);
    }

    /// Unpacks the next entries of a hash. Acknowledged ones are detected when they are read.
    fn unpack(&mut self, hash: u16, recipient: Option<usize>) {
        let Some(mut packed) = self.packed.remove(&hash) else {
            return;
        };
        for _ in 0..(self.unpacked_max / UNPACK_DIVISOR).max(2) {
            if let Some((position, size)) = packed.pop() {
                self.packed_len -= 1;
                self.insert_unpacked(hash, position, size, recipient);
            }
        }
        let until = packed.first().unwrap_or(Position::LATEST);
        if packed.len() > 0 {
            self.packed.insert(hash, packed);
        }
        let passed = self
            .late
            .extract_if((hash, Position::EARLIEST)..(hash, until), |_, _| true);
        for ((_, position), size) in passed.collect::<Vec<_>>() {
            self.insert_unpacked(hash, position, size, recipient);
        }
    }

    fn insert_unpacked(
        &mut self,
        hash: u16,
        position: Position,
        size: EntrySize,
        recipient: Option<usize>,
    ) {
        self.by_hash.insert((hash, position), size);
        self.by_position.insert(position, hash);
        self.add_ready(hash, position, recipient);
    }

    fn add_ready(&mut self, hash: u16, position: Position, recipient: Option<usize>) {
        if let Some(recipient) = recipient {
            let ready = self.ready.entry(recipient).or_default();
            ready.insert((position, hash));
        }
    }

    pub fn remove(&mut self, hash: u16, position: Position, recipient: Option<usize>) {
        self.by_hash.remove(&(hash, position));
        self.late.remove(&(hash, position));
        self.by_position.remove(&position);
        self.remove_ready(hash, position, recipient);
        if self.packed.contains_key(&hash) && self.first_of(hash).is_none() {
            self.unpack(hash, recipient);
        }
    }

    fn remove_ready(&mut self, hash: u16, position: Position, recipient: Option<usize>) {
        if let Some(recipient) = recipient
            && let Some(ready) = self.ready.get_mut(&recipient)
        {
            ready.remove(&(position, hash));
            if ready.is_empty() {
                self.ready.remove(&recipient);
            }
        }
    }

    /// Moves the entries of a hash to another recipient.
    pub fn reassign(&mut self, hash: u16, before: Option<usize>, after: Option<usize>) {
        if before == after || self.first_of(hash).is_none() {
            return;
        }
        let entries: Vec<Position> = self
            .entries_of(hash)
            .map(|(position, _)| position)
            .collect();
        for position in entries {
            self.remove_ready(hash, position, before);
            self.add_ready(hash, position, after);
        }
    }

    /// Rebuilds `ready` after the assignment has changed.
    pub fn reassign_all(&mut self, recipient: impl Fn(u16) -> Option<usize>) {
        self.ready.clear();
        let mut last = None;
        for (hash, position) in self.by_hash.keys() {
            let recipient = match last {
                Some((before, recipient)) if before == *hash => recipient,
                _ => recipient(*hash),
            };
            last = Some((*hash, recipient));
            if let Some(recipient) = recipient {
                self.ready
                    .entry(recipient)
                    .or_default()
                    .insert((*position, *hash));
            }
        }
    }

    /// Records an ack that may be for a packed entry. Scans only when half of them could be freed,
    /// which keeps acks amortized constant time.
    pub fn on_untracked_ack(&mut self, cursor: &Cursor, recipient: impl Fn(u16) -> Option<usize>) {
        self.packed_acked += 1;
        if self.packed_len > 0 && self.packed_acked > self.packed_len / 2 {
            self.remove_acked_packed(cursor, recipient);
        }
    }

    /// Removes all acknowledged entries. `recipient` maps a hash to the consumer that may receive
    /// it.
    pub fn remove_acked(&mut self, cursor: &Cursor, recipient: impl Fn(u16) -> Option<usize>) {
        self.by_position
            .retain(|position, _| !cursor.is_acked(*position));
        self.by_hash
            .retain(|(_, position), _| !cursor.is_acked(*position));
        self.ready.retain(|_, ready| {
            ready.retain(|(position, _)| !cursor.is_acked(*position));
            !ready.is_empty()
        });
        self.remove_acked_packed(cursor, recipient);
    }

    fn remove_acked_packed(&mut self, cursor: &Cursor, recipient: impl Fn(u16) -> Option<usize>) {
        (self.packed_len, self.packed_acked) = (0, 0);
        for (hash, packed) in std::mem::take(&mut self.packed) {
            let left = packed
                .iter()
                .filter(|(position, _)| !cursor.is_acked(*position));
            left.for_each(|(position, size)| self.add(hash, position, size, recipient(hash)));
        }
        for ((hash, position), size) in std::mem::take(&mut self.late) {
            self.by_position.remove(&position);
            if !cursor.is_acked(position) {
                self.add(hash, position, size, recipient(hash));
            }
        }
    }

    /// The position and size of the first entry that this consumer may receive.
    pub fn first_for(&self, recipient: usize) -> Option<(Position, u32)> {
        let (position, hash) = self.ready.get(&recipient)?.first()?;
        let size = self.by_hash.get(&(*hash, *position))?;
        Some((*position, size.bytes))
    }

    /// Whether any consumer has capacity for its first waiting entry.
    pub fn has_any_for(&self, has_capacity: impl Fn(usize, EntrySize) -> bool) -> bool {
        self.ready.iter().any(|(recipient, ready)| {
            // Most consumers that have waiting entries have no permits, which needs no search.
            let nothing = EntrySize {
                bytes: 0,
                messages: 0,
            };
            let first = ready.first().filter(|_| has_capacity(*recipient, nothing));
            let size = first.and_then(|(at, hash)| self.by_hash.get(&(*hash, *at)));
            size.is_some_and(|size| {
                let alone = EntrySize {
                    messages: 0,
                    ..*size
                };
                has_capacity(*recipient, alone)
            })
        })
    }

    /// Selects entries to read, visiting consumers round-robin, up to `entries_max` and `bytes_max`
    /// (a single entry may exceed the latter). `has_capacity` gets the messages before an entry and
    /// the bytes including it. The result is sorted by position.
    pub fn select_round_robin(
        &mut self,
        entries_max: usize,
        bytes_max: usize,
        has_capacity: impl Fn(usize, EntrySize) -> bool,
    ) -> Vec<(Position, u16)> {
        let mut chosen = Vec::new();
        let mut bytes = 0usize;
        let after = self.ready.range(self.last_served + 1..);
        let mut last = self.last_served;
        for (recipient, ready) in after.chain(self.ready.range(..=self.last_served)) {
            if chosen.len() >= entries_max || bytes >= bytes_max {
                break;
            }
            let mut sum = EntrySize {
                bytes: 0,
                messages: 0,
            };
            for (position, hash) in ready.iter().take(entries_max - chosen.len()) {
                let Some(size) = self.by_hash.get(&(*hash, *position)) else {
                    continue;
                };
                sum.bytes = sum.bytes.saturating_add(size.bytes);
                let all = bytes.saturating_add(size.bytes as usize);
                if !has_capacity(*recipient, sum) || (all > bytes_max && !chosen.is_empty()) {
                    break;
                }
                bytes = all;
                sum.messages = sum.messages.saturating_add(size.messages);
                chosen.push((*position, *hash));
                last = *recipient;
            }
        }
        self.last_served = last;
        chosen.sort_unstable();
        chosen
    }

    pub fn clear(&mut self) {
        *self = WaitingEntries::new(self.unpacked_max);
    }
}
