//! Messages that are given back: how long each rests before it comes again, and how often. One that was delivered as often
//! as its subscription allows goes to the dead-letter topic instead.
//!
//! This is decided where an entry's turn comes, so whatever brings it there (a replay, a new beginning after the mark) ends
//! here. Where keys are kept in order, entries that come after a resting one of their slot rest as long; what is given up holds
//! up nobody.

mod behind;
mod idle;
mod moving;
mod policy;
mod resting;

pub(crate) use policy::check_properties;

use super::Source;
use super::permits::Price;
use super::ways::Way;
use crate::TopicSettings;
use crate::consumer::Pending;
use crate::subscription::{Subscription, View};
use crate::turn::{Seat, Turn};
use hulse_cursor::Cursor;
use hulse_model::{Moment, Position};
use moving::Moves;
use policy::Policy;
use resting::{Rest, Resting};

/// Of a subscription that has a policy, or had one and is not done with it.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    policy: Policy,
    resting: Resting,
    moves: Moves,
    /// It was said that the policy does nothing.
    is_known_idle: bool,
}

impl Retries {
    /// What the properties of a subscription ask for; mostly nothing.
    pub fn of(cursor: &Cursor) -> Option<Box<Retries>> {
        let policy = Policy::of(cursor);
        (!policy.is_none()).then(|| {
            Box::new(Retries {
                policy,
                ..Retries::default()
            })
        })
    }

    /// Whether an entry waits here. May look at all.
    pub fn has(&self, position: Position) -> bool {
        self.resting.until(position).is_some() || self.moves.is_under_way(position)
    }

    /// Entries that nobody gets now: they rest, or are being moved. Those that are packed only if any of them may be
    /// acknowledged; else the second is what they have of messages.
    pub fn positions(&self) -> (Box<dyn Iterator<Item = Position> + '_>, u64) {
        let moved = self.moves.positions();
        match self.resting.behind.messages() {
            Some(messages) => (Box::new(self.resting.unpacked().chain(moved)), messages),
            None => (Box::new(self.resting.positions().chain(moved)), 0),
        }
    }

    /// Which ways those take that were given back.
    pub(in crate::dispatch) fn ways(&self) -> [Way; 3] {
        let packed = self.resting.behind.len() > 0;
        [
            ("resting", self.resting.unpacked().len() > 0),
            ("packed behind a resting one", packed),
            ("on their way to dead letters", self.moves.len() > 0),
        ]
    }

    /// An entry was acknowledged that nobody held.
    pub fn maybe_acked(&mut self) {
        self.resting.behind.maybe_acked();
    }

    pub fn next_due(&self) -> Option<Moment> {
        self.resting.next_due()
    }

    /// Whether it is on its way to the dead-letter topic, or waits there for the other chunks of its message.
    pub fn is_moved(&self, position: Position) -> bool {
        self.moves.is_under_way(position)
    }

    /// It was acknowledged. Answers entries that rested only because of it.
    #[must_use]
    pub fn acked(&mut self, position: Position) -> Vec<(Position, Pending)> {
        self.moves.acked(position);
        self.resting.acked(position)
    }

    /// Everything up to here was acknowledged. Answers entries that rested only because of that.
    #[must_use]
    pub fn acked_to(&mut self, mark: Position) -> Vec<(Position, Pending)> {
        self.moves.acked_to(mark);
        self.resting.acked_to(mark)
    }

    /// Delivery starts again after the mark. What is on its way goes on.
    pub fn rewind(&mut self) {
        self.moves.rewind();
        self.resting.clear();
    }

    /// What was acknowledged counts no more: nothing that is on its way may be acknowledged when it has arrived.
    pub fn begin_anew(&mut self) {
        self.resting.clear();
        self.moves.forget();
    }
}

impl Subscription {
    /// The connection of a consumer broke. A message may have ended the process that got it, and each one that gets it next: where
    /// its policy says so, that counts as if everything had been given back.
    pub(crate) fn lose(&mut self, seat: Seat, settings: &TopicSettings, now: Moment) {
        let counts = self.retries.as_ref();
        if counts.is_some_and(|retries| retries.policy.counts_lost) && self.is_individual() {
            self.redeliver(seat, &[], None, settings, now);
        }
    }

    /// Whether it counts how often something was delivered, for a policy: who gets it next may come late, and the counts go with the
    /// topic's sleep.
    pub(crate) fn counts_for_later(&self) -> bool {
        let has_policy = |retries: &Retries| !retries.policy.is_none();
        self.retries.as_deref().is_some_and(has_policy) && self.replay.counts() > 0
    }

    /// Its properties are others now. Whatever rests goes on, and a message of which some chunks were moved begins anew: the
    /// others may stay, or go elsewhere.
    pub(crate) fn change_policy(&mut self) {
        let policy = Policy::of(&self.cursor);
        if self.retries.is_none() && policy.is_none() {
            return;
        }
        let retries = self.retries.get_or_insert_default();
        retries.is_known_idle &= retries.policy == policy;
        retries.policy = policy;
        self.take_back_half_moved();
        self.end_rests(Moment(u64::MAX));
    }

    /// Entries that rest, or are on their way to the dead-letter topic.
    pub(crate) fn retried_entries(&self) -> usize {
        let retries = self.retries.as_ref();
        retries.map_or(0, |retries| retries.resting.len() + retries.moves.len())
    }

    /// Whether nothing new is read until some of what waits by itself goes on: what was given back, and chunks whose
    /// consumer cannot take them.
    pub(crate) fn has_too_many_aside(&self, settings: &TopicSettings) -> bool {
        let retries = self.retries.as_ref();
        let retried = retries.map_or(0, |retries| retries.resting.room() + retries.moves.len());
        self.chunks.parked_count() + retried >= settings.resting_max.max(1)
    }

    /// A consumer gave an entry back, which was counted. The chunks of a message rest as long as the one that was given back
    /// most often: they come again together.
    pub(crate) fn retry(&mut self, position: Position, pending: Pending, now: Moment) {
        let times = self.parts.most_given_back(position);
        let times = times.unwrap_or_else(|| self.replay.count(position));
        if let Some(retries) = &mut self.retries {
            let rest = retries.policy.rest(times);
            if !rest.is_zero() {
                return retries
                    .resting
                    .add(position, now.after(rest), Rest::InOrder(pending));
            }
        }
        self.put_back(position, pending);
    }

    /// Those that have rested enough wait for consumers.
    pub(crate) fn end_rests(&mut self, now: Moment) {
        let Some(retries) = &mut self.retries else {
            return;
        };
        for (position, rest) in retries.resting.take_due(now) {
            // That a packed one was acknowledged is seen now.
            if self.cursor.is_acked(position) {
                continue;
            }
            match rest {
                Rest::InOrder(pending) | Rest::Behind(pending) => self.put_back(position, pending),
                Rest::GivenUp(bytes) => self.replay.add(position, bytes),
            }
        }
    }

    /// Whether the entry at the head of a queue is not for a consumer now. It is taken out then.
    pub(in crate::dispatch) fn holds_back(
        &mut self,
        source: Source,
        position: Position,
        price: &Price,
        view: &View<'_>,
        turn: &mut Turn<'_>,
    ) -> bool {
        let is_individual = self.is_individual();
        let Some(retries) = self.retries.as_mut().filter(|_| is_individual) else {
            return false;
        };
        let is_known = retries.moves.takes_out(position)
            || retries.moves.is_under_way(position)
            || retries.resting.contains(price.slot, position);
        if is_known {
            self.take_head(source);
            return true;
        }
        let times = self.parts.times_given_back(position);
        let times = times.unwrap_or_else(|| self.replay.count(position));
        if retries.policy.gives_up(times) {
            if let Some(entry) = self.take_head(source) {
                self.move_away(entry, price.ack_set.clone(), view, turn);
            }
            return true;
        }
        let mut keys = self.keys.iter();
        let keeps_order = keys.any(|keys| !keys.sharing.out_of_order);
        let before = retries.resting.before(price.slot, position);
        // The chunks of a message come in their order, whatever else may overtake.
        let chunk = price.chunk.as_ref();
        let chunks = chunk.and_then(|chunk| self.parts.chunks_of(chunk, position));
        let mut chunks = chunks.into_iter().flat_map(|all| all.range(..position));
        let before = before.filter(|_| keeps_order);
        let until = before.or_else(|| chunks.find_map(|one| retries.resting.until_unpacked(*one)));
        let is_in_order = before.is_some();
        let Some(until) = until else {
            return false;
        };
        let Some(entry) = self.take_head(source) else {
            return false;
        };
        let pending = Pending {
            batch_size: price.batch_size,
            left: price.permits,
            bytes: u32::try_from(entry.body.len()).unwrap_or(u32::MAX),
            slot: price.slot,
        };
        if let Some(retries) = &mut self.retries {
            let resting = &mut retries.resting;
            match is_in_order {
                true => resting.fall_in(position, until, pending),
                false => resting.add(position, until, Rest::Behind(pending)),
            }
        }
        true
    }
}
