use super::*;

/// Each batch has 2 entries of 5 bytes, and is given as its first entry and the confirmed count.
fn index(batches: &[(i64, i64)]) -> Index {
    let mut index = Index::default();
    for (last, &(first, confirmed)) in (10..).zip(batches) {
        let label = Label::parse(&[first, 2, (first + 2) * 5, confirmed]).unwrap();
        index.add(label, Span { first: last, last });
    }
    index
}

#[test]
fn a_ledger_ends_before_an_unconfirmed_gap() {
    let index = index(&[(0, 0), (4, 2), (6, 2)]);
    assert_eq!((index.entries(), index.length()), (2, 10));
    assert_eq!(index.segment_of(2), None);
}

#[test]
fn a_ledger_goes_on_behind_lost_entries() {
    let index = index(&[(0, 0), (4, 2), (6, 4)]);
    assert_eq!((index.entries(), index.length()), (8, 40));
}

#[test]
fn the_stored_form_of_an_index_is_stable() {
    let stored = b"\x08\x14\x01\x00\x0a\x0b\x02\x94\x02";
    assert_eq!(index(&[(0, 0), (2, 0)]).encode(), &stored[..]);
    assert_eq!(Index::decode(stored).unwrap(), index(&[(0, 0), (2, 0)]));
}
