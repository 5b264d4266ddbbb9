use super::HashOwners;

#[test]
fn finds_owner_of_each_hash_and_none_in_gaps() {
    // Ranges wider than a page, at page boundaries, several per page, and up to the auto-split end
    // of 65536.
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
        assert_eq!(owners.get(hash), owner, "hash {hash}");
    }
    assert_eq!(HashOwners::default().get(7), None);
}
