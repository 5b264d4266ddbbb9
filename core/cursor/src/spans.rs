//! Ledgers that follow each other and are wholly acknowledged, as a snapshot tells them: by the first and the last.
//!
//! One forgotten message holds the mark while thousands of ledgers pass. So a snapshot grows with the holes, not with the
//! backlog. Which ledgers lie between the two, and how long each is, the topic knows ([`EntryRanges`]).

use std::ops::RangeInclusive;

use hulse_model::Position;

use crate::entry_ranges::EntryRanges;
use crate::position_set::{PositionSet, Run};

/// Ids of ledgers. Those between them that are other topics' mean nothing.
pub(crate) type Span = RangeInclusive<i64>;

/// All spans of two ledgers or more, in order. The last ledger of the topic is in none: it may get more entries.
pub(crate) fn find(individually_acked: &PositionSet, ranges: &EntryRanges) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    let mut next_ledger = None;
    for (&ledger, set) in individually_acked.ledgers() {
        let whole = ranges
            .last_of(ledger)
            .filter(|last| set.next_absent(0) > *last);
        let Some(next) = whole.and_then(|last| ranges.next_valid(Position::new(ledger, last)))
        else {
            continue;
        };
        match spans.last_mut().filter(|_| next_ledger == Some(ledger)) {
            Some(span) => *span = *span.start()..=ledger,
            None => spans.push(ledger..=ledger),
        }
        next_ledger = Some(next.ledger);
    }
    spans.retain(|span| span.start() < span.end());
    spans
}

/// Whether one of these, which are in order, has that ledger.
pub(crate) fn contains(spans: &[Span], ledger: i64) -> bool {
    let at = spans.partition_point(|span| *span.end() < ledger);
    spans.get(at).is_some_and(|span| span.contains(&ledger))
}

/// Adds the entries that a span stands for.
pub(crate) fn expand(span: &Span, ranges: &EntryRanges, individually_acked: &mut PositionSet) {
    let mut next = ranges.at_or_after(Position::new(*span.start(), 0));
    while let Some(Position { ledger, .. }) = next
        && span.contains(&ledger)
        && let Some(last) = ranges.last_of(ledger)
    {
        individually_acked.insert(Run {
            ledger,
            first: 0,
            last,
        });
        next = ranges.next_valid(Position::new(ledger, last));
    }
}
