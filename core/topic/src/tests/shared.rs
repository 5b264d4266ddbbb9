//! Shared subscriptions: round-robin dispatch, priority levels, replay and limits.

use super::fixture::{
    Fixture, at, bits, chunk_entry, entry, sized_chunk_entry, sized_entry, subscribe,
};
use hulse_events::AckKind;
use hulse_events::SubscriptionType::Shared;
use hulse_events::TopicCommand;
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;

const NOTHING: [i64; 0] = [];

fn two_consumers(entries: u64) -> Fixture {
    two_consumers_where(entries, false)
}

fn two_consumers_where(entries: u64, skip_unreadable_entries: bool) -> Fixture {
    let mut fixture = Fixture::with(|settings| {
        settings.round_robin_entries_max = 2;
        settings.skip_unreadable_entries = skip_unreadable_entries;
    });
    fixture.publish_many(entries);
    fixture.consumer(1, 1, Shared);
    fixture.consumer(2, 1, Shared);
    fixture.take_events();
    fixture
}

fn counts(fixture: &mut Fixture, session: u64) -> Vec<(i64, u32)> {
    fixture
        .take_deliveries(session)
        .iter()
        .map(|delivery| (delivery.position.entry, delivery.redelivery_count))
        .collect()
}

#[test]
fn dispatch_is_round_robin() {
    let mut fixture = two_consumers(0);
    fixture.flow(1, 1, 100);
    fixture.flow(2, 1, 100);
    for sequence_id in 0..8 {
        fixture.publish(900, 1, sequence_id);
    }
    assert_eq!(fixture.take_entry_ids(1), [0, 2, 4, 6]);
    assert_eq!(fixture.take_entry_ids(2), [1, 3, 5, 7]);
}

#[test]
fn each_redelivery_goes_to_the_next_consumer() {
    let mut fixture = two_consumers(1);
    fixture.flow(1, 1, 100);
    fixture.flow(2, 1, 100);
    for session in [1, 2, 1, 2] {
        assert_eq!(fixture.take_entry_ids(session), [0]);
        fixture.redeliver(session, 1, &[at(0)], None);
    }
}

#[test]
fn consumer_gets_several_entries_per_round() {
    let mut fixture = two_consumers(8);
    fixture.flow(2, 1, 2);
    assert_eq!(fixture.take_entry_ids(2), [0, 1]);
    fixture.flow(2, 1, 0);
    fixture.flow(1, 1, 4);
    assert_eq!(fixture.take_entry_ids(1), [2, 3, 4, 5]);
}

#[test]
fn lower_priority_receives_only_when_higher_has_no_permits() {
    let mut fixture = two_consumers(0);
    let mut add = subscribe(1, Shared);
    add.priority_level = 1;
    fixture.subscribe(3, add);
    fixture.flow(3, 1, 100);
    fixture.flow(2, 1, 1);
    for sequence_id in 0..3 {
        fixture.publish(900, 1, sequence_id);
    }
    assert_eq!(fixture.take_entry_ids(2), [0]);
    assert_eq!(fixture.take_entry_ids(3), [1, 2]);
    fixture.flow(1, 1, 1);
    fixture.publish(900, 1, 3);
    assert_eq!(fixture.take_entry_ids(1), [3]);
}

#[test]
fn closed_consumers_entries_are_replayed_without_counting() {
    let mut fixture = two_consumers(4);
    fixture.flow(1, 1, 4);
    fixture.flow(2, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3]);
    fixture.ack(1, 1, &[at(2)]);
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(counts(&mut fixture, 2), [(0, 0), (1, 0), (3, 0)]);
    assert_eq!(fixture.topic.stats().subscriptions[0].unacked_messages, 3);
}

#[test]
fn named_entries_are_replayed_and_counted_if_this_consumer_holds_them() {
    let mut fixture = two_consumers(4);
    fixture.flow(1, 1, 2);
    fixture.flow(2, 1, 2);
    fixture.take_events();
    fixture.redeliver(1, 1, &[at(1), at(2)], None);
    fixture.flow(2, 1, 10);
    assert_eq!(counts(&mut fixture, 2), [(1, 1)]);
    fixture.redeliver(2, 1, &[at(1)], None);
    assert_eq!(counts(&mut fixture, 2), [(1, 2)]);
    fixture.ack(2, 1, &[at(1)]);
    fixture.redeliver(2, 1, &[at(1)], None);
    assert_eq!(
        counts(&mut fixture, 2),
        [],
        "acked entries are not redelivered"
    );
}

#[test]
fn redeliver_all_replays_only_this_consumers_entries() {
    let mut fixture = two_consumers(4);
    fixture.flow(1, 1, 2);
    fixture.flow(2, 1, 2);
    fixture.take_events();
    fixture.redeliver(1, 1, &[], None);
    assert_eq!(fixture.take_events(), [], "no consumer has permits");
    fixture.flow(1, 1, 10);
    assert_eq!(counts(&mut fixture, 1), [(0, 1), (1, 1)]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
}

#[test]
fn replays_precede_new_entries() {
    let mut fixture = two_consumers(3);
    fixture.flow(1, 1, 1);
    fixture.redeliver(1, 1, &[], None);
    fixture.take_events();
    fixture.flow(1, 1, 2);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
}

#[test]
fn an_ack_may_come_from_another_consumer_of_the_subscription() {
    let mut fixture = two_consumers(1);
    fixture.flow(1, 1, 1);
    fixture.ack(2, 1, &[at(0)]);
    let stats = fixture.topic.stats();
    assert_eq!(stats.subscriptions[0].unacked_messages, 0);
    assert_eq!(stats.subscriptions[0].backlog_entries, 0);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
}

#[test]
fn an_entry_acknowledged_while_it_waits_for_replay_is_not_delivered_again() {
    let mut fixture = two_consumers(2);
    fixture.flow(1, 1, 2);
    fixture.take_events();
    fixture.redeliver(1, 1, &[], None);
    fixture.ack(1, 1, &[at(0)]);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [1]);
}

#[test]
fn consumer_unacked_limit_blocks_until_half_is_acked() {
    let mut fixture = Fixture::with(|settings| settings.unacked_per_consumer_max = 4);
    fixture.publish_many(8);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 4);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3]);
    fixture.flow(1, 1, 3);
    let stats = fixture.topic.stats().subscriptions[0].consumers[0].clone();
    assert_eq!(
        (
            stats.permits,
            stats.permits_while_blocked,
            stats.blocked_on_unacked
        ),
        (0, 3, true)
    );
    fixture.ack(1, 1, &[at(0)]);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(
        fixture.take_entry_ids(1),
        [4, 5],
        "it reaches the limit again"
    );
}

#[test]
fn redelivery_request_unblocks_consumer() {
    let mut fixture = Fixture::with(|settings| settings.unacked_per_consumer_max = 2);
    fixture.publish_many(2);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 2);
    fixture.flow(1, 1, 2);
    fixture.take_events();
    fixture.redeliver(1, 1, &[], None);
    assert_eq!(counts(&mut fixture, 1), [(0, 1), (1, 1)]);
}

#[test]
fn subscription_unacked_limit_allows_only_replays_until_half_is_acked() {
    let mut fixture = Fixture::with(|settings| settings.unacked_per_subscription_max = 4);
    fixture.publish_many(8);
    fixture.consumer(1, 1, Shared);
    fixture.consumer(2, 1, Shared);
    fixture.flow(1, 1, 4);
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    assert!(fixture.topic.stats().subscriptions[0].blocked_on_unacked);
    fixture.redeliver(1, 1, &[at(3)], None);
    assert_eq!(fixture.take_entry_ids(2), [3]);
    fixture.ack(1, 1, &[at(0), at(1)]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING, "half is not below half");
    fixture.ack(1, 1, &[at(2)]);
    assert_eq!(fixture.take_entry_ids(2), [4, 5, 6]);
}

#[test]
fn partial_ack_reduces_unacked_count() {
    let mut fixture = two_consumers(0);
    fixture.publish_entry(900, 1, 0, entry(0, 10));
    fixture.flow(1, 1, 10);
    let unacked = |fixture: &Fixture| fixture.topic.stats().subscriptions[0].unacked_messages;
    assert_eq!(unacked(&fixture), 10);
    fixture.ack_with(
        1,
        1,
        None,
        AckKind::Individual,
        at(0),
        Some(bits(&[0, 1, 2])),
    );
    assert_eq!(unacked(&fixture), 3);
    fixture.ack_with(
        1,
        1,
        None,
        AckKind::Individual,
        at(0),
        Some(bits(&[1, 2, 3])),
    );
    assert_eq!(unacked(&fixture), 2, "an ack is never undone");
    fixture.redeliver(1, 1, &[], None);
    fixture.take_events();
    fixture.flow(2, 1, 10);
    let got = fixture.take_deliveries(2);
    assert_eq!(
        (got[0].permits, got[0].ack_set.clone()),
        (2, Some(bits(&[1, 2])))
    );
    fixture.ack_with(2, 1, None, AckKind::Individual, at(0), Some(bits(&[])));
    assert_eq!(unacked(&fixture), 0);
    assert_eq!(fixture.topic.stats().subscriptions[0].backlog_entries, 0);
}

#[test]
fn corrupt_replay_is_acked_when_skipping_is_enabled() {
    let mut fixture = two_consumers_where(2, true);
    fixture.flow(1, 1, 2);
    fixture.log.damaged = [at(0)].into();
    fixture.redeliver(1, 1, &[], None);
    fixture.take_events();
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    let stats = fixture.topic.stats();
    assert_eq!(stats.subscriptions[0].backlog_entries, 1);
    assert_eq!(stats.subscriptions[0].acked_by_broker, 1);
    assert_eq!(fixture.find_unexplained(), None);
}

#[test]
fn first_consumer_resumes_after_mark_delete() {
    let mut fixture = two_consumers(4);
    fixture.flow(1, 1, 4);
    fixture.ack(1, 1, &[at(0), at(2)]);
    fixture.redeliver(1, 1, &[at(3)], None);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.send(2, TopicCommand::SessionClosed);
    fixture.consumer(3, 1, Shared);
    fixture.flow(3, 1, 10);
    assert_eq!(
        counts(&mut fixture, 3),
        [(1, 0), (3, 1)],
        "redelivery counts are kept"
    );
}

/// Publishes two interleaved messages of three chunks each.
fn publish_chunks(fixture: &mut Fixture) {
    for chunk_id in 0..3 {
        for uuid in ["m", "n"] {
            fixture.publish_entry(900, 1, 0, chunk_entry(uuid, chunk_id, 3));
        }
    }
}

#[test]
fn all_chunks_of_a_message_go_to_one_consumer() {
    let mut fixture = Fixture::with(|settings| settings.round_robin_entries_max = 1);
    fixture.publish_many(0);
    fixture.consumer(1, 1, Shared);
    fixture.consumer(2, 1, Shared);
    fixture.flow(1, 1, 100);
    fixture.flow(2, 1, 100);
    publish_chunks(&mut fixture);
    assert_eq!(fixture.take_entry_ids(1), [0, 2, 4]);
    assert_eq!(fixture.take_entry_ids(2), [1, 3, 5]);
}

#[test]
fn a_small_chunk_does_not_overtake_a_large_one() {
    let mut fixture = two_consumers(0);
    fixture.flow(1, 1, 100);
    fixture.flow(2, 1, 100);
    fixture.auto_complete_writes = false;
    for (chunk_id, bytes) in [(0, 10), (1, UNWRITTEN_BYTES_MAX as usize), (2, 10)] {
        let entry = sized_chunk_entry("m", chunk_id, 3, bytes);
        fixture.publish_entry(900, 1, 0, entry);
    }
    let mut got = Vec::new();
    for _ in 0..3 {
        let deliveries = fixture.take_deliveries(1);
        got.extend(deliveries.iter().map(|delivery| delivery.position.entry));
        let bytes = deliveries
            .iter()
            .map(|delivery| delivery.entry.len() as u64);
        let bytes = bytes.sum();
        let consumer_id = 1;
        fixture.send(1, TopicCommand::Written { consumer_id, bytes });
    }
    assert_eq!(got, [0, 1, 2]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    assert_eq!(fixture.find_unexplained(), None);
}

#[test]
fn chunks_of_a_consumer_that_left_go_to_one_other() {
    let mut fixture = two_consumers(0);
    fixture.flow(1, 1, 1);
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 0, 3));
    fixture.flow(2, 1, 100);
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 1, 3));
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 2, 3));
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(fixture.take_entry_ids(2), [0, 1, 2]);
}

#[test]
fn entries_are_not_replayed_to_consumers_of_same_lost_connection() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Shared);
    fixture.consumer(1, 2, Shared);
    fixture.flow(1, 1, 2);
    fixture.flow(1, 2, 10);
    fixture.take_events();
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(fixture.take_events(), []);
    assert!(fixture.pending_requests().is_empty());
}

#[test]
fn consumer_epoch_is_ignored() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    let mut add = subscribe(1, Shared);
    add.epoch = Some(0);
    fixture.subscribe(1, add);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_deliveries(1)[0].epoch, None);
}

#[test]
fn round_robin_stays_within_highest_priority() {
    let mut fixture = two_consumers(0);
    let mut add = subscribe(1, Shared);
    add.priority_level = 1;
    fixture.subscribe(3, add);
    for session in 1..=3 {
        fixture.flow(session, 1, 100);
    }
    for sequence_id in 0..4 {
        fixture.publish(900, 1, sequence_id);
    }
    assert_eq!(fixture.take_entry_ids(1), [0, 2]);
    assert_eq!(fixture.take_entry_ids(2), [1, 3]);
    assert_eq!(fixture.take_entry_ids(3), NOTHING);
}

#[test]
fn acked_entries_leave_no_state() {
    let mut fixture = two_consumers(0);
    fixture.flow(1, 1, 1);
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 0, 2));
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 1, 2));
    fixture.flow(2, 1, 1);
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.take_events();
    fixture.ack(2, 1, &[at(0), at(1)]);
    assert_eq!(fixture.topic.stats().subscriptions[0].replay_entries, 0);
    assert_eq!(fixture.topic.find_leak(), None);
}

#[test]
fn replays_wait_for_entry_blocked_by_write_limit() {
    let mut fixture = Fixture::with(|settings| {
        settings.read_entries_max = 1;
        settings.unwritten_bytes_max = 1000;
    });
    fixture.publish_many(0);
    for sequence_id in 0..5 {
        fixture.publish_entry(900, 1, sequence_id, sized_entry(sequence_id, 1, 400));
    }
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3, 4]);
    fixture.auto_complete_writes = false;
    fixture.redeliver(1, 1, &[at(0), at(1), at(2), at(3), at(4)], None);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    assert_eq!(fixture.find_unexplained(), None);
}
