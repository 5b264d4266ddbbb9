//! Known faults of acks in transactions.

use super::{Case, LOST, Rule};
use crate::stages::histories::library::Library;
use crate::stages::histories::record::Event;
use hulse_reference_model::Known;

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
];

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
