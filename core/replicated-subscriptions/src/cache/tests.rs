use super::*;

#[test]
fn a_full_cache_keeps_the_newest_snapshot_and_stays_spread() {
    let mut cache = SnapshotCache::default();
    let at = |entry| Position::new(1, entry);
    for entry in 0..1000 {
        cache.insert(at(entry), [("b".to_owned(), at(entry))].into(), 10);
    }
    assert_eq!(cache.snapshots.len(), 10);
    for acked in [249, 499, 749] {
        let passed = cache.take_passed(at(acked)).unwrap()["b"].entry;
        assert!((acked - 249..=acked).contains(&passed), "{passed}");
    }
    assert_eq!(cache.take_passed(at(999)).unwrap()["b"], at(999));
}
