//! Closing a topic while messages to its dead-letter topic are in flight.

use super::fixture::{Fixture, at, subscribe};
use hulse_events::SubscriptionType::Shared;
use hulse_events::{AddConsumer, AdminOp, SessionEvent, TopicCommand};

/// Two messages have been handed to the dead-letter producer.
pub(super) fn with_two_in_flight() -> Fixture {
    let mut fixture = Fixture::new();
    let policy = ("hulse.dead-letter.max-deliveries", "1");
    fixture.subscribe(
        1,
        AddConsumer {
            properties: vec![(policy.0.to_owned(), policy.1.to_owned())],
            ..subscribe(1, Shared)
        },
    );
    fixture.flow(1, 1, 10);
    fixture.publish_many(2);
    fixture.redeliver(1, 1, &[at(0), at(1)], None);
    assert_eq!(fixture.dead_letter_requests.len(), 2);
    fixture
}

fn unload(fixture: &mut Fixture) {
    let op = Box::new(AdminOp::Unload);
    let request_id = 5;
    fixture.send(8, TopicCommand::Admin { request_id, op });
}

/// Otherwise the message would be redelivered and dead-lettered twice.
#[test]
fn dead_letter_confirmed_during_close_is_acked() {
    for close in [unload, Fixture::shut_down] {
        let mut fixture = with_two_in_flight();
        close(&mut fixture);
        assert_eq!((fixture.dead_letter_cancels, fixture.unload_count), (1, 0));
        fixture.complete_dead_letter(Ok(()));
        assert_eq!(fixture.unload_count, 0);
        fixture.reject_dead_letter_as_busy();
        assert_eq!(fixture.unload_count, 1, "nothing is in flight any more");
        assert!(fixture.reports.is_empty(), "{:?}", fixture.reports);
        fixture.crash();
        fixture.subscribe(2, subscribe(1, Shared));
        fixture.flow(2, 1, 10);
        let moved = fixture.complete_dead_letter(Ok(())).entry.position;
        assert_eq!(moved, at(1), "this one was not sent");
        assert_eq!(fixture.backlog(), 0);
    }
}

#[test]
fn close_times_out_waiting_for_dead_letter_receipt() {
    let mut fixture = with_two_in_flight();
    fixture.complete_dead_letter(Ok(()));
    unload(&mut fixture);
    fixture.advance(4_999);
    assert_eq!(fixture.unload_count, 0);
    fixture.advance(1);
    assert_eq!(fixture.unload_count, 1);
    assert!(fixture.reports[0].contains("in flight to a dead-letter topic"));
    let events = fixture.take_events_for(8);
    assert!(
        matches!(events[..], [SessionEvent::AdminDone { .. }]),
        "{events:?}"
    );
}
