//! Lag is the truth: the messages that a subscription is said to be behind are those that the books know it has not
//! acknowledged. After a crash acknowledgements without a receipt may be lost: then that counts which comes again.
//!
//! Some subscriptions are done with messages that nobody acknowledged: those that a filter leaves out, dead letters, and what is
//! too old. There the books know what is left for sure, and what may be, and lag has to lie between the two.

use super::backlog::{Backlog, Waiting};
use super::stalls::Rules;
use crate::house::DELAY_TICK;
use crate::violation::Violation;
use hulse_topic::Lag;

/// The name of this check.
pub const CHECK: &str = "lag is the truth";

/// What the house says of a subscription.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    /// In messages.
    pub lag: Lag,
    /// In entries.
    pub entries: u64,
}

/// What came of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    /// The books knew every entry in question.
    pub knew_all: bool,
    /// They knew for sure that some are left, though nobody acknowledged others that are gone.
    pub knew_some: bool,
    /// The house has to read old entries before it can tell.
    pub has_to_count: bool,
}

/// Messages that are left, at least and at most.
#[derive(Clone, Copy, Debug, Default)]
struct Bounds {
    least: u64,
    most: u64,
}

impl Backlog {
    /// Holds what the house says against the books. Where these name as many entries as the house does, nothing else is there:
    /// from then on its consumers can be asked why they have not all of that. `in_doubt`: publishes without a receipt.
    ///
    /// # Errors
    /// They differ.
    pub fn compare_lag(
        &mut self,
        said: Claim,
        in_doubt: usize,
        rules: &Rules<'_>,
    ) -> Result<Compared, Violation> {
        if !self.exists || self.is_moving {
            return Ok(Compared::default());
        }
        let gives_up = self.habits.retries || self.habits.filters || rules.plan.expires();
        let entries = (self.waiting.len() + self.held.len()) as u64;
        let knows_all = match gives_up {
            // One that is gone may hide another that nobody knew.
            true => self.unknown + in_doubt == 0 && !self.misses_some && said.entries <= entries,
            false => said.entries == entries,
        };
        if knows_all {
            self.unknown = 0;
        }
        if said.lag.guessed > 0 {
            return Ok(Compared::default());
        }
        let broken = |what: &str, known: String, found: u64| {
            let text = format!("{}: {known} {what}, and the house says {found}", self.name);
            Err(Violation::new(CHECK, text))
        };
        let lag = &said.lag;
        let in_flight: u64 = self.held.values().map(|held| held.messages()).sum();
        // Who gives back a chunk gives back the others of its message, too, and names only one.
        let has_chunks = self.held.values().any(|held| held.entry.is_chunk);
        // And where all goes to one consumer, what it has may be the next one's already.
        let is_clear = !has_chunks && !self.is_single();
        let is_less = lag.in_flight < in_flight && !rules.plan.expires();
        if is_clear && (lag.in_flight > in_flight || is_less) {
            return broken(
                "messages are with consumers",
                in_flight.to_string(),
                lag.in_flight,
            );
        }
        if !gives_up && said.entries < entries {
            return broken("entries are left", entries.to_string(), said.entries);
        }
        let Bounds { least, most } = self.bounds(rules);
        if lag.messages() < least || (knows_all && lag.messages() > most) {
            let known = format!("{least} to {most}");
            return broken("messages are left", known, lag.messages());
        }
        let (least, most) = self.delayed(rules);
        if knows_all && lag.delayed > most {
            return broken("messages name a time", most.to_string(), lag.delayed);
        }
        let has_to_count = lag.delayed < least && !gives_up;
        if has_to_count && self.is_counted {
            return broken(
                "messages wait for their time",
                least.to_string(),
                lag.delayed,
            );
        }
        Ok(Compared {
            knew_all: knows_all,
            knew_some: gives_up && lag.messages() > 0,
            has_to_count,
        })
    }

    fn bounds(&self, rules: &Rules<'_>) -> Bounds {
        let mut bounds = Bounds::default();
        for held in self.held.values() {
            let left = held.messages();
            // A chunk may have been given back with another one of its message, and given up.
            let is_given_up = self.habits.retries && held.entry.is_chunk;
            let may_be_gone = is_given_up || rules.plan.expires();
            bounds.least += if may_be_gone { 0 } else { left };
            bounds.most += left;
        }
        for waiting in self.waiting.values() {
            let (least, most) = waiting.messages();
            bounds.least += if self.may_be_gone(waiting, rules) {
                0
            } else {
                least
            };
            bounds.most += most;
        }
        bounds
    }

    /// Whether it may be done with though nobody acknowledged it. With what is too old goes what lies before it.
    fn may_be_gone(&self, waiting: &Waiting, rules: &Rules<'_>) -> bool {
        let is_given_up = waiting.comes_again || waiting.entry.is_chunk;
        // Of some messages one is wanted at least, and nobody knows how many.
        self.habits.filters || rules.plan.expires() || (self.habits.retries && is_given_up)
    }

    /// How many wait for their time, at least and at most. Clients send such messages one by one, and the house counts entries.
    fn delayed(&self, rules: &Rules<'_>) -> (u64, u64) {
        let due = self.waiting.values().filter_map(|one| one.entry.due_ms);
        let all = due.clone().count();
        // Of what is in buckets the house says about how many.
        let limits = &rules.plan.limits;
        let is_exact = limits.delayed_bucket_entries.min(limits.delayed_max) > 10_000;
        if rules.clock_was_set || self.is_single() || !is_exact {
            return (0, all as u64);
        }
        let due_until = rules.now.wall.0 + DELAY_TICK.as_millis() as u64;
        let later = due.filter(|due_ms| *due_ms > due_until).count() as u64;
        // Of a topic that sleeps the house says how it was when somebody was there last. And where messages wait that were there
        // before the subscription, it takes some of those that are due for such.
        let is_exact = self.has_visitors && !self.is_successor;
        let held = self.held.values().filter(|one| one.entry.due_ms.is_some());
        let all = (all + held.count()) as u64;
        (later, if is_exact { later } else { all })
    }
}
