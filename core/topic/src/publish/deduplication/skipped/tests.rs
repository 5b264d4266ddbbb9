use super::*;

fn send(name: &str, id: i64, order: IdOrder) -> IdUse {
    IdUse {
        name: name.into(),
        first: id,
        last: id,
        transaction: None,
        order,
    }
}

#[test]
fn a_producer_of_batches_has_one_range_and_one_in_order_has_none() {
    let mut skipped = SkippedIds::default();
    for id in 0..100 {
        skipped.record(&send("batches", id * 10, IdOrder::Batch), id * 10 - 10);
        skipped.record(&send("singles", id, IdOrder::Single), id - 1);
    }
    assert_eq!((skipped.ranges, skipped.by_name.len()), (1, 1));
}

#[test]
fn sparse_ids_are_bounded_and_displace_no_other_producer() {
    let mut skipped = SkippedIds::default();
    skipped.record(&send("other", 1, IdOrder::Single), -1);
    let mut highest = -1;
    for _ in 0..3 * RANGES_MAX {
        skipped.record(&send("sparse", highest + 2, IdOrder::Single), highest);
        highest += 2;
        assert!(skipped.ranges <= RANGES_MAX + 2);
    }
    assert!(skipped.is_unused(&send("other", 0, IdOrder::Single), 1));
    assert!(skipped.is_unused(&send("sparse", highest - 1, IdOrder::Single), highest));
    assert!(!skipped.is_unused(&send("sparse", 0, IdOrder::Single), highest));
}

#[test]
fn malformed_numbers_are_refused() {
    for numbers in [&[][..], &[-1], &[-1, 3], &[-1, 3, 2], &[-1, 4, 5, 0, 1]] {
        assert_eq!(SkippedIds::default().restore("p", numbers), None);
    }
}
