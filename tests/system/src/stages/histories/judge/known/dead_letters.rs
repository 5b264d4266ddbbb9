//! Known faults of dead letters and redrives.

use super::{Case, LOST, Rule};
use crate::stages::histories::application::DeadLetterOptions;
use crate::stages::histories::library::Library;
use crate::stages::histories::record::Event;
use hulse_reference_model::Known;

pub(super) const RULES: &[Rule] = &[
    Rule {
        known: Known::pin(
            "RedriveLosesSchema",
            "A dead-letter topic that has the newer schema refuses the older one. Such a message \
             returns without its version.",
        ),
        checks: &["wrong schema"],
        applies: has_followed_newer_schema,
    },
    Rule {
        known: Known::pin(
            "RedriveSkipsDeadLettersOfGo",
            "Go's dead letters do not name their subscription. A redrive from a topic without the \
             default name passes over them, and succeeds.",
        ),
        checks: &[LOST],
        applies: is_moved_by_go_to_named_topic,
    },
    Rule {
        known: Known::pin(
            "RedriveKeepsBatchOfGo",
            "Go batches the dead letters of all partitions. A redrive returns a whole batch to one partition.",
        ),
        checks: &["returned to another partition"],
        applies: is_moved_by_go,
    },
    Rule {
        known: Known::pin(
            "DeliveryCountIsReset",
            "The count of failed deliveries is only in memory, so an unload or a restart resets it.",
        ),
        checks: &["delivery limit exceeded"],
        applies: has_count_reset_by_reload,
    },
    Rule {
        known: Known::exception(
            "LibraryRepeatsDeadLetter",
            "A library publishes a dead letter and acknowledges the original later. If the entry \
             fails again before that ack counts, it publishes another.",
        ),
        checks: &["dead letter stored twice"],
        applies: is_moved_by_library_per_delivery,
    },
];

fn has_followed_newer_schema(case: &Case<'_>) -> bool {
    let version = case.message().entry.and_then(|entry| entry.schema_version);
    let is_wrong_only_on_return = case.trail().all(|(_, event)| match event {
        Event::WireMessage { entry, .. } if entry.schema_version != version => {
            entry.returned_to.is_some() && entry.schema_version.is_none()
        }
        _ => true,
    });
    let is_newer_dead_letter = |(_, event): (usize, &Event)| match *event {
        Event::DeadLetter {
            subscription,
            message,
            ..
        } => {
            subscription == case.subscription
                && case.facts.message(message).options.schema > case.message().options.schema
        }
        _ => false,
    };
    is_wrong_only_on_return && case.events_from(0).any(is_newer_dead_letter)
}

fn library_policy(case: &Case<'_>) -> Option<DeadLetterOptions> {
    case.options()
        .dead_letters
        .filter(|policy| !policy.is_by_broker)
}

fn dead_letters(case: &Case<'_>) -> usize {
    case.trail()
        .filter(|(_, event)| matches!(event, Event::DeadLetter { .. }))
        .count()
}

fn is_moved_by_go(case: &Case<'_>) -> bool {
    let Some(policy) = library_policy(case) else {
        return false;
    };
    let is_over_limit = case.dispatches().any(|dispatch| {
        dispatch.library == Library::Go && dispatch.redeliveries >= policy.max_deliveries
    });
    is_over_limit && dead_letters(case) > 0
}

fn is_moved_by_go_to_named_topic(case: &Case<'_>) -> bool {
    library_policy(case).is_some_and(|policy| policy.redrives && !policy.has_default_name)
        && is_moved_by_go(case)
        && case
            .dispatches()
            .all(|dispatch| dispatch.entry.returned_to.is_none())
}

fn has_count_reset_by_reload(case: &Case<'_>) -> bool {
    let mut pairs = case.dispatches().zip(case.dispatches().skip(1));
    pairs.any(|(earlier, later)| {
        later.redeliveries < earlier.redeliveries && case.facts.has_reload(earlier.time..later.time)
    })
}

fn is_moved_by_library_per_delivery(case: &Case<'_>) -> bool {
    let Some(policy) = library_policy(case) else {
        return false;
    };
    let last_attempts = case.dispatches().filter(|dispatch| {
        dispatch.entry.is_last_chunk() && dispatch.redeliveries + 1 >= policy.max_deliveries
    });
    // Java and Python move a whole batch for each of its messages that fails.
    let moves: usize = last_attempts
        .map(|dispatch| match dispatch.library {
            Library::Java | Library::Python => dispatch.entry.messages.len(),
            _ => 1,
        })
        .sum();
    moves >= dead_letters(case)
}
