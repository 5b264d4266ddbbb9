//! A chunked message travels in one piece.

use super::fixture::{Fixture, at, chunk_entry, sized_chunk_entry, subscribe};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{self, Exclusive, Failover, KeyShared, Shared};
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;
use hulse_events::{AckKind, AddConsumer, ChunkHabits, LogRequest, TopicCommand};
use std::time::Duration;

const KINDS: [SubscriptionType; 4] = [Exclusive, Failover, Shared, KeyShared];
const NOTHING: [i64; 0] = [];

/// Publishes one chunk of each of sixteen messages, which is more than Java joins at a time.
fn publish_round(fixture: &mut Fixture, chunk: i32) {
    for message in 0..16 {
        fixture.publish_entry(900, 1, 0, chunk_entry(&format!("m{message}"), chunk, 3));
    }
}

#[test]
fn interleaved_messages_come_one_after_the_other_and_so_do_their_redeliveries() {
    for kind in KINDS {
        let mut fixture = Fixture::without_failover_delay();
        fixture.publish_many(0);
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 1000);
        publish_round(&mut fixture, 0);
        publish_round(&mut fixture, 1);
        assert_eq!(fixture.take_entry_ids(1), NOTHING, "{kind:?}");
        assert_eq!(fixture.reason(0), "incomplete");

        publish_round(&mut fixture, 2);
        let whole = Vec::from_iter((0..16).flat_map(|first| [first, first + 16, first + 32]));
        assert_eq!(fixture.take_entry_ids(1), whole, "{kind:?}");
        fixture.redeliver(1, 1, &Vec::from_iter((0..48).map(at)), None);
        assert_eq!(fixture.take_entry_ids(1), whole, "{kind:?}");
    }
}

fn subscribe_java(fixture: &mut Fixture, kind: SubscriptionType) {
    let chunk_habits = ChunkHabits {
        acks_all_chunks_at_once: true,
        drops_acked_ids: true,
        ..ChunkHabits::default()
    };
    fixture.subscribe(
        1,
        AddConsumer {
            chunk_habits,
            ..subscribe(1, kind)
        },
    );
}

/// Java's reader got 1 of 16 messages when their first chunks had their own ids.
#[test]
fn the_ids_never_fall_for_a_java_consumer_that_can_acknowledge_cumulatively() {
    for (kind, expected) in [
        (Exclusive, [32, 32, 32, 33, 33, 33]),
        (Shared, [0, 16, 32, 1, 17, 33]),
    ] {
        let mut fixture = Fixture::new();
        fixture.publish_many(0);
        subscribe_java(&mut fixture, kind);
        (0..3).for_each(|chunk| publish_round(&mut fixture, chunk));
        fixture.advance(200);
        fixture.flow(1, 1, 6);
        assert_eq!(fixture.take_entry_ids(1), expected);
        fixture.ack(1, 1, &expected.map(at)[..3]);
        assert_eq!(fixture.backlog(), 45);
    }
}

/// Java has subscribed to sixteen interleaved messages, which are over a minute old.
fn with_old_messages(kind: SubscriptionType) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.consumer(1, 1, kind);
    (0..3).for_each(|chunk| publish_round(&mut fixture, chunk));
    fixture.close_consumer(1, 1);
    fixture.advance(61_000);
    subscribe_java(&mut fixture, kind);
    fixture.flow(1, 1, 3);
    fixture
}

#[test]
fn a_message_that_java_has_given_up_while_cut_off_comes_after_that_ack() {
    for (kind, ids) in [(Exclusive, [32, 32, 32]), (Shared, [0, 16, 32])] {
        let mut fixture = with_old_messages(kind);
        fixture.advance(100);
        assert_eq!(fixture.take_entry_ids(1), NOTHING, "{kind:?}");
        assert_eq!(fixture.reason(32), "after-connect");
        fixture.ack(1, 1, &[at(ids[0])]);
        fixture.advance(100);
        assert_eq!(fixture.take_entry_ids(1), ids);
        assert_eq!(fixture.backlog(), 48);
    }
}

#[test]
fn a_message_that_java_gives_up_after_it_was_sent_comes_again() {
    for (kind, ids) in [(Exclusive, [32, 32, 32]), (Shared, [0, 16, 32])] {
        let mut fixture = with_old_messages(kind);
        fixture.advance(60_000);
        assert_eq!(fixture.take_entry_ids(1), ids);
        for id in ids {
            fixture.ack(1, 1, &[at(id)]);
        }
        fixture.flow(1, 1, 3);
        assert_eq!(fixture.take_entry_ids(1), ids);
        fixture.ack(1, 1, &ids.map(at));
        assert_eq!(fixture.backlog(), 45);
    }
}

#[test]
fn a_message_that_is_given_up_again_and_again_stays_in_the_backlog() {
    for (is_java, kind, ids) in [
        (true, Exclusive, [32, 32, 32]),
        (false, Shared, [0, 16, 32]),
    ] {
        let mut fixture = with_old_messages(kind);
        if !is_java {
            fixture.close_consumer(1, 1);
            fixture.consumer(1, 1, kind);
            fixture.flow(1, 1, 3);
        }
        for attempt in 1..=6 {
            fixture.advance(60_000);
            for id in ids {
                fixture.ack(1, 1, &[at(id)]);
                fixture.advance(5000);
            }
            assert_eq!(fixture.backlog(), 48, "{kind:?}, attempt {attempt}");
            fixture.flow(1, 1, 3);
        }
    }
}

/// Java does not expand an id from `fromByteArrayWithTopic` to all chunks.
#[test]
fn acks_by_restored_ids_repeat_at_most_one_message() {
    for (waited_ms, repeated) in [(1000, &NOTHING[..]), (60_000, &[32, 32, 32])] {
        let mut fixture = with_old_messages(Exclusive);
        fixture.flow(1, 1, 100);
        fixture.advance(200);
        fixture.advance(waited_ms);
        fixture.take_events();
        fixture.ack(1, 1, &Vec::from_iter((32..48).map(at)));
        assert_eq!(fixture.take_entry_ids(1), repeated);
        fixture.ack(1, 1, &[at(32)]);
        assert_eq!(fixture.backlog(), 0);
    }
}

#[test]
fn a_cumulative_ack_leaves_a_given_up_message_unless_a_reconnect_has_brought_it_in_order() {
    for (reconnects, backlog) in [(false, 3), (true, 0)] {
        let mut fixture = with_old_messages(Exclusive);
        fixture.flow(1, 1, 100);
        fixture.advance(60_000);
        fixture.ack(1, 1, &[at(32)]);
        if reconnects {
            fixture.send(1, TopicCommand::SessionClosed);
            subscribe_java(&mut fixture, Exclusive);
            fixture.flow(1, 1, 100);
            fixture.advance(200);
        }
        fixture.ack_with(1, 1, None, AckKind::Cumulative, at(47), None);
        assert_eq!(fixture.backlog(), backlog);
    }
}

/// Go can send the application's ack chunk by chunk, too.
#[test]
fn the_rest_of_a_message_is_acknowledged_unseen_if_that_is_long_after_its_first_chunk() {
    for (gap_ms, backlog) in [(10, 45), (5000, 48)] {
        let mut fixture = Fixture::new();
        fixture.publish_many(0);
        fixture.consumer(1, 1, Shared);
        fixture.flow(1, 1, 3);
        (0..3).for_each(|chunk| publish_round(&mut fixture, chunk));
        fixture.advance(60_000);
        fixture.ack(1, 1, &[at(0), at(16)]);
        fixture.advance(gap_ms);
        fixture.ack(1, 1, &[at(32)]);
        assert_eq!(fixture.backlog(), backlog);
    }
}

#[test]
fn one_permit_brings_a_whole_message_and_every_chunk_is_charged() {
    for kind in KINDS {
        let mut fixture = Fixture::without_failover_delay();
        fixture.publish_many(0);
        fixture.consumer(1, 1, kind);
        (0..3).for_each(|chunk| publish_round(&mut fixture, chunk));
        fixture.flow(1, 1, 1);
        assert_eq!(fixture.take_entry_ids(1), [0, 16, 32], "{kind:?}");
        fixture.flow(1, 1, 2);
        assert_eq!(fixture.take_entry_ids(1), NOTHING, "{kind:?}");
        fixture.flow(1, 1, 1);
        assert_eq!(fixture.take_entry_ids(1), [1, 17, 33], "{kind:?}");
    }
}

#[test]
fn the_redelivery_of_small_messages_takes_one_read() {
    for kind in [Shared, KeyShared] {
        let mut fixture = Fixture::new();
        fixture.publish_many(0);
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 1000);
        (0..3).for_each(|chunk| publish_round(&mut fixture, chunk));
        fixture.take_events();
        fixture.auto_complete_log = false;
        fixture.redeliver(1, 1, &[], None);
        assert!(matches!(
            fixture.pending_requests()[..],
            [LogRequest::ReadAt { .. }]
        ));
        fixture.complete(0);
        assert_eq!(fixture.take_entry_ids(1).len(), 48, "{kind:?}");
    }
}

/// Consumer 1 has the first of three chunks, which fills its connection. Entry 3 is an ordinary message.
fn with_slow_connection(
    kind: SubscriptionType,
    change: impl FnOnce(&mut TopicSettings),
) -> Fixture {
    let mut fixture = Fixture::with(change);
    fixture.publish_many(0);
    fixture.subscribe(
        1,
        AddConsumer {
            epoch: Some(0),
            ..subscribe(1, kind)
        },
    );
    fixture.flow(1, 1, 100);
    fixture.auto_complete_writes = false;
    for (chunk, bytes) in [(0, UNWRITTEN_BYTES_MAX as usize), (1, 10), (2, 10)] {
        fixture.publish_entry(900, 1, 0, sized_chunk_entry("m", chunk, 3, bytes));
    }
    fixture.publish(900, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    fixture.auto_complete_writes = true;
    fixture
}

fn catch_up(fixture: &mut Fixture) {
    let bytes = fixture.log.entries[&at(0)].len() as u64;
    fixture.send(
        1,
        TopicCommand::Written {
            consumer_id: 1,
            bytes,
        },
    );
}

#[test]
fn a_slow_connection_holds_up_no_other_consumer() {
    let mut fixture = with_slow_connection(Shared, |_| {});
    fixture.consumer(2, 1, Shared);
    fixture.flow(2, 1, 100);
    assert_eq!(fixture.take_entry_ids(2), [3]);
    assert_eq!(fixture.find_unexplained(), None);
    catch_up(&mut fixture);
    assert_eq!(fixture.take_entry_ids(1), [1, 2]);
}

#[test]
fn the_message_of_a_closed_consumer_begins_again() {
    let mut fixture = with_slow_connection(Shared, |_| {});
    fixture.consumer(2, 1, Shared);
    fixture.close_consumer(1, 1);
    fixture.flow(2, 1, 100);
    assert_eq!(fixture.take_entry_ids(2), [0, 1, 2, 3]);
}

#[test]
fn a_redelivery_request_follows_the_rest_of_a_message_in_its_old_epoch() {
    let mut fixture = with_slow_connection(Exclusive, |_| {});
    fixture.redeliver(1, 1, &[], Some(1));
    catch_up(&mut fixture);
    let deliveries = fixture.take_deliveries(1);
    let found = Vec::from_iter(
        deliveries
            .iter()
            .map(|sent| (sent.position.entry, sent.epoch.unwrap())),
    );
    assert_eq!(found, [(1, 0), (2, 0), (0, 1), (1, 1), (2, 1), (3, 1)]);
}

#[test]
fn half_a_message_counts_as_no_failed_delivery() {
    let mut fixture = with_slow_connection(Shared, |_| {});
    fixture.redeliver(1, 1, &[], None);
    catch_up(&mut fixture);
    let deliveries = fixture.take_deliveries(1);
    assert_eq!(
        Vec::from_iter(deliveries.iter().map(|sent| sent.redelivery_count)),
        [0; 6]
    );
}

#[test]
fn a_message_that_its_consumer_gave_up_waiting_for_begins_again() {
    for (waited_ms, expected) in [(1000, &[1, 2, 3][..]), (60_000, &[0, 1, 2, 3])] {
        let mut fixture = with_slow_connection(Shared, |_| {});
        fixture.advance(waited_ms);
        fixture.ack(1, 1, &[at(0)]);
        catch_up(&mut fixture);
        assert_eq!(fixture.take_entry_ids(1), expected);
    }
}

#[test]
fn an_expired_begun_message_leaves_no_state() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut fixture = with_slow_connection(kind, |settings| {
            settings.message_ttl = Duration::from_secs(60)
        });
        fixture.advance(600_000);
        catch_up(&mut fixture);
        assert_eq!(fixture.take_entry_ids(1), NOTHING, "{kind:?}");
        assert_eq!(fixture.topic.find_leak(), None);
    }
}
