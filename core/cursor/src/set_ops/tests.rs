//! Checks the set operations against `BTreeSet`.

use crate::position_set::{PositionSet, Run};
use bytes::BytesMut;
use hulse_model::Position;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Generates `(ledger, first, length, step)` runs in two ledgers. Only every `step`th entry of a
/// run is included.
fn runs() -> impl Strategy<Value = Vec<(i64, i64, i64, i64)>> {
    proptest::collection::vec((0..2i64, 0..20_000i64, 0..6000i64, 1..4i64), 0..8)
}

fn build(runs: &[(i64, i64, i64, i64)]) -> (PositionSet, BTreeSet<Position>) {
    let (mut set, mut naive) = (PositionSet::default(), BTreeSet::new());
    for (ledger, first, length, step) in runs.iter().copied() {
        if step == 1 {
            let last = first + length;
            set.insert(Run {
                ledger,
                first,
                last,
            });
        }
        for entry in (first..=first + length).step_by(step as usize) {
            naive.insert(Position::new(ledger, entry));
            set.insert(Run {
                ledger,
                first: entry,
                last: entry,
            });
        }
    }
    (set, naive)
}

proptest! {
    #![proptest_config(crate::seeded(200))]

    #[test]
    fn set_operations_match_naive_sets(
        one in runs(),
        other in runs(),
        ledger in 0..2i64,
        entry in 0..27_000i64,
    ) {
        let ((one, naive_one), (other, naive_other)) = (build(&one), build(&other));
        let at = Position::new(ledger, entry);
        let difference = naive_one.difference(&naive_other);
        let after = difference.filter(|position| **position > at).count() as u64;
        prop_assert_eq!(one.difference_count(at, &other), after);

        let is_present = |entry: &i64| {
            let at = Position::new(ledger, *entry);
            naive_one.contains(&at) || naive_other.contains(&at)
        };
        let absent = (entry..).find(|entry| !is_present(entry));
        prop_assert_eq!(Some(one.next_absent_in_both(&other, at)), absent);

        let mut both = one.clone();
        both.merge(&other);
        let all: Vec<Position> = naive_one.union(&naive_other).copied().collect();
        let found = both.runs().flat_map(|run| run.first..=run.last).count();
        prop_assert_eq!((found, both.count()), (all.len(), all.len() as u64));
        prop_assert!(all.iter().all(|position| both.contains(*position)));

        let mut out = BytesMut::new();
        both.write(&mut out);
        prop_assert_eq!(PositionSet::read(&out.freeze()), Ok(both));
    }
}
