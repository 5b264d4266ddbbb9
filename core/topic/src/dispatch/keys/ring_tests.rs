use super::Ring;
use hulse_model::SessionId;
use std::collections::BTreeSet;

/// Where each newcomer compares all namesakes with all others, this takes minutes.
#[test]
fn many_of_the_same_name_have_points_of_their_own() {
    let mut ring = Ring::new(1);
    let count = 10_000;
    (0..count).for_each(|seat| ring.add((SessionId(1), seat), "same"));
    let namesakes: BTreeSet<u32> = ring.members.iter().map(|member| member.namesake).collect();
    assert_eq!(namesakes.len(), ring.members.len());
    // The first free number is used again, and with it the same points.
    let before = ring.points.clone();
    let second = (SessionId(1), 1);
    ring.remove(&BTreeSet::from([second]));
    assert_eq!(ring.points.len(), before.len() - 1);
    ring.add(second, "same");
    let slots = |points: &[(u16, u64)]| Vec::from_iter(points.iter().map(|(slot, _)| *slot));
    assert_eq!(slots(&ring.points), slots(&before));
}
