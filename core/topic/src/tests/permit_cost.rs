//! The permit cost of an entry.

use super::fixture::{bits, entry, keyed_entry, marker};
use crate::dispatch::permits::{self, Disposition, PermitCost};
use hulse_hash_ranges::KeyHasher;
use hulse_model::AckSet;

/// Computes the cost without a sticky key hash.
fn compute_cost(entry: &[u8], left: Option<AckSet>) -> Disposition {
    permits::compute_cost(entry, left, None, "sub")
}

fn cost(permits: u32, batch_size: u32, ack_set: Option<AckSet>) -> Disposition {
    Disposition::Deliver(PermitCost {
        permits,
        batch_size,
        ack_set,
        is_chunk: false,
        message_bytes: 0,
        due_ms: None,
        published_ms: Some(1),
        hash: 0,
    })
}

#[test]
fn entry_costs_its_unacked_messages() {
    assert_eq!(compute_cost(&entry(0, 1), None), cost(1, 1, None));
    assert_eq!(compute_cost(&entry(0, 10), None), cost(10, 10, None));
    assert_eq!(
        compute_cost(&entry(0, 10), Some(bits(&[1, 9]))),
        cost(2, 10, Some(bits(&[1, 9])))
    );
    assert_eq!(
        compute_cost(&entry(0, 10), Some(bits(&[1, 30]))),
        cost(1, 10, Some(bits(&[1]))),
        "the ack set is truncated to the batch size"
    );
    assert_eq!(
        compute_cost(&entry(0, 10), Some(bits(&[30]))),
        Disposition::FullyAcked
    );
}

#[test]
fn malformed_entry_costs_one_permit() {
    let one = Disposition::Deliver(PermitCost::ONE);
    assert_eq!(compute_cost(b"", None), one);
    assert_eq!(compute_cost(b"\x00\x00\x00\x01\xff", None), one);
}

#[test]
fn a_marker_costs_nothing() {
    assert_eq!(compute_cost(&marker(), None), Disposition::Marker);
}

#[test]
fn sticky_key_hash_is_computed_with_cost() {
    let hash = |entry: &[u8], scheme| match permits::compute_cost(entry, None, Some(scheme), "sub")
    {
        Disposition::Deliver(cost) => cost.hash,
        other => panic!("{other:?}"),
    };
    let keyed = keyed_entry(0, 3, "key-1");
    assert_eq!(hash(&keyed, KeyHasher::ConsistentHash), 11858);
    assert_eq!(hash(&keyed, KeyHasher::Range), 5536);
    // Entries without metadata share one key; entries without a key each get their own.
    assert_eq!(
        hash(b"", KeyHasher::ConsistentHash),
        hash(b"\x00", KeyHasher::ConsistentHash)
    );
    assert_ne!(
        hash(&entry(0, 1), KeyHasher::ConsistentHash),
        hash(&entry(1, 1), KeyHasher::ConsistentHash)
    );
}
