use crate::connection::command_queue::heap_bytes;
use hulse_events::{AckId, AckKind, TopicCommand};
use hulse_model::{AckSet, Position};

fn ack(ids: usize, remaining: Option<AckSet>) -> TopicCommand {
    let id = AckId {
        position: Position::new(1, 1),
        remaining,
    };
    TopicCommand::Ack {
        consumer_id: 1,
        request_id: None,
        kind: AckKind::Individual,
        ids: vec![id; ids],
    }
}

#[test]
fn command_cost_includes_list_contents() {
    let plain = heap_bytes(&ack(1000, None));
    assert!(plain >= 16_000, "{plain}");
    let with_sets = heap_bytes(&ack(1000, Some(AckSet::full(6400))));
    assert_eq!(with_sets, plain + 1000 * 6400 / 8);
    let redeliver = TopicCommand::Redeliver {
        consumer_id: 1,
        positions: vec![Position::new(1, 1); 1000],
        epoch: None,
    };
    assert_eq!(heap_bytes(&redeliver), 16_000);
    assert_eq!(heap_bytes(&TopicCommand::SessionClosed), 0);
}
