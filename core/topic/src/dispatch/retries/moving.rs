//! Messages that are given up: the courier carries them to the dead-letter topic. They are acknowledged when they are on
//! disk there, so a crash in between leaves one twice and none lost. Whatever cannot be moved stays, and is tried again.

use super::Retries;
use super::resting::Rest;
use crate::Topic;
use crate::TopicEffect;
use crate::dispatch::chunks::parts::Parts;
use crate::subscription::{Subscription, View};
use crate::turn::{Errands, Turn};
use hulse_events::{Forward, Forwarded, NotForwarded, StoredEntry};
use hulse_model::{AckSet, Moment, Position, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// Entries of a topic that may be on their way at a time.
const FORWARDS_MAX: usize = 64;
/// How soon one looks again that found too many before it.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// How long a chunk waits at most without asking for the one before it.
const CHUNK_WAIT: Duration = Duration::from_secs(10);

/// How long a log that is to be closed waits for receipts of what was sent. Who sent it may be gone, or held back by a rate.
const LAST_RECEIPTS_WAIT: Duration = Duration::from_secs(5);

const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// What is on its way to the dead-letter topic.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    under_way: BTreeMap<Position, Move>,
    /// One after the other; all that fail before the next one may be tried are one.
    failures: u32,
    /// Nothing is tried before.
    pause_until: Moment,
    /// Why the last one came to nothing.
    refused: Option<String>,
    /// Entries that arrived.
    done: u64,
}

/// One entry on its way.
#[derive(Clone, Copy, Debug)]
struct Move {
    ticket: u64,
    bytes: u32,
    /// It was taken out of the queues, and comes again only if it is put back. Not so since delivery began anew: until its
    /// turn has come again.
    is_out: bool,
    /// It is there, and waits for the other chunks of its message: they are acknowledged together.
    has_arrived: bool,
}

impl Moves {
    pub fn len(&self) -> usize {
        self.under_way.len()
    }

    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        self.under_way.keys().copied()
    }

    pub fn is_under_way(&self, position: Position) -> bool {
        self.under_way.contains_key(&position)
    }

    pub fn refused(&self) -> Option<&str> {
        self.refused.as_deref()
    }

    pub fn done(&self) -> u64 {
        self.done
    }

    /// Delivery starts again after the mark: what is on its way will be met again.
    pub fn rewind(&mut self) {
        self.under_way
            .values_mut()
            .for_each(|one| one.is_out = false);
    }

    /// Its turn has come; whether that is for nobody, as it is on its way.
    pub fn takes_out(&mut self, position: Position) -> bool {
        let found = self.under_way.get_mut(&position);
        found.is_some_and(|found| {
            found.is_out = true;
            true
        })
    }

    fn arrived(&self) -> impl Iterator<Item = Position> + '_ {
        let arrived = self.under_way.iter().filter(|(_, one)| one.has_arrived);
        arrived.map(|(position, _)| *position)
    }

    fn has_arrived(&self, position: Position) -> bool {
        let found = self.under_way.get(&position);
        found.is_some_and(|found| found.has_arrived)
    }

    /// The first chunk of its message that has to go before this one: a client that finds them in another order drops them.
    fn chunk_before(&self, position: Position, parts: &Parts) -> Option<Position> {
        let is_singly = parts.moves_singly(position);
        let has_gone = |one: Position| match is_singly {
            true => self.has_arrived(one),
            false => self.is_under_way(one),
        };
        let mut before = parts.chunks_with(position)?.range(..position);
        before.find(|one| !has_gone(**one)).copied()
    }

    /// It was acknowledged. What is still on its way is answered.
    pub fn acked(&mut self, position: Position) {
        if self.has_arrived(position) {
            self.under_way.remove(&position);
        }
    }

    /// Everything up to here was acknowledged.
    pub fn acked_to(&mut self, mark: Position) {
        let is_kept = |position: &Position, one: &mut Move| *position > mark || !one.has_arrived;
        self.under_way.retain(is_kept);
    }

    /// Answers to what is on its way mean nothing any more.
    pub fn forget(&mut self) {
        self.under_way.clear();
    }

    /// One could not be moved. Until when to leave it alone.
    fn failed(&mut self, reason: String, now: Moment) -> Moment {
        self.refused = Some(reason);
        if now >= self.pause_until {
            let after = RETRY_AFTER_MIN.saturating_mul(1 << self.failures.min(10));
            self.failures = self.failures.saturating_add(1);
            self.pause_until = now.after(after.min(RETRY_AFTER_MAX));
        }
        self.pause_until
    }
}

impl Retries {
    /// Too many are on their way. Whoever waits already has its turn before, so that each is read about once more.
    fn wait_for_others(&mut self, position: Position, bytes: u32, now: Moment) {
        let before = self.resting.unpacked().len() / FORWARDS_MAX;
        let turns = u32::try_from(before).unwrap_or(u32::MAX).saturating_add(1);
        let until = now.after(LOOK_AGAIN_AFTER.saturating_mul(turns));
        self.resting.add(position, until, Rest::GivenUp(bytes));
    }
}

impl Topic {
    /// The courier answered.
    pub(crate) fn forwarded(&mut self, answer: Forwarded, turn: &mut Turn<'_>) {
        let Some(name) = turn.errands.forwards.remove(&answer.ticket) else {
            return;
        };
        self.with(&name, turn, |subscription, view, turn| {
            subscription.forwarded(answer, view, turn);
        });
    }

    /// The log is about to be closed. What arrives after that is never acknowledged and would be moved twice: so whatever was
    /// not sent yet stays here, and the receipts of the rest are waited for.
    pub(crate) fn call_back_forwards(&self, turn: &mut Turn<'_>) {
        if turn.errands.forwards.is_empty() || turn.errands.forwards_until.is_some() {
            return;
        }
        turn.errands.forwards_until = Some(turn.now.moment.after(LAST_RECEIPTS_WAIT));
        turn.effects.push(TopicEffect::Recall);
    }

    /// Messages whose receipts did not come in time; the log is closed without them.
    pub(crate) fn give_up_receipts(&self, turn: &mut Turn<'_>) {
        let count = turn.errands.forwards.len();
        if count > 0 {
            turn.report(format!(
                "{}: it is closed while {count} messages are on their way to a dead-letter topic, which did not answer \
                 in {} s; they may come there twice",
                self.name,
                LAST_RECEIPTS_WAIT.as_secs()
            ));
        }
    }
}

impl Errands {
    /// Until when the log stays open for messages that were sent to dead-letter topics.
    pub(crate) fn receipts_due(&self, now: Moment) -> Option<Moment> {
        let until = self.forwards_until.filter(|until| *until > now);
        until.filter(|_| !self.forwards.is_empty())
    }
}

impl Subscription {
    /// An entry is given up.
    pub(super) fn move_away(
        &mut self,
        entry: StoredEntry,
        remaining: Option<AckSet>,
        view: &View<'_>,
        turn: &mut Turn<'_>,
    ) {
        let now = turn.now.moment;
        let position = entry.position;
        let bytes = u32::try_from(entry.body.len()).unwrap_or(u32::MAX);
        let target = self.dead_letter_topic(view.topic);
        let Some(retries) = &mut self.retries else {
            return;
        };
        if let Some(before) = retries.moves.chunk_before(position, &self.parts) {
            let until = retries.resting.until(before);
            // It goes on when that one has arrived; this is for one that is acknowledged on its way.
            let until = until.unwrap_or_else(|| now.after(CHUNK_WAIT));
            return retries.resting.add(position, until, Rest::GivenUp(bytes));
        }
        if turn.errands.forwards.len() >= FORWARDS_MAX {
            return retries.wait_for_others(position, bytes, now);
        }
        let one = Move {
            ticket: turn.ticket(),
            bytes,
            is_out: true,
            has_arrived: false,
        };
        let ticket = one.ticket;
        let target = match target {
            Ok(target) => target,
            Err(reason) => return self.stays(position, one, reason, view, turn),
        };
        retries.moves.under_way.insert(position, one);
        turn.errands.forwards.insert(ticket, self.name.clone());
        turn.effects.push(TopicEffect::Forward(Box::new(Forward {
            ticket,
            target,
            subscription: self.name.to_string(),
            initial_subscription: retries.policy.initial_subscription.clone(),
            entry,
            remaining,
        })));
    }

    pub(crate) fn dead_letter_topic(&self, topic: &TopicName) -> Result<TopicName, String> {
        match &self.retries {
            Some(retries) => retries.policy.target(topic, &self.name),
            None => Err("it has none".to_owned()),
        }
    }

    fn forwarded(&mut self, answer: Forwarded, view: &View<'_>, turn: &mut Turn<'_>) {
        let is_being_reset = self.is_being_reset();
        let Some(moves) = self.retries.as_mut().map(|retries| &mut retries.moves) else {
            return;
        };
        let mut all = moves.under_way.iter();
        let found = all.find(|(_, one)| one.ticket == answer.ticket);
        let Some((position, one)) = found.map(|(at, one)| (*at, *one)) else {
            return;
        };
        moves.under_way.remove(&position);
        if is_being_reset {
            return;
        }
        match answer.result {
            Ok(()) => {
                moves.done += 1;
                moves.failures = 0;
                moves.refused = None;
                let arrived = Move {
                    has_arrived: true,
                    ..one
                };
                moves.under_way.insert(position, arrived);
                self.send_chunk_after(position);
            }
            Err(NotForwarded::Refused(reason)) => {
                self.stays(position, one, reason, view, turn);
                self.move_message_anew(position);
            }
            Err(NotForwarded::Busy) => {
                let is_wanted = one.is_out && !self.cursor.is_acked(position);
                if let Some(retries) = self.retries.as_mut().filter(|_| is_wanted) {
                    retries.wait_for_others(position, one.bytes, turn.now.moment);
                }
                self.move_message_anew(position);
            }
        }
    }

    /// A chunk came to nothing, and some after it are on their way or there: all go once more from the first one on, this time
    /// one after the other.
    fn move_message_anew(&mut self, position: Position) {
        let (Some(retries), Some(chunks)) = (&mut self.retries, self.parts.chunks_with(position))
        else {
            return;
        };
        let mut after = chunks.range(position..).skip(1);
        if !after.any(|one| retries.moves.is_under_way(*one)) {
            return;
        }
        let until = retries.resting.until(position);
        for chunk in chunks {
            let other = retries.moves.under_way.remove(chunk);
            let Some(other) = other.filter(|other| other.is_out) else {
                continue;
            };
            match until {
                Some(until) => {
                    let rest = Rest::GivenUp(other.bytes);
                    retries.resting.add(*chunk, until, rest);
                }
                None => self.replay.add(*chunk, other.bytes),
            }
        }
        self.parts.move_singly(position);
    }

    /// A chunk has arrived: the next one of its message waits no longer.
    fn send_chunk_after(&mut self, position: Position) {
        let chunks = self.parts.chunks_with(position);
        let mut after = chunks.into_iter().flat_map(|all| all.range(position..));
        let Some(next) = after.nth(1).copied() else {
            return;
        };
        let retries = self.retries.as_mut();
        if let Some(bytes) = retries.and_then(|retries| retries.resting.take_given_up(next)) {
            self.replay.add(next, bytes);
        }
    }

    /// Chunks that were moved, or are on their way, while others of their message were not.
    pub(super) fn take_back_half_moved(&mut self) {
        let Some(retries) = &mut self.retries else {
            return;
        };
        let is_half_moved = |position: &Position| {
            let chunks = self.parts.chunks_with(*position);
            chunks.is_some_and(|all| !all.iter().all(|one| retries.moves.is_under_way(*one)))
        };
        let half_moved: Vec<Position> = retries.moves.positions().filter(is_half_moved).collect();
        for position in half_moved {
            let one = retries.moves.under_way.remove(&position);
            if let Some(one) = one.filter(|one| one.is_out) {
                self.replay.add(position, one.bytes);
            }
        }
    }

    /// Acknowledges what has arrived and waits for no other chunk of its message any more: the last one arrived, or was
    /// acknowledged otherwise.
    pub(crate) fn finish_moves(&mut self, view: &View<'_>, turn: &mut Turn<'_>) {
        while let Some(done) = self.next_moved() {
            self.ack_by_us(done, view, turn);
        }
    }

    fn next_moved(&self) -> Option<Position> {
        let moves = &self.retries.as_ref()?.moves;
        if self.is_being_reset() {
            return None;
        }
        moves.arrived().find(|position| {
            // They arrive nearly in order, so the last one says it soonest.
            let all = self.parts.chunks_with(*position);
            all.is_none_or(|all| all.iter().rev().all(|one| moves.has_arrived(*one)))
        })
    }

    /// It could not be moved, and is tried again later.
    fn stays(
        &mut self,
        position: Position,
        one: Move,
        reason: String,
        view: &View<'_>,
        turn: &mut Turn<'_>,
    ) {
        let is_wanted = one.is_out && !self.cursor.is_acked(position);
        let Some(retries) = &mut self.retries else {
            return;
        };
        if retries.moves.refused.is_none() {
            turn.report(format!(
                "{}: subscription '{}': {position} was given up and cannot be moved to the dead-letter topic: {reason}; \
                 it stays, as do others after it, and is tried again",
                view.topic, self.name
            ));
        }
        let until = retries.moves.failed(reason, turn.now.moment);
        if is_wanted {
            let rest = Rest::GivenUp(one.bytes);
            retries.resting.add(position, until, rest);
        }
    }

    /// When a message that waits here goes on, and why it was not moved, if it should have been.
    pub(crate) fn rests_until(&self, position: Position) -> Option<(Moment, Option<&str>)> {
        let retries = self.retries.as_ref()?;
        let until = retries.resting.until(position)?;
        let is_given_up = retries.policy.gives_up(self.replay.count(position));
        Some((until, retries.moves.refused().filter(|_| is_given_up)))
    }

    /// Whether it is on its way to the dead-letter topic.
    pub(crate) fn is_being_moved(&self, position: Position) -> bool {
        let mut retries = self.retries.iter();
        retries.any(|retries| retries.moves.is_under_way(position))
    }

    /// Entries that went to the dead-letter topic.
    pub(crate) fn dead_letters(&self) -> u64 {
        self.retries
            .as_ref()
            .map_or(0, |retries| retries.moves.done())
    }
}
