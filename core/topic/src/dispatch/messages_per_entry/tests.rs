use super::*;

#[test]
fn each_dispatch_has_a_weight_of_one_tenth() {
    let mut per_entry = MessagesPerEntry::default();
    assert_eq!(per_entry.average(), 0.0);
    per_entry.add(4, Instant(5));
    per_entry.add(6, Instant(5));
    assert_eq!(per_entry.average(), 5.0);
    per_entry.add(25, Instant(6));
    assert_eq!(per_entry.average(), 7.0);
    per_entry.add(35, Instant(6));
    assert_eq!(per_entry.average(), 7.5);
    per_entry.add(7, Instant(7));
    assert!((per_entry.average() - 7.45).abs() < 1e-9);
}
