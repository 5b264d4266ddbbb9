use super::books::Books;
use super::lag::Claim;
use super::permits::{self, Statement};
use super::stalls::Rules;
use crate::plan::Plan;
use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Delivery, Publish, SessionLetter, SubscriptionType,
    ToSession, ToTopic, TopicLetter,
};
use hulse_model::{AckSet, Now, Position, SessionId, TopicName};
use hulse_pulsar_wire::proto::MessageMetadata;

const SESSION: SessionId = SessionId(1);

/// The books of a desk with one topic, and a producer there.
struct Desk {
    books: Books,
    topic: TopicName,
    stored: i64,
}

impl Desk {
    fn with_consumers(kind: SubscriptionType, ids: &[u64]) -> Desk {
        let mut desk = Desk {
            books: Books::default(),
            topic: TopicName::parse("persistent://public/default/t").expect("a name"),
            stored: 0,
        };
        desk.come(kind, ids);
        desk
    }

    /// The producer, and these consumers.
    fn come(&mut self, kind: SubscriptionType, ids: &[u64]) {
        self.tell(TopicLetter::AddProducer(Box::new(AddProducer::plain(9))));
        for id in ids {
            self.tell(TopicLetter::AddConsumer(Box::new(AddConsumer::plain(
                *id, "s", kind,
            ))));
            let (request_id, consumer_id) = (*id, *id);
            self.hears(SessionLetter::Subscribed {
                request_id,
                consumer_id,
            });
        }
    }

    fn tell(&mut self, letter: TopicLetter) {
        let topic = self.topic.clone();
        let session = SESSION;
        let letter = ToTopic {
            topic,
            session,
            letter,
        };
        self.books.letter_in(0, &letter);
    }

    fn hear(&mut self, letter: SessionLetter) -> Result<(), crate::Violation> {
        let session = SESSION;
        self.books.letter_out(&ToSession { session, letter })
    }

    fn hears(&mut self, letter: SessionLetter) {
        self.hear(letter).expect("no promise broken");
    }

    fn grant(&mut self, consumer_id: u64, permits: u32) {
        self.tell(TopicLetter::Flow {
            consumer_id,
            permits,
        });
    }

    /// An entry is stored. Answers where.
    fn store(&mut self, metadata: &MessageMetadata) -> Position {
        self.publish(0, metadata);
        self.receipt(0)
    }

    fn publish(&mut self, sequence_id: u64, metadata: &MessageMetadata) {
        self.tell(TopicLetter::Publish(Publish {
            producer_id: 9,
            sequence_id,
            highest_sequence_id: None,
            messages: 1,
            deliver_at_ms: None,
            entry: hulse_pulsar_wire::entry::encode_entry(metadata, b"x"),
        }));
    }

    fn receipt(&mut self, sequence_id: u64) -> Position {
        self.stored += 1;
        let position = Position::new(1, self.stored);
        self.hears(SessionLetter::Stored {
            producer_id: 9,
            sequence_id,
            highest_sequence_id: None,
            position,
        });
        position
    }

    fn deliver(
        &mut self,
        consumer_id: u64,
        position: Position,
        permits: u32,
        ack_set: Option<AckSet>,
    ) -> Result<(), crate::Violation> {
        let delivery = Delivery {
            position,
            redelivery_count: 0,
            ack_set,
            permits,
            epoch: None,
            entry: Bytes::new(),
        };
        self.hear(SessionLetter::Deliver {
            consumer_id,
            deliveries: vec![delivery],
        })
    }

    fn ack(&mut self, consumer_id: u64, position: Position) {
        self.ack_but(consumer_id, position, None);
    }

    fn ack_but(&mut self, consumer_id: u64, position: Position, remaining: Option<AckSet>) {
        self.tell(TopicLetter::Ack {
            consumer_id,
            request_id: None,
            kind: AckKind::Individual,
            ids: vec![AckId {
                position,
                remaining,
            }],
        });
    }

    fn says(&self, available: i64, parked: u64, is_blocked: bool) -> bool {
        let said = Statement {
            available,
            parked,
            is_blocked,
        };
        self.books.compare((SESSION, 1), said).is_ok()
    }

    /// Whether the books know all entries in question; `None`: this is not the lag.
    fn compares_lag(&mut self, entries: u64, in_flight: u64, deliverable: u64) -> Option<bool> {
        let lag = hulse_topic::Lag {
            in_flight,
            deliverable,
            ..Default::default()
        };
        let rules = Rules {
            now: Now::at_millis(100),
            clock_was_set: false,
            plan: &plan(),
        };
        let said = Claim { lag, entries };
        let compared = self.books.compare_lag((0, "s"), said, &rules);
        compared.ok().map(|compared| compared.knew_all)
    }

    /// Whether anything waits that could be delivered, so many milliseconds after the beginning.
    fn has_stalled(&self, millis: u64) -> bool {
        self.has_stalled_by(&plan(), millis)
    }

    fn has_stalled_by(&self, plan: &Plan, millis: u64) -> bool {
        let rules = Rules {
            now: Now::at_millis(millis),
            clock_was_set: false,
            plan,
        };
        self.books.find_stalled(0, &rules).is_some()
    }
}

fn plan() -> Plan {
    let mut plan = Plan::of_seed(1, None);
    plan.unacked_per_consumer_max = 4;
    plan.unacked_per_subscription_max = 100;
    plan.limits.dispatch_rate = hulse_events::Rate::UNLIMITED;
    plan.limits.delayed_max = 100;
    plan.limits.resting_max = 100;
    plan.limits.ahead_per_consumer_max = 100;
    plan
}

fn message() -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..Default::default()
    }
}

fn batch(messages: i32) -> MessageMetadata {
    MessageMetadata {
        num_messages_in_batch: Some(messages),
        ..message()
    }
}

fn with_key(key: &str) -> MessageMetadata {
    MessageMetadata {
        partition_key: Some(key.to_owned()),
        ..message()
    }
}

#[test]
fn an_entry_costs_what_is_left_of_it_whatever_the_house_says() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1]);
    desk.grant(1, 10);
    let first = desk.store(&batch(3));
    assert!(desk.deliver(1, first, 3, None).is_ok());
    assert!(desk.says(7, 0, false));
    let second = desk.store(&batch(3));
    let mut left = AckSet::full(3);
    left.clear(1);
    assert!(desk.deliver(1, second, 2, Some(left.clone())).is_ok());
    assert!(desk.says(5, 0, false));
    let third = desk.store(&batch(3));
    let wrong = desk.deliver(1, third, 3, Some(left));
    assert_eq!(wrong.expect_err("it costs 2").check, permits::CHECK);
}

#[test]
fn permits_are_neither_lost_nor_made() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1]);
    desk.grant(1, 10);
    assert!(desk.says(10, 0, false));
    assert!(!desk.says(9, 0, false), "one is lost");
    assert!(!desk.says(11, 0, false), "one is made");
    desk.grant(1, 5);
    assert!(desk.says(10, 5, true), "granted while it was blocked");
    assert!(!desk.says(10, 5, false), "and kept from it afterwards");
    assert!(!desk.says(10, 0, true));
    // Another life, another account.
    desk.tell(TopicLetter::SessionGone);
    desk.tell(TopicLetter::AddConsumer(Box::new(AddConsumer::plain(
        1,
        "s",
        SubscriptionType::Shared,
    ))));
    desk.hears(SessionLetter::Subscribed {
        request_id: 1,
        consumer_id: 1,
    });
    assert!(desk.says(0, 0, false));
}

#[test]
fn what_somebody_could_have_does_not_wait() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1, 2]);
    let first = desk.store(&message());
    assert!(!desk.has_stalled(100), "nobody has permits");
    desk.grant(2, 1);
    assert!(desk.has_stalled(100));
    assert!(desk.deliver(2, first, 1, None).is_ok());
    assert!(!desk.has_stalled(100), "it is with somebody");
    desk.grant(1, 10);
    desk.tell(TopicLetter::Redeliver {
        consumer_id: 2,
        positions: vec![first],
        epoch: None,
    });
    assert!(desk.has_stalled(100), "it was given back");
    desk.ack(1, first);
    assert!(!desk.has_stalled(100), "it is done");
    let second = desk.store(&message());
    desk.books.house_died();
    assert!(!desk.has_stalled(100), "nobody is here");
    desk.tell(TopicLetter::AddConsumer(Box::new(AddConsumer::plain(
        1,
        "s",
        SubscriptionType::Shared,
    ))));
    desk.hears(SessionLetter::Subscribed {
        request_id: 1,
        consumer_id: 1,
    });
    desk.grant(1, 10);
    assert!(desk.has_stalled(100), "{second} outlived the house");
}

#[test]
fn whoever_holds_many_messages_gets_no_more() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1]);
    desk.grant(1, 100);
    let held: Vec<Position> = (0..3).map(|_| desk.store(&message())).collect();
    for position in &held {
        assert!(desk.deliver(1, *position, 1, None).is_ok());
    }
    desk.store(&message());
    assert!(!desk.has_stalled(100), "more than half of the limit");
    desk.ack(1, held[0]);
    assert!(desk.has_stalled(100));
}

#[test]
fn a_delayed_message_waits_for_its_time() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1]);
    desk.grant(1, 100);
    desk.store(&MessageMetadata {
        deliver_at_time: Some(500),
        ..message()
    });
    assert!(!desk.has_stalled(500));
    assert!(desk.has_stalled(501));
}

#[test]
fn an_old_message_may_have_come_to_an_end() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1]);
    desk.grant(1, 100);
    desk.store(&message());
    let mut plan = plan();
    plan.message_ttl = std::time::Duration::from_millis(50);
    assert!(desk.has_stalled_by(&plan, 50));
    assert!(!desk.has_stalled_by(&plan, 51));
}

#[test]
fn a_rate_is_an_excuse_as_long_as_it_is_not_kept_to() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1]);
    desk.books = Books::new(hulse_events::Rate {
        messages: 10,
        bytes: 0,
        period: std::time::Duration::from_millis(100),
    });
    desk.come(SubscriptionType::Shared, &[1]);
    desk.grant(1, 100);
    let first = desk.store(&batch(2));
    assert!(desk.deliver(1, first, 2, None).is_ok());
    desk.store(&message());
    assert!(!desk.has_stalled(19), "two cost 20 ms");
    assert!(desk.has_stalled(20));
}

#[test]
fn a_refusal_overtakes_receipts() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1]);
    desk.grant(1, 10);
    desk.publish(1, &batch(3));
    desk.publish(2, &batch(2));
    desk.hears(SessionLetter::NotStored {
        producer_id: 9,
        sequence_id: 2,
        highest_sequence_id: None,
        refusal: hulse_events::Refusal {
            code: hulse_events::RefusalCode::ServiceNotReady,
            message: String::new(),
        },
    });
    let position = desk.receipt(1);
    assert!(desk.deliver(1, position, 3, None).is_ok());
}

#[test]
fn only_the_active_consumer_is_waited_for() {
    let mut desk = Desk::with_consumers(SubscriptionType::Failover, &[1, 2]);
    desk.grant(1, 100);
    desk.store(&message());
    assert!(!desk.has_stalled(100), "nobody is active");
    desk.hears(SessionLetter::ActiveConsumerChanged {
        consumer_id: 2,
        is_active: true,
    });
    assert!(!desk.has_stalled(100), "the active one has no permits");
    desk.grant(2, 1);
    assert!(
        !desk.has_stalled(20),
        "acks may still come from the one before"
    );
    assert!(desk.has_stalled(100));
}

#[test]
fn a_key_waits_for_whoever_has_it() {
    let mut desk = Desk::with_consumers(SubscriptionType::KeyShared, &[1, 2]);
    desk.grant(1, 1);
    desk.grant(2, 100);
    let first = desk.store(&with_key("k"));
    assert!(desk.deliver(1, first, 1, None).is_ok());
    desk.store(&with_key("k"));
    assert!(
        !desk.has_stalled(100),
        "it is the first consumer's, who has no permits"
    );
    let other = desk.store(&with_key("another"));
    assert!(!desk.has_stalled(100), "perhaps it is the first one's, too");
    assert!(desk.deliver(2, other, 1, None).is_ok());
    desk.store(&with_key("another"));
    assert!(desk.has_stalled(100));
    desk.tell(TopicLetter::AddConsumer(Box::new(AddConsumer::plain(
        3,
        "s",
        SubscriptionType::KeyShared,
    ))));
    desk.hears(SessionLetter::Subscribed {
        request_id: 3,
        consumer_id: 3,
    });
    assert!(!desk.has_stalled(100), "perhaps it goes to the newcomer");
}

#[test]
fn what_came_with_chunks_of_its_key_keeps_the_key() {
    let mut desk = Desk::with_consumers(SubscriptionType::KeyShared, &[1, 2]);
    desk.grant(1, 100);
    desk.grant(2, 100);
    let chunk = desk.store(&MessageMetadata {
        uuid: Some("half".to_owned()),
        ..with_key("k")
    });
    assert!(desk.deliver(1, chunk, 1, None).is_ok());
    desk.come(SubscriptionType::KeyShared, &[3]);
    desk.grant(3, 100);
    let [with_it, other] = ["k", "another"].map(|key| desk.store(&with_key(key)));
    assert!(desk.deliver(1, with_it, 1, None).is_ok());
    assert!(desk.deliver(1, other, 1, None).is_ok());
    desk.ack(1, chunk);
    desk.store(&with_key("k"));
    assert!(!desk.has_stalled(100), "perhaps it is the newcomer's");
    desk.ack(1, with_it);
    assert!(desk.has_stalled(100), "the other key was not kept");
}

#[test]
fn a_seek_leaves_nobody_to_blame() {
    let mut desk = Desk::with_consumers(SubscriptionType::Exclusive, &[1]);
    desk.grant(1, 100);
    desk.store(&message());
    assert!(desk.has_stalled(100));
    desk.tell(TopicLetter::Seek {
        request_id: 7,
        consumer_id: 1,
        target: hulse_events::SeekTarget::Id(Position::LATEST, None),
    });
    assert!(!desk.has_stalled(100));
    desk.hears(SessionLetter::SeekDone {
        request_id: 7,
        consumer_id: 1,
    });
    assert!(!desk.has_stalled(100));
    desk.store(&message());
    assert!(desk.has_stalled(100));
}

#[test]
fn lag_is_what_nobody_has_acknowledged() {
    let mut desk = Desk::with_consumers(SubscriptionType::Shared, &[1]);
    let (first, second) = (desk.store(&batch(3)), desk.store(&batch(2)));
    desk.grant(1, 100);
    assert!(desk.deliver(1, first, 3, None).is_ok());
    assert_eq!(desk.compares_lag(2, 3, 2), Some(true));
    assert_eq!(desk.compares_lag(2, 3, 1), None, "one is missing");
    assert_eq!(desk.compares_lag(2, 2, 3), None, "the consumer has three");
    assert_eq!(desk.compares_lag(1, 3, 2), None, "there are two entries");
    assert_eq!(
        desk.compares_lag(3, 3, 9),
        Some(false),
        "the books miss one"
    );
    let mut left = AckSet::full(3);
    left.clear(1);
    desk.ack_but(1, first, Some(left));
    assert_eq!(desk.compares_lag(2, 2, 2), Some(true));
    desk.ack(1, second);
    assert_eq!(desk.compares_lag(1, 2, 0), Some(true));
    // That one message was acknowledged may be lost.
    desk.books.house_died();
    assert_eq!(desk.compares_lag(1, 0, 2), Some(true));
    assert_eq!(desk.compares_lag(1, 0, 3), Some(true));
    assert_eq!(desk.compares_lag(1, 0, 1), None);
    assert_eq!(desk.compares_lag(1, 0, 4), None);
}

#[test]
fn after_a_crash_acks_are_in_doubt_only_until_the_lag_is_told() {
    let kind = SubscriptionType::KeyShared;
    let mut desk = Desk::with_consumers(kind, &[1]);
    let acked: Vec<Position> = (0..100).map(|_| desk.store(&message())).collect();
    desk.store(&message());
    acked.into_iter().for_each(|position| desk.ack(1, position));
    desk.books.house_died();
    desk.come(kind, &[1]);
    desk.grant(1, 10);
    assert!(
        !desk.has_stalled(100),
        "a hundred others may be there that wait for their keys"
    );
    assert_eq!(desk.compares_lag(1, 0, 1), Some(true));
    assert!(desk.has_stalled(100));
}
