use super::UnindexedLedgers;
use hulse_cursor::{EntryRanges, Run};
use hulse_model::Position;

fn run(first: i64, last: i64) -> Run {
    let ledger = 5;
    Run {
        ledger,
        first,
        last,
    }
}

#[test]
fn range_skipped_by_one_scan_remains_for_the_next() {
    let entry_ranges = EntryRanges::new(vec![(5, 99)]);
    let mut unindexed = UnindexedLedgers::new(vec![(5, 1000)]);
    let all = |unindexed: &UnindexedLedgers| unindexed.runs(Position::EARLIEST, &entry_ranges, 0);
    let rest =
        |unindexed: &UnindexedLedgers| unindexed.runs(Position::new(5, 50), &entry_ranges, 0);
    assert_eq!(all(&unindexed), [run(0, 99)]);
    assert_eq!(rest(&unindexed), [run(51, 99)]);
    assert_eq!(unindexed.runs(Position::EARLIEST, &entry_ranges, 1000), []);

    unindexed.mark_scanned(run(51, 70), &entry_ranges);
    unindexed.mark_scanned(run(71, 99), &entry_ranges);
    assert_eq!(rest(&unindexed), []);
    assert_eq!(all(&unindexed), [run(0, 50)]);
    unindexed.mark_scanned(run(0, 50), &entry_ranges);
    assert_eq!(all(&unindexed), []);
}
