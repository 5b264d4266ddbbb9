//! Two sets together, against sets of numbers.

use crate::ahead::{Ahead, Run};
use bytes::BytesMut;
use hulse_model::Position;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Runs of two ledgers; where `step` is more than 1 only each such entry of a run.
fn runs() -> impl Strategy<Value = Vec<(i64, i64, i64, i64)>> {
    proptest::collection::vec((0..2i64, 0..20_000i64, 0..6000i64, 1..4i64), 0..8)
}

fn built(runs: &[(i64, i64, i64, i64)]) -> (Ahead, BTreeSet<Position>) {
    let (mut set, mut naive) = (Ahead::default(), BTreeSet::new());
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
    fn they_are_counted_searched_and_united(
        one in runs(),
        other in runs(),
        ledger in 0..2i64,
        entry in 0..27_000i64,
    ) {
        let ((one, naive_one), (other, naive_other)) = (built(&one), built(&other));
        let at = Position::new(ledger, entry);
        let lacks = naive_one.difference(&naive_other);
        let after = lacks.filter(|position| **position > at).count() as u64;
        prop_assert_eq!(one.count_without(at, &other), after);

        let taken = |entry: &i64| {
            let at = Position::new(ledger, *entry);
            naive_one.contains(&at) || naive_other.contains(&at)
        };
        let absent = (entry..).find(|entry| !taken(entry));
        prop_assert_eq!(Some(one.next_absent_in_both(&other, at)), absent);

        let mut both = one.clone();
        both.unite(&other);
        let all: Vec<Position> = naive_one.union(&naive_other).copied().collect();
        let found = both.runs().flat_map(|run| run.first..=run.last).count();
        prop_assert_eq!((found, both.count()), (all.len(), all.len() as u64));
        prop_assert!(all.iter().all(|position| both.contains(*position)));

        let mut out = BytesMut::new();
        both.write(&mut out);
        prop_assert_eq!(Ahead::read(&out.freeze()), Ok(both));
    }
}
