//! Known faults of acks in transactions.

use super::{Case, MISSING, Rule};
use crate::stages::histories::library::Library;
use crate::stages::histories::record::{Event, Location, TransactionId, WireAck};
use hulse_reference_model::Known;

pub(super) const RULES: &[Rule] = &[
    Rule {
        known: Known::exception(
            "JavaAcksOutsideTransaction",
            "On a partitioned topic, Java sends a transaction's cumulative ack as a plain one. An abort does not take it back.",
        ),
        checks: MISSING,
        applies: |case| has_plain_ack_of_java(case, false),
    },
    Rule {
        known: Known::exception(
            "JavaCommitsWithoutAck",
            "On a partitioned topic, Java sends a transaction's cumulative ack as a plain one. A commit does not wait for it.",
        ),
        checks: &["acknowledged message delivered"],
        applies: |case| has_plain_ack_of_java(case, true),
    },
    Rule {
        known: Known::pin(
            "CumulativeAckTakesAbortedPart",
            "After an abort, a cumulative ack of a prefetched message also takes the aborted part of its batch.",
        ),
        checks: MISSING,
        applies: |case| covering_ack(case).is_some_and(|cover| cover.is_of_same_entry),
    },
];

/// A committed cumulative ack that has covered a message after the abort of its last own ack.
struct Cover {
    is_of_same_entry: bool,
}

fn covering_ack(case: &Case<'_>) -> Option<Cover> {
    let (acked_at, at, aborted) = last_ack(case)?;
    if !case.options().is_cumulative || asks_commit(case, aborted) {
        return None;
    }
    let covers = |ack: &WireAck| {
        ack.is_cumulative
            && case.facts.consumer(ack.consumer).subscription == case.subscription
            && ack.at.partition == at.partition
            && ack.at >= at
            && ack
                .transaction
                .is_some_and(|transaction| asks_commit(case, transaction))
    };
    case.events_from(acked_at)
        .find_map(|(_, event)| match event {
            Event::WireAck(ack) if covers(ack) => Some(Cover {
                is_of_same_entry: ack.at == at,
            }),
            _ => None,
        })
}

fn last_ack(case: &Case<'_>) -> Option<(usize, Location, TransactionId)> {
    case.trail().rev().find_map(|(time, event)| match event {
        Event::Ack {
            copies,
            transaction,
            ..
        } => {
            let copy = copies.iter().find(|copy| copy.message == case.id)?;
            Some((time, copy.at, (*transaction)?))
        }
        _ => None,
    })
}

fn asks_commit(case: &Case<'_>, id: TransactionId) -> bool {
    case.events_from(0).any(|(_, event)| matches!(event, Event::End { transaction, commits: true } if *transaction == id))
}

fn has_plain_ack_of_java(case: &Case<'_>, commits: bool) -> bool {
    let is_of_java = |(_, event): (usize, &Event)| match *event {
        Event::Ack {
            consumer,
            transaction: Some(id),
            ..
        } => case.library(consumer) == Library::Java && asks_commit(case, id) == commits,
        _ => false,
    };
    case.options().is_cumulative
        && case.facts.application().partitions > 0
        && case.trail().any(is_of_java)
}
