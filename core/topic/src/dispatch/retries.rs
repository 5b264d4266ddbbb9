//! Broker-side redelivery backoff and dead-lettering. A message that reaches its subscription's
//! delivery limit goes to the dead-letter topic instead of being redelivered.
//!
//! The policy is applied when an entry is dispatched, so it covers both replays and rewinds. With
//! key ordering, an entry in backoff also delays later entries of its hash. Entries that have
//! reached the limit block nothing.

mod backoff;
mod blocked;
pub(crate) mod dead_letters;
mod inactive_policy;
pub(crate) mod policy;

use super::consumer::PendingAck;
use super::coverage::PathStatus;
use super::permits::PermitCost;
use super::{Dispatcher, Source, TopicView};
use crate::TopicSettings;
use crate::context::{ClientKey, Context};
use backoff::{BackoffKind, BackoffQueue};
use dead_letters::Transfers;
use hulse_cursor::Cursor;
use hulse_model::{Instant, Position};
use policy::RetryPolicy;

/// The retry state of a subscription that has, or had, a retry policy.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    policy: RetryPolicy,
    backoff: BackoffQueue,
    transfers: Transfers,
    /// The warning that the policy has no effect has been reported.
    inactive_reported: bool,
}

impl Retries {
    /// Returns `None` if the subscription properties define no policy, which is the usual case.
    pub fn from_cursor(cursor: &Cursor) -> Option<Box<Retries>> {
        let policy = RetryPolicy::from_cursor(cursor);
        (!policy.is_empty()).then(|| {
            Box::new(Retries {
                policy,
                ..Retries::default()
            })
        })
    }

    /// Whether an entry is in backoff or being dead-lettered. May scan all entries.
    pub fn contains(&self, position: Position) -> bool {
        self.backoff.until(position).is_some() || self.transfers.is_in_flight(position)
    }

    /// The entries in backoff or being dead-lettered. Packed entries are listed only if some may be
    /// acknowledged; otherwise the second value is their message count.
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

    /// The retry paths in use, for test coverage.
    pub(in crate::dispatch) fn active_paths(&self) -> [PathStatus; 3] {
        let packed = self.backoff.blocked.len() > 0;
        [
            ("in backoff", self.backoff.unpacked().len() > 0),
            ("packed after an entry in backoff", packed),
            ("dead letters in flight", self.transfers.len() > 0),
        ]
    }

    /// Records an ack of an entry that no consumer held.
    pub fn on_untracked_ack(&mut self) {
        self.backoff.blocked.on_untracked_ack();
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.backoff.next_deadline()
    }

    /// Whether the entry is being sent to the dead-letter topic, or is stored there and waiting for
    /// its other chunks.
    pub fn is_transferring(&self, position: Position) -> bool {
        self.transfers.is_in_flight(position)
    }

    /// Removes an acknowledged entry. Returns the entries that this unblocks.
    #[must_use]
    pub fn on_acked(&mut self, position: Position) -> Vec<(Position, PendingAck)> {
        self.transfers.on_acked(position);
        self.backoff.on_acked(position)
    }

    /// Removes entries up to `mark_delete`. Returns the entries that this unblocks.
    #[must_use]
    pub fn on_mark_delete(&mut self, mark_delete: Position) -> Vec<(Position, PendingAck)> {
        self.transfers.on_mark_delete(mark_delete);
        self.backoff.on_mark_delete(mark_delete)
    }

    /// Delivery restarts after the mark-delete position. Transfers in flight continue.
    pub fn rewind(&mut self) {
        self.transfers.rewind();
        self.backoff.clear();
    }

    /// Clears all state after a seek, so that transfers in flight do not acknowledge their entries.
    pub fn reset(&mut self) {
        self.backoff.clear();
        self.transfers.clear();
    }
}

impl Dispatcher {
    /// Handles a broken consumer connection. A poison message may crash each consumer in turn, so
    /// the policy can count this as a redelivery request for all pending acks.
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

    /// Whether a policy depends on redelivery counts, which would be lost if the topic were
    /// unloaded before the next consumer connects.
    pub(crate) fn has_redelivery_counts(&self) -> bool {
        let has_policy = |retries: &Retries| !retries.policy.is_empty();
        self.retries.as_deref().is_some_and(has_policy) && self.replay.counts() > 0
    }

    /// Applies changed subscription properties. All backoffs end, and partly transferred chunked
    /// messages restart, because their remaining chunks may now stay or go to another topic.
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

    /// Number of entries in backoff or being dead-lettered.
    pub(crate) fn retried_entries(&self) -> usize {
        let retries = self.retries.as_ref();
        retries.map_or(0, |retries| retries.backoff.len() + retries.transfers.len())
    }

    /// Whether reading is paused because too many entries are in backoff, being dead-lettered or
    /// parked as chunks.
    pub(crate) fn has_too_many_deferred(&self, settings: &TopicSettings) -> bool {
        let retries = self.retries.as_ref();
        let retried = retries.map_or(0, |retries| {
            retries.backoff.weight() + retries.transfers.len()
        });
        self.chunks.parked_count() + retried >= settings.deferred_max.max(1)
    }

    /// Schedules a redelivery that has already been counted. All chunks of a message use their
    /// highest count, so that they are redelivered together.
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

    /// Requeues the entries whose backoff has elapsed.
    pub(crate) fn release_due_backoffs(&mut self, now: Instant) {
        let Some(retries) = &mut self.retries else {
            return;
        };
        for (position, kind) in retries.backoff.take_due(now) {
            // Acks of packed entries are only detected here.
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

    /// Removes the head entry and returns true if backoff or dead-lettering prevents its delivery.
    pub(in crate::dispatch) fn apply_retry_policy(
        &mut self,
        source: Source,
        position: Position,
        cost: &PermitCost,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> bool {
        let is_individual = self.is_individual_ack_mode();
        let is_held = self.retries.is_some() && self.is_held(position);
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
        // A consumer that got the first chunk before the policy was set needs the others.
        let is_being_delivered = || {
            let chunks = self.chunked_messages.unacked_chunks(position);
            chunks.and_then(|all| all.first()).is_some_and(|first| {
                let mut consumers = self.consumers.iter();
                consumers.any(|it| it.pending_acks.contains_key(first))
            })
        };
        if retries.policy.is_exhausted(count) && !is_held && !is_being_delivered() {
            if let Some(entry) = self.take_head(source) {
                self.send_to_dead_letter_topic(entry, cost.ack_set.clone(), view, ctx);
            }
            return true;
        }
        let mut keys = self.key_shared.iter();
        let keeps_order = keys.any(|keys| !keys.sharing.out_of_order);
        let before = retries.backoff.blocking_deadline(cost.hash, position);
        // Chunks of a message stay in order even with out-of-order delivery.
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
