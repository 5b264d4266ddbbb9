//! Known faults of chunked messages.

use super::{Case, Dispatch, GO_STOPPED, LOST, MISSING, OVERTAKEN, Rule};
use crate::stages::histories::application::FaultKind;
use crate::stages::histories::library::Library;
use crate::stages::histories::record::Event;
use hulse_reference_model::Known;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The incomplete messages that Java and Python keep by default.
const INCOMPLETE_MAX: usize = 10;

pub(super) const RULES: &[Rule] = &[
    Rule {
        known: Known::pin(
            "InterleavedRedelivery",
            "After an ack timeout or nacks of more than ten chunked messages, the broker sends \
             all first chunks before the rest. Java and Python cannot join them.",
        ),
        checks: MISSING,
        applies: |case| {
            case.dispatches()
                .any(|first| first.redeliveries > 0 && is_crowded_out(case, first))
        },
    },
    Rule {
        known: Known::pin(
            "InterleavedChunks",
            "The broker interleaves more than ten chunked messages, so Java and Python drop the oldest.",
        ),
        checks: MISSING,
        applies: |case| case.dispatches().any(|first| is_crowded_out(case, first)),
    },
    Rule {
        known: Known::exception(
            "PythonDropsHalfMessageAfterCut",
            "Python keeps the first chunks of a message when its connection breaks, and discards \
             the message when they come again.",
        ),
        checks: MISSING,
        applies: |case| {
            repeated_beginning(case).is_some_and(|period| has_broken_connection(case, period))
        },
    },
    Rule {
        known: Known::pin(
            "HalfMessageBeginsAgain",
            "After an unload or a redelivery request, the broker begins a half-sent message \
             again. Python discards it.",
        ),
        checks: MISSING,
        applies: |case| repeated_beginning(case).is_some(),
    },
    Rule {
        known: Known::pin(
            "SharedUuid",
            "Python's reused sequence ids give two chunked messages one uuid. The broker \
             interleaves them, so a library mixes or drops them, and Go can crash.",
        ),
        checks: &[LOST, OVERTAKEN, "message changed", GO_STOPPED],
        applies: is_interleaved_with_twin,
    },
];

/// Whether `first` begins a delivery that becomes the oldest of more than ten incomplete ones, by
/// the library's reckoning.
fn is_crowded_out(case: &Case<'_>, first: Dispatch<'_>) -> bool {
    let has_limit = matches!(first.library, Library::Java | Library::Python);
    if first.entry.chunk > 0 || first.entry.is_last_chunk() || !has_limit {
        return false;
    }
    // Java takes a message's age from its first delivery, so a repeated one can be dropped before older ones.
    let is_repeated = case
        .dispatches()
        .any(|earlier| earlier.time < first.time && earlier.consumer == first.consumer);
    let since = if first.library == Library::Java && is_repeated {
        0
    } else {
        first.time
    };
    let mut others = BTreeSet::new();
    for (time, event) in case.events_from(since) {
        let Event::WireMessage {
            consumer,
            at,
            entry,
            ..
        } = event
        else {
            continue;
        };
        if *consumer != first.consumer || at.partition != first.at.partition {
            continue;
        }
        let id = entry.messages[0];
        if entry.is_last_chunk() {
            if id == case.id && time > first.time {
                return false;
            }
            others.remove(&id);
        } else if entry.chunk == 0 && id != case.id {
            others.insert(id);
        }
        if time >= first.time && others.len() >= INCOMPLETE_MAX {
            return true;
        }
    }
    false
}

/// The period from a Python consumer's incomplete delivery to its next first chunk.
fn repeated_beginning(case: &Case<'_>) -> Option<Range<usize>> {
    let mut incomplete = BTreeMap::new();
    for dispatch in case
        .dispatches()
        .filter(|dispatch| dispatch.library == Library::Python)
    {
        if let Some(since) = incomplete.remove(&dispatch.consumer)
            && dispatch.entry.chunk == 0
        {
            return Some(since..dispatch.time);
        }
        if !dispatch.entry.is_last_chunk() {
            incomplete.insert(dispatch.consumer, dispatch.time);
        }
    }
    None
}

fn has_broken_connection(case: &Case<'_>, period: Range<usize>) -> bool {
    let mut events = case.events_from(period.start).take(period.len());
    events.any(|(_, event)| {
        matches!(
            event,
            Event::FaultEnded {
                kind: FaultKind::Cut | FaultKind::Kill
            }
        )
    })
}

fn is_interleaved_with_twin(case: &Case<'_>) -> bool {
    let identity = |id| {
        let message = case.facts.message(id);
        let entry = message.entry.filter(|entry| entry.chunks > 1)?;
        Some((message.producer, message.partition, entry.sequence_id))
    };
    if case.message().options.library != Library::Python || identity(case.id).is_none() {
        return false;
    }
    let mut twins = (0..case.facts.message_count())
        .filter(|id| *id != case.id && identity(*id) == identity(case.id));
    twins.any(|id| {
        let twin = Case { id, ..*case };
        interrupts(&twin, case) || interrupts(case, &twin)
    })
}

/// Whether a consumer gets a chunk of one message between two chunks of another.
fn interrupts(inner: &Case<'_>, outer: &Case<'_>) -> bool {
    let mut pairs = outer.dispatches().zip(outer.dispatches().skip(1));
    pairs.any(|(earlier, later)| {
        let is_between = |dispatch: Dispatch<'_>| {
            dispatch.consumer == earlier.consumer
                && (earlier.time..later.time).contains(&dispatch.time)
        };
        !earlier.entry.is_last_chunk() && inner.dispatches().any(is_between)
    })
}
