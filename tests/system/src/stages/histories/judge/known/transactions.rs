//! Known faults of acks in transactions.

use super::{Case, LOST, Rule};
use crate::stages::histories::library::Library;
use crate::stages::histories::record::{ConsumerId, Event, Location};
use hulse_reference_model::Known;
use std::ops::Range;

pub(super) const RULES: &[Rule] = &[
    Rule {
        known: Known::exception(
            "JavaAcksOutsideTransaction",
            "On a partitioned topic, Java sends a transaction's cumulative ack as a plain one. An \
             abort does not take it back.",
        ),
        checks: &[LOST],
        applies: |case| has_plain_ack_of_java(case, false),
    },
    Rule {
        known: Known::exception(
            "JavaCommitsWithoutAck",
            "On a partitioned topic, Java sends a transaction's cumulative ack as a plain one. A \
             commit does not wait for it.",
        ),
        checks: &["acknowledged message delivered"],
        applies: |case| has_plain_ack_of_java(case, true),
    },
    Rule {
        known: Known::pin(
            "CumulativeAckTakesAbortedPart",
            "After an abort, a cumulative ack of a prefetched message also takes the aborted part of its batch.",
        ),
        checks: &[LOST],
        applies: |case| cover(case).is_some_and(|cover| cover.committed == cover.own),
    },
    Rule {
        known: Known::pin(
            "AbortRedeliversOutOfOrder",
            "An abort's messages come again behind prefetched later ones. If a group ends with \
             one of them and is aborted too, its later messages do not come again, and the next \
             cumulative ack takes them.",
        ),
        checks: &[LOST],
        applies: |case| cover(case).is_some_and(|cover| cover.aborted < cover.own),
    },
    Rule {
        known: Known::pin(
            "StaleAckTakesAborted",
            "A reconnect or a redelivery request makes the broker forget what an abort has \
             returned. A cumulative ack of a prefetched message then takes it.",
        ),
        checks: &[LOST],
        applies: |case| cover(case).is_some_and(|cover| follows_rewind(case, &cover)),
    },
    Rule {
        known: Known::pin(
            "CumulativeAckPassesAfterConflict",
            "The broker refuses a cumulative ack that would take an aborted message, and sends \
             its entry again. It then accepts an ack of the old copy of that entry.",
        ),
        checks: &[LOST],
        applies: |case| cover(case).is_some_and(|cover| follows_conflict(case, &cover)),
    },
];

/// The first committed cumulative ack that reaches a message, after an abort of the message's group.
struct Cover {
    consumer: ConsumerId,
    /// From the aborted ack to the committed one.
    period: Range<usize>,
    /// The message's entry.
    own: Location,
    /// The entry that the aborted ack has named.
    aborted: Location,
    /// The entry that the committed ack has named.
    committed: Location,
}

fn cover(case: &Case<'_>) -> Option<Cover> {
    if !case.options().is_cumulative || !case.options().has_transactions {
        return None;
    }
    let (first, _) = case
        .trail()
        .find(|(_, event)| matches!(event, Event::Ack { .. }))?;
    let mut aborted_group = None;
    for (time, event) in case.events_from(first) {
        let Event::Ack {
            consumer,
            ref copies,
            transaction: Some(transaction),
        } = *event
        else {
            continue;
        };
        if case.facts.consumer(consumer).subscription != case.subscription {
            continue;
        }
        let Some(named) = copies
            .iter()
            .rfind(|copy| copy.at.partition == case.message().partition)
        else {
            continue;
        };
        let own = copies.iter().find(|copy| copy.message == case.id);
        match (own, case.facts.asks_commit(transaction)) {
            (Some(_), true) => return None,
            (Some(own), false) => aborted_group = Some((time, own.at, named.at)),
            (None, true) => {
                let (aborted_at, own, aborted) = aborted_group?;
                if (named.at, named.message) > (own, case.id) {
                    let is_end = |(_, event): &(usize, &Event)| match event {
                        Event::End {
                            transaction: id, ..
                        } => *id == transaction,
                        _ => false,
                    };
                    let (end, _) = case.events_from(time).find(is_end)?;
                    return Some(Cover {
                        consumer,
                        period: aborted_at..end,
                        own,
                        aborted,
                        committed: named.at,
                    });
                }
            }
            (None, false) => {}
        }
    }
    None
}

fn follows_rewind(case: &Case<'_>, cover: &Cover) -> bool {
    let mut events = case
        .events_from(cover.period.start)
        .take(cover.period.len());
    events.any(|(_, event)| match *event {
        Event::WireDetached { consumer, .. } | Event::WireRedeliver { consumer, .. } => {
            consumer == cover.consumer
        }
        _ => false,
    })
}

/// Whether the broker has sent the committed ack's entry again, after an aborted ack had reached it.
fn follows_conflict(case: &Case<'_>, cover: &Cover) -> bool {
    let mut events = case
        .events_from(0)
        .take(cover.period.end)
        .map(|(_, event)| event);
    let is_aborted_ack = |event: &Event| match event {
        Event::WireAck(ack) => {
            ack.consumer == cover.consumer
                && ack.at >= cover.committed
                && ack
                    .transaction
                    .is_some_and(|id| !case.facts.asks_commit(id))
        }
        _ => false,
    };
    let is_sent = |event: &Event| match *event {
        Event::WireMessage { consumer, at, .. } => {
            consumer == cover.consumer && at == cover.committed
        }
        _ => false,
    };
    events.any(is_aborted_ack) && events.any(is_sent)
}

fn has_plain_ack_of_java(case: &Case<'_>, commits: bool) -> bool {
    let is_of_java = |(_, event): (usize, &Event)| match *event {
        Event::Ack {
            consumer,
            transaction: Some(id),
            ..
        } => case.library(consumer) == Library::Java && case.facts.asks_commit(id) == commits,
        _ => false,
    };
    case.options().is_cumulative
        && case.facts.application().partitions > 0
        && case.trail().any(is_of_java)
}
