//! Messages that are given up: the courier carries them to the dead-letter topic. They are acknowledged when they are on
//! disk there, so a crash in between leaves one twice and none lost. Whatever cannot be moved stays, and is tried again.

use super::Retries;
use super::backoff::BackoffKind;
use crate::Topic;
use crate::TopicEffect;
use crate::context::{Context, SharedState};
use crate::dispatch::chunks::messages::ChunkedMessages;
use crate::subscription::{Subscription, TopicView};
use hulse_events::{DeadLetterError, DeadLetterRequest, DeadLetterResponse, StoredEntry};
use hulse_model::{AckSet, Instant, Position, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// Entries of a topic that may be on their way at a time.
const IN_FLIGHT_MAX: usize = 64;
/// How soon one looks again that found too many before it.
const BUSY_RETRY_AFTER: Duration = Duration::from_millis(50);

/// How long a chunk waits at most without asking for the one before it.
const CHUNK_WAIT: Duration = Duration::from_secs(10);

/// How long a log that is to be closed waits for receipts of what was sent. Who sent it may be gone, or held back by a rate.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// What is on its way to the dead-letter topic.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    in_flight: BTreeMap<Position, Transfer>,
    /// One after the other; all that fail before the next one may be tried are one.
    failures: u32,
    /// Nothing is tried before.
    pause_until: Instant,
    /// Why the last one came to nothing.
    last_error: Option<String>,
    /// Entries that arrived.
    completed: u64,
}

/// One entry on its way.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    op_id: u64,
    bytes: u32,
    /// It was taken out of the queues, and comes again only if it is put back. Not so since delivery began anew: until its
    /// turn has come again.
    is_dequeued: bool,
    /// It is there, and waits for the other chunks of its message: they are acknowledged together.
    is_stored: bool,
}

impl Transfers {
    pub fn len(&self) -> usize {
        self.in_flight.len()
    }

    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        self.in_flight.keys().copied()
    }

    pub fn is_in_flight(&self, position: Position) -> bool {
        self.in_flight.contains_key(&position)
    }

    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    pub fn completed(&self) -> u64 {
        self.completed
    }

    /// Delivery starts again after the mark: what is on its way will be met again.
    pub fn rewind(&mut self) {
        self.in_flight
            .values_mut()
            .for_each(|transfer| transfer.is_dequeued = false);
    }

    /// Its turn has come; whether that is for nobody, as it is on its way.
    pub fn mark_dequeued(&mut self, position: Position) -> bool {
        let transfer = self.in_flight.get_mut(&position);
        transfer.is_some_and(|transfer| {
            transfer.is_dequeued = true;
            true
        })
    }

    fn stored(&self) -> impl Iterator<Item = Position> + '_ {
        let stored = self
            .in_flight
            .iter()
            .filter(|(_, transfer)| transfer.is_stored);
        stored.map(|(position, _)| *position)
    }

    fn is_stored(&self, position: Position) -> bool {
        let transfer = self.in_flight.get(&position);
        transfer.is_some_and(|transfer| transfer.is_stored)
    }

    /// The first chunk of its message that has to go before this one: a client that finds them in another order drops them.
    fn chunk_before(&self, position: Position, messages: &ChunkedMessages) -> Option<Position> {
        let is_sequential = messages.is_sequential(position);
        let is_sent = |chunk: Position| match is_sequential {
            true => self.is_stored(chunk),
            false => self.is_in_flight(chunk),
        };
        let mut before = messages.unacked_chunks(position)?.range(..position);
        before.find(|chunk| !is_sent(**chunk)).copied()
    }

    /// It was acknowledged. What is still on its way is answered.
    pub fn on_acked(&mut self, position: Position) {
        if self.is_stored(position) {
            self.in_flight.remove(&position);
        }
    }

    /// Everything up to here was acknowledged.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        let is_kept = |position: &Position, transfer: &mut Transfer| {
            *position > mark_delete || !transfer.is_stored
        };
        self.in_flight.retain(is_kept);
    }

    /// Answers to what is on its way mean nothing any more.
    pub fn clear(&mut self) {
        self.in_flight.clear();
    }

    /// One could not be moved. Until when to leave it alone.
    fn on_failure(&mut self, reason: String, now: Instant) -> Instant {
        self.last_error = Some(reason);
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
    fn defer_while_busy(&mut self, position: Position, bytes: u32, now: Instant) {
        let before = self.backoff.unpacked().len() / IN_FLIGHT_MAX;
        let rounds = u32::try_from(before).unwrap_or(u32::MAX).saturating_add(1);
        let until = now.after(BUSY_RETRY_AFTER.saturating_mul(rounds));
        self.backoff
            .add(position, until, BackoffKind::DeadLetter(bytes));
    }
}

impl Topic {
    /// The courier answered.
    pub(crate) fn on_dead_letter_response(
        &mut self,
        response: DeadLetterResponse,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = ctx.shared.dead_letters.remove(&response.op_id) else {
            return;
        };
        self.with_subscription(&name, ctx, |subscription, view, ctx| {
            subscription.on_dead_letter_response(response, view, ctx);
        });
    }

    /// The log is about to be closed. What arrives after that is never acknowledged and would be moved twice: so whatever was
    /// not sent yet stays here, and the receipts of the rest are waited for.
    pub(crate) fn cancel_unsent_dead_letters(&self, ctx: &mut Context<'_>) {
        if ctx.shared.dead_letters.is_empty() || ctx.shared.dead_letters_until.is_some() {
            return;
        }
        ctx.shared.dead_letters_until = Some(ctx.now.instant.after(CLOSE_TIMEOUT));
        ctx.effects.push(TopicEffect::CancelDeadLetters);
    }

    /// Messages whose receipts did not come in time; the log is closed without them.
    pub(crate) fn report_unconfirmed_dead_letters(&self, ctx: &mut Context<'_>) {
        let count = ctx.shared.dead_letters.len();
        if count > 0 {
            ctx.report(format!(
                "{}: it is closed while {count} messages are on their way to a dead-letter topic, which did not answer \
                 in {} s; they may come there twice",
                self.name,
                CLOSE_TIMEOUT.as_secs()
            ));
        }
    }
}

impl SharedState {
    /// Until when the log stays open for messages that were sent to dead-letter topics.
    pub(crate) fn dead_letter_deadline(&self, now: Instant) -> Option<Instant> {
        let until = self.dead_letters_until.filter(|until| *until > now);
        until.filter(|_| !self.dead_letters.is_empty())
    }
}

impl Subscription {
    /// An entry is given up.
    pub(super) fn send_to_dead_letter_topic(
        &mut self,
        entry: StoredEntry,
        remaining: Option<AckSet>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let now = ctx.now.instant;
        let position = entry.position;
        let bytes = u32::try_from(entry.body.len()).unwrap_or(u32::MAX);
        let target = self.dead_letter_topic(view.topic);
        let Some(retries) = &mut self.retries else {
            return;
        };
        if let Some(before) = retries
            .transfers
            .chunk_before(position, &self.chunked_messages)
        {
            let until = retries.backoff.until(before);
            // It goes on when that one has arrived; this is for one that is acknowledged on its way.
            let until = until.unwrap_or_else(|| now.after(CHUNK_WAIT));
            return retries
                .backoff
                .add(position, until, BackoffKind::DeadLetter(bytes));
        }
        if ctx.shared.dead_letters.len() >= IN_FLIGHT_MAX {
            return retries.defer_while_busy(position, bytes, now);
        }
        let transfer = Transfer {
            op_id: ctx.next_op_id(),
            bytes,
            is_dequeued: true,
            is_stored: false,
        };
        let op_id = transfer.op_id;
        let target = match target {
            Ok(target) => target,
            Err(reason) => return self.on_transfer_failed(position, transfer, reason, view, ctx),
        };
        retries.transfers.in_flight.insert(position, transfer);
        ctx.shared.dead_letters.insert(op_id, self.name.clone());
        ctx.effects.push(TopicEffect::DeadLetterRequest(Box::new(
            DeadLetterRequest {
                op_id,
                target,
                subscription: self.name.to_string(),
                initial_subscription: retries.policy.initial_subscription.clone(),
                entry,
                remaining,
            },
        )));
    }

    pub(crate) fn dead_letter_topic(&self, topic: &TopicName) -> Result<TopicName, String> {
        match &self.retries {
            Some(retries) => retries.policy.target(topic, &self.name),
            None => Err("it has none".to_owned()),
        }
    }

    fn on_dead_letter_response(
        &mut self,
        response: DeadLetterResponse,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let is_being_reset = self.is_being_reset();
        let Some(transfers) = self.retries.as_mut().map(|retries| &mut retries.transfers) else {
            return;
        };
        let mut all = transfers.in_flight.iter();
        let transfer = all.find(|(_, transfer)| transfer.op_id == response.op_id);
        let Some((position, transfer)) = transfer.map(|(at, transfer)| (*at, *transfer)) else {
            return;
        };
        transfers.in_flight.remove(&position);
        if is_being_reset {
            return;
        }
        match response.result {
            Ok(()) => {
                transfers.completed += 1;
                transfers.failures = 0;
                transfers.last_error = None;
                let stored = Transfer {
                    is_stored: true,
                    ..transfer
                };
                transfers.in_flight.insert(position, stored);
                self.send_chunk_after(position);
            }
            Err(DeadLetterError::Rejected(reason)) => {
                self.on_transfer_failed(position, transfer, reason, view, ctx);
                self.restart_chunked_transfer(position);
            }
            Err(DeadLetterError::Busy) => {
                let is_wanted = transfer.is_dequeued && !self.cursor.is_acked(position);
                if let Some(retries) = self.retries.as_mut().filter(|_| is_wanted) {
                    retries.defer_while_busy(position, transfer.bytes, ctx.now.instant);
                }
                self.restart_chunked_transfer(position);
            }
        }
    }

    /// A chunk came to nothing, and some after it are on their way or there: all go once more from the first one on, this time
    /// one after the other.
    fn restart_chunked_transfer(&mut self, position: Position) {
        let (Some(retries), Some(chunks)) = (
            &mut self.retries,
            self.chunked_messages.unacked_chunks(position),
        ) else {
            return;
        };
        let mut after = chunks.range(position..).skip(1);
        if !after.any(|later| retries.transfers.is_in_flight(*later)) {
            return;
        }
        let until = retries.backoff.until(position);
        for chunk in chunks {
            let other = retries.transfers.in_flight.remove(chunk);
            let Some(other) = other.filter(|other| other.is_dequeued) else {
                continue;
            };
            match until {
                Some(until) => {
                    let kind = BackoffKind::DeadLetter(other.bytes);
                    retries.backoff.add(*chunk, until, kind);
                }
                None => self.replay.add(*chunk, other.bytes),
            }
        }
        self.chunked_messages.set_sequential(position);
    }

    /// A chunk has arrived: the next one of its message waits no longer.
    fn send_chunk_after(&mut self, position: Position) {
        let chunks = self.chunked_messages.unacked_chunks(position);
        let mut after = chunks.into_iter().flat_map(|all| all.range(position..));
        let Some(next) = after.nth(1).copied() else {
            return;
        };
        let retries = self.retries.as_mut();
        if let Some(bytes) = retries.and_then(|retries| retries.backoff.take_dead_letter(next)) {
            self.replay.add(next, bytes);
        }
    }

    /// Chunks that were moved, or are on their way, while others of their message were not.
    pub(super) fn cancel_partial_transfers(&mut self) {
        let Some(retries) = &mut self.retries else {
            return;
        };
        let is_partial = |position: &Position| {
            let chunks = self.chunked_messages.unacked_chunks(*position);
            chunks.is_some_and(|all| {
                !all.iter()
                    .all(|entry| retries.transfers.is_in_flight(*entry))
            })
        };
        let partial: Vec<Position> = retries.transfers.positions().filter(is_partial).collect();
        for position in partial {
            let entry = retries.transfers.in_flight.remove(&position);
            if let Some(entry) = entry.filter(|entry| entry.is_dequeued) {
                self.replay.add(position, entry.bytes);
            }
        }
    }

    /// Acknowledges what has arrived and waits for no other chunk of its message any more: the last one arrived, or was
    /// acknowledged otherwise.
    pub(crate) fn ack_completed_transfers(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        while let Some(completed) = self.next_completed_transfer() {
            self.ack_by_broker(completed, view, ctx);
        }
    }

    fn next_completed_transfer(&self) -> Option<Position> {
        let transfers = &self.retries.as_ref()?.transfers;
        if self.is_being_reset() {
            return None;
        }
        transfers.stored().find(|position| {
            // They arrive nearly in order, so the last one says it soonest.
            let all = self.chunked_messages.unacked_chunks(*position);
            all.is_none_or(|all| all.iter().rev().all(|chunk| transfers.is_stored(*chunk)))
        })
    }

    /// It could not be moved, and is tried again later.
    fn on_transfer_failed(
        &mut self,
        position: Position,
        transfer: Transfer,
        reason: String,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let is_wanted = transfer.is_dequeued && !self.cursor.is_acked(position);
        let Some(retries) = &mut self.retries else {
            return;
        };
        if retries.transfers.last_error.is_none() {
            ctx.report(format!(
                "{}: subscription '{}': {position} was given up and cannot be moved to the dead-letter topic: {reason}; \
                 it stays, as do others after it, and is tried again",
                view.topic, self.name
            ));
        }
        let until = retries.transfers.on_failure(reason, ctx.now.instant);
        if is_wanted {
            let kind = BackoffKind::DeadLetter(transfer.bytes);
            retries.backoff.add(position, until, kind);
        }
    }

    /// When a message that waits here goes on, and why it was not moved, if it should have been.
    pub(crate) fn backoff_status(&self, position: Position) -> Option<(Instant, Option<&str>)> {
        let retries = self.retries.as_ref()?;
        let until = retries.backoff.until(position)?;
        let is_exhausted = retries
            .policy
            .is_exhausted(self.replay.redelivery_count(position));
        Some((
            until,
            retries.transfers.last_error().filter(|_| is_exhausted),
        ))
    }

    /// Whether it is on its way to the dead-letter topic.
    pub(crate) fn is_being_dead_lettered(&self, position: Position) -> bool {
        let mut retries = self.retries.iter();
        retries.any(|retries| retries.transfers.is_in_flight(position))
    }

    /// Entries that went to the dead-letter topic.
    pub(crate) fn dead_letters(&self) -> u64 {
        self.retries
            .as_ref()
            .map_or(0, |retries| retries.transfers.completed())
    }
}
