//! The rules that keep warnings from being false alarms. Real clients raise them in
//! `guests/transactions/warnings.txt`.

use super::fixture::*;
use hulse_events::{AckKind, AddProducer, InitialPosition, SubscriptionType, TopicCommand};
use hulse_model::{Instant, Now};
use hulse_warnings::{Code, WarningLog};
use std::time::Duration;

const JAVA: &str = "Pulsar-Java-v4.0.8";
const PYTHON: &str = "Pulsar-CPP-v3.7.2";

/// Whether the broker would show the code a minute after the topic's observations.
fn shows(fixture: &Fixture, code: Code) -> bool {
    let mut log = WarningLog::default();
    for observation in &fixture.observations {
        log.apply(fixture.topic.name(), observation.clone(), Now::default());
    }
    let mut records = log.records(Instant(0).after(Duration::from_secs(60)));
    records.any(|(_, record)| record.warning().code == code)
}

fn consumer(fixture: &mut Fixture, session: u64, version: &str, kind: SubscriptionType) {
    let mut add = subscribe(1, kind);
    (add.name, add.client_version) = (format!("c{session}"), version.to_owned());
    fixture.subscribe(session, add);
    fixture.flow(session, 1, 100);
}

/// Session 2 has a batch of which an earlier consumer has acknowledged one message.
fn with_partial_batch(version: &str) -> Fixture {
    let mut fixture = Fixture::with(|settings| settings.batch_index_acks = true);
    consumer(&mut fixture, 1, JAVA, SubscriptionType::Shared);
    fixture.producer(9, 1, None);
    fixture.publish_entry(9, 1, 0, entry(0, 3));
    fixture.ack_with(1, 1, None, AckKind::Individual, at(0), Some(bits(&[1, 2])));
    fixture.close_consumer(1, 1);
    consumer(&mut fixture, 2, version, SubscriptionType::Shared);
    fixture
}

#[test]
fn a_partial_batch_is_endless_only_while_its_consumer_may_lack_index_acks() {
    assert!(!shows(&with_partial_batch(JAVA), Code::EndlessBatch));
    let remedies: [fn(&mut Fixture); 3] = [
        |fixture| fixture.ack(2, 1, &[at(0)]),
        |fixture| fixture.ack_with(2, 1, None, AckKind::Individual, at(0), Some(bits(&[2]))),
        |fixture| fixture.close_consumer(2, 1),
    ];
    for remedy in remedies {
        let mut fixture = with_partial_batch(PYTHON);
        assert!(shows(&fixture, Code::EndlessBatch));
        remedy(&mut fixture);
        assert!(!shows(&fixture, Code::EndlessBatch));
    }
}

#[test]
fn a_delay_is_ignored_wrongly_only_by_a_durable_subscription_and_beyond_clock_skew() {
    for (durable, delay_ms, is_wrong) in
        [(true, 600, true), (true, 400, false), (false, 600, false)]
    {
        let mut fixture = Fixture::new();
        let mut add = subscribe(1, SubscriptionType::Exclusive);
        add.durable = durable;
        fixture.subscribe(1, add);
        fixture.flow(1, 1, 10);
        fixture.producer(9, 1, None);
        let due_ms = fixture.now().wall.0 + delay_ms;
        fixture.publish_entry(9, 1, 0, delayed_entry(0, due_ms));
        assert_eq!(fixture.take_entry_ids(1), [0]);
        assert_eq!(
            shows(&fixture, Code::IgnoredDelay),
            is_wrong,
            "{durable} {delay_ms}"
        );
    }
}

#[test]
fn an_unnamed_producer_that_reconnects_continues_its_librarys_ids() {
    for (epoch, is_wrong) in [(0, true), (1, false)] {
        let mut fixture = Fixture::with(|settings| settings.deduplication.is_enabled = true);
        let add = AddProducer {
            epoch,
            client_version: JAVA.to_owned(),
            user_provided_name: false,
            ..add_producer(1)
        };
        fixture.send(9, TopicCommand::AddProducer(Box::new(add)));
        fixture.publish(9, 1, 77);
        assert_eq!(shows(&fixture, Code::UnnamedProducer), is_wrong);
    }
}

#[test]
fn a_subscription_is_not_late_for_messages_that_an_earlier_one_has_given_up() {
    for (later_messages, is_late) in [(0, false), (1, true)] {
        let mut fixture = Fixture::new();
        consumer(&mut fixture, 1, JAVA, SubscriptionType::Shared);
        fixture.publish_many(2);
        fixture.unsubscribe(1, false);
        for sequence_id in 2..2 + later_messages {
            fixture.publish(900, 1, sequence_id);
        }
        let mut add = subscribe(1, SubscriptionType::Shared);
        add.initial_position = InitialPosition::Latest;
        fixture.subscribe(2, add);
        assert_eq!(shows(&fixture, Code::LateSubscription), is_late);
    }
}

#[test]
fn a_topic_with_a_live_reader_needs_no_retention() {
    for has_reader in [false, true] {
        let mut fixture = Fixture::new();
        if has_reader {
            let mut add = subscribe(1, SubscriptionType::Exclusive);
            add.durable = false;
            fixture.subscribe(1, add);
        }
        fixture.publish_many(1);
        assert_eq!(shows(&fixture, Code::UnretainedMessages), !has_reader);
    }
}

#[test]
fn a_subscription_is_not_late_for_messages_of_an_earlier_load() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.crash();
    let mut add = subscribe(1, SubscriptionType::Shared);
    add.initial_position = InitialPosition::Latest;
    fixture.subscribe(2, add);
    assert!(!shows(&fixture, Code::LateSubscription));
}
