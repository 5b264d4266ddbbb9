//! Transfers messages that reached their delivery limit to the dead-letter topic. The original is
//! acknowledged once the copy is on disk, so a crash can duplicate a message but not lose it.
//! Failed transfers are retried.

mod chunks;

use super::Retries;
use super::backoff::BackoffKind;
use crate::TopicEffect;
use crate::context::{Context, InFlight};
use crate::dispatch::{Dispatcher, TopicView};
use hulse_events::{DeadLetterError, DeadLetterRequest, DeadLetterResponse, StoredEntry};
use hulse_model::{AckSet, Instant, Position, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of transfers in flight per topic.
const IN_FLIGHT_MAX: usize = 64;
/// Retry delay when too many transfers are in flight.
const BUSY_RETRY_AFTER: Duration = Duration::from_millis(50);

/// How long closing the log waits for outstanding receipts. The dead-letter producer may be gone or
/// rate limited.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// The dead-letter transfers of one subscription.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    in_flight: BTreeMap<Position, Transfer>,
    /// Consecutive failures. All failures within one pause count as one.
    failures: u32,
    /// Failed transfers are not retried before this instant.
    pause_until: Instant,
    last_error: Option<String>,
    /// Number of entries transferred.
    completed: u64,
}

/// The transfer of one entry.
#[derive(Debug)]
struct Transfer {
    op_id: u64,
    bytes: u32,
    /// The entry has left the dispatch queues and must be requeued on failure. False from a rewind
    /// until the entry is read again.
    is_dequeued: bool,
    /// The uuid of a chunk's copy.
    uuid: Option<String>,
    /// Where and when the copy was stored. It waits for the other chunks of its message, which are
    /// acknowledged together.
    stored: Option<(TopicName, Instant)>,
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

    /// Delivery restarts after the mark-delete position, so entries in flight will be read again.
    pub fn rewind(&mut self) {
        self.in_flight
            .values_mut()
            .for_each(|transfer| transfer.is_dequeued = false);
    }

    /// Called when dispatch reaches an entry. Returns whether it is being transferred and must be
    /// skipped.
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
            .filter(|(_, transfer)| transfer.stored.is_some());
        stored.map(|(position, _)| *position)
    }

    fn is_stored(&self, position: Position) -> bool {
        let transfer = self.in_flight.get(&position);
        transfer.is_some_and(|transfer| transfer.stored.is_some())
    }

    /// Removes an acknowledged entry. A transfer still in flight stays until its response arrives.
    pub fn on_acked(&mut self, position: Position) {
        if self.is_stored(position) {
            self.in_flight.remove(&position);
        }
    }

    /// Removes stored transfers up to `mark_delete`.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        let is_kept = |position: &Position, transfer: &mut Transfer| {
            *position > mark_delete || transfer.stored.is_none()
        };
        self.in_flight.retain(is_kept);
    }

    /// Responses to transfers in flight will be ignored.
    pub fn clear(&mut self) {
        self.in_flight.clear();
    }

    /// Records a failure and returns when to retry.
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
    /// Defers an entry while too many are in flight. The delay grows with the queue, so that each
    /// entry is re-read about once.
    fn defer_while_busy(&mut self, position: Position, bytes: u32, now: Instant) {
        let before = self.backoff.unpacked().len() / IN_FLIGHT_MAX;
        let rounds = u32::try_from(before).unwrap_or(u32::MAX).saturating_add(1);
        let until = now.after(BUSY_RETRY_AFTER.saturating_mul(rounds));
        self.backoff
            .add(position, until, BackoffKind::DeadLetter(bytes));
    }
}

/// Prepares for closing the log. A transfer that completes afterwards is never acknowledged and
/// would be repeated, so unsent ones are cancelled and the receipts of the rest are awaited.
pub(crate) fn cancel_unsent_dead_letters(ctx: &mut Context<'_>) {
    if ctx.in_flight.dead_letters.is_empty() || ctx.in_flight.dead_letters_until.is_some() {
        return;
    }
    ctx.in_flight.dead_letters_until = Some(ctx.now.instant.after(CLOSE_TIMEOUT));
    ctx.effects.push(TopicEffect::CancelDeadLetters);
}

/// Reports transfers whose receipts did not arrive before the log closed.
pub(crate) fn report_unconfirmed_dead_letters(ctx: &mut Context<'_>) {
    let count = ctx.in_flight.dead_letters.len();
    if count > 0 {
        ctx.report(format!(
            "{}: closing with {count} messages in flight to a dead-letter topic that did not \
             respond within {} s; they may be duplicated there",
            ctx.config.name,
            CLOSE_TIMEOUT.as_secs()
        ));
    }
}

impl InFlight {
    /// How long the log stays open for outstanding dead-letter receipts.
    pub(crate) fn dead_letter_deadline(&self, now: Instant) -> Option<Instant> {
        let until = self.dead_letters_until.filter(|until| *until > now);
        until.filter(|_| !self.dead_letters.is_empty())
    }
}

impl Dispatcher {
    /// Starts the transfer of an entry that reached its delivery limit.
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
        if self.defer_chunk(position, bytes, now) {
            return;
        }
        let op_id = ctx.next_op_id();
        let new_uuid = || format!("{}-{}-{}-{op_id}", view.topic, self.name, ctx.now.wall.0);
        let chunk = self.dead_letter_chunk(position, new_uuid);
        let Some(retries) = &mut self.retries else {
            return;
        };
        if ctx.in_flight.dead_letters.len() >= IN_FLIGHT_MAX {
            return retries.defer_while_busy(position, bytes, now);
        }
        let transfer = Transfer {
            op_id,
            bytes,
            is_dequeued: true,
            uuid: chunk.as_ref().map(|chunk| chunk.uuid.clone()),
            stored: None,
        };
        let target = match target {
            Ok(target) => target,
            Err(reason) => return self.on_transfer_failed(position, &transfer, reason, view, ctx),
        };
        retries.transfers.in_flight.insert(position, transfer);
        ctx.in_flight.dead_letters.insert(op_id, self.name.clone());
        ctx.effects.push(TopicEffect::DeadLetterRequest(Box::new(
            DeadLetterRequest {
                op_id,
                target,
                subscription: self.name.to_string(),
                initial_subscription: retries.policy.initial_subscription.clone(),
                role: retries.policy.role.clone(),
                entry,
                remaining,
                chunk,
            },
        )));
    }

    pub(crate) fn dead_letter_topic(&self, topic: &TopicName) -> Result<TopicName, String> {
        match &self.retries {
            Some(retries) => retries.policy.target(topic, &self.name),
            None => Err("no dead-letter policy is set".to_owned()),
        }
    }

    pub(crate) fn on_dead_letter_response(
        &mut self,
        response: DeadLetterResponse,
        is_being_reset: bool,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let Some(transfers) = self.retries.as_mut().map(|retries| &mut retries.transfers) else {
            return;
        };
        let is_answered = |_: &Position, it: &mut Transfer| it.op_id == response.op_id;
        let answered = transfers.in_flight.extract_if(.., is_answered).next();
        let Some((position, mut transfer)) = answered.filter(|_| !is_being_reset) else {
            return;
        };
        let now = ctx.now.instant;
        let previous = self.chunked_messages.previous(position);
        let previous = previous.and_then(|it| transfers.in_flight.get(&it)?.stored.as_ref());
        match response.result {
            Ok(topic) if previous.is_some_and(|(other, _)| *other != topic) => {
                let reason = "the topic or its partitions changed between two chunks".to_owned();
                self.on_transfer_failed(position, &transfer, reason, view, ctx);
            }
            Ok(topic) => {
                transfers.completed += 1;
                transfer.stored = Some((topic, now));
                transfers.in_flight.insert(position, transfer);
                match self.chunked_messages.next(position) {
                    Some(next) => self.release_chunk(next),
                    None => (transfers.failures, transfers.last_error) = (0, None),
                }
            }
            Err(DeadLetterError::Rejected(reason)) => {
                self.on_transfer_failed(position, &transfer, reason, view, ctx);
            }
            Err(DeadLetterError::Busy) => {
                let is_wanted = transfer.is_dequeued && !self.cursor.is_acked(position);
                if let Some(retries) = self.retries.as_mut().filter(|_| is_wanted) {
                    retries.defer_while_busy(position, transfer.bytes, now);
                }
                self.on_chunk_not_sent(position, now);
            }
        }
    }

    /// Acknowledges stored entries once all other chunks of their message are stored or
    /// acknowledged.
    pub(crate) fn ack_completed_transfers(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        while let Some(completed) = self.next_completed_transfer() {
            self.ack_by_broker(completed, view, ctx);
        }
    }

    fn next_completed_transfer(&self) -> Option<Position> {
        let transfers = &self.retries.as_ref()?.transfers;

        transfers.stored().find(|position| {
            // Chunks complete roughly in order, so checking from the end fails fastest.
            let all = self.chunked_messages.unacked_chunks(*position);
            all.is_none_or(|all| all.iter().rev().all(|chunk| transfers.is_stored(*chunk)))
        })
    }

    /// Reports a failed transfer and schedules a retry.
    fn on_transfer_failed(
        &mut self,
        position: Position,
        transfer: &Transfer,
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
                "{}: subscription '{}': {position} reached the delivery limit but cannot be \
                 moved to the dead-letter topic: {reason}; it and later messages stay in the \
                 backlog and will be retried",
                view.topic, self.name
            ));
        }
        let until = retries.transfers.on_failure(reason, ctx.now.instant);
        if is_wanted {
            let kind = BackoffKind::DeadLetter(transfer.bytes);
            retries.backoff.add(position, until, kind);
        }
        self.requeue_chunks(position, .., until);
    }

    /// When an entry's backoff ends, and the last transfer error if it should have been
    /// dead-lettered.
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

    pub(crate) fn is_being_dead_lettered(&self, position: Position) -> bool {
        let mut retries = self.retries.iter();
        retries.any(|retries| retries.transfers.is_in_flight(position))
    }

    /// Whether an entry waits for its transfer to start.
    pub(crate) fn is_queued_for_dead_letter(&self, position: Position) -> bool {
        let mut retries = self.retries.iter();
        retries.any(|it| it.backoff.has_dead_letter(position))
    }

    /// Number of entries transferred to the dead-letter topic.
    pub(crate) fn dead_letters(&self) -> u64 {
        self.retries
            .as_ref()
            .map_or(0, |retries| retries.transfers.completed())
    }
}
