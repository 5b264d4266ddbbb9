use super::ack_receipts::AckReceipts;
use super::acks::ConfirmedAcks;
use super::dead_letters::DeadLetters;
use super::expiry::ExpiryChecker;
use super::message_loss::ConfirmedMessages;
use super::order::{Order, OrderScope};
use super::shard_checker::ShardChecker;
use super::*;
use crate::plan::MessageFilter;
use crate::violation::Violation;
use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, Delivery, SessionEvent, SubscriptionType, ToSession, ToTopic,
    TopicCommand,
};
use hulse_model::{AckSet, SessionId, TopicName, WallTime};
use std::time::Duration;

pub(super) fn name(text: &str) -> SubscriptionName {
    SubscriptionName {
        topic: 0,
        name: text.into(),
    }
}

fn message(number: u64) -> MessageName {
    MessageName {
        producer: 1,
        number,
    }
}

pub(super) fn delivery(entry: i64, ack_set: Option<AckSet>) -> Delivery {
    Delivery {
        position: Position::new(1, entry),
        redelivery_count: 0,
        ack_set,
        permits: 1,
        epoch: None,
        entry: Bytes::new(),
    }
}

fn without(size: u32, gone: &[u32]) -> AckSet {
    let mut set = AckSet::full(size);
    gone.iter().for_each(|index| set.clear(*index));
    set
}

#[test]
fn message_name_is_parsed_from_the_payload() {
    assert_eq!(
        MessageName::from_payload(b"1#20 and more"),
        Some(MessageName {
            producer: 1,
            number: 20
        })
    );
    assert_eq!(MessageName::from_payload(b"whatever"), None);
}

#[test]
fn confirmed_message_must_reach_existing_subscriptions() {
    let mut history = ConfirmedMessages::default();
    history.on_subscribed(&name("early"), MessageFilter::All);
    history.on_send(0, message(0));
    history.on_subscribed(&name("late"), MessageFilter::All);
    assert!(history.missing().is_empty(), "not confirmed");
    assert!(history.on_receipt(message(0)));
    assert!(!history.on_receipt(message(0)));
    assert_eq!(history.missing(), [(name("early"), message(0))]);
    assert!(history.finish().is_err());
    assert_eq!(history.on_receive(&name("early"), message(0)), Ok(true));
    assert_eq!(history.on_receive(&name("early"), message(0)), Ok(false));
    assert!(history.finish().is_ok());
    assert!(
        history.on_receive(&name("early"), message(7)).is_err(),
        "never sent"
    );
}

#[test]
fn filtered_messages_are_neither_expected_nor_allowed() {
    let mut history = ConfirmedMessages::default();
    let filter = MessageFilter::Color {
        color: 1,
        on_subscription: true,
    };
    history.on_subscribed(&name("s"), filter);
    for number in 0..3 {
        history.on_send(0, message(number));
        history.on_receipt(message(number));
    }
    assert_eq!(history.missing(), [(name("s"), message(1))]);
    assert!(history.on_receive(&name("s"), message(2)).is_err());
    assert_eq!(history.on_receive(&name("s"), message(1)), Ok(true));
    assert!(history.is_complete());
}

#[test]
fn message_may_expire_only_after_its_ttl() {
    let at = |entry| Position::new(1, entry);
    let all = || {
        let mut confirmed = ConfirmedMessages::default();
        let mut expiry = ExpiryChecker::new(Duration::from_millis(100));
        confirmed.on_subscribed(&name("s"), MessageFilter::All);
        for (number, sent_ms) in [(0, 50), (1, 0), (2, 60)] {
            confirmed.on_send(0, message(number));
            confirmed.on_receipt(message(number));
            let messages = vec![message(number)];
            expiry.on_stored(0, at(number as i64), WallTime(sent_ms), messages);
        }
        (confirmed, expiry)
    };
    let (mut confirmed, mut expiry) = all();
    let mut passes = |next, now| {
        let never = |_| false;
        expiry.checked_up_to(&name("s"), next, WallTime(now), &mut confirmed, never)
    };
    assert!(passes(at(0), 99).is_ok());
    assert!(passes(at(2), 100).is_ok(), "the second message has expired");
    assert!(
        passes(at(3), 159).is_err(),
        "the third message has not expired"
    );
    assert_eq!(confirmed.missing(), [(name("s"), message(2))]);
    let (mut confirmed, mut expiry) = all();
    assert_eq!(confirmed.on_receive(&name("s"), message(2)), Ok(true));
    let mut passes = |next, now| {
        let never = |_| false;
        expiry.checked_up_to(&name("s"), next, WallTime(now), &mut confirmed, never)
    };
    assert!(passes(Position::LATEST, 100).is_ok());
    assert!(confirmed.is_complete());
}

#[test]
fn dead_lettering_requires_max_deliveries() {
    let topic = TopicName::parse("t").expect("a name");
    let max = ("hulse.dead-letter.max-deliveries", "2");
    let properties = [(max.0.to_owned(), max.1.to_owned())];
    let mut dead = DeadLetters::default();
    dead.on_subscribe(&name("s"), &topic, &properties);
    dead.on_subscribe(&name("other"), &topic, &[]);
    dead.on_delivery(&name("other"), &delivery(7, None));
    assert!(dead.finish().is_ok());
    let two = Some(AckSet::full(2));
    dead.on_delivery(&name("s"), &delivery(5, two.clone()));
    assert!(
        dead.on_dead_letter(&dead_letter(&topic, "1:5:-1:0"))
            .is_err(),
        "early"
    );
    dead.on_delivery(&name("s"), &delivery(5, two));
    assert!(
        dead.on_dead_letter(&dead_letter(&topic, "1:6:-1:0"))
            .is_err(),
        "unknown"
    );
    assert!(
        dead.on_dead_letter(&dead_letter(&topic, "1:5:-1:0"))
            .is_ok()
    );
    assert!(dead.finish().is_err(), "one message is left");
    let second = AckId {
        position: Position::new(1, 5),
        remaining: Some(without(2, &[1])),
    };
    dead.on_ack(&name("s"), AckKind::Individual, &[second]);
    assert!(dead.finish().is_ok());
    // A duplicate is allowed only across a broker restart.
    let elsewhere = Delivery {
        position: Position::new(2, 0),
        ..dead_letter(&topic, "1:5:-1:0")
    };
    assert!(
        dead.on_dead_letter(&elsewhere).is_err(),
        "duplicate dead letter"
    );
    dead.expect_unique_since(Some(WallTime(2)));
    assert!(
        dead.on_dead_letter(&dead_letter(&topic, "1:5:-1:0"))
            .is_ok()
    );
    assert!(dead.on_dead_letter(&elsewhere).is_ok());
}

/// A dead letter of subscription "s".
fn dead_letter(topic: &TopicName, id: &str) -> Delivery {
    let pair = |key: &str, value: &str| hulse_pulsar_wire::proto::KeyValue {
        key: Some(key.to_owned()),
        value: Some(value.to_owned()),
    };
    let metadata = hulse_pulsar_wire::proto::MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        properties: vec![
            pair("REAL_TOPIC", topic.as_str()),
            pair("REAL_SUBSCRIPTION", "s"),
            pair("ORIGIN_MESSAGE_ID", id),
        ],
        ..Default::default()
    };
    Delivery {
        entry: hulse_pulsar_wire::entry::encode_entry(&metadata, b"x"),
        ..delivery(0, None)
    }
}

#[test]
fn first_deliveries_must_be_in_order() {
    let mut order = Order::default();
    let mut sees = |subscription: &str, number| {
        let starts_at_latest = subscription == "late";
        let (name, message) = (name(subscription), message(number));
        let found = order.first_received(&name, message, OrderScope::Producer, starts_at_latest);
        found.is_ok()
    };
    assert!(sees("s", 3) && sees("s", 5));
    assert!(sees("other", 1));
    assert!(!sees("s", 4));
    // Resent messages from before the subscription started.
    assert!(sees("late", 3) && sees("late", 5));
    assert!(sees("late", 1) && sees("late", 2) && sees("late", 6));
    assert!(!sees("late", 4));
}

#[test]
fn message_stored_twice_is_detected() {
    let mut locations = deduplication::DeduplicationChecker::default();
    let location = |entry| MessageLocation {
        position: Position::new(1, entry),
        index: 0,
    };
    assert!(locations.on_receive(message(3), location(5)).is_ok());
    assert!(locations.on_receive(message(3), location(5)).is_ok());
    assert!(locations.on_receive(message(3), location(6)).is_err());
}

#[test]
fn key_stays_with_its_consumer_until_fully_acked() {
    let mut keys = key_shared::KeyOwners::default();
    let with_key = |entry, key: &str| Delivery {
        entry: keyed(key),
        ..delivery(entry, None)
    };
    let (first, other) = ((SessionId(1), 1), (SessionId(2), 1));
    let ack = |entry, remaining| AckId {
        position: Position::new(1, entry),
        remaining,
    };
    let deliver = |keys: &mut key_shared::KeyOwners, client_key, entry, key| {
        keys.on_delivery(&name("s"), client_key, &with_key(entry, key))
            .is_ok()
    };
    assert!(deliver(&mut keys, first, 0, "k"));
    assert!(deliver(&mut keys, first, 1, "k"));
    assert!(deliver(&mut keys, other, 2, "another"));
    assert!(!deliver(&mut keys, other, 3, "k"));
    keys.on_ack(&name("s"), AckKind::Individual, &[ack(0, None)]);
    keys.on_ack(
        &name("s"),
        AckKind::Individual,
        &[ack(1, Some(without(2, &[0])))],
    );
    assert!(
        !deliver(&mut keys, other, 3, "k"),
        "half of a batch is left"
    );
    keys.on_ack(
        &name("s"),
        AckKind::Individual,
        &[ack(1, Some(without(2, &[1])))],
    );
    assert!(deliver(&mut keys, other, 3, "k"));
    keys.on_redeliver(&name("s"), other, &[Position::new(1, 3)]);
    assert!(deliver(&mut keys, first, 3, "k"));
}

fn keyed(key: &str) -> Bytes {
    let metadata = hulse_pulsar_wire::proto::MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        partition_key: Some(key.to_owned()),
        ..Default::default()
    };
    hulse_pulsar_wire::entry::encode_entry(&metadata, b"x")
}

#[test]
fn confirmed_acks_are_remembered_to_the_batch_index() {
    let mut acks = ConfirmedAcks::default();
    let ack = |entry, remaining| AckId {
        position: Position::new(1, entry),
        remaining,
    };
    acks.confirmed(
        &name("s"),
        AckKind::Individual,
        &[ack(5, Some(without(4, &[1])))],
    );
    assert!(
        acks.on_delivery(&name("s"), &delivery(5, Some(without(4, &[1]))))
            .is_ok()
    );
    assert!(
        acks.on_delivery(&name("s"), &delivery(5, Some(without(4, &[1, 2]))))
            .is_ok()
    );
    assert!(
        acks.on_delivery(&name("s"), &delivery(5, Some(without(4, &[2]))))
            .is_err()
    );
    assert!(acks.on_delivery(&name("s"), &delivery(5, None)).is_err());
    assert!(acks.on_delivery(&name("s"), &delivery(4, None)).is_ok());
    assert!(acks.on_delivery(&name("other"), &delivery(5, None)).is_ok());
    acks.confirmed(
        &name("s"),
        AckKind::Cumulative,
        &[ack(7, Some(without(4, &[0, 1])))],
    );
    assert!(acks.on_delivery(&name("s"), &delivery(6, None)).is_err());
    assert!(
        acks.on_delivery(&name("s"), &delivery(7, Some(without(4, &[0, 1]))))
            .is_ok()
    );
    assert!(acks.on_delivery(&name("s"), &delivery(7, None)).is_err());
    acks.confirmed(&name("s"), AckKind::Individual, &[ack(7, None)]);
    assert!(
        acks.on_delivery(&name("s"), &delivery(7, Some(without(4, &[0, 1]))))
            .is_err()
    );
}

#[test]
fn acks_without_receipts_hold_when_their_topic_was_closed() {
    let mut acks = ConfirmedAcks::default();
    let ack = |entry| AckId {
        position: Position::new(1, entry),
        remaining: None,
    };
    let mut sent = |subscription: &str, entry| {
        acks.sent((name(subscription), AckKind::Individual, vec![ack(entry)]));
    };
    sent("s", 5);
    sent("moved", 5);
    acks.begin_seek(&name("moved"));
    assert!(acks.on_delivery(&name("s"), &delivery(5, None)).is_ok());
    acks.on_topic_closed(1);
    assert!(acks.on_delivery(&name("s"), &delivery(5, None)).is_ok());
    acks.on_topic_closed(0);
    assert!(acks.on_delivery(&name("s"), &delivery(5, None)).is_err());
    assert!(acks.on_delivery(&name("moved"), &delivery(5, None)).is_ok());
}

#[test]
fn ack_receipt_holds_across_restarts() {
    let mut receipts = AckReceipts::default();
    let location = |entry, index| MessageLocation {
        position: Position::new(1, entry),
        index,
    };
    receipts.confirm_individual(&name("s"), location(5, 1), 2);
    assert!(receipts.on_receive(&name("s"), location(5, 1), 2).is_ok());
    assert!(receipts.on_receive(&name("s"), location(5, 0), 3).is_ok());
    assert!(receipts.on_receive(&name("s"), location(5, 1), 3).is_err());
    receipts.confirm_cumulative(&name("s"), location(7, 1), 3);
    assert!(receipts.on_receive(&name("s"), location(6, 9), 3).is_ok());
    assert!(receipts.on_receive(&name("s"), location(6, 9), 4).is_err());
    assert!(receipts.on_receive(&name("s"), location(7, 1), 4).is_err());
    assert!(receipts.on_receive(&name("s"), location(7, 2), 4).is_ok());
}

/// A shard checker for one topic.
pub(super) struct Fixture {
    pub checker: ShardChecker,
    topic: TopicName,
}

impl Fixture {
    pub fn with_consumers(kind: SubscriptionType, ids: &[u64]) -> Fixture {
        let topic = TopicName::parse("persistent://public/default/t").expect("a name");
        let mut fixture = Fixture {
            checker: ShardChecker::default(),
            topic,
        };
        ids.iter().for_each(|id| fixture.subscribe(kind, *id));
        fixture
    }

    pub fn subscribe(&mut self, kind: SubscriptionType, id: u64) {
        self.send_command(TopicCommand::AddConsumer(Box::new(
            AddConsumer::with_defaults(id, "s", kind),
        )));
        self.send_event(SessionEvent::Subscribed {
            request_id: id,
            consumer_id: id,
        })
        .expect("no violation");
        self.send_command(TopicCommand::Flow {
            consumer_id: id,
            permits: 2,
        });
    }

    pub fn send_command(&mut self, command: TopicCommand) {
        let command = ToTopic {
            topic: self.topic.clone(),
            session: SessionId(1),
            command,
        };
        self.checker.on_command(0, &command);
    }

    pub fn send_event(&mut self, event: SessionEvent) -> Result<(), Violation> {
        self.checker.on_event(&ToSession {
            session: SessionId(1),
            event,
        })?;
        self.checker.after_step()
    }

    pub fn deliver(&mut self, consumer_id: u64, entry: i64) -> Result<(), Violation> {
        self.send_event(SessionEvent::Deliver {
            consumer_id,
            deliveries: vec![delivery(entry, None)],
        })
    }
}

#[test]
fn delivery_requires_a_consumer_with_permits() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    assert!(fixture.deliver(2, 0).is_err(), "nobody");
    assert!(fixture.deliver(1, 0).is_ok());
    assert!(fixture.deliver(1, 1).is_ok());
    assert_eq!(
        fixture.deliver(1, 2).expect_err("too many").check,
        permits::CHECK
    );
    fixture.send_command(TopicCommand::SessionClosed);
    assert!(fixture.deliver(1, 3).is_err(), "gone");
}

#[test]
fn confirmed_ack_survives_a_crash() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    let ack = |request| TopicCommand::Ack {
        consumer_id: 1,
        request_id: Some(request),
        kind: AckKind::Individual,
        ids: vec![AckId {
            position: Position::new(1, 0),
            remaining: None,
        }],
    };
    fixture.send_command(ack(8));
    assert!(fixture.deliver(1, 0).is_ok(), "not confirmed yet");
    fixture
        .send_event(SessionEvent::AckDone {
            request_id: 8,
            consumer_id: 1,
            error: None,
        })
        .expect("fine");
    fixture.checker.on_broker_exit();
    fixture.subscribe(SubscriptionType::Shared, 1);
    assert_eq!(
        fixture.deliver(1, 0).expect_err("undone").check,
        acks::CHECK
    );
}

#[test]
fn only_the_single_active_consumer_gets_entries() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Failover, &[1, 2]);
    let active_change = |consumer_id, is_active| SessionEvent::ActiveConsumerChanged {
        consumer_id,
        is_active,
    };
    assert_eq!(
        fixture.deliver(1, 0).expect_err("no active consumer").check,
        active_consumer::CHECK
    );
    assert!(fixture.send_event(active_change(1, true)).is_ok());
    assert!(fixture.deliver(1, 0).is_ok());
    assert!(fixture.deliver(2, 0).is_err());
    assert!(
        fixture.send_event(active_change(2, true)).is_err(),
        "two active consumers after a step"
    );
    assert!(fixture.send_event(active_change(1, false)).is_ok());
    assert!(fixture.deliver(2, 0).is_ok());
    assert!(
        fixture
            .send_event(SessionEvent::ConsumerClosed {
                request_id: 1,
                consumer_id: 2
            })
            .is_ok()
    );
    assert!(fixture.send_event(active_change(1, true)).is_ok());
}
