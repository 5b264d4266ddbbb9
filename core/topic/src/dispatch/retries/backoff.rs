//! Entries that wait for a deadline before they are dispatched again. Only positions and sizes are
//! kept.

use super::blocked::BlockedEntries;
use crate::dispatch::consumer::PendingAck;
use hulse_model::{Instant, Position};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of packed entries released per timeout.
const RELEASE_BATCH_MAX: usize = if cfg!(test) { 3 } else { 1000 };

/// Why an entry is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BackoffKind {
    /// A consumer requested its redelivery. Later entries with the same key wait too.
    Redelivery(PendingAck),
    /// It follows a `Redelivery` entry, and is released early if that one is acknowledged.
    Blocked(PendingAck),
    /// It awaits a dead-letter transfer and blocks nothing. Holds its size in bytes.
    DeadLetter(u32),
}

/// The entries in backoff and their deadlines.
#[derive(Debug, Default)]
pub(crate) struct BackoffQueue {
    entries: BTreeMap<Position, (Instant, BackoffKind)>,
    by_time: BTreeSet<(Instant, Position)>,
    by_hash: BTreeSet<(u16, Position)>,
    /// `Invariant:` blocked entries not preceded by a [`BackoffKind::Redelivery`] entry of their
    /// hash are about to be released.
    pub blocked: BlockedEntries,
    /// Hashes whose packed entries are being released in batches.
    releasing: BTreeSet<u16>,
}

impl BackoffKind {
    /// The hash, if the entry takes part in key ordering.
    fn key_hash(self) -> Option<u16> {
        match self {
            BackoffKind::Redelivery(pending) | BackoffKind::Blocked(pending) => Some(pending.hash),
            BackoffKind::DeadLetter(_) => None,
        }
    }
}

impl BackoffQueue {
    pub fn len(&self) -> usize {
        self.entries.len() + self.blocked.len()
    }

    /// The entries that are not packed, mostly those with a backoff of their own.
    pub fn unpacked(&self) -> impl ExactSizeIterator<Item = Position> + '_ {
        self.entries.keys().copied()
    }

    /// Memory usage, in units of one unpacked entry.
    pub fn weight(&self) -> usize {
        self.entries.len() + self.blocked.weight()
    }

    /// All waiting entries.
    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        self.entries.keys().copied().chain(self.blocked.positions())
    }

    /// The deadline of an entry that is not packed.
    pub fn until_unpacked(&self, position: Position) -> Option<Instant> {
        self.entries.get(&position).map(|(until, _)| *until)
    }

    /// The deadline of any entry. May scan all entries.
    pub fn until(&self, position: Position) -> Option<Instant> {
        let packed = || Some(self.blocked_until(self.blocked.hash_of(position)?));
        self.until_unpacked(position).or_else(packed)
    }

    /// Whether this entry is waiting.
    pub fn contains(&self, hash: u16, position: Position) -> bool {
        self.entries.contains_key(&position) || self.blocked.contains(hash, position)
    }

    /// The deadline of the packed entries of a hash. Immediate if the entry that blocked them is
    /// gone.
    fn blocked_until(&self, hash: u16) -> Instant {
        let first = self.first_redelivery(hash);
        let packed = self.blocked.first(hash).unwrap_or(Position::LATEST);
        let first = first.filter(|(first, _)| *first < packed);
        first.map_or(Instant(0), |(_, until)| until)
    }

    fn first_redelivery(&self, hash: u16) -> Option<(Position, Instant)> {
        let range = (hash, Position::EARLIEST)..=(hash, Position::LATEST);
        self.by_hash.range(range).find_map(|(_, position)| {
            let (until, kind) = self.entries.get(position)?;
            matches!(kind, BackoffKind::Redelivery(_)).then_some((*position, *until))
        })
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let immediate = self.releasing.first().map(|_| Instant(0));
        immediate.or_else(|| self.by_time.first().map(|(until, _)| *until))
    }

    /// Adds an entry that waits as long as an earlier entry of its hash.
    pub fn add_blocked(&mut self, position: Position, until: Instant, pending: PendingAck) {
        if !self.blocked.push(position, pending) {
            self.add(position, until, BackoffKind::Blocked(pending));
        }
    }

    /// Releases up to `max` packed entries that precede all `Redelivery` entries of the hash. The
    /// rest follow on later timeouts.
    fn release_packed(&mut self, hash: u16, max: usize) -> Vec<(Position, PendingAck)> {
        let first = self.first_redelivery(hash);
        let until = first.map_or(Position::LATEST, |(first, _)| first);
        let taken = self.blocked.take(hash, until, max);
        match self.blocked.first(hash).is_some_and(|next| next < until) {
            true => self.releasing.insert(hash),
            false => self.releasing.remove(&hash),
        };
        taken
    }

    pub fn add(&mut self, position: Position, until: Instant, kind: BackoffKind) {
        self.remove(position);
        self.by_time.insert((until, position));
        if let Some(hash) = kind.key_hash() {
            self.by_hash.insert((hash, position));
        }
        self.entries.insert(position, (until, kind));
    }

    pub fn remove(&mut self, position: Position) -> Option<BackoffKind> {
        let (until, kind) = self.entries.remove(&position)?;
        self.by_time.remove(&(until, position));
        if let Some(hash) = kind.key_hash() {
            self.by_hash.remove(&(hash, position));
        }
        Some(kind)
    }

    /// Whether an entry awaits a dead-letter transfer.
    pub fn has_dead_letter(&self, position: Position) -> bool {
        matches!(
            self.entries.get(&position),
            Some((_, BackoffKind::DeadLetter(_)))
        )
    }

    /// Removes an entry that awaits a dead-letter transfer and returns its size.
    pub fn take_dead_letter(&mut self, position: Position) -> Option<u32> {
        let Some((_, BackoffKind::DeadLetter(bytes))) = self.entries.get(&position).copied() else {
            return None;
        };
        self.remove(position);
        Some(bytes)
    }

    /// Removes the entries whose deadline has passed.
    pub fn take_due(&mut self, now: Instant) -> Vec<(Position, BackoffKind)> {
        let due = self.by_time.iter().take_while(|(until, _)| *until <= now);
        let due: Vec<Position> = due.map(|(_, position)| *position).collect();
        let taken = due.into_iter();
        let mut taken: Vec<(Position, BackoffKind)> = taken
            .filter_map(|at| Some((at, self.remove(at)?)))
            .collect();
        let in_order = taken.iter().filter_map(|(_, kind)| kind.key_hash());
        let hashes: BTreeSet<u16> = in_order.chain(self.releasing.iter().copied()).collect();
        let mut left = RELEASE_BATCH_MAX;
        for hash in hashes {
            // Their deadline came from an earlier entry that may since have been acknowledged.
            let freed = self.take_unblocked(hash);
            taken.extend(
                (freed.into_iter()).map(|(at, pending)| (at, BackoffKind::Blocked(pending))),
            );
            let packed = self.release_packed(hash, left);
            left -= packed.len();
            taken.extend(
                (packed.into_iter()).map(|(at, pending)| (at, BackoffKind::Blocked(pending))),
            );
        }
        taken
    }

    /// Removes an acknowledged entry. Returns the entries that this unblocks.
    pub fn on_acked(&mut self, position: Position) -> Vec<(Position, PendingAck)> {
        let hash = self.remove(position).and_then(BackoffKind::key_hash);
        hash.map_or_else(Vec::new, |hash| self.take_unblocked(hash))
    }

    /// Removes entries up to `mark_delete`. Returns the entries that this unblocks.
    pub fn on_mark_delete(&mut self, mark_delete: Position) -> Vec<(Position, PendingAck)> {
        let mut hashes = BTreeSet::new();
        self.blocked.on_mark_delete(mark_delete);
        while let Some((position, _)) = self.entries.first_key_value()
            && *position <= mark_delete
        {
            let position = *position;
            hashes.extend(self.remove(position).and_then(BackoffKind::key_hash));
        }
        let freed = hashes.into_iter();
        freed.flat_map(|hash| self.take_unblocked(hash)).collect()
    }

    /// Removes the blocked entries that precede all `Redelivery` entries of the hash.
    fn take_unblocked(&mut self, hash: u16) -> Vec<(Position, PendingAck)> {
        let all = self
            .by_hash
            .range((hash, Position::EARLIEST)..=(hash, Position::LATEST));
        let blocked = |(_, position): &(u16, Position)| match self.entries.get(position) {
            Some((_, BackoffKind::Blocked(pending))) => Some((*position, *pending)),
            _ => None,
        };
        let freed: Vec<_> = all.map_while(blocked).collect();
        for (position, _) in &freed {
            self.remove(*position);
        }
        self.release_packed(hash, 0);
        freed
    }

    /// The deadline of the first waiting entry of a hash, if it is before `position`.
    pub fn blocking_deadline(&self, hash: u16, position: Position) -> Option<Instant> {
        let earlier = (hash, Position::EARLIEST)..(hash, position);
        if let Some((_, first)) = self.by_hash.range(earlier).next() {
            return self.until_unpacked(*first);
        }
        let packed = self.blocked.first(hash);
        packed
            .filter(|first| *first < position)
            .map(|_| self.blocked_until(hash))
    }

    pub fn clear(&mut self) {
        *self = BackoffQueue::default();
    }
}

#[cfg(test)]
mod tests;
