//! Known faults between a producer and the broker.

use super::{Case, LOST, OVERTAKEN, Rule};
use crate::stages::histories::library::Library;
use crate::stages::histories::record::Event;
use hulse_reference_model::Known;

pub(super) const RULES: &[Rule] = &[Rule {
    known: Known::pin(
        "ReusedSequenceIds",
        "A Python producer that reconnects before its first receipt numbers its next messages \
         like the pending ones, so deduplication confirms and drops them.",
    ),
    checks: &["false duplicate", LOST, OVERTAKEN],
    applies: is_dropped_for_reused_id,
}];

fn is_dropped_for_reused_id(case: &Case<'_>) -> bool {
    let message = case.message();
    let (Library::Python, Some(own)) = (message.options.library, message.entry) else {
        return false;
    };
    let has_same_id = |earlier| {
        let other = case.facts.message(earlier);
        other.producer == message.producer
            && other.partition == message.partition
            && other.entry.is_some_and(|entry| {
                let ids = entry.sequence_id..entry.sequence_id + entry.messages.len() as u64;
                !entry.messages.contains(&case.id) && ids.contains(&own.sequence_id)
            })
    };
    let is_dropped = |(_, event): (usize, &Event)| match event {
        Event::WireReceipt {
            position: None,
            entry,
        } => entry.messages.contains(&case.id),
        _ => false,
    };
    (0..case.id).any(has_same_id) && case.events_from(0).any(is_dropped)
}
