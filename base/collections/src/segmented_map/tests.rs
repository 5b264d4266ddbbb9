use super::{SEGMENTS, SegmentedMap};

#[test]
fn all_keys_are_found_and_segments_are_balanced() {
    let mut all = SegmentedMap::default();
    for number in 0..100 * SEGMENTS {
        match number % 2 {
            0 => *all.get_or_default(number) += number,
            _ => assert_eq!(all.insert(number, number), None),
        }
    }
    assert!((0..100 * SEGMENTS).all(|number| all.get(&number) == Some(&number)));
    assert_eq!(all.insert(7, 8), Some(7));
    assert_eq!(*all.get_or_default(7), 8);
    assert_eq!(all.remove(&7), Some(8));
    assert_eq!(all.remove(&7), None);
    assert_eq!((all.len(), all.iter().count()), (25599, 25599));
    let fullest = all.segments.iter().map(|segment| segment.len()).max();
    assert!(fullest < Some(200), "{fullest:?}");
}
