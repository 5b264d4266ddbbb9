use super::super::ledger_list::ListedLedger;
use super::super::offloaded_copy::{Driver, Location, OffloadedCopy};
use super::*;

#[test]
fn lost_ledgers_leave_the_list_and_their_ids_stay_used() {
    let mut list = LedgerList {
        ledgers: [3, 5, 7].map(ListedLedger::open).into(),
        ..LedgerList::default()
    };
    for (key, value) in [
        (COMPACTED, "4:1:1:0:1:3:0"),
        ("hulse.dropped", "1"),
        ("hulse.buckets", "6:2"),
    ] {
        list.properties.push((key.to_owned(), value.to_owned()));
    }
    assert_eq!(list.required_ledgers(), [3, 5, 7, 4]);
    assert_eq!(list.all_ledgers(), [3, 5, 7, 4, 6, 1]);
    list.remove_lost(&[4, 7].into());
    let list = LedgerList::decode(&list.encode()).unwrap();
    assert_eq!(list.required_ledgers(), [3, 5]);
    assert_eq!(list.highest_ledger(), Some(7));
}

#[test]
fn a_kept_compacted_ledger_is_no_longer_dropped() {
    let mut list = LedgerList::default();
    dropped_ledgers::add_to(&mut list, 1);
    dropped_ledgers::add_to(&mut list, 4);
    let last_entry = format!("{COMPACTED}=4:1:1:0:1:3:0");
    assert!(list.replace_compacted(4, last_entry.as_bytes()));
    assert_eq!(list.compacted_ledger(), Some(4));
    assert_eq!(dropped_ledgers::listed_in(&list), [1]);
}

#[test]
fn a_shortened_ledger_that_is_offloaded_is_read_from_its_copy_and_deleted() {
    let copy = OffloadedCopy {
        id: (1, 2),
        location: Location {
            driver: Driver::S3,
            bucket: "bucket".to_owned(),
            region: String::new(),
            endpoint: None,
            broker_endpoint: None,
            is_written_as_broker: true,
        },
        is_complete: true,
        is_local_deleted: false,
        timestamp_ms: 0,
    };
    let mut list = LedgerList::default();
    let mut listed = ListedLedger::open(3);
    (listed.entries, listed.copy) = (10, Some(Box::new(copy)));
    list.ledgers.push(listed);
    // An acceptance can be repeated.
    list.shorten(3, 8, 80);
    list.shorten(3, 8, 80);
    assert_eq!(list.ledgers[0].entries, 10);
    assert!(!list.ledgers[0].is_local());
    assert_eq!(dropped_ledgers::listed_in(&list), [3]);
    assert_eq!(list.undeleted_local_copies(), [3]);
}
