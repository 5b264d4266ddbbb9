//! Checks that a subscription's reported lag equals its unacked messages in the model. A crash may
//! lose acks that had no receipt; those messages then count again.
//!
//! Filters, dead-lettering and TTL remove messages without an ack. In those cases the model gives a
//! lower and an upper bound for the lag.

use super::backlog::{Backlog, WaitingEntry};
use super::stalls::CheckContext;
use crate::broker::DELAY_TICK;
use crate::violation::Violation;
use hulse_topic::Lag;

/// The name of this check.
pub const CHECK: &str = "lag accuracy";

/// A subscription's lag as reported by the broker.
#[derive(Clone, Copy, Debug)]
pub struct ReportedLag {
    /// In messages.
    pub lag: Lag,
    /// In entries.
    pub entries: u64,
}

/// The result of a lag comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LagComparison {
    /// The model knew every backlog entry.
    pub is_exact: bool,
    /// A nonzero lag was checked against bounds, because messages can be removed without an ack.
    pub is_bounded: bool,
    /// The broker must read old entries before it can report the exact lag.
    pub needs_count: bool,
}

/// Bounds on the number of backlog messages.
#[derive(Clone, Copy, Debug, Default)]
struct Bounds {
    min: u64,
    max: u64,
}

impl Backlog {
    /// Compares the reported lag with the model. If the entry counts match, there are no unknown
    /// entries, which tightens the stall check from then on. `in_doubt` is the number of publishes
    /// without a receipt.
    ///
    /// # Errors
    /// They differ.
    pub fn compare_lag(
        &mut self,
        reported: ReportedLag,
        in_doubt: usize,
        check_ctx: &CheckContext<'_>,
    ) -> Result<LagComparison, Violation> {
        if !self.exists || self.is_seeking {
            return Ok(LagComparison::default());
        }
        let drops_messages =
            self.features.retries || self.features.filters || check_ctx.plan.has_ttl();
        let entries = (self.waiting.len() + self.held.len()) as u64;
        let knows_all = match drops_messages {
            // A removed entry and an unknown one could cancel out.
            true => {
                self.unknown + in_doubt == 0
                    && !self.may_be_incomplete
                    && reported.entries <= entries
            }
            false => reported.entries == entries,
        };
        if knows_all {
            self.unknown = 0;
        }
        if reported.lag.estimated > 0 {
            return Ok(LagComparison::default());
        }
        let violation = |what: &str, known: String, found: u64| {
            let text = format!(
                "{}: expected {known} {what}, but the broker reports {found}",
                self.name
            );
            Err(Violation::new(CHECK, text))
        };
        let lag = &reported.lag;
        let in_flight: u64 = self.held.values().map(|held| held.messages()).sum();
        // A redelivery request for one chunk implicitly covers the other chunks of its message.
        let has_chunks = self.held.values().any(|held| held.entry.is_chunk);
        // With a single active consumer, its entries may already have passed to the next one.
        let is_comparable = !has_chunks && !self.is_single_active();
        let is_less = lag.in_flight < in_flight && !check_ctx.plan.has_ttl();
        if is_comparable && (lag.in_flight > in_flight || is_less) {
            return violation("messages in flight", in_flight.to_string(), lag.in_flight);
        }
        if !drops_messages && reported.entries < entries {
            return violation("backlog entries", entries.to_string(), reported.entries);
        }
        let Bounds { min, max } = self.bounds(check_ctx);
        if lag.messages() < min || (knows_all && lag.messages() > max) {
            let known = format!("{min} to {max}");
            return violation("backlog messages", known, lag.messages());
        }
        let (min, max) = self.delayed(check_ctx);
        if knows_all && lag.delayed > max {
            return violation("delayed messages at most", max.to_string(), lag.delayed);
        }
        let needs_count = lag.delayed < min && !drops_messages;
        if needs_count && self.is_counted {
            return violation("delayed messages at least", min.to_string(), lag.delayed);
        }
        Ok(LagComparison {
            is_exact: knows_all,
            is_bounded: drops_messages && lag.messages() > 0,
            needs_count,
        })
    }

    fn bounds(&self, check_ctx: &CheckContext<'_>) -> Bounds {
        let mut bounds = Bounds::default();
        for held in self.held.values() {
            let left = held.messages();
            // A chunk may have been dead-lettered along with another chunk of its message.
            let may_be_dead_lettered = self.features.retries && held.entry.is_chunk;
            let may_be_dropped = may_be_dead_lettered || check_ctx.plan.has_ttl();
            bounds.min += if may_be_dropped { 0 } else { left };
            bounds.max += left;
        }
        for waiting in self.waiting.values() {
            let (min, max) = waiting.messages();
            bounds.min += if self.may_be_dropped(waiting, check_ctx) {
                0
            } else {
                min
            };
            bounds.max += max;
        }
        bounds
    }

    /// Whether the entry may have been removed without an ack. Expiry also removes all entries
    /// before an expired one.
    fn may_be_dropped(&self, waiting: &WaitingEntry, check_ctx: &CheckContext<'_>) -> bool {
        let may_be_dead_lettered = waiting.is_redelivery || waiting.entry.is_chunk;
        // A filter matches at least one message of the batch, but the exact number is unknown.
        self.features.filters
            || check_ctx.plan.has_ttl()
            || (self.features.retries && may_be_dead_lettered)
    }

    /// Bounds on the number of delayed messages. Clients send them unbatched, so the broker counts
    /// entries.
    fn delayed(&self, check_ctx: &CheckContext<'_>) -> (u64, u64) {
        let due = self.waiting.values().filter_map(|item| item.entry.due_ms);
        let all = due.clone().count();
        // The broker only estimates the contents of delayed-delivery buckets.
        let limits = &check_ctx.plan.limits;
        let is_exact = limits.delayed_bucket_entries.min(limits.delayed_max) > 10_000;
        if check_ctx.clock_was_set || self.is_single_active() || !is_exact {
            return (0, all as u64);
        }
        let due_until = check_ctx.now.wall.0 + DELAY_TICK.as_millis() as u64;
        let later = due.filter(|due_ms| *due_ms > due_until).count() as u64;
        // An unloaded topic reports the stats from when it was last in use. If the backlog predates
        // the subscription, the broker may count some due messages as delayed.
        let is_exact = self.has_consumers && !self.is_recreated;
        let held = self
            .held
            .values()
            .filter(|item| item.entry.due_ms.is_some());
        let all = (all + held.count()) as u64;
        (later, if is_exact { later } else { all })
    }
}
