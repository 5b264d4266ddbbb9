//! Delivery: takes entries for whoever has permits, from the replay set first, then from the log.
//!
//! Whatever may free a delivery (a grant, a written batch, a stored entry, an ack, a leaving consumer) ends in
//! [`Subscription::pump`], so that no deliverable entry waits while somebody could take it.

pub(crate) mod chunks;
pub(crate) mod delayed;
pub(crate) mod filtering;
pub(crate) mod keys;
pub(crate) mod permits;
pub(crate) mod place;
pub(crate) mod reader;
pub(crate) mod replay;
pub(crate) mod retries;
pub(crate) mod shared;
pub(crate) mod single_active;
pub(crate) mod unacked;
mod ways;

use crate::consumer::{Consumer, Pending};
use crate::subscription::{Subscription, View};
use crate::turn::{Seat, Turn};
use filtering::Sifted;
use hulse_events::{Delivery, SessionLetter, StoredEntry, SubscriptionType};
use hulse_model::{Now, Position};
use permits::{Price, Verdict, settle};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Deliveries of one turn, gathered so that each consumer gets one letter.
#[derive(Default)]
pub(crate) struct Outbox {
    deliveries: BTreeMap<Seat, Vec<Delivery>>,
}

impl Outbox {
    fn send(self, turn: &mut Turn<'_>) {
        for ((session, consumer_id), deliveries) in self.deliveries {
            turn.tell(
                session,
                SessionLetter::Deliver {
                    consumer_id,
                    deliveries,
                },
            );
        }
    }
}

/// Where the entry at hand goes.
enum Whither {
    /// To the consumer with this index.
    To(usize),
    /// It waits by itself, and those after it do not wait for it.
    Aside,
    /// It stays where it is until somebody can take it.
    Nobody,
}

/// Where the entry at hand waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Replayed,
    New,
}

impl Subscription {
    /// Delivers and reads as far as permits, credit and limits allow.
    pub fn pump(&mut self, view: &View<'_>, turn: &mut Turn<'_>) {
        if !self.is_ready() || self.is_halted() {
            return;
        }
        self.unpark_chunks();
        let mut outbox = Outbox::default();
        while self.step(view, turn, &mut outbox) {}
        if !outbox.deliveries.is_empty() {
            self.round_robin.end_turn();
        }
        outbox.send(turn);
        self.note_delay(view, turn);
    }

    /// One step; false when there is nothing to do until something changes.
    fn step(&mut self, view: &View<'_>, turn: &mut Turn<'_>, outbox: &mut Outbox) -> bool {
        if !self.has_taker() || self.has_to_rest(turn) {
            return false;
        }
        self.pass_over_delayed(view);
        if !self.replay.held.is_empty() {
            return self.offer(Source::Replayed, view, turn, outbox);
        }
        if self.keys.is_some() {
            return self.step_by_key(view, turn, outbox);
        }
        if self.replay.has_unread() {
            self.read_replay(view, turn);
            return false;
        }
        if self.unacked_limit_reached || self.has_too_many_aside(view.settings) {
            return false;
        }
        if self.replay_due(view, turn) {
            return true;
        }
        if !self.reader.held.is_empty() {
            return self.offer(Source::New, view, turn, outbox);
        }
        if !self.delayed.is_full(view.settings) {
            self.read_new(view, turn);
        }
        false
    }

    /// Whether a rate has to be kept to before anything more is delivered.
    fn has_to_rest(&mut self, turn: &Turn<'_>) -> bool {
        let now = turn.now.moment;
        let own = self.throttle.waits_until(now);
        self.rests_until = own.max(turn.errands.dispatch.waits_until(now));
        self.rests_until.is_some()
    }

    /// Whether any consumer could take an entry now.
    pub(crate) fn has_taker(&self) -> bool {
        match self.kind {
            Some(SubscriptionType::Shared | SubscriptionType::KeyShared) => self
                .consumers
                .iter()
                .any(|consumer| consumer.is_available()),
            Some(SubscriptionType::Exclusive | SubscriptionType::Failover) => self
                .takes_now()
                .is_some_and(|consumer| consumer.is_available()),
            None => false,
        }
    }

    /// Offers the entry at the head of a queue; false if nobody can take it now.
    fn offer(
        &mut self,
        source: Source,
        view: &View<'_>,
        turn: &mut Turn<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        match self.sift(source, view, turn) {
            Sifted::Wanted => {}
            Sifted::Gone => return self.take_head(source).is_some(),
            Sifted::Later => return false,
        }
        let queue = match source {
            Source::Replayed => &self.replay.held,
            Source::New => &self.reader.held,
        };
        let Some(entry) = queue.front() else {
            return false;
        };
        let position = entry.position;
        let index = view
            .delays
            .filter(|_| source == Source::New && self.is_individual());
        let is_indexed = index.is_some_and(|index| index.positions().contains(position));
        if self.cursor.is_acked(position) || is_indexed {
            self.take_head(source);
            return true;
        }
        let left = self.cursor.remaining(position).cloned();
        let slots = self.slots();
        match settle(&entry.body, left, slots) {
            Verdict::Marker | Verdict::NothingLeft => {
                self.take_head(source);
                self.ack_by_us(position, view, turn);
            }
            Verdict::Deliver(price) => {
                let bytes = entry.body.len();
                if let Some(early) = self.early(entry, &price, view, turn.now) {
                    self.take_head(source);
                    turn.errands.has_many_delays |= self.delayed.add(early, view.settings);
                    return true;
                }
                if let Some(due_ms) = price.due_ms.filter(|_| self.is_individual()) {
                    turn.errands.delivered_until = turn.errands.delivered_until.max(due_ms);
                }
                if slots.is_some() && self.is_filtered_out(price.slot) {
                    self.take_head(source);
                    return true;
                }
                if self.holds_back(source, position, &price, view, turn) {
                    return true;
                }
                if source == Source::Replayed && self.overtakes_a_chunk(position, &price) {
                    self.take_head(source);
                    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
                    self.replay.add(position, bytes);
                    return true;
                }
                let at = match self.whither(position, &price, bytes, view.settings) {
                    Whither::To(at) => at,
                    Whither::Aside => {
                        self.take_head(source);
                        self.set_aside(position, &price, bytes);
                        return true;
                    }
                    Whither::Nobody => return false,
                };
                if let Some(entry) = self.take_head(source) {
                    let messages = match view.settings.dispatch_rate_of_entries {
                        true => 1,
                        false => u64::from(price.permits),
                    };
                    self.emit(at, entry, price, (view, turn.now), outbox);
                    let now = turn.now.moment;
                    self.throttle.count(messages, bytes as u64, now);
                    turn.errands.dispatch.count(messages, bytes as u64, now);
                    if turn.errands.dispatch.is_limited() {
                        turn.errands.delivered_last = Some(Arc::clone(&self.name));
                    }
                }
            }
        }
        true
    }

    fn whither(
        &mut self,
        position: Position,
        price: &Price,
        bytes: usize,
        settings: &crate::TopicSettings,
    ) -> Whither {
        let Some(owner) = self.owner_of_chunk(price) else {
            if self.keys.is_some() {
                return self.whither_by_key(position, price, bytes);
            }
            let chosen = self.choose(bytes, settings);
            return chosen.map_or(Whither::Nobody, Whither::To);
        };
        // The last chunk is mostly smaller than the others, and would find room before them.
        let comes_again = self.keys.is_some() && self.replay.has_before(position)
            || self.waits_before(position, price.slot);
        let able = |consumer: &Consumer| {
            let is_next =
                !comes_again && self.chunks.first_before(consumer.seat, position).is_none();
            consumer.has_room_for(bytes) && is_next
        };
        match self.consumers.get(owner).is_some_and(able) {
            true => Whither::To(owner),
            false => Whither::Aside,
        }
    }

    /// The index of the consumer that has to get this chunk, where no order of keys sees to that.
    fn owner_of_chunk(&self, price: &Price) -> Option<usize> {
        self.index_of(self.chunks.owner(price.chunk.as_ref()?)?)
    }

    /// Whether an earlier entry waits for the consumer of its key: perhaps a chunk of the same message.
    fn waits_before(&self, position: Position, slot: u16) -> bool {
        let keys = self.keys.as_ref();
        let first = keys.and_then(|keys| keys.waiting.first_of(slot));
        first.is_some_and(|first| first < position)
    }

    fn set_aside(&mut self, position: Position, price: &Price, bytes: usize) {
        let chunk = price.chunk.as_ref();
        let chunk = chunk.filter(|_| !self.waits_before(position, price.slot));
        let owner = chunk.and_then(|chunk| self.chunks.owner(chunk));
        match owner {
            Some(owner) => {
                let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
                self.chunks.park(position, owner, bytes);
            }
            None => self.wait_by_key(position, price, bytes),
        }
    }

    fn take_head(&mut self, source: Source) -> Option<StoredEntry> {
        match source {
            Source::Replayed => self.replay.held.pop_front(),
            Source::New => self.reader.held.pop_front(),
        }
    }

    /// The index of the consumer that gets an entry of this size.
    pub(crate) fn choose(
        &mut self,
        bytes: usize,
        settings: &crate::TopicSettings,
    ) -> Option<usize> {
        match self.kind {
            Some(SubscriptionType::Shared) => self.whose_turn(bytes, settings),
            Some(SubscriptionType::Exclusive | SubscriptionType::Failover) => {
                let seat = self
                    .takes_now()
                    .filter(|consumer| consumer.has_room_for(bytes))?
                    .seat;
                self.index_of(seat)
            }
            // By key: see `whither_by_key`.
            Some(SubscriptionType::KeyShared) | None => None,
        }
    }

    fn emit(
        &mut self,
        at: usize,
        entry: StoredEntry,
        mut price: Price,
        (view, now): (&View<'_>, Now),
        outbox: &mut Outbox,
    ) {
        let is_individual = self.is_individual();
        let Some(consumer) = self.consumers.get_mut(at) else {
            return;
        };
        let position = entry.position;
        let redelivery_count = self.replay.count(position);
        self.totals.messages_out += u64::from(price.batch_size);
        self.totals.bytes_out += entry.body.len() as u64;
        if is_individual {
            let bytes = u32::try_from(entry.body.len()).unwrap_or(u32::MAX);
            consumer.hold(
                position,
                Pending {
                    batch_size: price.batch_size,
                    left: price.permits,
                    bytes,
                    slot: price.slot,
                },
            );
            self.unacked += u64::from(price.permits);
            let (seat, chunk) = (consumer.seat, price.chunk.take());
            if let Some(chunk) = &chunk {
                self.parts.delivered(chunk, position);
            }
            match &mut self.keys {
                Some(keys) if !keys.sharing.out_of_order => {
                    keys.delivered(price.slot, seat, chunk.as_ref(), &self.consumers);
                }
                _ => chunk
                    .into_iter()
                    .for_each(|chunk| self.chunks.delivered(chunk, seat)),
            }
        }
        let Some(consumer) = self.consumers.get_mut(at) else {
            return;
        };
        let delivery = consumer.debit(entry, price, redelivery_count, now);
        let seat = consumer.seat;
        outbox.deliveries.entry(seat).or_default().push(delivery);
        self.block_where_due(at, view.settings);
    }
}
