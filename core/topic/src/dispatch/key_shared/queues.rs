//! The queue of each hash: its messages that are ready or in backoff, in order.
//!
//! When a consumer has permits, only the queues that it may receive from are examined. When many
//! messages wait, only the first of each hash have rows, and the rest are kept in a [`PackedQueue`].

use super::by_hash::{self, ByHash};
use super::packed_queue::PackedQueue;
use crate::TopicSettings;
use crate::dispatch::consumers::Consumers;
use crate::dispatch::outstanding::Row;
use hulse_cursor::Cursor;
use hulse_model::Position;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

/// When a hash has no rows left, `unpacked_max / UNPACK_DIVISOR` more messages get one.
const UNPACK_DIVISOR: usize = 10;

/// Number of packed messages that use the memory of one with a row. Lower in tests.
const PACKING_RATIO: usize = if cfg!(test) { 2 } else { 15 };

/// The bytes and permits that an entry will cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::dispatch) struct EntrySize {
    pub bytes: u32,
    pub messages: u32,
}

impl EntrySize {
    pub fn of(row: &Row) -> EntrySize {
        EntrySize {
            bytes: row.bytes,
            messages: row.messages.max(1),
        }
    }
}

/// A message in a queue that has a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Queued {
    position: Position,
    size: EntrySize,
    is_in_backoff: bool,
}

/// The first message in the queue of a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct First {
    row: Queued,
    /// How many of the hash are in [`KeyQueues::later`]. With many keys that is mostly 0, which saves
    /// searching the tree.
    later_count: u32,
    /// The index of the consumer under which [`KeyQueues::heads`] has it.
    recipient: Option<u32>,
}

impl First {
    fn unassigned(row: Queued, later_count: u32) -> First {
        First {
            row,
            later_count,
            recipient: None,
        }
    }
}

/// Bounded by the unacknowledged deliveries plus the look-ahead limit.
#[derive(Debug, Default)]
pub(in crate::dispatch) struct KeyQueues {
    /// The first message of each hash.
    firsts: ByHash<First>,
    /// The other messages with rows, and whether each is in backoff.
    later: BTreeMap<(u16, Position), (EntrySize, bool)>,
    /// `Invariant:` a hash with packed messages also has one in `firsts` that precedes them all.
    packed: BTreeMap<u16, PackedQueue>,
    packed_len: usize,
    /// Upper bound on the packed messages that have been acknowledged.
    packed_acked: usize,
    /// How many more messages the current refill unpacks.
    unpacking: usize,
    /// The first message of each hash that can be delivered, by the index of its consumer.
    heads: BTreeMap<usize, BTreeSet<(Position, u16)>>,
    /// The consumer that the last read ended with.
    last_served: usize,
    /// Beyond this many rows, further messages of the same hashes are packed.
    unpacked_max: usize,
}

impl KeyQueues {
    pub fn new(unpacked_max: usize) -> KeyQueues {
        KeyQueues {
            unpacked_max,
            ..KeyQueues::default()
        }
    }

    /// The messages that are not in backoff. Scans the rows.
    pub fn ready_count(&self) -> usize {
        let firsts = self
            .firsts
            .values()
            .filter(|first| !first.row.is_in_backoff);
        let later = self
            .later
            .values()
            .filter(|(_, is_in_backoff)| !is_in_backoff);
        firsts.count() + later.count() + self.packed_len
    }

    /// Memory usage, in rows.
    pub fn weight(&self) -> usize {
        self.row_count() + self.packed_len / PACKING_RATIO
    }

    fn row_count(&self) -> usize {
        self.firsts.len() + self.later.len()
    }

    /// The messages with rows of a hash, from a position on.
    fn rows(&self, hash: u16, from: Position) -> impl Iterator<Item = Queued> {
        let first = self.firsts.get(&hash);
        let has_later = first.is_some_and(|first| first.later_count > 0);
        let later = has_later.then(|| self.later_rows(hash, from));
        let first = first
            .map(|first| first.row)
            .filter(|row| row.position >= from);
        first.into_iter().chain(later.into_iter().flatten())
    }

    fn later_rows(&self, hash: u16, from: Position) -> impl Iterator<Item = Queued> {
        // An upper bound would cost a second search of the tree.
        let later = self.later.range((hash, from)..);
        let of_hash = later.take_while(move |((other, _), _)| *other == hash);
        of_hash.map(|(&(_, position), &(size, is_in_backoff))| Queued {
            position,
            size,
            is_in_backoff,
        })
    }

    /// The first waiting message of a hash.
    pub fn first_of(&self, hash: u16) -> Option<Position> {
        self.firsts.get(&hash).map(|first| first.row.position)
    }

    /// The first message of a hash that is in backoff, and holds up those after it.
    pub fn first_in_backoff(&self, hash: u16) -> Option<Position> {
        self.rows(hash, Position::EARLIEST)
            .find(|row| row.is_in_backoff)
            .map(|row| row.position)
    }

    /// The sizes of the ready messages that wait behind one in backoff, among those of `hashes`.
    pub fn behind_backoff(
        &self,
        hashes: BTreeSet<u16>,
        cursor: &Cursor,
    ) -> impl Iterator<Item = EntrySize> {
        let firsts = hashes
            .into_iter()
            .filter_map(|hash| Some((hash, self.first_in_backoff(hash)?)));
        firsts.flat_map(move |(hash, first)| {
            let packed = self
                .packed
                .get(&hash)
                .into_iter()
                .flat_map(PackedQueue::iter);
            let packed = packed
                .filter(move |(position, _)| *position > first && !cursor.is_acked(*position));
            self.rows(hash, first)
                .filter(|row| !row.is_in_backoff)
                .map(|row| row.size)
                .chain(packed.map(|(_, size)| size))
        })
    }

    /// The hash of a packed message. Scans all of them.
    pub fn find_packed(&self, position: Position) -> Option<u16> {
        self.packed
            .iter()
            .find(|(_, packed)| packed.contains(position))
            .map(|(hash, _)| *hash)
    }

    /// Adds a message that is not queued. Call [`Self::reassign`] afterwards, as after [`Self::remove`]:
    /// until then, no consumer has a new first message.
    pub fn insert(&mut self, hash: u16, position: Position, size: EntrySize, is_in_backoff: bool) {
        let row = Queued {
            position,
            size,
            is_in_backoff,
        };
        let Some(first) = self.firsts.get_mut(&hash) else {
            self.firsts.insert(hash, First::unassigned(row, 0));
            return;
        };
        first.later_count += 1;
        let mut follower = row;
        if position < first.row.position {
            let old = std::mem::replace(first, First::unassigned(row, first.later_count));
            self.remove_head(hash, old);
            follower = old.row;
        }
        let value = (follower.size, follower.is_in_backoff);
        self.later.insert((hash, follower.position), value);
    }

    pub fn remove(&mut self, hash: u16, position: Position) {
        let Some(first) = self.firsts.get_mut(&hash) else {
            return;
        };
        if position != first.row.position {
            if self.later.remove(&(hash, position)).is_some() {
                first.later_count -= 1;
            }
            return;
        }
        let old = *first;
        self.remove_head(hash, old);
        if old.later_count == 0 {
            by_hash::remove(&mut self.firsts, hash);
            return;
        }
        let next = self.later_rows(hash, position).next();
        let next = next.expect("Invariant: `later_count` counts the rows in `later`");
        self.later.remove(&(hash, next.position));
        self.firsts
            .insert(hash, First::unassigned(next, old.later_count - 1));
    }

    fn remove_head(&mut self, hash: u16, first: First) {
        if let Some(at) = first.recipient.map(|at| at as usize)
            && let Some(heads) = self.heads.get_mut(&at)
            && heads.remove(&(first.row.position, hash))
            && heads.is_empty()
        {
            self.heads.remove(&at);
        }
    }

    /// Returns false if the message needs a row.
    pub fn pack(&mut self, hash: u16, position: Position, size: EntrySize) -> bool {
        let is_last = match self.packed.get(&hash) {
            Some(packed) => packed.ends_before(position),
            None => {
                self.row_count() >= self.unpacked_max
                    && self.first_of(hash).is_some()
                    && self.rows(hash, position).next().is_none()
            }
        };
        if is_last {
            self.packed.entry(hash).or_default().push(position, size);
            self.packed_len += 1;
        }
        is_last
    }

    /// Call until it returns `None` after a message of the hash has left its queue.
    pub fn unpack(&mut self, hash: u16) -> Option<(Position, EntrySize)> {
        let first = self.packed.get(&hash)?.first()?;
        if self.unpacking == 0 {
            if self.first_of(hash).is_some_and(|row| row < first) {
                return None;
            }
            self.unpacking = (self.unpacked_max / UNPACK_DIVISOR).max(2);
        }
        let packed = self.packed.get_mut(&hash)?;
        let next = packed.pop();
        self.packed_len -= 1;
        self.unpacking -= 1;
        if packed.len() == 0 {
            self.packed.remove(&hash);
            self.unpacking = 0;
        }
        next
    }

    pub fn drop_packed(&mut self) {
        (self.packed, self.packed_len, self.packed_acked) = Default::default();
    }

    /// Scans only when half of the packed messages could be freed, which keeps acks amortized
    /// constant time.
    pub fn on_untracked_acks(&mut self, count: u64, cursor: &Cursor) {
        self.packed_acked = self.packed_acked.saturating_add(count as usize);
        if self.packed_acked <= self.packed_len / 2 {
            return;
        }
        let all = std::mem::take(&mut self.packed);
        self.drop_packed();
        for (hash, packed) in all {
            for (position, size) in packed
                .iter()
                .filter(|(position, _)| !cursor.is_acked(*position))
            {
                self.packed.entry(hash).or_default().push(position, size);
                self.packed_len += 1;
            }
        }
    }

    /// Indexes the first message of a hash under the consumer that may receive it now.
    pub fn reassign(&mut self, hash: u16, recipient: Option<usize>) {
        let Some(first) = self.firsts.get_mut(&hash) else {
            return;
        };
        let old = *first;
        let recipient = if first.row.is_in_backoff {
            None
        } else {
            recipient
        };
        first.recipient = recipient.map(|at| at as u32);
        if *first == old {
            return;
        }
        self.remove_head(hash, old);
        if let Some(at) = recipient {
            self.heads
                .entry(at)
                .or_default()
                .insert((old.row.position, hash));
        }
    }

    /// Call after the assignment has changed.
    pub fn reassign_all(&mut self, recipient: impl Fn(u16) -> Option<usize>) {
        for hash in Vec::from_iter(self.firsts.keys().copied()) {
            self.reassign(hash, recipient(hash));
        }
    }

    /// What a consumer may receive, in position order, which keeps the order of each key.
    pub fn deliverable(&self, recipient: usize) -> impl Iterator<Item = (Position, EntrySize)> {
        let mut heads = self
            .heads
            .get(&recipient)
            .into_iter()
            .flatten()
            .copied()
            .peekable();
        let mut later = BinaryHeap::<Reverse<(Position, u16)>>::new();
        std::iter::from_fn(move || {
            let head = heads.next_if(|head| later.peek().is_none_or(|Reverse(other)| head < other));
            let (position, hash) = head.or_else(|| Some(later.pop()?.0))?;
            let mut rows = self.rows(hash, position);
            let size = rows.next()?.size;
            let first_packed = || self.packed.get(&hash).and_then(PackedQueue::first);
            if let Some(next) = rows.next()
                && !next.is_in_backoff
                && first_packed().is_none_or(|packed| next.position < packed)
            {
                later.push(Reverse((next.position, hash)));
            }
            Some((position, size))
        })
    }

    /// Selects the messages of one read, visiting consumers round-robin. The result is sorted.
    pub fn select(&mut self, consumers: &Consumers, settings: &TopicSettings) -> Vec<Position> {
        let (entries_max, bytes_max) = (
            settings.read_entries_max.max(1) as usize,
            settings.read_bytes_max,
        );
        let (mut chosen, mut all_bytes, mut last) = (Vec::new(), 0usize, self.last_served);
        let turns = self
            .heads
            .range(last + 1..)
            .chain(self.heads.range(..=last));
        let turns = turns.filter_map(|(at, _)| Some((*at, consumers.get(*at)?)));
        for (at, consumer) in turns.filter(|(_, consumer)| consumer.is_available()) {
            if chosen.len() >= entries_max || all_bytes >= bytes_max {
                break;
            }
            let (mut messages, mut bytes) = (0u32, 0u32);
            for (position, size) in self.deliverable(at).take(entries_max - chosen.len()) {
                bytes = bytes.saturating_add(size.bytes);
                let all = all_bytes.saturating_add(size.bytes as usize);
                if !consumer.has_capacity_after(messages, bytes)
                    || (all > bytes_max && !chosen.is_empty())
                {
                    break;
                }
                messages = messages.saturating_add(size.messages);
                all_bytes = all;
                last = at;
                chosen.push(position);
            }
        }
        self.last_served = last;
        chosen.sort_unstable();
        chosen
    }

    /// Asserts that exactly `expected` are queued, each hash under its recipient.
    pub fn check(
        &self,
        expected: BTreeSet<(u16, Position)>,
        recipient: impl Fn(u16) -> Option<usize>,
    ) {
        let mut queued = BTreeSet::new();
        let mut rebuilt = KeyQueues::default();
        for &hash in self.firsts.keys() {
            for row in self.rows(hash, Position::EARLIEST) {
                queued.insert((hash, row.position));
                rebuilt.insert(hash, row.position, row.size, row.is_in_backoff);
            }
        }
        // Invariant: the queues have the table's ready and backed-off messages.
        assert!(
            queued == expected && self.row_count() == expected.len(),
            "the queues of keys do not match the table"
        );
        rebuilt.reassign_all(recipient);
        // Invariant: each hash is indexed under its recipient.
        assert!(
            rebuilt.heads == self.heads && rebuilt.firsts == self.firsts,
            "messages wait for the wrong consumer"
        );
        let is_led = |(hash, packed): (&u16, &PackedQueue)| {
            self.first_of(*hash)
                .is_some_and(|row| Some(row) < packed.first())
        };
        // Invariant: packed messages follow one with a row.
        assert!(
            self.packed.iter().all(is_led),
            "packed messages are first in their queue"
        );
    }
}
