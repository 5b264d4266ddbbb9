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
