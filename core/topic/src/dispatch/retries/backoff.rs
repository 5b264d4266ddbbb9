//! Entries that wait for a moment before their turn may come again. Only places and sizes are kept.

use super::blocked::BlockedEntries;
use crate::consumer::PendingAck;
use hulse_model::{Instant, Position};
use std::collections::{BTreeMap, BTreeSet};

/// So many packed ones go on in one turn.
const RELEASE_BATCH_MAX: usize = if cfg!(test) { 3 } else { 1000 };

/// How an entry comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BackoffKind {
    /// As a consumer gave it back. What comes after it by its key waits, too.
    Redelivery(PendingAck),
    /// The same, but only as it comes after such a one: once that is acknowledged, it waits for nothing.
    Blocked(PendingAck),
    /// To be moved, so many bytes. Nobody waits for it.
    DeadLetter(u32),
}

/// Until when each rests.
#[derive(Debug, Default)]
pub(crate) struct BackoffQueue {
    entries: BTreeMap<Position, (Instant, BackoffKind)>,
    by_time: BTreeSet<(Instant, Position)>,
    by_hash: BTreeSet<(u16, Position)>,
    /// `Invariant:` those of a slot that come after none of `entries` that is [`BackoffKind::Redelivery`] are about to go on.
    pub blocked: BlockedEntries,
    /// Slots of which packed ones go on, a part in each turn.
    releasing: BTreeSet<u16>,
}

impl BackoffKind {
    /// Of an entry that keeps its place among those of its key.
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

    /// Those that rest on their own account, nearly.
    pub fn unpacked(&self) -> impl ExactSizeIterator<Item = Position> + '_ {
        self.entries.keys().copied()
    }

    /// How much room they take, in entries that are not packed.
    pub fn weight(&self) -> usize {
        self.entries.len() + self.blocked.weight()
    }

    /// Those that wait.
    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        self.entries.keys().copied().chain(self.blocked.positions())
    }

    /// Until when it rests, if it is not packed.
    pub fn until_unpacked(&self, position: Position) -> Option<Instant> {
        self.entries.get(&position).map(|(until, _)| *until)
    }

    /// May look at all.
    pub fn until(&self, position: Position) -> Option<Instant> {
        let packed = || Some(self.blocked_until(self.blocked.hash_of(position)?));
        self.until_unpacked(position).or_else(packed)
    }

    /// Whether one of a slot rests.
    pub fn contains(&self, hash: u16, position: Position) -> bool {
        self.entries.contains_key(&position) || self.blocked.contains(hash, position)
    }

    /// Until when those wait that rest behind the first one of a slot. If that is gone, they are on their way.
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

    /// When the first one is to go on.
    pub fn next_deadline(&self) -> Option<Instant> {
        let immediate = self.releasing.first().map(|_| Instant(0));
        immediate.or_else(|| self.by_time.first().map(|(until, _)| *until))
    }

    /// It rests as long as one of its slot before it.
    pub fn add_blocked(&mut self, position: Position, until: Instant, pending: PendingAck) {
        if !self.blocked.push(position, pending) {
            self.add(position, until, BackoffKind::Blocked(pending));
        }
    }

    /// Packed ones of a slot that come before all that rest on their own account, no more than `most`. The others follow with
    /// the next turns.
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

    /// One that is to be moved waits no longer. Answers its size.
    pub fn take_dead_letter(&mut self, position: Position) -> Option<u32> {
        let Some((_, BackoffKind::DeadLetter(bytes))) = self.entries.get(&position).copied() else {
            return None;
        };
        self.remove(position);
        Some(bytes)
    }

    /// Those whose time has come.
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
            // They rested as long as one before them that may have been acknowledged since.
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

    /// It was acknowledged. Answers those that waited only for that.
    pub fn on_acked(&mut self, position: Position) -> Vec<(Position, PendingAck)> {
        let hash = self.remove(position).and_then(BackoffKind::key_hash);
        hash.map_or_else(Vec::new, |hash| self.take_unblocked(hash))
    }

    /// Everything up to here was acknowledged. Answers those that waited only for that.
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

    /// Entries of a slot that come before all that rest on their own account.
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

    /// Until when the first one of a slot rests, if it comes before this entry.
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
#[path = "backoff_tests.rs"]
mod tests;
