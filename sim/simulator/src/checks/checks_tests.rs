use super::acks::ConfirmedAcks;
use super::confirmed::Confirmed;
use super::dead_letters::DeadLetters;
use super::door::Door;
use super::lifetimes::Lifetimes;
use super::order::{Line, Order};
use super::receipts::Receipts;
use super::*;
use crate::plan::Wants;
use crate::violation::Violation;
use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, Delivery, SessionLetter, SubscriptionType, ToSession, ToTopic,
    TopicLetter,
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
fn a_payload_names_its_message() {
    assert_eq!(
        MessageName::of_payload(b"1#20 and more"),
        Some(MessageName {
            producer: 1,
            number: 20
        })
    );
    assert_eq!(MessageName::of_payload(b"whatever"), None);
}

#[test]
fn a_confirmed_message_is_missed_by_those_who_were_there_before_it() {
    let mut history = Confirmed::default();
    history.subscribed(&name("early"), Wants::Everything);
    history.sent(0, message(0));
    history.subscribed(&name("late"), Wants::Everything);
    assert!(history.missing().is_empty(), "not confirmed");
    assert!(history.receipt(message(0)));
    assert!(!history.receipt(message(0)));
    assert_eq!(history.missing(), [(name("early"), message(0))]);
    assert!(history.finish().is_err());
    assert_eq!(history.received(&name("early"), message(0)), Ok(true));
    assert_eq!(history.received(&name("early"), message(0)), Ok(false));
    assert!(history.finish().is_ok());
    assert!(
        history.received(&name("early"), message(7)).is_err(),
        "made up"
    );
}

#[test]
fn what_a_subscription_does_not_want_is_not_missed_and_may_not_come() {
    let mut history = Confirmed::default();
    let wants = Wants::Color {
        color: 1,
        is_kept: true,
    };
    history.subscribed(&name("s"), wants);
    for number in 0..3 {
        history.sent(0, message(number));
        history.receipt(message(number));
    }
    assert_eq!(history.missing(), [(name("s"), message(1))]);
    assert!(history.received(&name("s"), message(2)).is_err());
    assert_eq!(history.received(&name("s"), message(1)), Ok(true));
    assert!(history.is_complete());
}

#[test]
fn a_message_may_vanish_when_its_time_is_over() {
    let at = |entry| Position::new(1, entry);
    let all = || {
        let mut confirmed = Confirmed::default();
        let mut lifetimes = Lifetimes::new(Duration::from_millis(100));
        confirmed.subscribed(&name("s"), Wants::Everything);
        for (number, sent_ms) in [(0, 50), (1, 0), (2, 60)] {
            confirmed.sent(0, message(number));
            confirmed.receipt(message(number));
            let messages = vec![message(number)];
            lifetimes.stored(0, at(number as i64), WallTime(sent_ms), messages);
        }
        (confirmed, lifetimes)
    };
    let (mut confirmed, mut lifetimes) = all();
    let mut passes = |next, now| {
        let nobody = |_| false;
        lifetimes.passed(&name("s"), next, WallTime(now), &mut confirmed, nobody)
    };
    assert!(passes(at(0), 99).is_ok());
    assert!(passes(at(2), 100).is_ok(), "the second one is old");
    assert!(passes(at(3), 159).is_err(), "the third one is not");
    assert_eq!(confirmed.missing(), [(name("s"), message(2))]);
    let (mut confirmed, mut lifetimes) = all();
    assert_eq!(confirmed.received(&name("s"), message(2)), Ok(true));
    let mut passes = |next, now| {
        let nobody = |_| false;
        lifetimes.passed(&name("s"), next, WallTime(now), &mut confirmed, nobody)
    };
    assert!(passes(Position::LATEST, 100).is_ok());
    assert!(confirmed.is_complete());
}

#[test]
fn what_is_given_up_ends_as_a_dead_letter_and_not_before() {
    let topic = TopicName::parse("t").expect("a name");
    let most = ("hulse.dead-letter.max-deliveries", "2");
    let properties = [(most.0.to_owned(), most.1.to_owned())];
    let mut dead = DeadLetters::default();
    dead.subscribes(&name("s"), &topic, &properties);
    dead.subscribes(&name("other"), &topic, &[]);
    dead.delivered(&name("other"), &delivery(7, None));
    assert!(dead.finish().is_ok());
    let two = Some(AckSet::full(2));
    dead.delivered(&name("s"), &delivery(5, two.clone()));
    assert!(dead.arrived(&grave(&topic, "1:5:-1:0")).is_err(), "early");
    dead.delivered(&name("s"), &delivery(5, two));
    assert!(dead.arrived(&grave(&topic, "1:6:-1:0")).is_err(), "unknown");
    assert!(dead.arrived(&grave(&topic, "1:5:-1:0")).is_ok());
    assert!(dead.finish().is_err(), "one message is left");
    let second = AckId {
        position: Position::new(1, 5),
        remaining: Some(without(2, &[1])),
    };
    dead.acked(&name("s"), AckKind::Individual, &[second]);
    assert!(dead.finish().is_ok());
    // It may come there twice only if the house was opened anew in between.
    let elsewhere = Delivery {
        position: Position::new(2, 0),
        ..grave(&topic, "1:5:-1:0")
    };
    assert!(dead.arrived(&elsewhere).is_err(), "it is there twice");
    dead.sends_once_since(Some(WallTime(2)));
    assert!(dead.arrived(&grave(&topic, "1:5:-1:0")).is_ok());
    assert!(dead.arrived(&elsewhere).is_ok());
}

/// A dead letter of subscription "s".
fn grave(topic: &TopicName, id: &str) -> Delivery {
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
fn first_sights_come_in_order() {
    let mut order = Order::default();
    let mut sees = |subscription: &str, number| {
        let begins_late = subscription == "late";
        let (name, message) = (name(subscription), message(number));
        let found = order.first_received(&name, message, Line::Producer, begins_late);
        found.is_ok()
    };
    assert!(sees("s", 3) && sees("s", 5));
    assert!(sees("other", 1));
    assert!(!sees("s", 4));
    // What lay before its beginning, and was sent again.
    assert!(sees("late", 3) && sees("late", 5));
    assert!(sees("late", 1) && sees("late", 2) && sees("late", 6));
    assert!(!sees("late", 4));
}

#[test]
fn a_message_has_one_place() {
    let mut places = once::Places::default();
    let place = |entry| MessagePlace {
        position: Position::new(1, entry),
        index: 0,
    };
    assert!(places.seen(message(3), place(5)).is_ok());
    assert!(places.seen(message(3), place(5)).is_ok());
    assert!(places.seen(message(3), place(6)).is_err());
}

#[test]
fn a_key_is_at_one_consumer_until_all_of_it_is_done() {
    let mut keys = keys::HeldKeys::default();
    let with_key = |entry, key: &str| Delivery {
        entry: keyed(key),
        ..delivery(entry, None)
    };
    let (one, other) = ((SessionId(1), 1), (SessionId(2), 1));
    let ack = |entry, remaining| AckId {
        position: Position::new(1, entry),
        remaining,
    };
    let give = |keys: &mut keys::HeldKeys, seat, entry, key| {
        keys.delivered(&name("s"), seat, &with_key(entry, key))
            .is_ok()
    };
    assert!(give(&mut keys, one, 0, "k"));
    assert!(give(&mut keys, one, 1, "k"));
    assert!(give(&mut keys, other, 2, "another"));
    assert!(!give(&mut keys, other, 3, "k"));
    keys.acked(&name("s"), AckKind::Individual, &[ack(0, None)]);
    keys.acked(
        &name("s"),
        AckKind::Individual,
        &[ack(1, Some(without(2, &[0])))],
    );
    assert!(!give(&mut keys, other, 3, "k"), "half of a batch is left");
    keys.acked(
        &name("s"),
        AckKind::Individual,
        &[ack(1, Some(without(2, &[1])))],
    );
    assert!(give(&mut keys, other, 3, "k"));
    keys.given_back(&name("s"), other, &[Position::new(1, 3)]);
    assert!(give(&mut keys, one, 3, "k"));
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
        acks.delivered(&name("s"), &delivery(5, Some(without(4, &[1]))))
            .is_ok()
    );
    assert!(
        acks.delivered(&name("s"), &delivery(5, Some(without(4, &[1, 2]))))
            .is_ok()
    );
    assert!(
        acks.delivered(&name("s"), &delivery(5, Some(without(4, &[2]))))
            .is_err()
    );
    assert!(acks.delivered(&name("s"), &delivery(5, None)).is_err());
    assert!(acks.delivered(&name("s"), &delivery(4, None)).is_ok());
    assert!(acks.delivered(&name("other"), &delivery(5, None)).is_ok());
    acks.confirmed(
        &name("s"),
        AckKind::Cumulative,
        &[ack(7, Some(without(4, &[0, 1])))],
    );
    assert!(acks.delivered(&name("s"), &delivery(6, None)).is_err());
    assert!(
        acks.delivered(&name("s"), &delivery(7, Some(without(4, &[0, 1]))))
            .is_ok()
    );
    assert!(acks.delivered(&name("s"), &delivery(7, None)).is_err());
    acks.confirmed(&name("s"), AckKind::Individual, &[ack(7, None)]);
    assert!(
        acks.delivered(&name("s"), &delivery(7, Some(without(4, &[0, 1]))))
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
    acks.moves(&name("moved"));
    assert!(acks.delivered(&name("s"), &delivery(5, None)).is_ok());
    acks.saved(1);
    assert!(acks.delivered(&name("s"), &delivery(5, None)).is_ok());
    acks.saved(0);
    assert!(acks.delivered(&name("s"), &delivery(5, None)).is_err());
    assert!(acks.delivered(&name("moved"), &delivery(5, None)).is_ok());
}

#[test]
fn a_receipt_holds_in_every_later_life() {
    let mut receipts = Receipts::default();
    let place = |entry, index| MessagePlace {
        position: Position::new(1, entry),
        index,
    };
    receipts.confirmed(&name("s"), place(5, 1), 2);
    assert!(receipts.received(&name("s"), place(5, 1), 2).is_ok());
    assert!(receipts.received(&name("s"), place(5, 0), 3).is_ok());
    assert!(receipts.received(&name("s"), place(5, 1), 3).is_err());
    receipts.confirmed_through(&name("s"), place(7, 1), 3);
    assert!(receipts.received(&name("s"), place(6, 9), 3).is_ok());
    assert!(receipts.received(&name("s"), place(6, 9), 4).is_err());
    assert!(receipts.received(&name("s"), place(7, 1), 4).is_err());
    assert!(receipts.received(&name("s"), place(7, 2), 4).is_ok());
}

/// A door in front of one topic.
pub(super) struct AtTheDoor {
    pub door: Door,
    topic: TopicName,
}

impl AtTheDoor {
    pub fn with_consumers(kind: SubscriptionType, ids: &[u64]) -> AtTheDoor {
        let topic = TopicName::parse("persistent://public/default/t").expect("a name");
        let mut at = AtTheDoor {
            door: Door::default(),
            topic,
        };
        ids.iter().for_each(|id| at.come_in(kind, *id));
        at
    }

    pub fn come_in(&mut self, kind: SubscriptionType, id: u64) {
        self.tell(TopicLetter::AddConsumer(Box::new(AddConsumer::plain(
            id, "s", kind,
        ))));
        self.hear(SessionLetter::Subscribed {
            request_id: id,
            consumer_id: id,
        })
        .expect("no promise broken");
        self.tell(TopicLetter::Flow {
            consumer_id: id,
            permits: 2,
        });
    }

    pub fn tell(&mut self, letter: TopicLetter) {
        let letter = ToTopic {
            topic: self.topic.clone(),
            session: SessionId(1),
            letter,
        };
        self.door.letter_in(0, &letter);
    }

    pub fn hear(&mut self, letter: SessionLetter) -> Result<(), Violation> {
        self.door.letter_out(&ToSession {
            session: SessionId(1),
            letter,
        })?;
        self.door.turn_over()
    }

    pub fn deliver(&mut self, consumer_id: u64, entry: i64) -> Result<(), Violation> {
        self.hear(SessionLetter::Deliver {
            consumer_id,
            deliveries: vec![delivery(entry, None)],
        })
    }
}

#[test]
fn nothing_is_sent_beyond_the_permits_nor_to_nobody() {
    let mut at = AtTheDoor::with_consumers(SubscriptionType::Shared, &[1]);
    assert!(at.deliver(2, 0).is_err(), "nobody");
    assert!(at.deliver(1, 0).is_ok());
    assert!(at.deliver(1, 1).is_ok());
    assert_eq!(
        at.deliver(1, 2).expect_err("too many").check,
        permits::CHECK
    );
    at.tell(TopicLetter::SessionGone);
    assert!(at.deliver(1, 3).is_err(), "gone");
}

#[test]
fn an_ack_counts_once_it_is_answered_also_after_the_house_died() {
    let mut at = AtTheDoor::with_consumers(SubscriptionType::Shared, &[1]);
    let ack = |request| TopicLetter::Ack {
        consumer_id: 1,
        request_id: Some(request),
        kind: AckKind::Individual,
        ids: vec![AckId {
            position: Position::new(1, 0),
            remaining: None,
        }],
    };
    at.tell(ack(8));
    assert!(at.deliver(1, 0).is_ok(), "not answered yet");
    at.hear(SessionLetter::AckDone {
        request_id: 8,
        consumer_id: 1,
        refusal: None,
    })
    .expect("fine");
    at.door.house_died();
    at.come_in(SubscriptionType::Shared, 1);
    assert_eq!(at.deliver(1, 0).expect_err("undone").check, acks::CHECK);
}

#[test]
fn one_is_active_and_only_that_one_gets_entries() {
    let mut at = AtTheDoor::with_consumers(SubscriptionType::Failover, &[1, 2]);
    let told = |consumer_id, is_active| SessionLetter::ActiveConsumerChanged {
        consumer_id,
        is_active,
    };
    assert_eq!(
        at.deliver(1, 0).expect_err("nobody is").check,
        active::CHECK
    );
    assert!(at.hear(told(1, true)).is_ok());
    assert!(at.deliver(1, 0).is_ok());
    assert!(at.deliver(2, 0).is_err());
    assert!(at.hear(told(2, true)).is_err(), "two at the end of a turn");
    assert!(at.hear(told(1, false)).is_ok());
    assert!(at.deliver(2, 0).is_ok());
    assert!(
        at.hear(SessionLetter::ConsumerLeft {
            request_id: 1,
            consumer_id: 2
        })
        .is_ok()
    );
    assert!(at.hear(told(1, true)).is_ok());
}
