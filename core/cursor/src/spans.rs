//! Consecutive fully acknowledged ledgers, stored in a snapshot as their first and last id.
//!
//! One unacknowledged message can pin the mark-delete position for thousands of ledgers. With
//! spans, a snapshot grows with the number of holes, not with the backlog. The ledgers in a span
//! and their lengths come from [`EntryRanges`].

use std::ops::RangeInclusive;

use hulse_model::Position;

use crate::entry_ranges::EntryRanges;
use crate::position_set::{PositionSet, Run};

/// A range of ledger ids. Ids that belong to other topics are ignored.
pub(crate) type Span = RangeInclusive<i64>;

/// Finds all spans of at least two ledgers, in order. The topic's last ledger is excluded because
/// it may still grow.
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

/// Whether any of the sorted `spans` contains the ledger.
pub(crate) fn contains(spans: &[Span], ledger: i64) -> bool {
    let at = spans.partition_point(|span| *span.end() < ledger);
    spans.get(at).is_some_and(|span| span.contains(&ledger))
}

/// Inserts all entries of the span's ledgers.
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
