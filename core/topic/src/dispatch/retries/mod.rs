//! Messages that are given back: how long each rests before it comes again, and how often. One that was delivered as often
//! as its subscription allows goes to the dead-letter topic instead.
//!
//! This is decided where an entry's turn comes, so whatever brings it there (a replay, a new beginning after the mark) ends
//! here. Where keys are kept in order, entries that come after a resting one of their slot rest as long; what is given up holds
//! up nobody.

mod backoff;
mod blocked;
mod dead_letters;
mod inactive_policy;
mod policy;

pub(crate) use policy::check_properties;

use super::Source;
use super::coverage::PathStatus;
use super::permits::PermitCost;
use crate::TopicSettings;
use crate::consumer::PendingAck;
use crate::context::{ClientKey, Context};
use crate::subscription::{Subscription, TopicView};
use backoff::{BackoffKind, BackoffQueue};
use dead_letters::Transfers;
use hulse_cursor::Cursor;
use hulse_model::{Instant, Position};
use policy::RetryPolicy;

/// Of a subscription that has a policy, or had one and is not done with it.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    policy: RetryPolicy,
    backoff: BackoffQueue,
    transfers: Transfers,
    /// It was said that the policy does nothing.
    inactive_reported: bool,
}

impl Retries {
    /// What the properties of a subscription ask for; mostly nothing.
    pub fn from_cursor(cursor: &Cursor) -> Option<Box<Retries>> {
        let policy = RetryPolicy::from_cursor(cursor);
        (!policy.is_empty()).then(|| {
            Box::new(Retries {
                policy,
                ..Retries::default()
            })
        })
    }

    /// Whether an entry waits here. May look at all.
    pub fn contains(&self, position: Position) -> bool {
        self.backoff.until(position).is_some() || self.transfers.is_in_flight(position)
    }

    /// Entries that nobody gets now: they rest, or are being moved. Those that are packed only if any of them may be
    /// acknowledged; else the second is what they have of messages.
    pub fn positions(&self) -> (Box<dyn Iterator<Item = Position> + '_>, u64) {
        let transferring = self.transfers.positions();
        match self.backoff.blocked.messages() {
            Some(messages) => (
                Box::new(self.backoff.unpacked().chain(transferring)),
                messages,
            ),
            None => (Box::new(self.backoff.positions().chain(transferring)), 0),
        }
    }

    /// Which ways those take that were given back.
    pub(in crate::dispatch) fn active_paths(&self) -> [PathStatus; 3] {
        let packed = self.backoff.blocked.len() > 0;
        [
            ("resting", self.backoff.unpacked().len() > 0),
            ("packed behind a resting one", packed),
            ("on their way to dead letters", self.transfers.len() > 0),
        ]
    }

    /// An entry was acknowledged that nobody held.
    pub fn on_untracked_ack(&mut self) {
        self.backoff.blocked.on_untracked_ack();
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.backoff.next_deadline()
    }

    /// Whether it is on its way to the dead-letter topic, or waits there for the other chunks of its message.
    pub fn is_transferring(&self, position: Position) -> bool {
        self.transfers.is_in_flight(position)
    }

    /// It was acknowledged. Answers entries that rested only because of it.
    #[must_use]
    pub fn on_acked(&mut self, position: Position) -> Vec<(Position, PendingAck)> {
        self.transfers.on_acked(position);
        self.backoff.on_acked(position)
    }

    /// Everything up to here was acknowledged. Answers entries that rested only because of that.
    #[must_use]
    pub fn on_mark_delete(&mut self, mark_delete: Position) -> Vec<(Position, PendingAck)> {
        self.transfers.on_mark_delete(mark_delete);
        self.backoff.on_mark_delete(mark_delete)
    }

    /// Delivery starts again after the mark. What is on its way goes on.
    pub fn rewind(&mut self) {
        self.transfers.rewind();
        self.backoff.clear();
    }

    /// What was acknowledged counts no more: nothing that is on its way may be acknowledged when it has arrived.
    pub fn reset(&mut self) {
        self.backoff.clear();
        self.transfers.clear();
    }
}

impl Subscription {
    /// The connection of a consumer broke. A message may have ended the process that got it, and each one that gets it next: where
    /// its policy says so, that counts as if everything had been given back.
    pub(crate) fn on_connection_lost(
        &mut self,
        client_key: ClientKey,
        settings: &TopicSettings,
        now: Instant,
    ) {
        let counts = self.retries.as_ref();
        if counts.is_some_and(|retries| retries.policy.counts_lost_connections)
            && self.is_individual_ack_mode()
        {
            self.redeliver(client_key, &[], None, settings, now);
        }
    }

    /// Whether it counts how often something was delivered, for a policy: who gets it next may come late, and the counts go with the
    /// topic's sleep.
    pub(crate) fn has_redelivery_counts(&self) -> bool {
        let has_policy = |retries: &Retries| !retries.policy.is_empty();
        self.retries.as_deref().is_some_and(has_policy) && self.replay.counts() > 0
    }

    /// Its properties are others now. Whatever rests goes on, and a message of which some chunks were moved begins anew: the
    /// others may stay, or go elsewhere.
    pub(crate) fn reload_retry_policy(&mut self) {
        let policy = RetryPolicy::from_cursor(&self.cursor);
        if self.retries.is_none() && policy.is_empty() {
            return;
        }
        let retries = self.retries.get_or_insert_default();
        retries.inactive_reported &= retries.policy == policy;
        retries.policy = policy;
        self.cancel_partial_transfers();
        self.release_due_backoffs(Instant(u64::MAX));
    }

    /// Entries that rest, or are on their way to the dead-letter topic.
    pub(crate) fn retried_entries(&self) -> usize {
        let retries = self.retries.as_ref();
        retries.map_or(0, |retries| retries.backoff.len() + retries.transfers.len())
    }

    /// Whether nothing new is read until some of what waits by itself goes on: what was given back, and chunks whose
    /// consumer cannot take them.
    pub(crate) fn has_too_many_deferred(&self, settings: &TopicSettings) -> bool {
        let retries = self.retries.as_ref();
        let retried = retries.map_or(0, |retries| {
            retries.backoff.weight() + retries.transfers.len()
        });
        self.chunks.parked_count() + retried >= settings.deferred_max.max(1)
    }

    /// A consumer gave an entry back, which was counted. The chunks of a message rest as long as the one that was given back
    /// most often: they come again together.
    pub(crate) fn retry(&mut self, position: Position, pending: PendingAck, now: Instant) {
        let count = self.chunked_messages.max_redelivery_count(position);
        let count = count.unwrap_or_else(|| self.replay.redelivery_count(position));
        if let Some(retries) = &mut self.retries {
            let delay = retries.policy.backoff_for(count);
            if !delay.is_zero() {
                return retries.backoff.add(
                    position,
                    now.after(delay),
                    BackoffKind::Redelivery(pending),
                );
            }
        }
        self.requeue(position, pending);
    }

    /// Those that have rested enough wait for consumers.
    pub(crate) fn release_due_backoffs(&mut self, now: Instant) {
        let Some(retries) = &mut self.retries else {
            return;
        };
        for (position, kind) in retries.backoff.take_due(now) {
            // That a packed one was acknowledged is seen now.
            if self.cursor.is_acked(position) {
                continue;
            }
            match kind {
                BackoffKind::Redelivery(pending) | BackoffKind::Blocked(pending) => {
                    self.requeue(position, pending)
                }
                BackoffKind::DeadLetter(bytes) => self.replay.add(position, bytes),
            }
        }
    }

    /// Whether the entry at the head of a queue is not for a consumer now. It is taken out then.
    pub(in crate::dispatch) fn apply_retry_policy(
        &mut self,
        source: Source,
        position: Position,
        cost: &PermitCost,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> bool {
        let is_individual = self.is_individual_ack_mode();
        let Some(retries) = self.retries.as_mut().filter(|_| is_individual) else {
            return false;
        };
        let is_known = retries.transfers.mark_dequeued(position)
            || retries.transfers.is_in_flight(position)
            || retries.backoff.contains(cost.hash, position);
        if is_known {
            self.take_head(source);
            return true;
        }
        let count = self.chunked_messages.effective_redelivery_count(position);
        let count = count.unwrap_or_else(|| self.replay.redelivery_count(position));
        if retries.policy.is_exhausted(count) {
            if let Some(entry) = self.take_head(source) {
                self.send_to_dead_letter_topic(entry, cost.ack_set.clone(), view, ctx);
            }
            return true;
        }
        let mut keys = self.key_shared.iter();
        let keeps_order = keys.any(|keys| !keys.sharing.out_of_order);
        let before = retries.backoff.blocking_deadline(cost.hash, position);
        // The chunks of a message come in their order, whatever else may overtake.
        let chunk = cost.chunk.as_ref();
        let chunks = chunk.and_then(|chunk| self.chunked_messages.chunks_of(chunk, position));
        let mut chunks = chunks.into_iter().flat_map(|all| all.range(..position));
        let before = before.filter(|_| keeps_order);
        let until = before.or_else(|| chunks.find_map(|one| retries.backoff.until_unpacked(*one)));
        let is_in_order = before.is_some();
        let Some(until) = until else {
            return false;
        };
        let Some(entry) = self.take_head(source) else {
            return false;
        };
        let pending = PendingAck {
            batch_size: cost.batch_size,
            remaining: cost.permits,
            bytes: u32::try_from(entry.body.len()).unwrap_or(u32::MAX),
            hash: cost.hash,
        };
        if let Some(retries) = &mut self.retries {
            let backoff = &mut retries.backoff;
            match is_in_order {
                true => backoff.add_blocked(position, until, pending),
                false => backoff.add(position, until, BackoffKind::Blocked(pending)),
            }
        }
        true
    }
}
