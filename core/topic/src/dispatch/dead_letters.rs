//! The copies that a subscription has on their way to another topic. The original is acknowledged
//! once its copy is on disk, so a crash can duplicate a message but not lose it.

use super::policy::RetryPolicy;
use crate::TopicEffect;
use crate::context::{Context, InFlight};
use hulse_cursor::Cursor;
use hulse_events::DeadLetterChunk;
use hulse_model::{Backoff, Instant, Position};
use std::collections::BTreeMap;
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
    /// The warning that the policy has no effect has been reported.
    is_warned: bool,
    /// The read in flight, and its entries.
    read: Option<(u64, Vec<Position>)>,
    /// The message of each request in flight, and whether the request is its last.
    sent: BTreeMap<u64, (Position, bool)>,
    /// The chunked message that is being copied. Nothing else is sent meanwhile.
    copy: Option<ChunkedCopy>,
    /// The next turn begins after this message, so that one that is refused holds up no other.
    last_taken: Option<Position>,
    /// Consecutive failures. All failures within one pause count as one.
    failures: u32,
    retry_at: Option<Instant>,
    last_error: Option<String>,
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

    /// Returns whether it differs from the previous one.
    pub fn set_policy(&mut self, policy: RetryPolicy) -> bool {
        let is_changed = std::mem::replace(&mut self.policy, policy) != self.policy;
        self.is_warned &= !is_changed;
        self.retry_at = None;
        is_changed
    }

    /// Returns true once per policy.
    pub fn should_warn(&mut self) -> bool {
        !std::mem::replace(&mut self.is_warned, true)
    }

    /// How many requests are in flight, unless nothing more may be read now.
    pub fn in_flight(&self) -> Option<usize> {
        (self.read.is_none() && self.retry_at.is_none()).then_some(self.sent.len())
    }

    pub fn last_taken(&self) -> Position {
        self.last_taken.unwrap_or(Position::EARLIEST)
    }

    pub fn begin_read(&mut self, op_id: u64, positions: Vec<Position>) {
        self.last_taken = self
            .copy
            .as_ref()
            .map(|copy| copy.message)
            .or(positions.last().copied());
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
            self.sent.retain(|_, (message, _)| *message != copy.message);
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
    ) -> Option<DeadLetterChunk> {
        let message = self.copy.as_ref().map_or(position, |copy| copy.message);
        self.sent.insert(op_id, (message, is_last));
        let copy = self.copy.as_mut()?;
        let is_first = copy.sent_to == Position::EARLIEST;
        copy.sent_to = position;
        Some(DeadLetterChunk {
            uuid: copy.uuid.clone(),
            is_first,
            is_last,
        })
    }

    /// The message that a response is for, and whether it is the last for it.
    pub fn on_response(&mut self, op_id: u64) -> Option<(Position, bool)> {
        self.sent.remove(&op_id)
    }

    /// Call when a whole message has been copied.
    pub fn on_success(&mut self) {
        self.end_copy();
        if self.retry_at.is_none() {
            (self.failures, self.last_error) = (0, None);
        }
    }

    /// Pauses after a failure, or briefly without a `reason`. Returns whether to report it.
    pub fn on_failure(&mut self, reason: Option<String>, now: Instant) -> bool {
        self.end_copy();
        let Some(reason) = reason else {
            self.retry_at.get_or_insert(now.after(BUSY_RETRY_AFTER));
            return false;
        };
        if self.retry_at.is_none() {
            self.retry_at = Some(now.after(BACKOFF.fail(&mut self.failures)));
        }
        self.last_error.replace(reason).is_none()
    }

    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    pub fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.retry_at.take_if(|at| *at <= now);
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
