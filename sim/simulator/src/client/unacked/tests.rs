use super::*;

fn id(entry: i64) -> MessageId {
    let position = Position::new(1, entry);
    MessageId {
        position,
        batch: None,
    }
}

fn add_chunk(unacked: &mut UnackedMessages, entry: i64, index: i32) -> bool {
    let message = MessageName {
        producer: 0,
        number: 0,
    };
    let chunk = Chunk {
        uuid: "m",
        index,
        count: 3,
        message,
    };
    unacked.add_chunk(id(entry), &chunk)
}

#[test]
fn chunks_are_reassembled_and_acked_together() {
    let mut unacked = UnackedMessages::default();
    let chunks = [(0, 1), (1, 0), (2, 1), (4, 1)];
    for (entry, index) in chunks {
        assert!(!add_chunk(&mut unacked, entry, index), "{entry}");
    }
    unacked.add(id(3));
    assert_eq!(unacked.first(), Some(Position::new(1, 0)));
    assert_eq!(
        unacked.cumulative_ack_limit(id(3)),
        None,
        "the ack would split the message"
    );
    assert!(add_chunk(&mut unacked, 5, 2));
    assert!(unacked.has_no_partial());
    assert_eq!(unacked.cumulative_ack_limit(id(3)), None);
    assert_eq!(unacked.cumulative_ack_limit(id(5)), Some(id(5)));
    let taken = unacked.take(|item| *item == id(2));
    assert_eq!(taken, [id(0), id(1), id(2), id(4), id(5)]);
    assert_eq!(unacked.get(0), Some(id(3)));
}

#[test]
fn abandoned_chunks_are_acked_individually() {
    let mut unacked = UnackedMessages::default();
    add_chunk(&mut unacked, 0, 0);
    unacked.abandon_partial(|_, has_begun| !has_begun);
    assert!(!unacked.has_no_partial());
    unacked.abandon_partial(|_, has_begun| has_begun);
    assert_eq!(unacked.take(|_| true), [id(0)]);
}
