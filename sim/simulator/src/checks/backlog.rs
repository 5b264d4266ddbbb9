//! What a subscription has to get and who holds what, from what passed the door. Of entries whose receipts never came, and of
//! those that were there before a seek, nothing is known: nobody is blamed for them.

use super::SubscriptionName;
use super::active_consumer::ClientKey;
use super::entries::Entry;
use hulse_events::{AckId, AckKind, Delivery, Rate, SubscriptionType};
use hulse_model::{AckSet, Instant, Position};
use std::collections::BTreeMap;

/// One subscription, over all lives of the house.
#[derive(Debug)]
pub struct Backlog {
    /// Whose.
    pub name: SubscriptionName,
    /// How it is shared.
    pub kind: SubscriptionType,
    /// What it does with messages that are given back, or wants of all that there are.
    pub features: SubscriptionFeatures,
    /// Somebody was told that it is there: what is stored from now on is for it.
    pub exists: bool,
    /// Nothing is kept under its name yet, or any more, and that is certain.
    is_new: bool,
    /// Another one had its name before.
    pub is_recreated: bool,
    /// It does not want what was there before it.
    pub starts_at_latest: bool,
    /// Somebody waits for its end, and nobody gets anything meanwhile.
    pub is_deleting: bool,
    /// It is on its way elsewhere.
    pub is_seeking: bool,
    /// Stored, not acknowledged, and with nobody.
    pub waiting: BTreeMap<Position, WaitingEntry>,
    /// So many more may be there.
    pub unknown: usize,
    /// Nor is anything said here of entries that came in another order.
    pub may_be_incomplete: bool,
    /// Somebody had its old entries read since the house was opened, or none are old.
    pub is_counted: bool,
    /// With a consumer that has not acknowledged it.
    pub held: BTreeMap<Position, UnackedEntry>,
    /// Consumers are here.
    pub has_consumers: bool,
    /// When a consumer last came or left.
    pub changed_at: Instant,
    /// Who was given something of which key since then: it has the others, too.
    pub keys: BTreeMap<u64, ClientKey>,
    /// Perhaps somebody holds what is older than the crew, or chunks, and keeps the keys of that.
    may_be_draining: bool,
    /// The only one who gets anything, where all goes to one.
    pub active: Option<ClientKey>,
    /// When what it was sent is paid off, where a rate limits it.
    pub throttled_until: Instant,
}

/// What a subscription wants besides getting everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionFeatures {
    /// It leaves some messages out.
    pub filters: bool,
    /// Messages that are given back rest, or go elsewhere.
    pub retries: bool,
    /// Messages of a key may overtake each other.
    pub out_of_order: bool,
}

/// An entry that nobody has.
#[derive(Clone, Debug)]
pub struct WaitingEntry {
    /// What it says of itself.
    pub entry: Entry,
    /// Messages that are not acknowledged; `None`: all.
    unacked: Option<AckSet>,
    /// Nobody knows whether that was saved.
    acks_may_be_lost: bool,
    /// Somebody had it.
    pub is_redelivery: bool,
}

/// An entry that a consumer has.
#[derive(Clone, Debug)]
pub struct UnackedEntry {
    /// Who.
    pub client_key: ClientKey,
    /// Since before a consumer last came or left, or with such a one of its key.
    pub predates_change: bool,
    /// What it says of itself.
    pub entry: Entry,
    unacked: Option<AckSet>,
}

impl WaitingEntry {
    /// Messages that are not acknowledged, at least and at most.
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
    /// Messages that were delivered and are not acknowledged.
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
    /// Of a subscription that somebody asks for, with so many entries already there.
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

    /// Whether one consumer gets everything.
    #[must_use]
    pub fn is_single_active(&self) -> bool {
        use SubscriptionType::{Exclusive, Failover};
        matches!(self.kind, Exclusive | Failover)
    }

    /// The receipt for an entry goes out.
    pub fn on_stored(&mut self, position: Position, entry: Entry) {
        let is_free = !self.is_seeking && !self.held.contains_key(&position);
        if self.exists && is_free && self.certainly_matches(&entry) {
            self.add_waiting(position, entry);
        } else {
            self.unknown += 1;
        }
    }

    /// Of a few messages perhaps none is wanted.
    fn certainly_matches(&self, entry: &Entry) -> bool {
        !self.features.filters || entry.messages >= 3
    }

    /// It has to get an entry of which it had nothing.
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

    /// Whether it is told now to be there, for the first time, and has to get all that is there already.
    #[must_use]
    pub fn starts_from_earliest_now(&self) -> bool {
        self.is_new && !self.exists && !self.starts_at_latest
    }

    /// Entries that it has not acknowledged, as far as known.
    pub fn unacked_entries(&self) -> impl Iterator<Item = (Position, Entry)> {
        let waiting = self.waiting.iter().map(|(at, item)| (*at, item.entry));
        waiting.chain(self.held.iter().map(|(at, item)| (*at, item.entry)))
    }

    /// It is gone, with so many entries in the log. If that is not certain, it may also go on as it was.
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

    /// An entry is on its way to a consumer. Answers what it says of itself.
    pub fn on_delivery(&mut self, client_key: ClientKey, delivery: &Delivery) -> Entry {
        let known = self.waiting.remove(&delivery.position);
        if known.is_none() && !self.held.contains_key(&delivery.position) {
            self.unknown = self.unknown.saturating_sub(1);
        }
        let entry = known.map_or_else(|| Entry::parse(&delivery.entry), |known| known.entry);
        let key = entry.key.filter(|_| !entry.is_chunk);
        if let Some(key) = key.filter(|_| self.kind == SubscriptionType::KeyShared) {
            match self.is_draining() {
                // It may be somebody else's as soon as that is acknowledged.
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

    /// Whether a key may be another consumer's, and goes to this one as long as that has a chunked message of it half. What
    /// came so keeps the key there when no chunk does any more.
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

    /// So many messages went out. After a rest a period's worth may go at once.
    pub fn charge_rate(&mut self, messages: u32, rate: Rate, now: Instant) {
        let window_start = now.0.saturating_sub(rate.period.as_nanos() as u64);
        let cost = rate.period * messages / u32::try_from(rate.messages).unwrap_or(u32::MAX);
        self.throttled_until = self.throttled_until.max(Instant(window_start)).after(cost);
    }

    /// An ack goes in.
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

    /// A consumer became the active one, and begins after what is acknowledged.
    pub fn set_active(&mut self, client_key: ClientKey) {
        self.active = Some(client_key);
        self.requeue(|_, _| true);
    }

    /// A consumer came, or left.
    pub fn on_consumers_changed(&mut self, now: Instant) {
        self.changed_at = now;
        self.keys.clear();
        self.may_be_draining = true;
        for held in self.held.values_mut() {
            held.predates_change = true;
        }
    }

    /// What these hold is with nobody now.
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

    /// It goes elsewhere: nobody knows what is acknowledged there.
    pub fn begin_seek(&mut self) {
        self.is_seeking = true;
        self.waiting.clear();
        self.held.clear();
    }

    /// It is there, or stayed where it was.
    pub fn end_seek(&mut self) {
        self.begin_seek();
        self.is_seeking = false;
    }

    /// Whoever was here is gone. What was not acknowledged comes again; of what was given back some may have gone elsewhere,
    /// with the other chunks of the same message. And any of those that are `there` may come whose acks were not saved.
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
