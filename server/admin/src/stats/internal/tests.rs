use super::between;
use hulse_managed_ledger::{LedgerDetails, LogDetails};
use hulse_model::Position;

#[test]
fn entries_are_counted_across_ledgers() {
    let ledger = |ledger, entries| LedgerDetails {
        ledger,
        entries,
        bytes: 0,
        is_offloaded: false,
        is_local_deleted: false,
        is_open: ledger == 9,
    };
    let log = LogDetails {
        ledgers: vec![ledger(3, 10), ledger(7, 5), ledger(9, 2)],
        ..LogDetails::default()
    };
    let between = |after: (i64, i64), up_to: (i64, i64)| {
        let position = |(ledger, entry)| Position::new(ledger, entry);
        between(&log, position(after), position(up_to))
    };
    assert_eq!(
        between((9, 1), (9, 2)),
        1,
        "the next position to be written"
    );
    assert_eq!(between((3, -1), (3, 4)), 5);
    assert_eq!(between((3, 8), (9, 0)), 1 + 5 + 1);
    assert_eq!(between((1, 40), (3, 0)), 1, "the start ledger was deleted");
    assert_eq!(between((9, 2), (9, 1)), 0);
}
