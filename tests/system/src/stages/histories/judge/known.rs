//! The known causes of findings. A rule applies only if the record has the events of its cause for
//! that message and subscription.

mod dead_letters;
mod redeliveries;
mod transactions;

use super::LOST;
use super::facts::Facts;
use crate::stages::histories::application::SubscriptionOptions;
use crate::stages::histories::library::Library;
use crate::stages::histories::record::{ConsumerId, Entry, Event, Location};
use hulse_reference_model::{Finding, Known, MessageId};

const OVERTAKEN: &str = "message overtaken or lost";

struct Rule {
    known: Known,
    /// The checks whose findings it can explain.
    checks: &'static [&'static str],
    applies: fn(&Case<'_>) -> bool,
}

/// One message of one subscription.
struct Case<'a> {
    facts: &'a Facts<'a>,
    subscription: usize,
    id: MessageId,
}

/// The broker has sent an entry with the message, or one of its chunks.
#[derive(Clone, Copy)]
struct Dispatch<'a> {
    time: usize,
    consumer: ConsumerId,
    library: Library,
    at: Location,
    entry: &'a Entry,
    redeliveries: u32,
    has_old_epoch: bool,
}

pub fn explain(facts: &Facts<'_>, finding: &Finding) -> Option<Known> {
    if finding.known.is_some() {
        return finding.known;
    }
    // A finding about how a message is stored concerns all subscriptions alike.
    let subscription = finding.subscription.unwrap_or(0);
    Case {
        facts,
        subscription,
        id: finding.message?,
    }
    .explain(finding.check)
}

/// Whether a rule applies to a message for any subscription, even if it has not been lost.
pub fn would_explain_loss(facts: &Facts<'_>, id: MessageId) -> bool {
    let mut subscriptions = 0..facts.application().subscriptions.len();
    subscriptions.any(|subscription| {
        Case {
            facts,
            subscription,
            id,
        }
        .explain(LOST)
        .is_some()
    })
}

impl<'a> Case<'a> {
    fn explain(&self, check: &str) -> Option<Known> {
        let all = [
            transactions::RULES,
            dead_letters::RULES,
            redeliveries::RULES,
        ];
        let mut rules = all.into_iter().flatten();
        let rule = rules.find(|rule| rule.checks.contains(&check) && (rule.applies)(self))?;
        Some(rule.known)
    }

    fn options(&self) -> &SubscriptionOptions {
        &self.facts.application().subscriptions[self.subscription]
    }

    fn library(&self, consumer: ConsumerId) -> Library {
        self.facts.consumer(consumer).options.library
    }

    fn trail(&self) -> impl DoubleEndedIterator<Item = (usize, &'a Event)> {
        self.facts.trail(self.subscription, self.id)
    }

    fn dispatches(&self) -> impl DoubleEndedIterator<Item = Dispatch<'a>> {
        self.trail().filter_map(|(time, event)| match *event {
            Event::WireMessage {
                consumer,
                at,
                ref entry,
                redeliveries,
                has_old_epoch,
                ..
            } => Some(Dispatch {
                time,
                consumer,
                library: self.library(consumer),
                at,
                entry,
                redeliveries,
                has_old_epoch,
            }),
            _ => None,
        })
    }

    /// The events of the whole record from a time on.
    fn events_from(&self, time: usize) -> impl Iterator<Item = (usize, &'a Event)> {
        let events = self.facts.lines().iter().map(|line| &line.event);
        events.enumerate().skip(time)
    }
}
