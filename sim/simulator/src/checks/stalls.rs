//! No message waits that could be delivered: to be asked when a desk has done all that it was told and waits for no answer.
//! The house is not asked why it keeps a message back. Each reason that counts is judged here, by what the city knows, and
//! where that is not quite enough the house is believed: a stall that lasts shows itself as soon as it is.

use super::SubscriptionName;
use super::active_consumer::ClientKey;
use super::backlog::{Backlog, WaitingEntry};
use super::entries::Entry;
use crate::broker::FAILOVER_DELAY;
use crate::plan::Plan;
use hulse_events::SubscriptionType;
use hulse_model::{Now, Position};

/// The name of this check.
pub const CHECK: &str = "nothing deliverable waits";

/// What the house has to keep to, and may be excused by.
#[derive(Clone, Copy, Debug)]
pub struct CheckContext<'a> {
    /// Both clocks.
    pub now: Now,
    /// Somebody set the wall clock: nobody knows when the house looks at it again.
    pub clock_was_set: bool,
    /// Limits.
    pub plan: &'a Plan,
}

impl CheckContext<'_> {
    /// Whether an entry may have come to an end by itself.
    fn may_be_expired(&self, entry: &Entry) -> bool {
        let ttl_ms = self.plan.message_ttl.as_millis() as u64;
        let is_old = entry.published_ms + ttl_ms <= self.now.wall.0;
        self.plan.has_ttl() && (is_old || self.clock_was_set)
    }
}

/// A consumer that is here.
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// Who.
    pub client_key: ClientKey,
    /// Messages that it may still get.
    pub permits: i64,
    /// Bytes that its connection has not taken.
    pub unwritten_bytes: u64,
    /// How many slots it named, if it did.
    pub hash_count: Option<i32>,
}

/// An entry that could go to somebody and does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stalled {
    /// Whose.
    pub subscription: SubscriptionName,
    /// Where it lies.
    pub position: Position,
    /// For people.
    pub text: String,
}

/// Entries that are kept back rightly, until there are so many that the house need not look further.
#[derive(Clone, Copy, Debug, Default)]
struct Deferred {
    delayed: usize,
    /// For their consumer, or after they were given back.
    blocked: usize,
    any_in_backoff: bool,
    /// Entries that may be there, too, and may be for anybody.
    unknown: usize,
}

impl Backlog {
    /// Says which entry could go to whom. `in_doubt`: publishes without a receipt.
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
                    "{subscription}: {position} waits, and consumer {} of {} has {permits} permits",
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

    /// Whether a consumer can surely take something: it has permits, reads what it is sent, and is far from holding too many.
    fn can_receive(&self, candidate: &Candidate, check_ctx: &CheckContext<'_>) -> bool {
        let plan = check_ctx.plan;
        let max = plan.unblock_threshold(plan.unacked_per_consumer_max);
        candidate.permits > 0
            && candidate.unwritten_bytes < check_ctx.plan.limits.unwritten_bytes_max / 2
            && (self.is_single_active()
                || self.unacked(|client_key| client_key == candidate.client_key) <= max)
    }

    /// Messages that these hold.
    fn unacked(&self, predicate: impl Fn(ClientKey) -> bool) -> u64 {
        let held = self.held.values().filter(|held| predicate(held.client_key));
        held.map(|held| held.messages()).sum()
    }

    /// Whether the subscription as a whole may get nothing for now.
    fn may_be_paused(&self, check_ctx: &CheckContext<'_>) -> bool {
        if self.throttled_until > check_ctx.now.instant {
            return true;
        }
        if self.is_single_active() {
            // Acks for the one before may still be on their way.
            return check_ctx.now.instant <= self.changed_at.after(FAILOVER_DELAY);
        }
        // What is older may belong to another consumer by now, and chunks keep their keys from going there.
        let mut held = self.held.values();
        let is_draining = self.kind == SubscriptionType::KeyShared
            && held.any(|held| held.predates_change || held.entry.is_chunk);
        let unacked = self.unacked(|_| true);
        let max = check_ctx
            .plan
            .unblock_threshold(check_ctx.plan.unacked_per_subscription_max);
        is_draining || (unacked > 0 && unacked >= max)
    }

    /// Who could have an entry and has not. `all`: everybody can take something, and whoever an entry is for is here.
    fn find_recipient(
        &self,
        waiting: &WaitingEntry,
        ready: &[Candidate],
        all: bool,
        check_ctx: &CheckContext<'_>,
        deferred: &mut Deferred,
    ) -> Option<Candidate> {
        let entry = &waiting.entry;
        // Whatever else may keep it back, those of its key wait for it.
        deferred.any_in_backoff |= self.features.retries && waiting.is_redelivery;
        if check_ctx.may_be_expired(entry) {
            // The house may not have noticed yet.
            deferred.blocked += 1;
            return None;
        }
        if self.is_single_active() {
            let mut ready = ready.iter();
            return ready
                .find(|candidate| Some(candidate.client_key) == self.active)
                .copied();
        }
        // The house wakes up a little after the time that the message names.
        let is_due = |due_ms: u64| !check_ctx.clock_was_set && due_ms < check_ctx.now.wall.0;
        if entry.due_ms.is_some_and(|due_ms| !is_due(due_ms)) {
            deferred.delayed += 1;
            return None;
        }
        let by_key = self.kind == SubscriptionType::KeyShared;
        // Those whose time has come are new to their keys: none is taken up while as many as may wait for theirs, also behind it.
        let total_waiting = self.waiting.len() + deferred.unknown;
        let is_new = entry.due_ms.is_some() && by_key;
        if is_new && total_waiting >= check_ctx.plan.limits.look_ahead_per_consumer_max {
            deferred.blocked += 1;
            return None;
        }
        // Nor while too many rest, also behind it.
        let in_backoff = |waiting: &&WaitingEntry| waiting.is_redelivery;
        let backoff_count = || self.waiting.values().filter(in_backoff).count();
        let retries = self.features.retries && entry.due_ms.is_some();
        if retries && backoff_count() >= check_ctx.plan.limits.backoff_entries_max / 2 {
            deferred.blocked += 1;
            return None;
        }
        // Others of its key, or of its message, rest with it.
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

/// Whether each key is somebody's who is here. Those who name no slots share out all.
fn covers_hash_range(candidates: &[Candidate]) -> bool {
    /// That many there are.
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
