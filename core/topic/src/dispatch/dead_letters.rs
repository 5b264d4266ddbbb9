//! The copies that a subscription has on their way to another topic. The original is acknowledged
//! once its copy is on disk, so a crash can duplicate a message but not lose it.
//!
//! Copies go out in the order of the log. After a failure, the subscription waits for all responses and
//! starts again from its first message. One that is unfit for the target holds up only its keys.

use super::failures::Failures;
use super::outstanding::Wait;
use super::policy::RetryPolicy;
use crate::TopicEffect;
use crate::context::{Context, InFlight};
use hulse_cursor::Cursor;
use hulse_events::DeadLetterChunk;
use hulse_model::{AckSet, Backoff, Instant, Now, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

/// Retry delay when the producer has too much to do.
const BUSY_RETRY_AFTER: Duration = Duration::from_millis(50);
const BACKOFF: Backoff = Backoff::from_millis(1000, 60_000);

/// How long closing the log waits for outstanding receipts. The target may be gone or rate limited.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The policy of a subscription that has or had one, and its copies in flight.
#[derive(Debug, Default)]
pub(super) struct DeadLetters {
    policy: RetryPolicy,
    failures: Failures,
    /// The warnings about the properties that have been reported.
    warned: Vec<String>,
    /// The read in flight, and its entries.
    read: Option<(u64, Vec<Position>)>,
    /// The requests in flight.
    sent: BTreeMap<u64, Sent>,
    /// The chunked message that is being copied. Nothing else is sent meanwhile.
    copy: Option<ChunkedCopy>,
    /// A copy has failed. Nothing is sent until the read and the requests in flight have ended.
    is_restarting: bool,
    /// The target has failed one since the last restart.
    was_rejected: bool,
    /// Consecutive failures of copies. All within one pause count as one.
    failed_attempts: u32,
    /// Nothing is read before this, because of a failure, a redrive's rate, or the acks of a batch.
    paused_until: Option<Instant>,
    /// When the unfit messages are tried again.
    unfit_until: Option<Instant>,
    /// The hashes of their keys, and of the keys of the messages that wait for them.
    held_keys: BTreeSet<u32>,
    last_error: Option<String>,
}

/// A request in flight.
#[derive(Debug)]
pub(super) struct Sent {
    pub message: Position,
    /// Whether it is the last for its message.
    pub is_last: bool,
    /// The messages of its batch that a redrive leaves for a later one.
    pub later: Option<AckSet>,
}

#[derive(Debug)]
struct ChunkedCopy {
    message: Position,
    uuid: String,
    /// The chunks up to here have been sent.
    sent_to: Position,
}

impl DeadLetters {
    /// Returns `None` if the subscription properties define no policy, which is the usual case.
    pub fn of(cursor: &Cursor) -> Option<Box<DeadLetters>> {
        (!cursor.string_properties().is_empty()).then(|| {
            Box::new(DeadLetters {
                policy: RetryPolicy::from_cursor(cursor),
                ..DeadLetters::default()
            })
        })
    }

    pub fn policy(&self) -> &RetryPolicy {
        &self.policy
    }

    pub fn failures(&self) -> &Failures {
        &self.failures
    }

    pub fn failures_mut(&mut self) -> &mut Failures {
        &mut self.failures
    }

    /// When a message's backoff ends, if that is still to come.
    pub fn backoff_end(&mut self, position: Position, now: Now) -> Option<Instant> {
        self.failures.backoff_end(position, &self.policy, now)
    }

    /// Pauses the copies while acks of this batch may still be on their way. Returns whether it did.
    pub fn wait_for_acks(&mut self, batch: Position, now: Now) -> bool {
        let until = self.backoff_end(batch, now);
        self.paused_until = self.paused_until.max(until);
        until.is_some()
    }

    /// Returns whether it differs from the previous one. Failed copies are tried again at once.
    pub fn set_policy(&mut self, policy: RetryPolicy) -> bool {
        let is_changed = std::mem::replace(&mut self.policy, policy) != self.policy;
        if is_changed {
            self.warned.clear();
            self.failures.forget_backoff_ends();
        }
        self.paused_until = None;
        self.end_hold();
        is_changed
    }

    /// Returns those of the current warnings that have not been reported.
    pub fn new_warnings(&mut self, current: Vec<String>) -> Vec<String> {
        let new = current.iter().filter(|text| !self.warned.contains(text));
        let new = Vec::from_iter(new.cloned());
        if !new.is_empty() {
            self.warned = current;
        }
        new
    }

    /// How many requests are in flight, unless nothing more may be read now.
    pub fn in_flight(&mut self) -> Option<usize> {
        if self.read.is_some() {
            return None;
        }
        if self.paused_until.is_some() || self.is_restarting && !self.sent.is_empty() {
            return None;
        }
        (self.is_restarting, self.was_rejected) = (false, false);
        Some(self.sent.len())
    }

    /// Whether what has been read must wait for its turn again.
    pub fn is_restarting(&self) -> bool {
        self.is_restarting
    }

    pub fn has_unanswered(&self) -> bool {
        !self.sent.is_empty()
    }

    pub fn begin_read(&mut self, op_id: u64, positions: Vec<Position>) {
        self.read = Some((op_id, positions));
    }

    /// Returns the entries that were asked for, if this is the read in flight.
    pub fn finish_read(&mut self, op_id: u64) -> Option<Vec<Position>> {
        let (_, positions) = self.read.take_if(|(awaited, _)| *awaited == op_id)?;
        Some(positions)
    }

    /// The chunked message that is being copied, and its last chunk that was sent.
    pub fn copy(&self) -> Option<(Position, Position)> {
        self.copy.as_ref().map(|copy| (copy.message, copy.sent_to))
    }

    pub fn begin_copy(&mut self, message: Position, uuid: String) {
        self.copy = Some(ChunkedCopy {
            message,
            uuid,
            sent_to: Position::EARLIEST,
        });
    }

    /// Forgets the copy of a chunked message. Its next one starts from the first chunk.
    pub fn end_copy(&mut self) {
        if let Some(copy) = self.copy.take() {
            self.sent.retain(|_, sent| sent.message != copy.message);
            // Its result is of no use, but the next read must wait for it.
            if let Some((_, positions)) = &mut self.read {
                positions.clear();
            }
        }
    }

    /// Records a request for an entry, and returns its place in the copy if there is one.
    pub fn send(
        &mut self,
        op_id: u64,
        position: Position,
        is_last: bool,
        later: Option<AckSet>,
    ) -> Option<DeadLetterChunk> {
        let message = self.copy.as_ref().map_or(position, |copy| copy.message);
        let sent = Sent {
            message,
            is_last,
            later,
        };
        self.sent.insert(op_id, sent);
        let copy = self.copy.as_mut()?;
        let is_first = copy.sent_to == Position::EARLIEST;
        copy.sent_to = position;
        Some(DeadLetterChunk {
            uuid: copy.uuid.clone(),
            is_first,
            is_last,
        })
    }

    /// The request that a response is for.
    pub fn on_response(&mut self, op_id: u64) -> Option<Sent> {
        self.sent.remove(&op_id)
    }

    /// Pauses for as long as this many messages take at a rate.
    pub fn pace(&mut self, messages: u32, rate: NonZeroU32, now: Instant) {
        let from = self.paused_until.unwrap_or(now).max(now);
        let time = Duration::from_secs(messages.into()) / rate.get();
        self.paused_until = Some(from.after(time));
    }

    /// Call when a whole message has been copied.
    pub fn on_success(&mut self) {
        self.end_copy();
        if !self.is_restarting && self.unfit_until.is_none() {
            (self.failed_attempts, self.last_error) = (0, None);
        }
    }

    /// Pauses briefly, because the producer has not taken a request.
    pub fn on_busy(&mut self, now: Instant) {
        self.is_restarting = true;
        self.paused_until.get_or_insert(now.after(BUSY_RETRY_AFTER));
    }

    /// Pauses after a failure of the target. Returns whether to report it.
    pub fn on_rejected(&mut self, reason: String, now: Instant) -> bool {
        if !std::mem::replace(&mut self.was_rejected, true) {
            let until = now.after(BACKOFF.fail(&mut self.failed_attempts));
            self.paused_until = self.paused_until.max(Some(until));
        }
        self.is_restarting = true;
        self.last_error.replace(reason).is_none()
    }

    /// Holds up these keys until a message is tried again. Returns whether to report it.
    pub fn on_unfit(&mut self, reason: String, keys: Vec<u32>, now: Instant) -> bool {
        self.is_restarting = true;
        self.held_keys.extend(keys);
        if self.unfit_until.is_none() {
            self.unfit_until = Some(now.after(BACKOFF.fail(&mut self.failed_attempts)));
        }
        self.last_error.replace(reason).is_none()
    }

    /// Whether a message must wait for an unfit one. Its other keys then wait too.
    pub fn holds_back(&mut self, keys: impl FnOnce() -> Vec<u32>) -> bool {
        if self.held_keys.is_empty() {
            return false;
        }
        let keys = keys();
        let is_held = keys.iter().any(|key| self.held_keys.contains(key));
        if is_held {
            self.held_keys.extend(keys);
        }
        is_held
    }

    fn end_hold(&mut self) {
        if self.unfit_until.take().is_some() {
            self.held_keys.clear();
            // What is being read may have one of those keys.
            self.is_restarting = true;
        }
    }

    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// When a message that waits for this is tried again.
    pub fn next_attempt(&self, wait: Wait) -> Option<Instant> {
        match wait {
            Wait::NextCopy => self.unfit_until,
            _ => self.paused_until,
        }
    }

    pub fn deadline(&self) -> Option<Instant> {
        Instant::earliest(&[self.paused_until, self.unfit_until])
    }

    /// Returns whether the unfit messages are due.
    pub fn handle_timeout(&mut self, now: Instant) -> bool {
        self.paused_until.take_if(|at| *at <= now);
        let is_due = self.unfit_until.is_some_and(|at| at <= now);
        if is_due {
            self.end_hold();
        }
        is_due
    }
}

/// Prepares for closing the log. A copy that is stored afterwards is never acknowledged and would be
/// repeated, so unsent ones are cancelled and the receipts of the rest are awaited.
pub(crate) fn cancel_unsent_dead_letters(ctx: &mut Context<'_>) {
    if ctx.in_flight.dead_letters.is_empty() || ctx.in_flight.dead_letters_until.is_some() {
        return;
    }
    ctx.in_flight.dead_letters_until = Some(ctx.now.instant.after(CLOSE_TIMEOUT));
    ctx.effects.push(TopicEffect::CancelDeadLetters);
}

/// Reports copies whose receipts did not arrive before the log closed.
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
        if self.dead_letters.is_empty() {
            return None;
        }
        self.dead_letters_until.filter(|until| *until > now)
    }
}
