//! Checks that no deliverable message is waiting while a shard is idle.
//!
//! Each valid reason for waiting is evaluated from the model, without asking the broker. Where the
//! model knows too little, the wait is accepted; a lasting stall is caught once it knows enough.

use super::SubscriptionName;
use super::active_consumer::ClientKey;
use super::backlog::{Backlog, WaitingEntry};
use super::entries::Entry;
use crate::broker::FAILOVER_DELAY;
use crate::plan::Plan;
use hulse_events::SubscriptionType;
use hulse_model::{Now, Position};

/// The name of this check.
pub const CHECK: &str = "dispatch stall";

/// The time and configuration that checks take into account.
#[derive(Clone, Copy, Debug)]
pub struct CheckContext<'a> {
    /// The current time.
    pub now: Now,
    /// The wall clock has jumped, and it is unknown when the broker next reads it.
    pub clock_was_set: bool,
    /// The plan, for its limits.
    pub plan: &'a Plan,
}

impl CheckContext<'_> {
    fn may_be_expired(&self, entry: &Entry) -> bool {
        let ttl_ms = self.plan.message_ttl.as_millis() as u64;
        let is_old = entry.published_ms + ttl_ms <= self.now.wall.0;
        self.plan.has_ttl() && (is_old || self.clock_was_set)
    }
}

/// A connected consumer that might receive an entry.
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// The consumer.
    pub client_key: ClientKey,
    /// Available permits.
    pub permits: i64,
    /// Bytes dispatched but not yet written to the connection.
    pub unwritten_bytes: u64,
    /// Total size of its sticky hash ranges, if it declared any.
    pub hash_count: Option<i32>,
}

/// An entry that is deliverable but undelivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stalled {
    /// The subscription.
    pub subscription: SubscriptionName,
    /// Position of the entry.
    pub position: Position,
    /// Human-readable description.
    pub text: String,
}

/// Counts legitimately deferred entries. At a limit, the broker may stop reading ahead.
#[derive(Clone, Copy, Debug, Default)]
struct Deferred {
    delayed: usize,
    /// Entries waiting for their consumer or in redelivery backoff.
    blocked: usize,
    any_in_backoff: bool,
    /// Unknown entries, which may be for any consumer.
    unknown: usize,
}

impl Backlog {
    /// Finds an entry that a consumer could receive now. `in_doubt` is the number of publishes
    /// without a receipt.
    #[must_use]
    pub fn find_stalled(
        &self,
        candidates: &[Candidate],
        in_doubt: usize,
        check_ctx: &CheckContext<'_>,
    ) -> Option<Stalled> {
        let ready: Vec<Candidate> = candidates
            .iter()
            .filter(|candidate| self.can_receive(candidate, check_ctx))
            .copied()
            .collect();
        if ready.is_empty() || self.is_seeking || self.is_deleting || self.may_be_paused(check_ctx)
        {
            return None;
        }
        let all = ready.len() == candidates.len() && covers_hash_range(candidates);
        let mut deferred = Deferred {
            unknown: self.unknown + in_doubt,
            ..Deferred::default()
        };
        for (position, waiting) in &self.waiting {
            if deferred.reaches_limit(self.kind, check_ctx) {
                return None;
            }
            let candidate = self.find_recipient(waiting, &ready, all, check_ctx, &mut deferred);
            if let Some(Candidate {
                client_key,
                permits,
                ..
            }) = candidate
            {
                let subscription = self.name.clone();
                let text = format!(
                    "{subscription}: {position} is undelivered although consumer {} of {} has \
                     {permits} permits",
                    client_key.1, client_key.0
                );
                return Some(Stalled {
                    subscription,
                    position: *position,
                    text,
                });
            }
        }
        None
    }

    /// Whether the consumer certainly can receive: it has permits, reads from its connection and is
    /// well below its unacked limit.
    fn can_receive(&self, candidate: &Candidate, check_ctx: &CheckContext<'_>) -> bool {
        let plan = check_ctx.plan;
        let max = plan.unblock_threshold(plan.unacked_per_consumer_max);
        candidate.permits > 0
            && candidate.unwritten_bytes < check_ctx.plan.limits.unwritten_bytes_max / 2
            && (self.is_single_active()
                || self.unacked(|client_key| client_key == candidate.client_key) <= max)
    }

    /// Unacked messages of the matching consumers.
    fn unacked(&self, predicate: impl Fn(ClientKey) -> bool) -> u64 {
        let held = self.held.values().filter(|held| predicate(held.client_key));
        held.map(|held| held.messages()).sum()
    }

    /// Whether dispatch may legitimately be paused for the whole subscription.
    fn may_be_paused(&self, check_ctx: &CheckContext<'_>) -> bool {
        if self.throttled_until > check_ctx.now.instant {
            return true;
        }
        if self.is_single_active() {
            // Acks from the previous active consumer may still be in flight.
            return check_ctx.now.instant <= self.changed_at.after(FAILOVER_DELAY);
        }
        // Keys of older entries may have been reassigned, and chunks keep their keys from moving.
        let mut held = self.held.values();
        let is_draining = self.kind == SubscriptionType::KeyShared
            && held.any(|held| held.predates_change || held.entry.is_chunk);
        let unacked = self.unacked(|_| true);
        let max = check_ctx
            .plan
            .unblock_threshold(check_ctx.plan.unacked_per_subscription_max);
        is_draining || (unacked > 0 && unacked >= max)
    }

    /// Returns a consumer that could receive the entry. `all` means that every consumer is ready
    /// and every key has an owner.
    fn find_recipient(
        &self,
        waiting: &WaitingEntry,
        ready: &[Candidate],
        all: bool,
        check_ctx: &CheckContext<'_>,
        deferred: &mut Deferred,
    ) -> Option<Candidate> {
        let entry = &waiting.entry;
        // Later entries with this key wait for it, whatever else defers it.
        deferred.any_in_backoff |= self.features.retries && waiting.is_redelivery;
        if check_ctx.may_be_expired(entry) {
            // The broker may not have expired it yet.
            deferred.blocked += 1;
            return None;
        }
        if self.is_single_active() {
            let mut ready = ready.iter();
            return ready
                .find(|candidate| Some(candidate.client_key) == self.active)
                .copied();
        }
        // The broker's timer fires shortly after the delivery time.
        let is_due = |due_ms: u64| !check_ctx.clock_was_set && due_ms < check_ctx.now.wall.0;
        if entry.due_ms.is_some_and(|due_ms| !is_due(due_ms)) {
            deferred.delayed += 1;
            return None;
        }
        let by_key = self.kind == SubscriptionType::KeyShared;
        // Due delayed entries count as new for their keys. None is admitted while the look-ahead
        // limit is reached, counting later entries too.
        let total_waiting = self.waiting.len() + deferred.unknown;
        let is_new = entry.due_ms.is_some() && by_key;
        if is_new && total_waiting >= check_ctx.plan.limits.look_ahead_per_consumer_max {
            deferred.blocked += 1;
            return None;
        }
        // Nor is one admitted while too many entries are in backoff, counting later entries too.
        let in_backoff = |waiting: &&WaitingEntry| waiting.is_redelivery;
        let backoff_count = || self.waiting.values().filter(in_backoff).count();
        let retries = self.features.retries && entry.due_ms.is_some();
        if retries && backoff_count() >= check_ctx.plan.limits.backoff_entries_max / 2 {
            deferred.blocked += 1;
            return None;
        }
        // Entries with the same key, and chunks of the same message, share the backoff.
        let in_backoff =
            waiting.is_redelivery || (deferred.any_in_backoff && (by_key || entry.is_chunk));
        if self.features.retries && in_backoff {
            deferred.blocked += 1;
            return None;
        }
        let candidate = match (by_key, entry.is_chunk) {
            _ if all => ready.first(),
            (false, false) => ready.first(),
            (true, false) => entry.key.and_then(|key| {
                let owner = self.keys.get(&key)?;
                ready
                    .iter()
                    .find(|candidate| candidate.client_key == *owner)
            }),
            (_, true) => None,
        };
        deferred.blocked += usize::from(candidate.is_none());
        candidate.copied()
    }
}

/// Whether every key has an owner. Auto-split consumers always cover the whole range.
fn covers_hash_range(candidates: &[Candidate]) -> bool {
    const HASH_RANGE_SIZE: i32 = 65_536;
    let named: Option<i32> = candidates
        .iter()
        .map(|candidate| candidate.hash_count)
        .sum();
    named.is_none_or(|named| named == HASH_RANGE_SIZE)
}

impl Deferred {
    fn reaches_limit(&self, kind: SubscriptionType, check_ctx: &CheckContext<'_>) -> bool {
        let limits = &check_ctx.plan.limits;
        let by_key = kind == SubscriptionType::KeyShared;
        self.delayed >= limits.delayed_max / 2
            || (by_key && self.blocked + self.unknown >= limits.look_ahead_per_consumer_max)
            || self.blocked >= limits.backoff_entries_max / 2
    }
}
