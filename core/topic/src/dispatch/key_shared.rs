//! Key_Shared subscriptions: all messages of a key go to one consumer, in order.
//!
//! Keys map to hashes, and hashes to consumers. A message that its consumer cannot receive waits,
//! along with later ones of the same hash, while other hashes proceed. Messages of a reassigned
//! hash wait until the previous consumer has acknowledged or released its own, so a hash is never
//! pending at two consumers.

mod by_hash;
mod packed_queue;
mod pending_hashes;
pub(crate) mod policy;
mod queues;

use super::consumer::Consumer;
use super::consumers::Consumers;
use super::outstanding::{Outstanding, Row, State};
use crate::context::ClientKey;
use crate::stats::snapshot::{ConsumerStats, KeySharedStats};
use crate::stats::why::reason::Reason;
use crate::{DrainingHash, TopicSettings};
use hulse_cursor::Cursor;
use hulse_events::KeySharedPolicy;
use hulse_hash_ranges::{ConsumerSelector, HashOwners, HashRange, KeyHasher};
use hulse_model::Position;
use pending_hashes::PendingHashes;
use queues::{EntrySize, KeyQueues};
use std::collections::{BTreeMap, BTreeSet};

/// The highest sticky key hash. The lowest is 1.
const HASH_MAX: i32 = 65_535;

/// The assignment of hashes, and the table's indexes by hash.
#[derive(Debug)]
pub(super) struct KeyShared {
    /// The policy shared by all consumers, apart from their hash ranges.
    sharing: KeySharedPolicy,
    selector: ConsumerSelector,
    /// Lookup table derived from `selector`.
    owners: HashOwners,
    /// Empty if out-of-order delivery is allowed.
    pending: PendingHashes,
    queues: KeyQueues,
    /// If set, the next read prefers new entries.
    last_read_was_replay: bool,
}

impl KeyShared {
    pub fn new(sharing: KeySharedPolicy, settings: &TopicSettings) -> KeyShared {
        let ring = &settings.key_shared;
        KeyShared {
            selector: ConsumerSelector::new(
                sharing.is_sticky,
                ring.use_consistent_hashing.then_some(ring.replica_points),
            ),
            sharing,
            owners: HashOwners::default(),
            pending: PendingHashes::default(),
            queues: KeyQueues::new(settings.key_shared.unpacked_max),
            last_read_was_replay: false,
        }
    }

    pub fn keeps_order(&self) -> bool {
        !self.sharing.out_of_order
    }

    pub fn hasher(&self) -> KeyHasher {
        self.selector.hasher()
    }

    pub fn queues(&self) -> &KeyQueues {
        &self.queues
    }

    /// `consumers` must already include the new consumer.
    pub fn add_consumer(&mut self, consumer: &Consumer, consumers: &Consumers) {
        self.selector
            .add(consumer.client_key, &consumer.name, &consumer.hash_ranges);
        self.assign(consumers);
    }

    /// `consumers` are those that remain.
    pub fn remove_consumers(&mut self, client_keys: &BTreeSet<ClientKey>, consumers: &Consumers) {
        self.selector.remove(client_keys);
        self.assign(consumers);
    }

    fn assign(&mut self, consumers: &Consumers) {
        let index: BTreeMap<ClientKey, usize> = consumers
            .iter()
            .map(|consumer| consumer.client_key)
            .zip(0..)
            .collect();
        let convert =
            |range: HashRange| Some((range.first, range.last, *index.get(&range.client_key)?));
        let ranges = self.selector.ranges().into_iter().filter_map(convert);
        self.owners = HashOwners::new(ranges.collect());
        let (owners, pending) = (&self.owners, &mut self.pending);
        pending.reassign_all(|hash| Some(consumers.get(owners.get(hash)?)?.client_key));
        self.queues
            .reassign_all(|hash| recipient(owners, pending, hash));
    }

    /// Index of the consumer that may receive messages of a hash now.
    pub fn recipient(&self, hash: u16) -> Option<usize> {
        recipient(&self.owners, &self.pending, hash)
    }

    /// Like [`Self::recipient`], and counts an attempt that fails.
    pub fn route(&mut self, hash: u16) -> Option<usize> {
        let recipient = self.recipient(hash);
        if recipient.is_none() {
            self.pending.count_blocked_attempt(hash);
        }
        recipient
    }

    /// Whether an earlier message of this hash must go first.
    pub fn has_earlier(&self, hash: u16, position: Position) -> bool {
        !self.sharing.out_of_order
            && self
                .queues
                .first_of(hash)
                .is_some_and(|first| first < position)
    }

    /// Follows a change of the table.
    pub fn on_change(
        &mut self,
        position: Position,
        old: Option<&Row>,
        new: Option<&Row>,
        consumers: &mut Consumers,
    ) {
        let keeps_order = !self.sharing.out_of_order;
        let held = |row: Option<&Row>| Some((row?.hash, row?.holder()?));
        let mut is_changed = false;
        match (held(old), held(new)) {
            _ if !keeps_order => {}
            (None, Some((hash, client_key))) => self.pending.hold(hash, client_key),
            (Some((hash, client_key)), None) => {
                let released = self.pending.release(hash);
                if released.is_some_and(|released| released.is_draining) {
                    is_changed = true;
                    if self.owners.get(hash).is_some()
                        && let Some(consumer) = consumers.find_mut(client_key)
                    {
                        consumer.totals.hashes_drained += 1;
                    }
                }
            }
            _ => {}
        }
        let is_queued =
            |row: &&Row| row.is_in_key_queue() && (keeps_order || row.state == State::Ready);
        if let Some(row) = old.filter(is_queued) {
            self.queues.remove(row.hash, position);
            is_changed = true;
        }
        if let Some(row) = new.filter(is_queued) {
            self.queues.insert(
                row.hash,
                position,
                EntrySize::of(row),
                row.state != State::Ready,
            );
            is_changed = true;
        }
        if is_changed {
            // A row has one hash, or none.
            let hash = old
                .into_iter()
                .chain(new)
                .fold(0, |hash, row| row.hash.max(hash));
            self.queues.reassign(hash, self.recipient(hash));
        }
    }

    /// Takes a ready message into the packed tail of its key, if it needs no row.
    pub fn pack(&mut self, position: Position, row: &Row) -> bool {
        row.hash != 0
            && !row.has_failed()
            && self.queues.pack(row.hash, position, EntrySize::of(row))
    }

    /// The next packed message of a hash that needs a row again.
    pub fn unpack(&mut self, hash: u16) -> Option<(Position, Row)> {
        let (position, EntrySize { bytes, messages }) = self.queues.unpack(hash)?;
        Some((
            position,
            Row {
                hash,
                messages,
                ..Row::ready(bytes)
            },
        ))
    }

    pub fn drop_packed(&mut self) {
        self.queues.drop_packed();
    }

    /// Records acks of entries without rows, which may be packed.
    pub fn on_untracked_acks(&mut self, count: u64, cursor: &Cursor) {
        self.queues.on_untracked_acks(count, cursor);
    }

    /// How many more messages may wait. Beyond that a stuck consumer blocks the others.
    pub fn look_ahead(
        &self,
        outstanding: &Outstanding,
        consumers: usize,
        settings: &TopicSettings,
    ) -> usize {
        // A long backoff of one key should not use up what the consumers may be behind.
        let extra = outstanding
            .first_backoff()
            .map_or(0, |_| settings.deferred_max);
        let max = look_ahead_max(settings, consumers).saturating_add(extra);
        max.saturating_sub(self.queues.weight() + outstanding.ready_count())
    }

    /// The waiting messages to read next; none if new ones go first. The two kinds alternate, so
    /// that neither starves.
    pub fn next_read(
        &mut self,
        has_new: bool,
        consumers: &Consumers,
        settings: &TopicSettings,
    ) -> Vec<Position> {
        let chosen = match has_new && self.last_read_was_replay {
            true => Vec::new(),
            false => self.queues.select(consumers, settings),
        };
        if has_new || !chosen.is_empty() {
            self.last_read_was_replay = !chosen.is_empty();
        }
        chosen
    }

    /// Why no consumer may receive messages of a hash.
    pub fn why_no_recipient(
        &self,
        hash: u16,
        outstanding: &Outstanding,
        consumers: &Consumers,
    ) -> Reason {
        let Some(owner) = self
            .pending
            .get(hash)
            .and_then(|held| consumers.find(held.client_key))
        else {
            return Reason::UnassignedKey;
        };
        let held = outstanding
            .iter()
            .filter(|(_, row)| row.hash == hash && row.holder().is_some());
        Reason::Draining {
            owner: owner.name.clone(),
            messages: held.map(|(_, row)| u64::from(row.messages)).sum(),
        }
    }

    /// Sticky consumers may leave hashes unassigned.
    pub fn has_unassigned(&self) -> bool {
        let widths = self
            .owners
            .iter()
            .map(|(first, last, _)| last.min(HASH_MAX) - first.max(1) + 1);
        widths.sum::<i32>() < HASH_MAX
    }

    /// Adds each consumer's ranges and draining hashes to its statistics.
    pub fn stats(&self, consumers: &Consumers, stats: &mut [ConsumerStats]) -> KeySharedStats {
        for (first, last, at) in self.owners.iter() {
            stats[at].hash_ranges.push((first, last));
        }
        for (hash, held) in self.pending.iter().filter(|(_, held)| held.is_draining) {
            if let Some(at) = consumers.index_of(held.client_key) {
                let (entries, blocked_attempts) = (held.entries, held.blocked_attempts);
                stats[at].draining.push(DrainingHash {
                    hash,
                    entries,
                    blocked_attempts,
                });
            }
        }
        for consumer in stats {
            consumer
                .draining
                .sort_unstable_by_key(|draining| draining.hash);
        }
        KeySharedStats {
            is_sticky: self.sharing.is_sticky,
            out_of_order: self.sharing.out_of_order,
        }
    }

    /// Asserts that the indexes match the table.
    pub fn check(&self, outstanding: &Outstanding, consumers: &Consumers) {
        let keeps_order = !self.sharing.out_of_order;
        let mut expected = PendingHashes::default();
        for (_, row) in outstanding.iter() {
            if keeps_order && let Some(holder) = row.holder() {
                expected.hold(row.hash, holder);
            }
        }
        expected.reassign_all(|hash| Some(consumers.get(self.owners.get(hash)?)?.client_key));
        let list = |all: &PendingHashes| {
            BTreeSet::from_iter(
                all.iter()
                    .map(|(hash, held)| (hash, held.client_key, held.entries, held.is_draining)),
            )
        };
        // Invariant: a hash is pending where its messages are, and drains if that is not its owner.
        assert!(
            list(&expected) == list(&self.pending),
            "pending hashes do not match the table"
        );
        let queued = outstanding.iter().filter(|(_, row)| row.is_in_key_queue());
        let queued = queued.filter(|(_, row)| keeps_order || row.state == State::Ready);
        self.queues.check(
            queued.map(|(position, row)| (row.hash, position)).collect(),
            |hash| self.recipient(hash),
        );
    }
}

fn recipient(owners: &HashOwners, pending: &PendingHashes, hash: u16) -> Option<usize> {
    if pending.get(hash).is_some_and(|held| held.is_draining) {
        return None;
    }
    owners.get(hash)
}

/// How many messages may wait for their consumers before nothing new is read.
fn look_ahead_max(settings: &TopicSettings, consumers: usize) -> usize {
    let least = |per_consumer: usize, all: usize| {
        [per_consumer.saturating_mul(consumers), all]
            .into_iter()
            .filter(|max| *max > 0)
            .min()
    };
    let unacked = |max: u64| usize::try_from(max).unwrap_or(usize::MAX);
    let own = &settings.key_shared;
    least(
        own.look_ahead_per_consumer_max,
        own.look_ahead_per_subscription_max,
    )
    .or_else(|| {
        least(
            unacked(settings.unacked_per_consumer_max),
            unacked(settings.unacked_per_subscription_max),
        )
    })
    .unwrap_or(usize::MAX)
}
