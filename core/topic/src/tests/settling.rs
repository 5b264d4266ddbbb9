//! What an entry costs.

use super::world::{bits, chunk_entry, entry, keyed_entry, marker};
use crate::dispatch::keys::assignment::Slots;
use crate::dispatch::permits::{self, Price, Verdict};
use hulse_model::AckSet;

/// Where keys do not matter.
fn settle(entry: &[u8], left: Option<AckSet>) -> Verdict {
    permits::settle(entry, left, None)
}

fn price(permits: u32, batch_size: u32, ack_set: Option<AckSet>) -> Verdict {
    Verdict::Deliver(Price {
        permits,
        batch_size,
        ack_set,
        chunk: None,
        due_ms: None,
        slot: 0,
    })
}

#[test]
fn an_entry_costs_the_messages_that_are_left_of_it() {
    assert_eq!(settle(&entry(0, 1), None), price(1, 1, None));
    assert_eq!(settle(&entry(0, 10), None), price(10, 10, None));
    assert_eq!(
        settle(&entry(0, 10), Some(bits(&[1, 9]))),
        price(2, 10, Some(bits(&[1, 9])))
    );
    assert_eq!(
        settle(&entry(0, 10), Some(bits(&[1, 30]))),
        price(1, 10, Some(bits(&[1]))),
        "a set tells of no more than the batch has"
    );
    assert_eq!(
        settle(&entry(0, 10), Some(bits(&[30]))),
        Verdict::NothingLeft
    );
}

#[test]
fn what_cannot_be_read_costs_one_and_is_the_clients_affair() {
    assert_eq!(settle(b"", None), price(1, 1, None));
    assert_eq!(settle(b"\x00\x00\x00\x01\xff", None), price(1, 1, None));
}

#[test]
fn a_marker_costs_nothing() {
    assert_eq!(settle(&marker(), None), Verdict::Marker);
}

#[test]
fn chunks_say_of_which_message_they_are_and_which_is_the_last() {
    let chunk = |of, id, count| match settle(&chunk_entry(of, id, count), None) {
        Verdict::Deliver(price) => price.chunk.map(|chunk| (chunk.message, chunk.is_last)),
        other => panic!("{other:?}"),
    };
    let (message, is_last) = chunk("m", 0, 3).unwrap();
    assert!(!is_last);
    assert_eq!(chunk("m", 2, 3), Some((message, true)));
    assert_ne!(chunk("n", 0, 3), Some((message, false)));
    assert_eq!(chunk("m", 0, 1), None);
}

#[test]
fn where_its_key_belongs_is_settled_with_the_price() {
    let slot = |entry: &[u8], slots| match permits::settle(entry, None, Some(slots)) {
        Verdict::Deliver(price) => price.slot,
        other => panic!("{other:?}"),
    };
    let keyed = keyed_entry(0, 3, "key-1");
    assert_eq!(slot(&keyed, Slots::OfRing), 11858);
    assert_eq!(slot(&keyed, Slots::OfRanges), 5536);
    // Without metadata everything has the same key; without a key nothing has.
    assert_eq!(slot(b"", Slots::OfRing), slot(b"\x00", Slots::OfRing));
    assert_ne!(
        slot(&entry(0, 1), Slots::OfRing),
        slot(&entry(1, 1), Slots::OfRing)
    );
}
