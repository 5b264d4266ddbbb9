use super::ConsistentHashSelector;
use hulse_model::SessionId;
use std::collections::BTreeSet;

/// Takes minutes if adding a consumer is quadratic in the number of consumers with that name.
#[test]
fn consumers_with_the_same_name_get_distinct_points() {
    let mut ring = ConsistentHashSelector::new(1);
    let count = 10_000;
    (0..count).for_each(|id| ring.add((SessionId(1), id), "same"));
    let name_indexes: BTreeSet<u32> = ring
        .members
        .iter()
        .map(|member| member.name_index)
        .collect();
    assert_eq!(name_indexes.len(), ring.members.len());
    // The lowest free name index is reused, which yields the same points.
    let before = ring.points.clone();
    let second = (SessionId(1), 1);
    ring.remove(&BTreeSet::from([second]));
    assert_eq!(ring.points.len(), before.len() - 1);
    ring.add(second, "same");
    let hashes = |points: &[(u16, u64)]| Vec::from_iter(points.iter().map(|(hash, _)| *hash));
    assert_eq!(hashes(&ring.points), hashes(&before));
}
