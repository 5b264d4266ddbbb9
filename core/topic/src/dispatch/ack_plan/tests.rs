use super::*;
use hulse_cursor::Cursor;
use hulse_cursor::pending_acks::Hold;
use hulse_events::AckKind;
use hulse_events::transactions::TxnId;

const fn at(entry: i64) -> Position {
    Position::new(1, entry)
}

/// The message B of the module's example.
const B: CutMessage<'_> = CutMessage {
    chunks: &[at(2), at(4)],
    end: at(4),
};

fn holding(kind: AckKind, hold: Hold) -> Cursor {
    let mut cursor = Cursor::at(at(-1));
    cursor.hold(TxnId::default(), kind, hold);
    cursor
}

fn taken(plan: &AckPlan<'_>) -> Vec<i64> {
    let is_taken =
        |entry: &i64| plan.takes_whole(at(*entry)) || plan.other_chunks.contains(&at(*entry));
    (0..6).filter(is_taken).collect()
}

#[test]
fn an_ack_leaves_held_and_cut_messages() {
    let cursor = holding(AckKind::Individual, Hold::whole(at(0)));
    let obstacles = Obstacles {
        pending_acks: cursor.pending_acks(),
        cut_messages: vec![B],
        ..Obstacles::default()
    };
    let plan = AckPlan::for_processed(AckTarget::whole(at(3)), obstacles);
    assert_eq!(taken(&plan), [1, 3]);
    assert_eq!(plan.exceptions[&at(0)].reason, Reason::Held);
    assert_eq!(plan.exceptions[&at(2)].reason, Reason::CutMessage);
}

#[test]
fn a_discard_takes_the_rest_of_a_cut_message() {
    assert_eq!(
        taken(&AckPlan::for_discard(at(3), &[B], [])),
        [0, 1, 2, 3, 4]
    );
}

#[test]
fn a_discard_leaves_uncommitted_messages_whole() {
    let plan = AckPlan::for_discard(at(3), &[B], [at(0), at(2)]);
    assert_eq!(taken(&plan), [1, 3]);
}

#[test]
fn an_ack_after_a_held_range_takes_the_first_chunks_of_its_own_messages() {
    let cursor = holding(AckKind::Cumulative, Hold::whole(at(3)));
    let obstacles = Obstacles {
        pending_acks: cursor.pending_acks(),
        cut_messages: vec![B],
        ..Obstacles::default()
    };
    let plan = AckPlan::for_processed(AckTarget::whole(at(5)), obstacles);
    assert_eq!(taken(&plan), [2, 4, 5]);
}

#[test]
fn an_ack_after_a_settled_range_takes_only_the_first_chunks_of_its_own_messages() {
    let obstacles = Obstacles {
        settled_to: Some(at(3)),
        cut_messages: vec![B],
        ..Obstacles::default()
    };
    let plan = AckPlan::for_processed(AckTarget::whole(at(5)), obstacles);
    assert_eq!(taken(&plan), [2, 4, 5]);
}

#[test]
fn held_returned_and_later_messages_of_one_batch_all_stay() {
    let set = |bits| AckSet::from_wire(&[bits]);
    let first_message = Hold {
        position: at(1),
        size: 4,
        remaining: set(0b1110),
    };
    let cursor = holding(AckKind::Individual, first_message);
    let obstacles = Obstacles {
        pending_acks: cursor.pending_acks(),
        given_back: vec![(at(1), Part::Messages(set(0b0010)))],
        ..Obstacles::default()
    };
    let later = set(0b1000);
    let plan = AckPlan::for_processed(AckTarget::new(at(1), Some(&later)), obstacles);
    assert_eq!(taken(&plan), [0]);
    assert_eq!(plan.partial_batches(), [(at(1), set(0b1011))].into());
}
