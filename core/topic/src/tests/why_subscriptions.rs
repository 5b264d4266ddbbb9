//! The reasons that `hulse why` gives for an undelivered message.

use super::fixture::{
    Fixture, at, bits, chunk_entry, delayed_entry, entry, keyed_entry, sized_chunk_entry, subscribe,
};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;
use hulse_events::{LogReply, Rate, SubscriptionType, TopicCommand};
use hulse_model::{Instant, Position};
use std::collections::BTreeMap;
use std::time::Duration;

fn why(fixture: &Fixture, position: Option<Position>) -> (String, String) {
    let found = fixture.topic.why("sub", position, fixture.now()).unwrap();
    (found.reason, found.text)
}

/// Asserts the reason for an entry and returns the explanation text.
fn assert_reason(fixture: &Fixture, position: i64, reason: &str) -> String {
    let (found, text) = why(fixture, Some(at(position)));
    assert_eq!(found, reason, "{text}");
    text
}

/// A consumer of some type and a topic with ten entries.
fn with_ten_entries(kind: SubscriptionType) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, kind);
    fixture.publish_many(10);
    fixture
}

#[test]
fn explains_missing_and_acked_entries() {
    let mut fixture = with_ten_entries(Shared);
    fixture.flow(1, 1, 100);
    fixture.ack(1, 1, &[at(0), at(5)]);
    assert_reason(&fixture, 0, "acknowledged");
    assert_reason(&fixture, 5, "acknowledged");
    assert!(assert_reason(&fixture, 99, "not-stored").contains("1:9"));
    let (reason, text) = why(&fixture, None);
    assert_eq!(reason, "delivered");
    assert!(text.contains("consumer"), "{text}");
    fixture.ack(1, 1, &(0..10).map(at).collect::<Vec<_>>());
    assert_eq!(why(&fixture, None).0, "caught-up");
}

#[test]
fn explains_individual_batch_messages() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(0);
    fixture.publish_entry(900, 1, 0, entry(0, 3));
    fixture.flow(1, 1, 100);
    fixture.ack_with(1, 1, None, Individual, at(0), Some(bits(&[1])));
    let of = |index| {
        let why = fixture
            .topic
            .why_batch_index("sub", at(0), index, fixture.now());
        why.unwrap().reason
    };
    assert_eq!(
        [of(0), of(1), of(2)],
        ["acknowledged", "delivered", "acknowledged"]
    );
}

/// The first unacknowledged message was delivered, so the useful question is why the next ones are
/// not.
#[test]
fn explains_first_undelivered_entry() {
    let next = |fixture: &Fixture| fixture.topic.why_next_undelivered("sub", fixture.now());
    let mut fixture = with_ten_entries(Shared);
    assert_eq!(
        next(&fixture),
        None,
        "the first entry already reports no permits"
    );
    fixture.flow(1, 1, 3);
    let found = next(&fixture).unwrap();
    assert_eq!(
        (found.position, &*found.reason),
        (Some(at(3)), "no-permits")
    );
    fixture.flow(1, 1, 100);
    assert_eq!(next(&fixture), None, "everything was delivered");
}

/// Reasons that apply only to a single entry do not explain why later entries wait.
#[test]
fn next_entry_skips_delayed_and_delivered_entries() {
    let next = |fixture: &Fixture| {
        let found = fixture.topic.why_next_undelivered("sub", fixture.now());
        found.map(|found| (found.position, found.reason))
    };
    let no_permits = |entry| Some((Some(at(entry)), "no-permits".to_owned()));
    let mut fixture = Fixture::new();
    fixture.wall_ms = 1_000_000;
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1);
    fixture.producer(9, 1, None);
    fixture.publish_entry(9, 1, 0, delayed_entry(0, fixture.wall_ms + 3_600_000));
    fixture.publish(9, 1, 1);
    fixture.publish(9, 1, 2);
    assert_eq!(why(&fixture, None).0, "delayed");
    assert_reason(&fixture, 1, "delivered");
    assert_eq!(next(&fixture), no_permits(2));

    // An entry awaiting redelivery is found although the read position has passed it.
    let mut fixture = Fixture::new();
    for session in 1..=2 {
        fixture.consumer(session, 1, Shared);
        fixture.flow(session, 1, 1);
    }
    fixture.publish_many(2);
    fixture.send(2, TopicCommand::SessionClosed);
    assert_eq!(why(&fixture, None).0, "delivered");
    assert_eq!(next(&fixture), no_permits(1));
}

#[test]
fn delay_is_not_a_reason_when_disabled() {
    let mut fixture = Fixture::new();
    fixture.wall_ms = 1_000_000;
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1);
    fixture.producer(9, 1, None);
    fixture.publish_entry(9, 1, 0, delayed_entry(0, fixture.wall_ms + 3_600_000));
    fixture.publish(9, 1, 1);
    assert_reason(&fixture, 0, "delayed");
    let mut settings = crate::TopicSettings::clone(&fixture.settings);
    settings.delayed_delivery.is_active = false;
    fixture.change_settings(settings.into());
    assert_reason(&fixture, 0, "no-permits");
}

#[test]
fn explains_position_between_ledgers() {
    let mut fixture = Fixture::new();
    fixture.log.entries_per_ledger = 2;
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(5);
    // Ledger 1 has the entries 0 and 1.
    assert_reason(&fixture, 1, "no-permits");
    assert!(assert_reason(&fixture, 2, "not-stored").contains("no such message"));
}

#[test]
fn explains_no_consumer_and_no_permits() {
    for kind in [Exclusive, Failover, Shared, KeyShared] {
        let mut fixture = with_ten_entries(kind);
        fixture.advance(5_000);
        let text = assert_reason(&fixture, 0, "no-permits");
        assert!(
            text.contains("has 0 permits after 0 messages, for 5 s now"),
            "{text}"
        );
        fixture.flow(1, 1, 3);
        assert_reason(&fixture, 2, "delivered");
        fixture.advance(7_000);
        let text = assert_reason(&fixture, 3, "no-permits");
        assert!(
            text.contains("has 0 permits after 3 messages, for 7 s now"),
            "{text}"
        );
        fixture.close_consumer(1, 1);
        assert_reason(&fixture, 0, "no-consumer");
    }
}

#[test]
fn explains_unacked_limits() {
    let mut fixture = Fixture::with(|settings| settings.unacked_per_consumer_max = 4);
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(10);
    fixture.flow(1, 1, 100);
    let text = assert_reason(&fixture, 9, "consumer-blocked");
    assert!(text.contains("has not acknowledged 4 messages"), "{text}");
    let mut fixture = Fixture::with(|settings| settings.unacked_per_subscription_max = 4);
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(10);
    fixture.flow(1, 1, 100);
    assert_reason(&fixture, 9, "too-many-unacked");
}

#[test]
fn explains_slow_connection() {
    let mut fixture = Fixture::new();
    fixture.auto_complete_writes = false;
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 1000);
    fixture.producer(9, 1, None);
    for sequence_id in 0..4 {
        let large = super::fixture::sized_entry(sequence_id, 1, 3_000_000);
        fixture.publish_entry(9, 1, sequence_id, large);
    }
    let text = assert_reason(&fixture, 3, "slow-connection");
    assert!(text.contains("is not reading"), "{text}");
}

#[test]
fn explains_slow_connection_for_key_shared() {
    let mut fixture = Fixture::with(|settings| settings.unwritten_bytes_max = 1000);
    fixture.auto_complete_writes = false;
    fixture.consumer(1, 1, KeyShared);
    fixture.flow(1, 1, 1000);
    fixture.producer(9, 1, None);
    for sequence_id in 0..3 {
        let large = super::fixture::sized_entry(sequence_id, 1, 600);
        fixture.publish_entry(9, 1, sequence_id, large);
    }
    assert_eq!(fixture.take_entry_ids(1), [0]);
    assert!(assert_reason(&fixture, 1, "slow-connection").contains("by its key"));
    assert_reason(&fixture, 2, "behind");
}

#[test]
fn explains_delayed_message() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    fixture.producer(9, 1, None);
    fixture.publish_entry(9, 1, 0, delayed_entry(0, 600_000));
    assert!(assert_reason(&fixture, 0, "delayed").contains("in 10 min"));
}

#[test]
fn explains_due_message_before_timer_fires() {
    let mut fixture = Fixture::new();
    // Half a millisecond that the wall clock does not show.
    fixture.now = Instant(500_000);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    fixture.producer(900, 1, None);
    fixture.publish_entry(900, 1, 0, delayed_entry(0, 5_000));
    fixture.now = Instant(5_000_100_000);
    assert!(fixture.next_deadline > Some(fixture.now));
    assert_reason(&fixture, 0, "delayed");
}

/// An Exclusive subscription ignores delays that apply to other subscriptions.
#[test]
fn exclusive_subscription_is_not_stalled_by_delayed_messages() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    let mut alone = subscribe(1, Exclusive);
    alone.subscription = "alone".to_owned();
    fixture.subscribe(2, alone);
    fixture.flow(1, 1, 10);
    fixture.flow(2, 1, 10);
    fixture.producer(900, 1, None);
    fixture.publish_entry(900, 1, 0, delayed_entry(0, 5_000));
    assert_eq!(fixture.take_entry_ids(2), [0]);
    assert_eq!(fixture.find_unexplained(), None);
}

#[test]
fn explains_rate_limit() {
    let mut fixture = Fixture::with(|settings| {
        settings.dispatch_rate = Rate {
            messages: 1,
            bytes: 0,
            period: Duration::from_secs(60),
        };
    });
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    fixture.publish_many(5);
    assert_reason(&fixture, 4, "rate-limited");
}

#[test]
fn explains_chunk_waiting_for_permits() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.producer(9, 1, None);
    for chunk in 0..3 {
        fixture.publish_entry(9, 1, 0, chunk_entry("u", chunk, 3));
    }
    assert_reason(&fixture, 1, "no-permits");
    fixture.flow(1, 1, 1);
    assert_reason(&fixture, 1, "delivered");
}

#[test]
fn explains_chunks_waiting_for_slow_connection() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    fixture.producer(9, 1, None);
    fixture.auto_complete_writes = false;
    for (chunk, bytes) in [(0, 10), (1, UNWRITTEN_BYTES_MAX as usize), (2, 10)] {
        fixture.publish_entry(9, 1, 0, sized_chunk_entry("u", chunk, 3, bytes));
    }
    assert!(assert_reason(&fixture, 2, "slow-connection").contains("it has the other chunks"));
}

#[test]
fn explains_pending_and_failed_reads() {
    let mut fixture = with_ten_entries(Exclusive);
    fixture.auto_complete_log = false;
    fixture.flow(1, 1, 100);
    assert_reason(&fixture, 0, "reading");
    fixture.log.reads_to_fail = 1;
    fixture.complete(0);
    assert_reason(&fixture, 0, "unreadable");
}

/// An earlier entry is still being read, and delivery is in order.
#[test]
fn explains_entry_queued_after_others() {
    let mut fixture = with_ten_entries(Exclusive);
    fixture.flow(1, 1, 100);
    fixture.ack(1, 1, &[at(0), at(2)]);
    fixture.auto_complete_log = false;
    fixture.redeliver(1, 1, &[], None);
    assert_reason(&fixture, 1, "reading");
    assert_reason(&fixture, 2, "acknowledged");
    let text = assert_reason(&fixture, 7, "behind");
    assert!(text.contains("6 entries come first, from 1:1 on"), "{text}");

    let mut fixture = with_ten_entries(Exclusive);
    fixture.auto_complete_log = false;
    fixture.flow(1, 1, 100);
    let text = assert_reason(&fixture, 1, "behind");
    assert!(text.contains("entry 1:0 comes first"), "{text}");
}

#[test]
fn explains_trimmed_and_corrupt_entries() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut fixture = Fixture::new();
        fixture.log.entries_per_ledger = 3;
        fixture.log.unreadable = [Position::new(2, 1)].into();
        fixture.consumer(1, 1, kind);
        fixture.publish_many(6);
        fixture.flow(1, 1, 100);
        fixture.ack(1, 1, &(0..3).map(at).collect::<Vec<_>>());
        let first = Position::new(2, 0);
        fixture.log.entries.retain(|position, _| *position >= first);
        fixture.reply(LogReply::Trimmed { first });
        assert!(assert_reason(&fixture, 1, "trimmed").contains("the first one is 2:0"));
        let (reason, text) = why(&fixture, Some(Position::new(2, 1)));
        assert_eq!(reason, "unreadable", "{text}");
        assert!(text.contains("a bit has flipped"));
    }
}

/// Publishes a batch of three messages for each of `keys` keys.
fn publish_keys(fixture: &mut Fixture, keys: u64) {
    for key in 0..keys {
        let body = keyed_entry(key, 3, &key.to_string());
        fixture.publish_entry(900, 1, key, body);
    }
}

/// The distinct reasons for a range of entries.
fn reasons(fixture: &Fixture, entries: std::ops::Range<i64>) -> BTreeMap<String, String> {
    entries.map(|entry| why(fixture, Some(at(entry)))).collect()
}

#[test]
fn explains_draining_key() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.consumer(1, 1, KeyShared);
    fixture.flow(1, 1, 1000);
    publish_keys(&mut fixture, 20);
    fixture.ack_with(1, 1, None, Individual, at(0), Some(bits(&[1])));
    fixture.consumer(2, 2, KeyShared);
    fixture.flow(2, 2, 1000);
    publish_keys(&mut fixture, 20);
    let found = reasons(&fixture, 21..40);
    let all: Vec<&str> = found.keys().map(String::as_str).collect();
    assert_eq!(all, ["delivered", "key-draining"]);
    let text = &found["key-draining"];
    assert!(
        text.contains("'c1' has not acknowledged 3 messages"),
        "{text}"
    );
}

#[test]
fn explains_unassigned_key() {
    for kind in [KeyShared, Exclusive] {
        let mut fixture = Fixture::new();
        fixture.publish_many(0);
        let mut add = subscribe(1, kind);
        add.keys.is_sticky = true;
        add.keys.hash_ranges = vec![(0, 30_000)];
        fixture.subscribe(1, add);
        fixture.flow(1, 1, 1000);
        publish_keys(&mut fixture, 20);
        let found = reasons(&fixture, 0..20);
        assert!(found.contains_key("nobodys-key"), "{kind:?}: {found:?}");
        let expected = match kind {
            Exclusive => "has it, or its key is outside that consumer's hash ranges",
            _ => "no consumer's hash ranges cover its key",
        };
        assert!(found["nobodys-key"].contains(expected), "{found:?}");
    }
}

#[test]
fn explains_failover_handover() {
    let mut fixture = Fixture::named("persistent://public/default/t-partition-0", |_| {});
    let named = |name: &str| hulse_events::AddConsumer {
        name: name.to_owned(),
        ..subscribe(1, Failover)
    };
    fixture.subscribe(1, named("b"));
    fixture.advance(1000);
    fixture.publish_many(3);
    fixture.flow(1, 1, 100);
    assert_reason(&fixture, 2, "delivered");
    fixture.subscribe(2, named("a"));
    fixture.flow(2, 1, 100);
    fixture.advance(400);
    let text = assert_reason(&fixture, 2, "handover");
    assert!(
        text.contains("'a' became active and waits 600 ms"),
        "{text}"
    );
    fixture.advance(600);
    assert!(assert_reason(&fixture, 2, "delivered").contains("'a' has it"));
}
