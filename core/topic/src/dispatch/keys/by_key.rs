//! Delivering by key: to whom an entry goes, and what is read next.

use super::Keys;
use super::assignment::Slots;
use super::waiting::Size;
use crate::consumer::Pending;
use crate::crew::Crew;
use crate::dispatch::permits::Price;
use crate::dispatch::{Outbox, Source, Whither};
use crate::subscription::{Subscription, View};
use crate::turn::{Seat, Turn};
use crate::{TopicSettings, consumer::Consumer};
use hulse_events::SubscriptionType;
use hulse_model::Position;
use std::collections::BTreeSet;

impl Subscription {
    /// How keys become slots here, if anybody asks.
    pub(crate) fn slots(&self) -> Option<Slots> {
        if let Some(keys) = &self.keys {
            return Some(keys.slots());
        }
        let is_exclusive = self.kind == Some(SubscriptionType::Exclusive);
        let filters = is_exclusive && self.consumers.iter().any(|one| !one.slots.is_empty());
        filters.then_some(Slots::OfRanges)
    }

    /// Whether the only consumer wants other slots than this one. The entry is passed over, and stays unacknowledged.
    pub(crate) fn is_filtered_out(&self, slot: u16) -> bool {
        let slot = i32::from(slot);
        self.keys.is_none()
            && self.consumers.first().is_some_and(|consumer| {
                let mut slots = consumer.slots.iter();
                !slots.any(|(first, last)| (*first..=*last).contains(&slot))
            })
    }

    /// To whom an entry goes that is at hand. It never overtakes one of its slot that waits; where that is allowed, a chunk
    /// does not.
    pub(in crate::dispatch) fn whither_by_key(
        &mut self,
        position: Position,
        price: &Price,
        bytes: usize,
    ) -> Whither {
        let Some(keys) = &mut self.keys else {
            return Whither::Nobody;
        };
        let earlier = keys.waiting.first_of(price.slot);
        let keeps_order = !keys.sharing.out_of_order || price.chunk.is_some();
        let earlier = earlier.filter(|first| *first < position && keeps_order);
        let taker = keys.taker(price.slot, &self.consumers);
        if taker.is_none() {
            keys.holders.count_wait(price.slot);
        }
        let able = |at: &usize| {
            let consumer = self.consumers.get(*at);
            consumer.is_some_and(|consumer| consumer.has_room_for(bytes))
        };
        match taker.filter(able) {
            Some(taker) if earlier.is_none() => Whither::To(taker),
            _ => Whither::Aside,
        }
    }

    /// The entry waits until its consumer can take it.
    pub(crate) fn wait_by_key(&mut self, position: Position, price: &Price, bytes: usize) {
        let size = Size {
            bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
            messages: price.permits,
        };
        if let Some(keys) = &mut self.keys {
            keys.put_aside(price.slot, position, size, &self.consumers);
        }
    }

    /// One step of delivery, when nothing is at hand that was read again.
    pub(in crate::dispatch) fn step_by_key(
        &mut self,
        view: &View<'_>,
        turn: &mut Turn<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        if !self.unacked_limit_reached {
            if !self.replay.has_unread() && self.has_room_ahead(view.settings) {
                self.replay_due(view, turn);
            }
            if !self.reader.held.is_empty() {
                return self.offer(Source::New, view, turn, outbox);
            }
        }
        self.read_by_key(view, turn);
        false
    }

    /// What waited and what is new are read in turns: whoever is busy with the one does not keep the other waiting.
    fn read_by_key(&mut self, view: &View<'_>, turn: &mut Turn<'_>) {
        if self.replay.has_unread() {
            return self.read_replay(view, turn);
        }
        let has_new = self.may_read_ahead(view.settings) && self.next_to_read(view).is_some();
        let Some(keys) = &mut self.keys else { return };
        let has_old = keys.waiting.has_any_for(room(&self.consumers));
        let is_idle = self.reader.under_way.is_none() && self.reader.retry_at.is_none();
        if !is_idle || !(has_old || has_new) {
            return;
        }
        keys.looked_back = has_old && !(has_new && keys.looked_back);
        if !keys.looked_back {
            return self.read_new(view, turn);
        }
        let entries_max = view.settings.read_entries_max.max(1) as usize;
        let bytes_max = view.settings.read_bytes_max;
        let room = room(&self.consumers);
        let chosen = keys.waiting.take_turns(entries_max, bytes_max, room);
        self.read_again(chosen, turn);
    }

    /// Whether anything new may be read. What waits is bounded: a consumer that takes nothing holds up the others in the end.
    pub(crate) fn may_read_ahead(&self, settings: &TopicSettings) -> bool {
        let is_full = self.delayed.is_full(settings) || self.has_too_many_aside(settings);
        if self.unacked_limit_reached || is_full {
            return false;
        }
        self.has_room_ahead(settings)
    }

    /// Whether more entries may wait for the consumers of their keys.
    fn has_room_ahead(&self, settings: &TopicSettings) -> bool {
        self.ahead_left(settings) > 0
    }

    /// How many entries more may wait.
    pub(crate) fn ahead_left(&self, settings: &TopicSettings) -> usize {
        let Some(keys) = &self.keys else {
            return usize::MAX;
        };
        let most = settings.ahead_max(self.consumers.len());
        most.saturating_sub(keys.waiting.room() + self.replay.len())
    }

    /// A consumer gives up an entry that it holds.
    pub(crate) fn let_go(&mut self, at: usize, position: Position) -> Option<Pending> {
        let pending = self.consumers.get_mut(at)?.release(position)?;
        self.unacked -= u64::from(pending.left);
        if let Some(keys) = &mut self.keys
            && keys.released(pending.slot, &self.consumers)
            && let Some(consumer) = self.consumers.get_mut(at)
        {
            consumer.totals.slots_drained += 1;
        }
        Some(pending)
    }

    /// An entry that was given up is to be delivered again.
    pub(crate) fn put_back(&mut self, position: Position, pending: Pending) {
        match &mut self.keys {
            Some(keys) => keys.put_aside(pending.slot, position, size_of(pending), &self.consumers),
            None => self.replay.add(position, pending.bytes),
        }
    }

    pub(crate) fn put_all_back(&mut self, entries: Vec<(Position, Pending)>) {
        for (position, pending) in entries {
            self.put_back(position, pending);
        }
    }

    /// Consumers are gone, and what they held waits for whoever has their slots now.
    pub(crate) fn leave_keys(&mut self, gone: Vec<Consumer>, seats: &BTreeSet<Seat>) {
        let Some(keys) = &mut self.keys else { return };
        for (position, pending) in gone.into_iter().flat_map(|consumer| consumer.pending) {
            if !keys.sharing.out_of_order {
                keys.holders.release(pending.slot);
            }
            let size = size_of(pending);
            keys.waiting.add(pending.slot, position, size, None);
        }
        keys.leave(seats, &self.consumers);
    }
}

fn size_of(pending: Pending) -> Size {
    Size {
        bytes: pending.bytes,
        messages: pending.left,
    }
}

/// Whether a consumer has room for an entry, given the messages before it and the bytes with it.
pub(super) fn room(consumers: &Crew) -> impl Fn(usize, Size) -> bool {
    |at, size| {
        let consumer = consumers.get(at);
        consumer.is_some_and(|consumer| consumer.has_room_after(size.messages, size.bytes))
    }
}

impl Keys {
    /// Whether an entry waits though its consumer could take it.
    pub fn has_stalled(&self, consumers: &Crew) -> bool {
        self.waiting.has_any_for(room(consumers))
    }
}

impl TopicSettings {
    /// How many entries may wait for consumers of a Key_Shared subscription before nothing new is read.
    fn ahead_max(&self, consumers: usize) -> usize {
        let each = self.keys.ahead_per_consumer_max.saturating_mul(consumers);
        let all = self.keys.ahead_per_subscription_max;
        let least = |one: usize, other: usize| match (one, other) {
            (0, most) | (most, 0) => most,
            (one, other) => one.min(other),
        };
        let unacked = |most: u64| usize::try_from(most).unwrap_or(usize::MAX);
        match least(each, all) {
            0 => {
                let each = unacked(self.unacked_per_consumer_max).saturating_mul(consumers);
                match least(each, unacked(self.unacked_per_subscription_max)) {
                    0 => usize::MAX,
                    most => most,
                }
            }
            most => most,
        }
    }
}
