//! Consumer requests: unsubscribe, last message id and consumer stats.

use super::fixture::{Fixture, at, code, entry, marker, subscribe, text};
use hulse_events::SubscriptionType::{Exclusive, Failover, Shared};
use hulse_events::{AckKind, ErrorCode, LogRequest, SessionEvent, TopicCommand};
use hulse_model::Position;

fn unsubscribed() -> SessionEvent {
    SessionEvent::Unsubscribed {
        request_id: 7,
        consumer_id: 1,
    }
}

#[test]
fn unsubscribe_completes_after_cursor_is_deleted() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 1);
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.unsubscribe(1, false);
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::DeleteCursor { .. }]
    ));
    fixture.flow(1, 1, 5);
    assert_eq!(
        fixture.pending_requests().len(),
        1,
        "nothing is read meanwhile"
    );
    assert_eq!(fixture.take_events(), [], "nothing is delivered meanwhile");
    // A consumer that arrives meanwhile waits and gets a new subscription.
    fixture.consumer(2, 1, Shared);
    assert_eq!(fixture.take_events(), []);
    fixture.complete(0);
    assert_eq!(fixture.take_events(), [(1, unsubscribed())]);
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events()[..],
        [(2, SessionEvent::Subscribed { .. })]
    ));
    fixture.send(
        1,
        TopicCommand::Flow {
            consumer_id: 1,
            permits: 5,
        },
    );
    fixture.flow(2, 1, 10);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(2), [0, 1, 2]);
    assert_eq!(fixture.take_events_for(1), []);
}

#[test]
fn crash_during_unsubscribe_keeps_subscription() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, Exclusive);
    fixture.ack_with(1, 1, Some(1), AckKind::Cumulative, at(1), None);
    fixture.auto_complete_log = false;
    fixture.unsubscribe(1, false);
    fixture.crash();
    fixture.auto_complete_log = true;
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}

#[test]
fn unsubscribe_with_other_consumers_requires_force() {
    for kind in [Shared, Failover] {
        let mut fixture = Fixture::new();
        fixture.publish_many(1);
        fixture.consumer(1, 1, kind);
        fixture.consumer(2, 1, kind);
        fixture.take_events();
        fixture.unsubscribe(1, false);
        let events = fixture.take_events_for(1);
        assert_eq!(code(&events[0]), Some(ErrorCode::MetadataError));
        assert_eq!(
            text(&events[0]),
            "Unconnected or shared consumer attempting to unsubscribe"
        );
        fixture.unsubscribe(1, true);
        assert_eq!(fixture.take_events_for(1), [unsubscribed()]);
        let close = SessionEvent::CloseConsumer { consumer_id: 1 };
        assert_eq!(fixture.take_events_for(2), [close]);
        assert_eq!(fixture.log.cursors.len(), 0);
    }
}

#[test]
fn unsubscribe_from_unknown_consumer_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.unsubscribe(2, true);
    let events = fixture.take_events_for(2);
    assert_eq!(code(&events[0]), Some(ErrorCode::MetadataError));
    assert_eq!(text(&events[0]), "Consumer not found");
}

#[test]
fn failed_unsubscribe_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 1);
    fixture.take_events();
    fixture.log.deletes_to_fail = 1;
    fixture.unsubscribe(1, false);
    let events = fixture.take_events_for(1);
    assert_eq!(code(&events[0]), Some(ErrorCode::UnknownError));
    fixture.flow(1, 1, 5);
    assert_eq!(fixture.take_entry_ids(1), [1, 2]);
    fixture.ack_with(1, 1, Some(1), AckKind::Cumulative, at(2), None);
    assert!(matches!(
        fixture.take_events_for(1)[..],
        [SessionEvent::AckDone { error: None, .. }]
    ));
    fixture.unsubscribe(1, false);
    assert_eq!(fixture.take_events_for(1), [unsubscribed()]);
}

#[test]
fn unsubscribe_waits_for_pending_acks_and_saves() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.ack_with(1, 1, Some(4), AckKind::Cumulative, at(0), None);
    fixture.unsubscribe(1, false);
    fixture.ack_with(1, 1, Some(5), AckKind::Cumulative, at(1), None);
    assert_eq!(fixture.pending_requests().len(), 1);
    fixture.complete_all();
    let events = fixture.take_events_for(1);
    let acked = |at: usize, id| matches!(events[at], SessionEvent::AckDone { request_id, error: None, .. } if request_id == id);
    assert!(acked(0, 4) && acked(1, 5));
    assert_eq!(events[2], unsubscribed());
    fixture.advance(1000);
}

#[test]
fn unsubscribe_completes_after_disconnect() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.consumer(1, 1, Exclusive);
    fixture.auto_complete_log = false;
    fixture.unsubscribe(1, false);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.complete_all();
    assert_eq!(fixture.topic.stats().subscriptions.len(), 0);
    assert_eq!(fixture.log.cursors.len(), 0);
}

#[test]
fn deleted_subscription_does_not_block_trimming() {
    let mut fixture = Fixture::new();
    fixture.log.entries_per_ledger = 2;
    fixture.publish_many(5);
    fixture.consumer(1, 1, Exclusive);
    let mut other = subscribe(1, Exclusive);
    other.subscription = "other".to_owned();
    fixture.subscribe(2, other);
    fixture.ack_with(
        2,
        1,
        Some(1),
        AckKind::Cumulative,
        Position::new(2, 1),
        None,
    );
    fixture.log.trims.clear();
    fixture.unsubscribe(1, false);
    assert_eq!(fixture.log.trims, [Position::new(2, 1)]);
}

#[test]
fn reader_unsubscribes_without_storage_access() {
    let mut fixture = Fixture::new();
    let mut add = subscribe(1, Exclusive);
    add.durable = false;
    fixture.subscribe(1, add);
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.unsubscribe(1, false);
    assert_eq!(fixture.take_events(), [(1, unsubscribed())]);
    assert_eq!(fixture.pending_requests().len(), 0);
}

#[test]
fn unsubscribe_waits_for_pending_seek() {
    let mut fixture = Fixture::new();
    fixture.publish_at(&[10, 20, 30]);
    fixture.consumer(1, 1, Exclusive);
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.seek(1, hulse_events::SeekTarget::Time(20));
    fixture.unsubscribe(1, false);
    fixture.complete_all();
    let events = fixture.take_events_for(1);
    assert!(matches!(
        events[..],
        [
            SessionEvent::CloseConsumer { .. },
            SessionEvent::SeekDone { .. },
            SessionEvent::Unsubscribed { .. }
        ]
    ));
}

fn last(position: Position, batch_index: Option<u32>, mark_delete: Position) -> SessionEvent {
    SessionEvent::LastMessageId {
        request_id: 7,
        consumer_id: 1,
        position,
        batch_index,
        mark_delete,
    }
}

fn get_last_message_id(fixture: &mut Fixture) {
    let command = TopicCommand::GetLastMessageId {
        request_id: 7,
        consumer_id: 1,
    };
    fixture.send(1, command);
}

#[test]
fn last_message_id_includes_batch_index_and_mark_delete() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Exclusive);
    fixture.take_events();
    get_last_message_id(&mut fixture);
    assert_eq!(
        fixture.take_events(),
        [(1, last(Position::EARLIEST, None, Position::EARLIEST))]
    );
    fixture.publish_many(2);
    get_last_message_id(&mut fixture);
    assert_eq!(fixture.take_events(), [(1, last(at(1), None, at(-1)))]);
    fixture.publish_entry(900, 1, 2, entry(2, 4));
    fixture.ack_with(1, 1, Some(1), AckKind::Cumulative, at(0), None);
    fixture.take_events();
    get_last_message_id(&mut fixture);
    assert_eq!(fixture.take_events(), [(1, last(at(2), Some(3), at(0)))]);
    fixture.unsubscribe(1, false);
    fixture.take_events();
    get_last_message_id(&mut fixture);
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::MetadataError)
    );
}

#[test]
fn last_message_id_skips_markers_and_unreadable_entries_in_few_reads() {
    let mut fixture = Fixture::new();
    fixture.log.entries_per_ledger = 7;
    fixture.publish_many(10);
    for sequence_id in 10..300 {
        fixture.publish_entry(900, 1, sequence_id, marker());
    }
    fixture.consumer(1, 1, Exclusive);
    let damaged = Position::new(2, 2);
    fixture.log.damaged.insert(damaged);
    fixture.take_events();
    fixture.auto_complete_log = false;
    get_last_message_id(&mut fixture);
    let mut reads = 0;
    while !fixture.pending_requests().is_empty() {
        fixture.complete(0);
        reads += 1;
    }
    assert_eq!(reads, 4);
    assert!(matches!(
        fixture.take_events()[..],
        [(1, SessionEvent::LastMessageId { position, .. })] if position == Position::new(2, 1)
    ));
    // Entries that were already scanned are not read again.
    fixture.publish_entry(900, 1, 300, marker());
    fixture.complete_all();
    fixture.take_events();
    get_last_message_id(&mut fixture);
    fixture.complete(0);
    assert_eq!(fixture.pending_requests().len(), 0);
    assert!(matches!(
        fixture.take_events()[..],
        [(1, SessionEvent::LastMessageId { position, .. })] if position == Position::new(2, 1)
    ));
    get_last_message_id(&mut fixture);
    assert_eq!(fixture.take_events().len(), 1);
}

#[test]
fn last_message_id_covers_entries_stored_before_request() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Exclusive);
    fixture.take_events();
    fixture.auto_complete_log = false;
    get_last_message_id(&mut fixture);
    fixture.publish(900, 1, 2);
    fixture.complete(1);
    fixture.take_events();
    get_last_message_id(&mut fixture);
    fixture.complete_all();
    let events = fixture.take_events_for(1);
    assert_eq!(events.len(), 2);
    assert_eq!(events[1], last(at(2), None, at(-1)));
}

#[test]
fn failed_last_message_id_read_is_retried_on_next_request() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Exclusive);
    fixture.take_events();
    fixture.log.reads_to_fail = 1;
    get_last_message_id(&mut fixture);
    let events = fixture.take_events_for(1);
    assert_eq!(code(&events[0]), Some(ErrorCode::MetadataError));
    assert_eq!(
        text(&events[0]),
        "Failed to get batch size for entry storage failed: the disk is gone"
    );
    get_last_message_id(&mut fixture);
    assert_eq!(fixture.take_events_for(1), [last(at(1), None, at(-1))]);
}

#[test]
fn a_topic_whose_entries_are_trimmed_has_no_last_message() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Exclusive);
    get_last_message_id(&mut fixture);
    fixture.reply(hulse_events::LogReply::Trimmed {
        first: Position::new(5, 0),
    });
    fixture.take_events();
    get_last_message_id(&mut fixture);
    let events = fixture.take_events_for(1);
    assert!(matches!(
        events[..],
        [SessionEvent::LastMessageId {
            position: Position::EARLIEST,
            ..
        }]
    ));
}

#[test]
fn consumer_stats_are_reported() {
    let mut fixture = Fixture::new();
    fixture.publish_many(6);
    fixture.wall_ms = 100_000;
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 4);
    fixture.ack(1, 1, &[at(0)]);
    fixture.take_events();
    fixture.wall_ms = 102_000;
    let command = TopicCommand::ReadConsumerStats {
        request_id: 7,
        consumer_id: 1,
    };
    fixture.send(1, command.clone());
    let events = fixture.take_events_for(1);
    let [SessionEvent::ConsumerStats(report)] = &events[..] else {
        panic!("{events:?}");
    };
    assert_eq!(
        (report.request_id, report.consumer_id, report.name.as_str()),
        (7, 1, "c1")
    );
    assert_eq!(
        (
            report.permits,
            report.unacked_messages,
            report.backlog_entries
        ),
        (0, 3, 5)
    );
    assert_eq!((report.messages_out_rate, report.acks_rate), (2.0, 0.5));
    assert_eq!(
        (report.subscription_type, report.connected_since.0),
        (Shared, 100_000)
    );
    fixture.send(2, command);
    let events = fixture.take_events_for(2);
    assert_eq!(code(&events[0]), Some(ErrorCode::ConsumerNotFound));
    assert_eq!(text(&events[0]), "Consumer 1 not found");
}
