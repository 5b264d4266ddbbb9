use super::*;

/// The expected values come from Pulsar 4.0.8.
#[test]
fn bundle_assignment_matches_pulsar() {
    let bundle = |name| Bundles::equal(4).bundle_of(&TopicName::parse(name).unwrap());
    assert_eq!(
        bundle("persistent://s/n/look").to_string(),
        "s/n/0x80000000_0xc0000000"
    );
    assert_eq!(
        Some(bundle("non-persistent://s/n/look")),
        Bundle::parse("s/n/0xc0000000_0xffffffff")
    );
}

#[test]
fn only_the_last_range_includes_its_upper_bound() {
    let ranges: Vec<BundleRange> = Bundles::new([5]).ranges().collect();
    assert!(ranges[0].contains(0) && !ranges[0].contains(5));
    assert!(ranges[1].contains(5) && ranges[1].contains(u32::MAX));
    assert!(!ranges[0].overlaps(ranges[1]) && ranges[0].overlaps(BundleRange::FULL));
}
