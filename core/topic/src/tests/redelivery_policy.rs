//! The per-subscription redelivery policy: backoff, then dead-lettering.

mod chunked_copies;
mod lasting_failures;
mod order;

use super::fixture::{
    Fixture, at, bits, chunk_entry, code, delayed_entry, entry, keyed_entry, sized_chunk_entry,
    subscribe, text,
};
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::{
    AckKind, AddConsumer, AdminOp, ErrorCode, SeekTarget, SessionEvent, SubscriptionType,
    TopicCommand,
};
use hulse_model::Position;

const NOTHING: [i64; 0] = [];
const DELIVERIES: (&str, &str) = ("hulse.dead-letter.max-deliveries", "2");
const BACKOFF: (&str, &str) = ("hulse.redelivery.backoff-ms", "100");

fn properties(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

fn with_policy(kind: SubscriptionType, pairs: &[(&str, &str)]) -> AddConsumer {
    AddConsumer {
        properties: properties(pairs),
        ..subscribe(1, kind)
    }
}

/// A topic whose entries have all been delivered to one consumer.
fn with_delivered(entries: u64, pairs: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.subscribe(1, with_policy(Shared, pairs));
    fixture.flow(1, 1, 1000);
    fixture.publish_many_keeping_events(entries);
    fixture.take_events();
    fixture
}

fn why(fixture: &Fixture, entry: i64) -> (String, String) {
    let found = fixture
        .topic
        .why("sub", Some(at(entry)), fixture.now())
        .unwrap();
    (found.reason, found.text)
}

fn backlog(fixture: &Fixture) -> u64 {
    fixture.topic.stats().subscriptions[0].backlog_entries
}

#[test]
fn message_is_dead_lettered_then_acked_at_max_deliveries() {
    let mut fixture = with_delivered(3, &[DELIVERIES]);
    fixture.redeliver(1, 1, &[at(1)], None);
    assert_eq!(fixture.take_entry_ids(1), [1], "the second delivery");
    assert!(fixture.dead_letter_requests.is_empty());
    fixture.redeliver(1, 1, &[at(1)], None);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    let request = &fixture.dead_letter_requests[0];
    assert_eq!(
        request.target.as_str(),
        "persistent://public/default/t-sub-DLQ"
    );
    assert_eq!(request.entry.position, at(1));
    assert_eq!(request.entry.body, fixture.log.entries[&at(1)]);
    assert_eq!(why(&fixture, 1).0, "dead-letter");
    assert_eq!(
        backlog(&fixture),
        3,
        "not acked before the dead letter is stored"
    );
    fixture.complete_dead_letter(Ok(()));
    assert_eq!(why(&fixture, 1).0, "acknowledged");
    assert_eq!(backlog(&fixture), 2);
    assert_eq!(fixture.topic.stats().subscriptions[0].dead_letters, 1);
}

#[test]
fn consumer_close_does_not_count_as_delivery() {
    let mut fixture = with_delivered(1, &[DELIVERIES]);
    for session in 2..6 {
        fixture.subscribe(session, subscribe(1, Shared));
        fixture.flow(session, 1, 10);
        fixture.close_consumer(session - 1, 1);
        assert_eq!(fixture.take_entry_ids(session), [0]);
    }
    assert!(fixture.dead_letter_requests.is_empty());
}

/// Otherwise a message that crashes its consumer would be redelivered forever.
#[test]
fn lost_connection_counts_as_delivery_if_configured() {
    let lost = ("hulse.dead-letter.count-lost-connections", "true");
    for kind in [Shared, KeyShared] {
        let mut fixture = Fixture::new();
        fixture.publish_many(1);
        for (session, delivered) in [(1, true), (2, true), (3, false)] {
            fixture.subscribe(session, with_policy(kind, &[DELIVERIES, lost]));
            fixture.flow(session, 1, 1000);
            assert_eq!(
                !fixture.take_deliveries(session).is_empty(),
                delivered,
                "{kind:?} {session}"
            );
            fixture.send(session, TopicCommand::SessionClosed);
        }
        assert_eq!(fixture.dead_letter_requests.len(), 1);
        fixture.complete_dead_letter(Ok(()));
        assert_eq!(backlog(&fixture), 0);
    }
}

/// A supervisor waits longer before each restart of the consumer.
#[test]
fn lost_connection_count_survives_idle_periods() {
    let lost = ("hulse.dead-letter.count-lost-connections", "true");
    let mut fixture = Fixture::new();
    fixture.subscribe(1, with_policy(Shared, &[DELIVERIES, lost]));
    fixture.publish_many(1);
    fixture.crash();
    for session in 1..4 {
        fixture.subscribe(session, with_policy(Shared, &[DELIVERIES, lost]));
        fixture.flow(session, 1, 1000);
        fixture.send(session, TopicCommand::SessionClosed);
        fixture.advance(300_000);
    }
    assert!(fixture.unload_count > 0);
    assert_eq!(fixture.dead_letter_requests.len(), 1);
}

#[test]
fn only_unacked_batch_messages_are_dead_lettered() {
    let mut fixture = with_delivered(0, &[DELIVERIES]);
    fixture.publish_entry(900, 1, 9, entry(9, 4));
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.redeliver(1, 1, &[at(0)], None);
    // The library has grouped its acks.
    fixture.advance(100);
    fixture.ack_with(1, 1, None, AckKind::Individual, at(0), Some(bits(&[2])));
    fixture.advance(150);
    assert_eq!(
        fixture.complete_dead_letter(Ok(())).remaining,
        Some(bits(&[2]))
    );
    assert_eq!(backlog(&fixture), 0);
}

#[test]
fn backoff_grows_and_does_not_block_other_messages() {
    let mut fixture = with_delivered(2, &[BACKOFF]);
    for backoff_ms in [100, 200, 400] {
        fixture.redeliver(1, 1, &[at(0)], None);
        let (reason, text) = why(&fixture, 0);
        assert_eq!(reason, "resting");
        assert!(text.contains(&format!("in {backoff_ms} ms")), "{text}");
        fixture.publish(900, 1, 100 + backoff_ms);
        assert_eq!(
            fixture.take_deliveries(1).len(),
            1,
            "the new one is not held up"
        );
        fixture.advance(backoff_ms - 1);
        assert_eq!(
            fixture.take_entry_ids(1),
            NOTHING,
            "not before {backoff_ms} ms"
        );
        fixture.advance(1);
        assert_eq!(fixture.take_entry_ids(1), [0]);
    }
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(100_000);
    assert_eq!(
        fixture.take_entry_ids(1),
        NOTHING,
        "acknowledged during backoff"
    );
}

#[test]
fn backoff_blocks_only_the_same_key() {
    let mut fixture = Fixture::new();
    fixture.subscribe(1, with_policy(KeyShared, &[BACKOFF]));
    fixture.flow(1, 1, 1000);
    fixture.producer(900, 1, None);
    fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, "a"));
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.take_events();
    for (sequence_id, key) in (1..).zip(["a", "b", "a", "b"]) {
        fixture.publish_entry(900, 1, sequence_id, keyed_entry(sequence_id, 1, key));
    }
    assert_eq!(fixture.take_entry_ids(1), [2, 4], "the other key");
    assert_eq!(why(&fixture, 3).0, "resting");
    fixture.advance(100);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 3], "in their order");
    assert_eq!(fixture.find_unexplained(), None);
}

#[test]
fn failed_dead_lettering_is_retried() {
    let mut fixture = with_delivered(2, &[("hulse.dead-letter.max-deliveries", "1")]);
    fixture.redeliver(1, 1, &[], None);
    assert_eq!(fixture.dead_letter_requests.len(), 2);
    fixture.complete_dead_letter(Err("there: no"));
    fixture.complete_dead_letter(Err("there: no"));
    let (reason, text) = why(&fixture, 0);
    assert_eq!(reason, "dead-letter-refused");
    assert!(
        text.contains("there: no") && text.contains("in 1 s"),
        "{text}"
    );
    assert_eq!(
        fixture.reports.len(),
        1,
        "logged once: {:?}",
        fixture.reports
    );
    assert!(fixture.reports[0].contains("cannot be moved"));
    // Simultaneous failures count as one attempt, so both are retried after a second.
    fixture.advance(999);
    assert!(fixture.dead_letter_requests.is_empty());
    fixture.advance(1);
    assert_eq!(fixture.dead_letter_requests.len(), 2);
    fixture.complete_dead_letter(Err("there: no"));
    fixture.complete_dead_letter(Err("there: no"));
    fixture.advance(1999);
    assert!(fixture.dead_letter_requests.is_empty(), "then after two");
    fixture.advance(1);
    assert_eq!(fixture.dead_letter_requests.len(), 2);
    assert_eq!(
        fixture.take_entry_ids(1),
        NOTHING,
        "the delivery limit is reached"
    );
    fixture.complete_dead_letter(Ok(()));
    fixture.complete_dead_letter(Ok(()));
    assert_eq!(backlog(&fixture), 0);
}

#[test]
fn busy_dead_letter_producer_is_retried_without_logging() {
    let mut fixture = with_delivered(1, &[("hulse.dead-letter.max-deliveries", "1")]);
    for _ in 0..20 {
        fixture.redeliver(1, 1, &[at(0)], None);
        fixture.reject_dead_letter_as_busy();
        fixture.advance(50);
    }
    assert_eq!(fixture.dead_letter_requests.len(), 1);
    assert!(fixture.reports.is_empty(), "{:?}", fixture.reports);
    fixture.complete_dead_letter(Ok(()));
    assert_eq!(backlog(&fixture), 0);
}

#[test]
fn a_crash_before_the_acknowledgement_loses_nothing() {
    let mut fixture = with_delivered(1, &[("hulse.dead-letter.max-deliveries", "1")]);
    fixture.redeliver(1, 1, &[at(0)], None);
    assert_eq!(fixture.dead_letter_requests.len(), 1);
    fixture.crash();
    fixture.subscribe(1, subscribe(1, Shared));
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.complete_dead_letter(Ok(())).entry.position, at(0));
    fixture.advance(1000);
    fixture.crash();
    fixture.subscribe(1, subscribe(1, Shared));
    fixture.flow(1, 1, 10);
    assert_eq!(backlog(&fixture), 0, "its acknowledgement is on disk");
}

#[test]
fn the_acknowledgement_of_a_dead_letter_is_stored_at_once() {
    let mut fixture = with_delivered(1, &[ONE_DELIVERY]);
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.complete_dead_letter(Ok(()));
    fixture.crash();
    fixture.subscribe(1, subscribe(1, Shared));
    assert_eq!(backlog(&fixture), 0);
}

#[test]
fn seek_cancels_ack_of_in_flight_dead_letter() {
    let mut fixture = with_delivered(1, &[("hulse.dead-letter.max-deliveries", "1")]);
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.seek(1, SeekTarget::Id(Position::EARLIEST, None));
    fixture.complete_dead_letter(Ok(()));
    assert_eq!(backlog(&fixture), 1);
    fixture.subscribe(1, subscribe(1, Shared));
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

#[test]
fn failed_dead_letter_is_handled_after_consumer_change() {
    for kind in [Shared, KeyShared, Exclusive] {
        let mut fixture = with_delivered(2, &[("hulse.dead-letter.max-deliveries", "1")]);
        fixture.redeliver(1, 1, &[at(0)], None);
        fixture.close_consumer(1, 1);
        fixture.subscribe(2, subscribe(1, kind));
        fixture.flow(2, 1, 10);
        let is_alone = kind == Exclusive;
        let expected = if is_alone { vec![0, 1] } else { vec![1] };
        assert_eq!(fixture.take_entry_ids(2), expected, "{kind:?}");
        fixture.complete_dead_letter(Err("no"));
        fixture.advance(1000);
        // The delivery limit applies only to Shared and Key_Shared consumers.
        assert_eq!(
            fixture.dead_letter_requests.len(),
            usize::from(!is_alone),
            "{kind:?}"
        );
    }
}

#[test]
fn dead_lettering_of_delayed_message_is_retried() {
    let mut fixture = Fixture::new();
    fixture.subscribe(
        1,
        with_policy(Shared, &[("hulse.dead-letter.max-deliveries", "1")]),
    );
    fixture.flow(1, 1, 10);
    fixture.producer(900, 1, None);
    fixture.publish_entry(900, 1, 0, delayed_entry(0, 5000));
    fixture.advance(6000);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    fixture.redeliver(1, 1, &[at(0)], None);
    for _ in 0..3 {
        fixture.complete_dead_letter(Err("no"));
        fixture.advance(10_000);
        assert_eq!(fixture.dead_letter_requests.len(), 1, "tried again");
    }
    // Dispatch restarts while the dead letter is in flight, and the request fails before the entry
    // is read again.
    fixture.close_consumer(1, 1);
    fixture.complete_dead_letter(Err("no"));
    fixture.subscribe(2, subscribe(1, Shared));
    fixture.flow(2, 1, 10);
    fixture.advance(8000);
    assert_eq!(fixture.dead_letter_requests.len(), 1);
}

#[test]
fn in_flight_dead_letters_are_bounded() {
    let mut fixture = with_delivered(150, &[("hulse.dead-letter.max-deliveries", "1")]);
    fixture.redeliver(1, 1, &[], None);
    assert_eq!(fixture.dead_letter_requests.len(), 64);
    let mut moved = 0;
    while !fixture.dead_letter_requests.is_empty() {
        fixture.complete_dead_letter(Ok(()));
        moved += 1;
        if fixture.dead_letter_requests.is_empty() {
            fixture.advance(100);
        }
    }
    assert_eq!((moved, backlog(&fixture)), (150, 0));
}

#[test]
fn reads_pause_at_backoff_entry_limit() {
    let mut fixture = Fixture::with(|settings| {
        settings.deferred_max = 10;
    });
    fixture.subscribe(
        1,
        with_policy(Shared, &[("hulse.redelivery.backoff-ms", "60000")]),
    );
    fixture.flow(1, 1, 100);
    fixture.producer(900, 1, None);
    for sequence_id in 0..15 {
        fixture.publish(900, 1, sequence_id);
        if sequence_id == 9 {
            fixture.redeliver(1, 1, &[], None);
            fixture.take_events();
        }
    }
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    assert_eq!(why(&fixture, 12).0, "too-many-wait");
    assert_eq!(fixture.find_unexplained(), None);
    fixture.advance(60_000);
    assert_eq!(fixture.take_entry_ids(1).len(), 15);
}

fn set_properties(fixture: &mut Fixture, pairs: &[(&str, &str)]) -> SessionEvent {
    let op = AdminOp::SetProperties {
        subscription: "sub".to_owned(),
        properties: properties(pairs),
    };
    let op = Box::new(op);
    let request_id = 1;
    fixture.send(8, TopicCommand::Admin { request_id, op });
    fixture.take_events_for(8).remove(0)
}

#[test]
fn policy_on_unsupported_subscription_type_is_reported() {
    let mut fixture = Fixture::new();
    for session in 1..3 {
        fixture.subscribe(session, with_policy(Failover, &[DELIVERIES]));
    }
    assert_eq!(fixture.reports.len(), 1, "once: {:?}", fixture.reports);
    assert!(fixture.reports[0].contains("have no effect while the consumers are Failover"));
    set_properties(&mut fixture, &[]);
    assert_eq!(fixture.reports.len(), 1);
    set_properties(&mut fixture, &[BACKOFF]);
    assert_eq!(fixture.reports.len(), 2, "another one");
    let op = Box::new(AdminOp::Explain {
        subscription: Some("sub".to_owned()),
        message: None,
    });
    let request_id = 5;
    fixture.send(8, TopicCommand::Admin { request_id, op });
    let events = format!("{:?}", fixture.take_events_for(8));
    assert!(events.contains("policy-idle"), "{events}");
    // The policy takes effect once Shared consumers connect.
    (1..3).for_each(|session| fixture.close_consumer(session, 1));
    fixture.consumer(3, 1, Shared);
    assert_eq!(fixture.reports.len(), 2);
}

#[test]
fn policy_can_be_set_and_removed() {
    let mut fixture = with_delivered(1, &[]);
    fixture.redeliver(1, 1, &[at(0)], None);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    let rejected = set_properties(&mut fixture, &[("hulse.redelivery.backoff-ms", "soon")]);
    assert_eq!(code(&rejected), Some(ErrorCode::NotAllowedError));
    assert!(text(&rejected).contains("not 'soon'"), "{rejected:?}");
    set_properties(&mut fixture, &[("hulse.redelivery.backoff-ms", "60000")]);
    fixture.redeliver(1, 1, &[at(0)], None);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    set_properties(&mut fixture, &[]);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    set_properties(&mut fixture, &[DELIVERIES]);
    fixture.redeliver(1, 1, &[at(0)], None);
    assert_eq!(
        fixture.dead_letter_requests.len(),
        1,
        "earlier deliveries count"
    );
}

#[test]
fn invalid_policy_rejects_subscribe() {
    let mut fixture = Fixture::new();
    fixture.subscribe(
        1,
        with_policy(Shared, &[("hulse.dead-letter.max-deliveries", "0")]),
    );
    let events = fixture.take_events_for(1);
    assert!(
        matches!(events[0], SessionEvent::SubscribeRejected { .. }),
        "{events:?}"
    );
    assert!(text(&events[0]).contains("from 1 to"), "{events:?}");
}

const ONE_DELIVERY: (&str, &str) = ("hulse.dead-letter.max-deliveries", "1");

fn publish_chunks(fixture: &mut Fixture, ids: std::ops::Range<i32>) {
    for id in ids {
        fixture.publish_entry(900, 1, id as u64, chunk_entry("big", id, 3));
    }
}

/// A topic with a consumer and a producer.
fn with_chunks(kind: SubscriptionType, pairs: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.subscribe(1, with_policy(kind, pairs));
    fixture.flow(1, 1, 1000);
    fixture.producer(900, 1, None);
    fixture
}

/// Clients identify a chunked message by its last chunk.
#[test]
fn all_chunks_are_redelivered() {
    for kind in [Shared, KeyShared] {
        let mut fixture = with_chunks(kind, &[]);
        publish_chunks(&mut fixture, 0..3);
        assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
        fixture.redeliver(1, 1, &[at(2)], None);
        assert_eq!(fixture.take_entry_ids(1), [0, 1, 2], "{kind:?}");
        fixture.ack(1, 1, &[at(0), at(1), at(2)]);
        assert_eq!(fixture.topic.find_leak(), None);
    }
}

#[test]
fn chunks_are_dead_lettered_and_acked_together() {
    for kind in [Shared, KeyShared] {
        let mut fixture = with_chunks(kind, &[ONE_DELIVERY]);
        publish_chunks(&mut fixture, 0..3);
        fixture.take_events();
        fixture.redeliver(1, 1, &[at(2)], None);
        assert_eq!(fixture.take_entry_ids(1), NOTHING);
        let moved = fixture
            .dead_letter_requests
            .iter()
            .map(|one| one.entry.position.entry);
        assert_eq!(moved.collect::<Vec<_>>(), [0, 1, 2], "{kind:?}");
        for _ in 0..2 {
            fixture.complete_dead_letter(Ok(()));
            assert_eq!(backlog(&fixture), 3, "chunks are only acked together");
            assert_eq!(why(&fixture, 0).0, "dead-letter");
        }
        fixture.complete_dead_letter(Ok(()));
        assert_eq!(backlog(&fixture), 0);
        assert_eq!(fixture.topic.find_leak(), None);
    }
}

/// A short-lived client that negatively acknowledges and exits.
#[test]
fn all_chunks_are_dead_lettered_after_consumer_closes() {
    let mut fixture = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut fixture, 0..3);
    fixture.redeliver(1, 1, &[at(2)], None);
    fixture.close_consumer(1, 1);
    (0..3).for_each(|_| drop(fixture.complete_dead_letter(Ok(()))));
    assert_eq!(backlog(&fixture), 0);
}

/// A reconnected producer restarts its sequence ids at 0, so uuids repeat.
#[test]
fn messages_with_same_uuid_are_redelivered_separately() {
    let mut fixture = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut fixture, 0..3);
    let publish_other = |fixture: &mut Fixture, id| {
        fixture.publish_entry(900, 1, 0, sized_chunk_entry("big", id, 3, 6))
    };
    (0..3).for_each(|id| publish_other(&mut fixture, id));
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3, 4, 5]);
    fixture.redeliver(1, 1, &[at(5)], None);
    (3..6).for_each(|chunk| {
        assert_eq!(
            fixture.complete_dead_letter(Ok(())).entry.position,
            at(chunk)
        )
    });
    assert_eq!(backlog(&fixture), 3);
}

/// Redelivery counts of the first chunks do not apply, because no consumer has seen the whole
/// message.
#[test]
fn partly_delivered_message_stays_whole_when_consumers_close() {
    let mut fixture = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut fixture, 0..2);
    fixture.redeliver(1, 1, &[at(1)], None);
    fixture.close_consumer(1, 1);
    publish_chunks(&mut fixture, 2..3);
    fixture.subscribe(2, subscribe(1, Shared));
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), [0, 1, 2]);
    assert!(fixture.dead_letter_requests.is_empty());
}

/// The first chunk is already in the dead-letter topic when the policy is removed.
#[test]
fn partly_dead_lettered_message_stays_whole_when_policy_changes() {
    let mut fixture = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut fixture, 0..3);
    fixture.take_events();
    fixture.redeliver(1, 1, &[at(2)], None);
    fixture.complete_dead_letter(Ok(()));
    (0..2).for_each(|_| fixture.reject_dead_letter_as_busy());
    set_properties(&mut fixture, &[]);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
    fixture.ack(1, 1, &[at(0), at(1), at(2)]);
    assert_eq!(fixture.topic.find_leak(), None);
}

#[test]
fn chunks_share_one_backoff() {
    let mut fixture = with_chunks(Shared, &[BACKOFF]);
    publish_chunks(&mut fixture, 0..3);
    fixture.redeliver(1, 1, &[at(0), at(1), at(2)], None);
    fixture.advance(100);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 0, 1, 2]);
    fixture.redeliver(1, 1, &[at(2)], None);
    fixture.advance(199);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.advance(1);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
}

#[test]
fn acking_message_in_backoff_unblocks_its_key() {
    let in_backoff = || {
        let mut fixture = Fixture::new();
        fixture.subscribe(1, with_policy(KeyShared, &[BACKOFF]));
        fixture.flow(1, 1, 1000);
        fixture.producer(900, 1, None);
        for sequence_id in 0..4 {
            fixture.publish_entry(900, 1, sequence_id, keyed_entry(sequence_id, 1, "a"));
            if sequence_id == 1 {
                fixture.redeliver(1, 1, &[], None);
            }
        }
        assert_eq!(fixture.take_entry_ids(1), [0, 1]);
        fixture
    };
    let mut fixture = in_backoff();
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(
        fixture.take_entry_ids(1),
        NOTHING,
        "the first message is still in backoff"
    );
    fixture.ack(1, 1, &[at(0)]);
    // There may be many blocked entries, so they are released in later iterations.
    fixture.advance(0);
    assert_eq!(fixture.take_entry_ids(1), [2, 3]);

    let mut fixture = in_backoff();
    let op = Box::new(AdminOp::Skip {
        subscription: "sub".to_owned(),
        entries: Some(2),
    });
    let request_id = 7;
    fixture.send(9, TopicCommand::Admin { request_id, op });
    fixture.advance(0);
    assert_eq!(fixture.take_entry_ids(1), [2, 3]);
}

/// The last chunk is acknowledged while in flight. Only that ack can release the other chunks.
#[test]
fn dead_lettered_chunks_do_not_wait_for_acked_chunk() {
    let mut fixture = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut fixture, 0..3);
    fixture.redeliver(1, 1, &[at(2)], None);
    (0..2).for_each(|_| drop(fixture.complete_dead_letter(Ok(()))));
    assert_eq!(backlog(&fixture), 3);
    fixture.ack(1, 1, &[at(2)]);
    assert_eq!(backlog(&fixture), 0);
    fixture.complete_dead_letter(Ok(()));
    assert_eq!(fixture.topic.find_leak(), None);
}

/// One of three chunks is dead-lettered when the whole message is acknowledged.
#[test]
fn ack_during_dead_lettering_leaves_no_state() {
    let half_moved = || {
        let mut fixture = with_chunks(Shared, &[ONE_DELIVERY]);
        publish_chunks(&mut fixture, 0..3);
        fixture.redeliver(1, 1, &[at(2)], None);
        fixture.complete_dead_letter(Ok(()));
        fixture
    };
    let mut fixture = half_moved();
    let op = Box::new(AdminOp::Skip {
        subscription: "sub".to_owned(),
        entries: None,
    });
    let request_id = 7;
    fixture.send(9, TopicCommand::Admin { request_id, op });
    (0..2).for_each(|_| drop(fixture.complete_dead_letter(Ok(()))));
    assert_eq!(fixture.topic.find_leak(), None);

    let mut fixture = half_moved();
    fixture.close_consumer(1, 1);
    fixture.consumer(2, 1, Exclusive);
    fixture.flow(2, 1, 10);
    fixture.ack_with(2, 1, None, AckKind::Cumulative, at(2), None);
    (0..2).for_each(|_| drop(fixture.complete_dead_letter(Ok(()))));
    assert_eq!(fixture.topic.find_leak(), None);
}

#[test]
fn messages_in_backoff_are_not_counted_as_deliverable() {
    let mut fixture = with_delivered(3, &[BACKOFF]);
    fixture.redeliver(1, 1, &[at(1), at(2)], None);
    let lag = fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.in_backoff, lag.in_flight), (0, 2, 1));
}

/// A Key_Shared consumer with a one-minute backoff. Reads pause when `backoff_entries_max` entries
/// are in backoff.
fn key_shared_with_backoff(backoff_entries_max: usize) -> Fixture {
    let mut fixture = Fixture::with(|settings| settings.deferred_max = backoff_entries_max);
    let backoff = ("hulse.redelivery.backoff-ms", "60000");
    fixture.subscribe(1, with_policy(KeyShared, &[backoff]));
    fixture.flow(1, 1, 1000);
    fixture.producer(900, 1, None);
    fixture
}

/// A key keeps receiving messages during a long backoff. Its blocked entries are stored compactly
/// and do not pause reads for other keys.
#[test]
fn long_backoff_does_not_block_other_keys() {
    let mut fixture = key_shared_with_backoff(10);
    fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, "a"));
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.take_events();
    for sequence_id in 1..=15 {
        fixture.publish_entry(900, 1, sequence_id, keyed_entry(sequence_id, 1, "a"));
    }
    fixture.publish_entry(900, 1, 16, keyed_entry(16, 1, "b"));
    assert_eq!(fixture.take_entry_ids(1), [16], "the other key");
    assert_eq!(why(&fixture, 15).0, "resting");
    let lag = &fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.in_backoff, lag.deliverable), (16, 0));
    // One blocked entry is acknowledged by its id.
    fixture.ack(1, 1, &[at(7)]);
    assert_eq!(fixture.find_unexplained(), None);
    fixture.advance(60_000);
    let rest = (0..16).filter(|entry| *entry != 7);
    assert_eq!(
        fixture.take_entry_ids(1),
        rest.collect::<Vec<i64>>(),
        "in order"
    );
    assert_eq!(fixture.topic.stats().subscriptions[0].retried_entries, 0);
    assert_eq!(fixture.find_unexplained(), None);
}

/// Entries that are released and blocked again return to the front of the compact storage.
#[test]
fn repeatedly_nacked_key_does_not_block_other_keys() {
    let mut fixture = key_shared_with_backoff(12);
    for sequence_id in 0..20 {
        fixture.publish_entry(900, 1, sequence_id, keyed_entry(sequence_id, 1, "a"));
        if sequence_id == 5 {
            fixture.redeliver(1, 1, &[at(2)], None);
        }
    }
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3, 4, 5]);
    // The later entries are blocked by entry 2. They are released a few at a time and blocked again
    // by entry 0.
    fixture.advance(59_000);
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.advance(1_000);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.publish_entry(900, 1, 20, keyed_entry(20, 1, "b"));
    assert_eq!(fixture.take_entry_ids(1), [20], "the other key");
    assert_eq!(fixture.find_unexplained(), None);
    fixture.advance(59_000);
    let rest = [0, 2].into_iter().chain(6..20);
    assert_eq!(
        fixture.take_entry_ids(1),
        rest.collect::<Vec<i64>>(),
        "in order"
    );
    assert_eq!(fixture.topic.stats().subscriptions[0].retried_entries, 0);
}
