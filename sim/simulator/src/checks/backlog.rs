//! Models a subscription's backlog and each consumer's unacked entries from the shard's commands
//! and events. Entries without a receipt and entries that predate a seek are unknown, and never
//! cause a violation.

use super::SubscriptionName;
use super::active_consumer::ClientKey;
use super::entries::Entry;
use hulse_events::{AckId, AckKind, Delivery, Rate, SubscriptionType};
use hulse_model::{AckSet, Instant, Position};
use std::collections::BTreeMap;

/// The model of one subscription, kept across broker restarts.
#[derive(Debug)]
pub struct Backlog {
    /// The subscription.
    pub name: SubscriptionName,
    /// The subscription type.
    pub kind: SubscriptionType,
    /// Its filter, retry and ordering options.
    pub features: SubscriptionFeatures,
    /// A subscribe has succeeded, so the subscription must receive every entry stored from now on.
    pub exists: bool,
    /// It is certain that no state is stored under this name.
    is_new: bool,
    /// An earlier subscription had the same name.
    pub is_recreated: bool,
    /// The initial position is Latest.
    pub starts_at_latest: bool,
    /// An unsubscribe is in progress, which pauses dispatch.
    pub is_deleting: bool,
    /// A seek is in progress.
    pub is_seeking: bool,
    /// Entries that are stored, unacked and not held by any consumer.
    pub waiting: BTreeMap<Position, WaitingEntry>,
    /// Upper bound on additional entries that the model does not know.
    pub unknown: usize,
    /// Entries with out-of-order receipts may also be missing from the model.
    pub may_be_incomplete: bool,
    /// Old entries were counted since the broker started, or there are none.
    pub is_counted: bool,
    /// Entries that are delivered but unacked.
    pub held: BTreeMap<Position, UnackedEntry>,
    /// Whether any consumer is connected.
    pub has_consumers: bool,
    /// When a consumer last joined or left.
    pub changed_at: Instant,
    /// The owner of each key, as observed from deliveries since `changed_at`.
    pub keys: BTreeMap<u64, ClientKey>,
    /// A consumer may hold chunks or entries from before the last consumer change, which pin their
    /// keys to it.
    may_be_draining: bool,
    /// The active consumer (Exclusive and Failover).
    pub active: Option<ClientKey>,
    /// When the dispatch rate limit allows the next delivery.
    pub throttled_until: Instant,
}

/// Subscription options that affect dispatch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionFeatures {
    /// It has an entry filter.
    pub filters: bool,
    /// It has a redelivery backoff or a dead-letter policy.
    pub retries: bool,
    /// It allows out-of-order delivery within a key.
    pub out_of_order: bool,
}

/// An entry waiting for dispatch.
#[derive(Clone, Debug)]
pub struct WaitingEntry {
    /// The entry's metadata.
    pub entry: Entry,
    /// Unacked batch indexes; `None` means all.
    unacked: Option<AckSet>,
    /// Its batch index acks may not have been persisted.
    acks_may_be_lost: bool,
    /// It was delivered before.
    pub is_redelivery: bool,
}

/// An entry that is delivered but unacked.
#[derive(Clone, Debug)]
pub struct UnackedEntry {
    /// The consumer that holds it.
    pub client_key: ClientKey,
    /// It was delivered before the last consumer change, or while such an entry pinned its key.
    pub predates_change: bool,
    /// The entry's metadata.
    pub entry: Entry,
    unacked: Option<AckSet>,
}

impl WaitingEntry {
    /// Lower and upper bound on the number of unacked messages.
    #[must_use]
    pub fn messages(&self) -> (u64, u64) {
        let unacked = count_unacked(&self.entry, self.unacked.as_ref());
        let whole = u64::from(self.entry.messages);
        (
            unacked,
            if self.acks_may_be_lost {
                whole
            } else {
                unacked
            },
        )
    }
}

impl UnackedEntry {
    /// Number of delivered but unacked messages.
    #[must_use]
    pub fn messages(&self) -> u64 {
        count_unacked(&self.entry, self.unacked.as_ref())
    }
}

fn count_unacked(entry: &Entry, unacked: Option<&AckSet>) -> u64 {
    let all = entry.messages;
    let unacked =
        unacked.map(|unacked| (0..all).filter(|index| unacked.contains(*index)).count() as u64);
    unacked.unwrap_or(u64::from(all))
}

impl Backlog {
    /// Creates the model for a subscription whose topic already has `unknown` entries.
    #[must_use]
    pub fn new(
        name: SubscriptionName,
        kind: SubscriptionType,
        features: SubscriptionFeatures,
        unknown: usize,
    ) -> Backlog {
        Backlog {
            name,
            kind,
            features,
            exists: false,
            is_new: true,
            is_recreated: false,
            starts_at_latest: false,
            is_deleting: false,
            is_seeking: false,
            waiting: BTreeMap::new(),
            unknown,
            may_be_incomplete: false,
            is_counted: true,
            held: BTreeMap::new(),
            has_consumers: false,
            changed_at: Instant(0),
            keys: BTreeMap::new(),
            may_be_draining: false,
            active: None,
            throttled_until: Instant(0),
        }
    }

    /// Whether the subscription is Exclusive or Failover.
    #[must_use]
    pub fn is_single_active(&self) -> bool {
        use SubscriptionType::{Exclusive, Failover};
        matches!(self.kind, Exclusive | Failover)
    }

    /// Records the send receipt for an entry.
    pub fn on_stored(&mut self, position: Position, entry: Entry) {
        let is_free = !self.is_seeking && !self.held.contains_key(&position);
        if self.exists && is_free && self.certainly_matches(&entry) {
            self.add_waiting(position, entry);
        } else {
            self.unknown += 1;
        }
    }

    /// A filter may match no message of a small batch.
    fn certainly_matches(&self, entry: &Entry) -> bool {
        !self.features.filters || entry.messages >= 3
    }

    /// Adds an entry that the subscription has not yet received.
    pub fn add_waiting(&mut self, position: Position, entry: Entry) {
        if self.certainly_matches(&entry) {
            let waiting = WaitingEntry {
                entry,
                unacked: None,
                acks_may_be_lost: false,
                is_redelivery: false,
            };
            self.waiting.insert(position, waiting);
        }
    }

    /// Whether this first successful subscribe must receive all existing entries.
    #[must_use]
    pub fn starts_from_earliest_now(&self) -> bool {
        self.is_new && !self.exists && !self.starts_at_latest
    }

    /// The known unacked entries.
    pub fn unacked_entries(&self) -> impl Iterator<Item = (Position, Entry)> {
        let waiting = self.waiting.iter().map(|(at, item)| (*at, item.entry));
        waiting.chain(self.held.iter().map(|(at, item)| (*at, item.entry)))
    }

    /// Resets the model after a deletion, with `log_entries` entries in the topic. Unless
    /// `is_certain`, the old subscription may still exist.
    pub fn on_deleted(&mut self, log_entries: usize, is_certain: bool) {
        *self = Backlog {
            is_new: is_certain,
            is_recreated: true,
            is_deleting: self.is_deleting,
            starts_at_latest: self.starts_at_latest,
            is_counted: false,
            ..Backlog::new(self.name.clone(), self.kind, self.features, log_entries)
        };
    }

    /// Records a delivery and returns the entry's metadata.
    pub fn on_delivery(&mut self, client_key: ClientKey, delivery: &Delivery) -> Entry {
        let known = self.waiting.remove(&delivery.position);
        if known.is_none() && !self.held.contains_key(&delivery.position) {
            self.unknown = self.unknown.saturating_sub(1);
        }
        let entry = known.map_or_else(|| Entry::parse(&delivery.entry), |known| known.entry);
        let key = entry.key.filter(|_| !entry.is_chunk);
        if let Some(key) = key.filter(|_| self.kind == SubscriptionType::KeyShared) {
            match self.is_draining() {
                // The key may move to another consumer as soon as it has drained.
                true => self.keys.remove(&key),
                false => self.keys.insert(key, client_key),
            };
        }
        self.may_be_draining |= entry.is_chunk;
        let held = UnackedEntry {
            client_key,
            predates_change: self.is_key_pinned(client_key, &entry),
            entry,
            unacked: delivery.ack_set.clone(),
        };
        self.held.insert(delivery.position, held);
        entry
    }

    /// Whether a partly delivered chunked message pins the key to this consumer, although it may be
    /// assigned to another. Entries delivered meanwhile keep it pinned after the chunks are acked.
    fn is_key_pinned(&self, client_key: ClientKey, entry: &Entry) -> bool {
        let of_key =
            |held: &&UnackedEntry| held.client_key == client_key && held.entry.key == entry.key;
        let has = |is: fn(&UnackedEntry) -> bool| self.held.values().filter(of_key).any(is);
        self.kind == SubscriptionType::KeyShared
            && self.may_be_draining
            && has(|held| held.predates_change)
            && has(|held| held.entry.is_chunk)
    }

    fn is_draining(&mut self) -> bool {
        if self.may_be_draining {
            let mut held = self.held.values();
            self.may_be_draining = held.any(|held| held.predates_change || held.entry.is_chunk);
        }
        self.may_be_draining
    }

    /// Charges delivered messages to the rate limit. After an idle time, one period's quota may be
    /// sent as a burst.
    pub fn charge_rate(&mut self, messages: u32, rate: Rate, now: Instant) {
        let window_start = now.0.saturating_sub(rate.period.as_nanos() as u64);
        let cost = rate.period * messages / u32::try_from(rate.messages).unwrap_or(u32::MAX);
        self.throttled_until = self.throttled_until.max(Instant(window_start)).after(cost);
    }

    /// Records an ack.
    pub fn on_ack(&mut self, kind: AckKind, ids: &[AckId]) {
        for id in ids {
            if kind == AckKind::Cumulative {
                self.waiting = self.waiting.split_off(&id.position);
                self.held = self.held.split_off(&id.position);
            }
            let held = self
                .held
                .get_mut(&id.position)
                .map(|held| &mut held.unacked);
            let waiting = self.waiting.get_mut(&id.position);
            let unacked = held.or(waiting.map(|waiting| &mut waiting.unacked));
            if unacked.is_some_and(|unacked| apply_ack(unacked, id)) {
                self.held.remove(&id.position);
                self.waiting.remove(&id.position);
            }
        }
    }

    /// Sets the active consumer, which restarts from the first unacked entry.
    pub fn set_active(&mut self, client_key: ClientKey) {
        self.active = Some(client_key);
        self.requeue(|_, _| true);
    }

    /// Records that a consumer joined or left.
    pub fn on_consumers_changed(&mut self, now: Instant) {
        self.changed_at = now;
        self.keys.clear();
        self.may_be_draining = true;
        for held in self.held.values_mut() {
            held.predates_change = true;
        }
    }

    /// Moves the matching entries from `held` back to `waiting`.
    pub fn requeue(&mut self, mut predicate: impl FnMut(&Position, &UnackedEntry) -> bool) {
        let requeue = self
            .held
            .extract_if(.., |position, held| predicate(position, held));
        for (position, UnackedEntry { entry, unacked, .. }) in requeue {
            let waiting = WaitingEntry {
                entry,
                unacked,
                acks_may_be_lost: false,
                is_redelivery: true,
            };
            self.waiting.insert(position, waiting);
        }
    }

    /// Records the start of a seek, which makes the ack state unknown.
    pub fn begin_seek(&mut self) {
        self.is_seeking = true;
        self.waiting.clear();
        self.held.clear();
    }

    /// Records that a seek succeeded or failed.
    pub fn end_seek(&mut self) {
        self.begin_seek();
        self.is_seeking = false;
    }

    /// Removes all consumers and requeues their entries. Redelivered entries may have been
    /// dead-lettered, along with the other chunks of their message. Any of the `log_entries` may
    /// reappear if its ack was not persisted.
    pub fn on_broker_exit(&mut self, log_entries: usize) {
        self.unknown = log_entries;
        self.is_counted = false;
        self.requeue(|_, _| true);
        if self.features.retries {
            let may_be_dead_lettered =
                |item: &WaitingEntry| item.is_redelivery || item.entry.is_chunk;
            self.waiting
                .retain(|_, waiting| !may_be_dead_lettered(waiting));
        }
        for waiting in self.waiting.values_mut() {
            waiting.is_redelivery = false;
            waiting.acks_may_be_lost |= waiting.unacked.is_some();
        }
        self.on_consumers_changed(Instant(0));
        self.is_seeking = false;
        self.has_consumers = false;
        self.active = None;
        self.throttled_until = Instant(0);
    }
}

fn apply_ack(unacked: &mut Option<AckSet>, id: &AckId) -> bool {
    let Some(remaining) = &id.remaining else {
        return true;
    };
    let unacked = unacked.get_or_insert_with(|| remaining.clone());
    unacked.intersect(remaining);
    unacked.is_empty()
}
