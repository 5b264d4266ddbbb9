use super::*;

#[test]
fn a_compaction_that_ran_during_the_backup_is_kept() {
    let mut list = LedgerList::default();
    for (key, value) in [
        ("hulse.compacted", "4:1:1:0:1:3:0"),
        ("hulse.dropped", "5"),
        ("hulse.compacting", "6"),
    ] {
        list.properties.push((key.to_owned(), value.to_owned()));
    }
    let topic = Reference::parse(Kind::Topic, "t", &list.encode()).unwrap();
    let kept = (3..8).filter(|ledger| topic.is_followed_by(*ledger)[1]);
    assert_eq!(Vec::from_iter(kept), [6, 7]);
}

#[test]
fn a_ledger_that_was_deleted_as_empty_before_the_backup_is_not_kept() {
    let list = LedgerList {
        empty_ledgers: vec![5],
        ..LedgerList::default()
    };
    let topic = Reference::parse(Kind::Topic, "t", &list.encode()).unwrap();
    assert_eq!(
        [5, 6].map(|ledger| topic.is_followed_by(ledger)[0]),
        [false, true]
    );
}

#[test]
fn only_a_coordinator_is_continued_by_a_later_topic_of_its_name() {
    let list = LedgerList {
        created_ms: 1,
        ..LedgerList::default()
    };
    let is_continued = |log: &str| {
        let path = format!("{MANAGED_LEDGERS}/{log}");
        let topic = Reference::parse(Kind::Topic, &path, &list.encode()).unwrap();
        topic.is_log_of(2, true)
    };
    assert!(is_continued(
        "pulsar/system/persistent/transaction_coordinator_assign-partition-0"
    ));
    assert!(!is_continued("public/default/persistent/orders"));
}
