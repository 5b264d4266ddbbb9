use super::HashOwners;

#[test]
fn finds_owner_of_each_hash_and_none_in_gaps() {
    // Wider than a page, at its edges, several in one, up to the end that halves have.
    let ranges = vec![
        (1, 1, 0),
        (3, 255, 1),
        (256, 256, 2),
        (258, 1023, 0),
        (1030, 1031, 3),
        (1032, 1040, 1),
        (65_535, 65_536, 2),
    ];
    let owners = HashOwners::new(ranges.clone());
    for hash in 0..=u16::MAX {
        let has = |(first, last, _): &&(i32, i32, usize)| (*first..=*last).contains(&hash.into());
        let owner = ranges.iter().find(has).map(|(_, _, at)| *at);
        assert_eq!(owners.get(hash), owner, "slot {hash}");
    }
    assert_eq!(HashOwners::default().get(7), None);
}
