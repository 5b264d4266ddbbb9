//! Lag is the truth: the messages that a subscription is said to be behind are those that the books know it has not
//! acknowledged. After a crash acknowledgements without a receipt may be lost: then that counts which comes again.
//!
//! Some subscriptions are done with messages that nobody acknowledged: those that a filter leaves out, dead letters, and what is
//! too old. There the books know what is left for sure, and what may be, and lag has to lie between the two.

use super::backlog::{Backlog, WaitingEntry};
use super::stalls::CheckContext;
use crate::broker::DELAY_TICK;
use crate::violation::Violation;
use hulse_topic::Lag;

/// The name of this check.
pub const CHECK: &str = "lag is the truth";

/// What the house says of a subscription.
#[derive(Clone, Copy, Debug)]
pub struct ReportedLag {
    /// In messages.
    pub lag: Lag,
    /// In entries.
    pub entries: u64,
}

/// What came of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LagComparison {
    /// The books knew every entry in question.
    pub is_exact: bool,
    /// They knew for sure that some are left, though nobody acknowledged others that are gone.
    pub is_bounded: bool,
    /// The house has to read old entries before it can tell.
    pub needs_count: bool,
}

/// Messages that are left, at least and at most.
#[derive(Clone, Copy, Debug, Default)]
struct Bounds {
    min: u64,
    max: u64,
}

impl Backlog {
    /// Holds what the house says against the books. Where these name as many entries as the house does, nothing else is there:
    /// from then on its consumers can be asked why they have not all of that. `in_doubt`: publishes without a receipt.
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
            // One that is gone may hide another that nobody knew.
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
            let text = format!("{}: {known} {what}, and the house says {found}", self.name);
            Err(Violation::new(CHECK, text))
        };
        let lag = &reported.lag;
        let in_flight: u64 = self.held.values().map(|held| held.messages()).sum();
        // Who gives back a chunk gives back the others of its message, too, and names only one.
        let has_chunks = self.held.values().any(|held| held.entry.is_chunk);
        // And where all goes to one consumer, what it has may be the next one's already.
        let is_comparable = !has_chunks && !self.is_single_active();
        let is_less = lag.in_flight < in_flight && !check_ctx.plan.has_ttl();
        if is_comparable && (lag.in_flight > in_flight || is_less) {
            return violation(
                "messages are with consumers",
                in_flight.to_string(),
                lag.in_flight,
            );
        }
        if !drops_messages && reported.entries < entries {
            return violation("entries are left", entries.to_string(), reported.entries);
        }
        let Bounds { min, max } = self.bounds(check_ctx);
        if lag.messages() < min || (knows_all && lag.messages() > max) {
            let known = format!("{min} to {max}");
            return violation("messages are left", known, lag.messages());
        }
        let (min, max) = self.delayed(check_ctx);
        if knows_all && lag.delayed > max {
            return violation("messages name a time", max.to_string(), lag.delayed);
        }
        let needs_count = lag.delayed < min && !drops_messages;
        if needs_count && self.is_counted {
            return violation("messages wait for their time", min.to_string(), lag.delayed);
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
            // A chunk may have been given back with another one of its message, and given up.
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

    /// Whether it may be done with though nobody acknowledged it. With what is too old goes what lies before it.
    fn may_be_dropped(&self, waiting: &WaitingEntry, check_ctx: &CheckContext<'_>) -> bool {
        let may_be_dead_lettered = waiting.is_redelivery || waiting.entry.is_chunk;
        // Of some messages one is wanted at least, and nobody knows how many.
        self.features.filters
            || check_ctx.plan.has_ttl()
            || (self.features.retries && may_be_dead_lettered)
    }

    /// How many wait for their time, at least and at most. Clients send such messages one by one, and the house counts entries.
    fn delayed(&self, check_ctx: &CheckContext<'_>) -> (u64, u64) {
        let due = self.waiting.values().filter_map(|item| item.entry.due_ms);
        let all = due.clone().count();
        // Of what is in buckets the house says about how many.
        let limits = &check_ctx.plan.limits;
        let is_exact = limits.delayed_bucket_entries.min(limits.delayed_max) > 10_000;
        if check_ctx.clock_was_set || self.is_single_active() || !is_exact {
            return (0, all as u64);
        }
        let due_until = check_ctx.now.wall.0 + DELAY_TICK.as_millis() as u64;
        let later = due.filter(|due_ms| *due_ms > due_until).count() as u64;
        // Of a topic that sleeps the house says how it was when somebody was there last. And where messages wait that were there
        // before the subscription, it takes some of those that are due for such.
        let is_exact = self.has_consumers && !self.is_recreated;
        let held = self
            .held
            .values()
            .filter(|item| item.entry.due_ms.is_some());
        let all = (all + held.count()) as u64;
        (later, if is_exact { later } else { all })
    }
}
