use crate::{ClientKey, ConsumerSelector, HashRange};
use hulse_model::SessionId;

fn consumer_key(number: u64) -> ClientKey {
    (SessionId(number), 1)
}

fn spans(assignment: &ConsumerSelector) -> Vec<(i32, i32, u64)> {
    let of = |span: HashRange| (span.first, span.last, span.client_key.0.0);
    assignment.ranges().into_iter().map(of).collect()
}

fn assignment(uses_ring: bool, ring_points: u32) -> ConsumerSelector {
    ConsumerSelector::new(false, uses_ring.then_some(ring_points))
}

fn add(assignment: &mut ConsumerSelector, number: u64, name: &str) {
    assignment.add(consumer_key(number), name, &[]);
}

#[test]
fn single_consumer_owns_all_hashes() {
    let mut ring = assignment(true, 100);
    add(&mut ring, 1, "a");
    assert_eq!(spans(&ring), [(1, 65_535, 1)]);
    let mut auto_split = assignment(false, 0);
    add(&mut auto_split, 1, "a");
    assert_eq!(spans(&auto_split), [(0, 65_536, 1)]);
}

#[test]
fn auto_split_halves_widest_range_and_merges_on_removal() {
    let mut auto_split = assignment(false, 0);
    for number in 1..=3 {
        add(&mut auto_split, number, "a");
    }
    let all = [(0, 16_384, 3), (16_385, 32_768, 2), (32_769, 65_536, 1)];
    assert_eq!(spans(&auto_split), all);
    auto_split.remove(&[consumer_key(3)].into());
    assert_eq!(spans(&auto_split), [(0, 32_768, 2), (32_769, 65_536, 1)]);
    auto_split.remove(&[consumer_key(1)].into());
    assert_eq!(spans(&auto_split), [(0, 65_536, 2)]);
    auto_split.remove(&[consumer_key(2)].into());
    assert_eq!(spans(&auto_split), []);
}

#[test]
fn bulk_removal_matches_individual_removal() {
    for uses_ring in [false, true] {
        let [mut at_once, mut one_by_one] = [(); 2].map(|()| assignment(uses_ring, 10));
        for number in 1..=9 {
            add(&mut at_once, number, "a");
            add(&mut one_by_one, number, "a");
        }
        let gone = [1, 2, 5, 9].map(consumer_key);
        at_once.remove(&gone.into());
        (gone.iter()).for_each(|consumer_key| one_by_one.remove(&[*consumer_key].into()));
        assert_eq!(spans(&at_once), spans(&one_by_one));
    }
}

#[test]
fn colliding_ring_point_passes_to_second_consumer() {
    // Enough ring points to cause collisions.
    let (mut both, mut second) = (assignment(true, 3000), assignment(true, 3000));
    add(&mut both, 1, "a");
    add(&mut both, 2, "b");
    add(&mut second, 2, "b");
    assert_ne!(spans(&both), spans(&second));
    both.remove(&[consumer_key(1)].into());
    assert_eq!(spans(&both), spans(&second));
}

#[test]
fn same_name_consumers_get_distinct_stable_ranges() {
    let mut ring = assignment(true, 100);
    add(&mut ring, 1, "a");
    add(&mut ring, 2, "a");
    let before = spans(&ring);
    assert!(before.len() > 50, "both have hash ranges: {before:?}");
    ring.remove(&[consumer_key(2)].into());
    add(&mut ring, 2, "a");
    assert_eq!(spans(&ring), before);
}
