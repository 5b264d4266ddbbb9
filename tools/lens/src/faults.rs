//! Fault injection for `hulse lens proxy`: rules that delay, cut, corrupt, drop and refuse frames.
//!
//! `rules` parses a rule file, [`Faults`] selects the action for a frame, and `injector` applies it.

mod injector;
mod refusal;
mod rules;
mod topics;

#[cfg(test)]
mod tests;

pub(crate) use injector::{Injector, apply, refusal_of};
pub use refusal::refusal;
pub(crate) use rules::Action;
pub use rules::RuleError;

use hulse_pulsar_wire::proto::base_command::Type;
use hulse_transcript::Endpoint;
use rules::Rule;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Fault rules and their counters, which all connections share.
#[derive(Debug, Default)]
pub struct Faults {
    rules: Mutex<Vec<(Rule, Counters)>>,
    is_replaceable: bool,
}

#[derive(Debug)]
struct Counters {
    matched: u64,
    applied: u64,
    random: fastrand::Rng,
}

/// How often a rule was used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleUsage {
    /// The rule's line number.
    pub line: usize,
    /// The rule as written.
    pub text: String,
    /// Frames that matched its command, direction and topic.
    pub matched: u64,
    /// Frames that it was applied to.
    pub applied: u64,
}

impl Faults {
    /// Parses a rule file. `seed` determines the outcomes of `probability`.
    ///
    /// # Errors
    /// One error for each invalid line.
    pub fn parse(text: &str, seed: u64) -> Result<Faults, Vec<RuleError>> {
        let mut random = fastrand::Rng::with_seed(seed);
        let rules = rules::parse(text)?.into_iter().map(|rule| {
            let counters = Counters {
                matched: 0,
                applied: 0,
                random: random.fork(),
            };
            (rule, counters)
        });
        Ok(Faults {
            rules: Mutex::new(rules.collect()),
            is_replaceable: false,
        })
    }

    /// No rules so far. Every frame is decoded, so that later rules apply to the open connections.
    #[must_use]
    pub fn replaceable() -> Faults {
        Faults {
            rules: Mutex::default(),
            is_replaceable: true,
        }
    }

    /// Replaces the rules of [`Faults::replaceable`].
    pub fn replace(&self, new: &Faults) {
        *self.rules() = std::mem::take(&mut new.rules());
    }

    fn rules(&self) -> MutexGuard<'_, Vec<(Rule, Counters)>> {
        self.rules.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The counters of each rule.
    #[must_use]
    pub fn usage(&self) -> Vec<RuleUsage> {
        let rules = self.rules();
        let usage = rules.iter().map(|(rule, counters)| RuleUsage {
            line: rule.line,
            text: rule.text.clone(),
            matched: counters.matched,
            applied: counters.applied,
        });
        usage.collect()
    }

    /// Whether a rule may apply to commands of this type, or needs them to know a topic.
    fn inspects(&self, kind: Type) -> bool {
        self.is_replaceable
            || self.rules().iter().any(|(rule, _)| {
                rule.command.is_none_or(|command| command == kind)
                    || (rule.topic.is_some() && matches!(kind, Type::Producer | Type::Subscribe))
            })
    }

    fn has_topics(&self) -> bool {
        self.is_replaceable || self.rules().iter().any(|(rule, _)| rule.topic.is_some())
    }

    /// Counts the frame for every matching rule, and returns the first rule that is due.
    fn select(&self, speaker: Endpoint, kind: Type, topic: Option<&str>) -> Option<Action> {
        let mut selected = None;
        for (rule, counters) in self.rules().iter_mut() {
            if !rule.matches(speaker, kind, topic) {
                continue;
            }

            counters.matched += 1;
            let position = counters.matched.saturating_sub(rule.after);
            let is_due = position > 0
                && position.is_multiple_of(rule.every)
                && counters.applied < rule.times
                && counters.random.f64() < rule.probability;
            if is_due && selected.is_none() {
                counters.applied += 1;
                tracing::debug!("applying line {}: {}", rule.line, rule.text);
                selected = Some(rule.action);
            }
        }
        selected
    }
}
