use crate::checks::lag::ReportedLag;
use crate::checks::model::ReferenceModel;
use crate::checks::permits::{self, ReportedPermits};
use crate::checks::stalls::CheckContext;
use crate::plan::Plan;
use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Delivery, Publish, SessionEvent, SubscriptionType,
    ToSession, ToTopic, TopicCommand,
};
use hulse_model::{AckSet, Now, Position, SessionId, TopicName};
use hulse_pulsar_wire::proto::MessageMetadata;

const SESSION: SessionId = SessionId(1);

/// The model of one topic with one producer.
struct Fixture {
    model: ReferenceModel,
    topic: TopicName,
    stored: i64,
}

impl Fixture {
    fn with_consumers(kind: SubscriptionType, ids: &[u64]) -> Fixture {
        let mut fixture = Fixture {
            model: ReferenceModel::default(),
            topic: TopicName::parse("persistent://public/default/t").expect("a name"),
            stored: 0,
        };
        fixture.connect(kind, ids);
        fixture
    }

    /// Adds the producer and these consumers.
    fn connect(&mut self, kind: SubscriptionType, ids: &[u64]) {
        self.send_command(TopicCommand::AddProducer(Box::new(
            AddProducer::with_defaults(9),
        )));
        for id in ids {
            self.send_command(TopicCommand::AddConsumer(Box::new(
                AddConsumer::with_defaults(*id, "s", kind),
            )));
            let (request_id, consumer_id) = (*id, *id);
            self.send_valid_event(SessionEvent::Subscribed {
                request_id,
                consumer_id,
            });
        }
    }

    fn send_command(&mut self, command: TopicCommand) {
        let topic = self.topic.clone();
        let session = SESSION;
        let command = ToTopic {
            topic,
            session,
            command,
        };
        self.model.on_command(0, &command);
    }

    fn send_event(&mut self, event: SessionEvent) -> Result<(), crate::Violation> {
        let session = SESSION;
        self.model.on_event(&ToSession { session, event })
    }

    fn send_valid_event(&mut self, event: SessionEvent) {
        self.send_event(event).expect("no violation");
    }

    fn grant(&mut self, consumer_id: u64, permits: u32) {
        self.send_command(TopicCommand::Flow {
            consumer_id,
            permits,
        });
    }

    /// Stores an entry and returns its position.
    fn store(&mut self, metadata: &MessageMetadata) -> Position {
        self.publish(0, metadata);
        self.receipt(0)
    }

    fn publish(&mut self, sequence_id: u64, metadata: &MessageMetadata) {
        self.send_command(TopicCommand::Publish(Publish {
            producer_id: 9,
            sequence_id,
            highest_sequence_id: None,
            messages: 1,
            deliver_at_ms: None,
            transaction: None,
            entry: hulse_pulsar_wire::entry::encode_entry(metadata, b"x"),
        }));
    }

    fn receipt(&mut self, sequence_id: u64) -> Position {
        self.stored += 1;
        let position = Position::new(1, self.stored);
        self.send_valid_event(SessionEvent::Stored {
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
        self.send_event(SessionEvent::Deliver {
            consumer_id,
            deliveries: vec![delivery],
        })
    }

    fn ack(&mut self, consumer_id: u64, position: Position) {
        self.ack_except(consumer_id, position, None);
    }

    fn ack_except(&mut self, consumer_id: u64, position: Position, remaining: Option<AckSet>) {
        self.send_command(TopicCommand::Ack {
            consumer_id,
            request_id: None,
            kind: AckKind::Individual,
            ids: vec![AckId {
                position,
                remaining,
            }],
        });
    }

    fn permits_match(&self, available: i64, parked: u64, is_blocked: bool) -> bool {
        let reported = ReportedPermits {
            available,
            parked,
            is_blocked,
        };
        self.model.compare_permits((SESSION, 1), reported).is_ok()
    }

    /// Returns whether the comparison was exact, or `None` if the lag is wrong.
    fn compare_lag(&mut self, entries: u64, in_flight: u64, deliverable: u64) -> Option<bool> {
        let lag = hulse_topic::Lag {
            in_flight,
            deliverable,
            ..Default::default()
        };
        let check_ctx = CheckContext {
            now: Now::at_millis(100),
            clock_was_set: false,
            plan: &plan(),
        };
        let reported = ReportedLag { lag, entries };
        let compared = self.model.compare_lag((0, "s"), reported, &check_ctx);
        compared.ok().map(|compared| compared.is_exact)
    }

    /// Whether a stall is detected at the given time.
    fn has_stalled(&self, millis: u64) -> bool {
        self.has_stalled_with(&plan(), millis)
    }

    fn has_stalled_with(&self, plan: &Plan, millis: u64) -> bool {
        let check_ctx = CheckContext {
            now: Now::at_millis(millis),
            clock_was_set: false,
            plan,
        };
        self.model.find_stalled(0, &check_ctx).is_some()
    }
}

fn plan() -> Plan {
    let mut plan = Plan::from_seed(1, None);
    plan.unacked_per_consumer_max = 4;
    plan.unacked_per_subscription_max = 100;
    plan.limits.dispatch_rate = hulse_events::Rate::UNLIMITED;
    plan.limits.delayed_max = 100;
    plan.limits.backoff_entries_max = 100;
    plan.limits.look_ahead_per_consumer_max = 100;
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
fn entry_costs_one_permit_per_unacked_message() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    fixture.grant(1, 10);
    let first = fixture.store(&batch(3));
    assert!(fixture.deliver(1, first, 3, None).is_ok());
    assert!(fixture.permits_match(7, 0, false));
    let second = fixture.store(&batch(3));
    let mut left = AckSet::full(3);
    left.clear(1);
    assert!(fixture.deliver(1, second, 2, Some(left.clone())).is_ok());
    assert!(fixture.permits_match(5, 0, false));
    let third = fixture.store(&batch(3));
    let wrong = fixture.deliver(1, third, 3, Some(left));
    assert_eq!(wrong.expect_err("it costs 2").check, permits::CHECK);
}

#[test]
fn permits_are_conserved() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    fixture.grant(1, 10);
    assert!(fixture.permits_match(10, 0, false));
    assert!(!fixture.permits_match(9, 0, false), "one permit too few");
    assert!(!fixture.permits_match(11, 0, false), "one permit too many");
    fixture.grant(1, 5);
    assert!(
        fixture.permits_match(10, 5, true),
        "granted while it was blocked"
    );
    assert!(
        !fixture.permits_match(10, 5, false),
        "still parked after unblocking"
    );
    assert!(!fixture.permits_match(10, 0, true));
    // A resubscribed consumer starts with a new balance.
    fixture.send_command(TopicCommand::SessionClosed);
    fixture.send_command(TopicCommand::AddConsumer(Box::new(
        AddConsumer::with_defaults(1, "s", SubscriptionType::Shared),
    )));
    fixture.send_valid_event(SessionEvent::Subscribed {
        request_id: 1,
        consumer_id: 1,
    });
    assert!(fixture.permits_match(0, 0, false));
}

#[test]
fn deliverable_entry_is_a_stall() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1, 2]);
    let first = fixture.store(&message());
    assert!(!fixture.has_stalled(100), "no consumer has permits");
    fixture.grant(2, 1);
    assert!(fixture.has_stalled(100));
    assert!(fixture.deliver(2, first, 1, None).is_ok());
    assert!(!fixture.has_stalled(100), "already delivered");
    fixture.grant(1, 10);
    fixture.send_command(TopicCommand::Redeliver {
        consumer_id: 2,
        positions: vec![first],
        epoch: None,
    });
    assert!(fixture.has_stalled(100), "redelivery was requested");
    fixture.ack(1, first);
    assert!(!fixture.has_stalled(100), "already acked");
    let second = fixture.store(&message());
    fixture.model.on_broker_exit();
    assert!(!fixture.has_stalled(100), "no consumer is connected");
    fixture.send_command(TopicCommand::AddConsumer(Box::new(
        AddConsumer::with_defaults(1, "s", SubscriptionType::Shared),
    )));
    fixture.send_valid_event(SessionEvent::Subscribed {
        request_id: 1,
        consumer_id: 1,
    });
    fixture.grant(1, 10);
    assert!(fixture.has_stalled(100), "{second} survives the restart");
}

#[test]
fn unacked_limit_is_not_a_stall() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    fixture.grant(1, 100);
    let held: Vec<Position> = (0..3).map(|_| fixture.store(&message())).collect();
    for position in &held {
        assert!(fixture.deliver(1, *position, 1, None).is_ok());
    }
    fixture.store(&message());
    assert!(!fixture.has_stalled(100), "more than half of the limit");
    fixture.ack(1, held[0]);
    assert!(fixture.has_stalled(100));
}

#[test]
fn delayed_message_stalls_only_when_due() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    fixture.grant(1, 100);
    fixture.store(&MessageMetadata {
        deliver_at_time: Some(500),
        ..message()
    });
    assert!(!fixture.has_stalled(500));
    assert!(fixture.has_stalled(501));
}

#[test]
fn expired_message_is_not_a_stall() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    fixture.grant(1, 100);
    fixture.store(&message());
    let mut plan = plan();
    plan.message_ttl = std::time::Duration::from_millis(50);
    assert!(fixture.has_stalled_with(&plan, 50));
    assert!(!fixture.has_stalled_with(&plan, 51));
}

#[test]
fn rate_limiting_is_not_a_stall() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    fixture.model = ReferenceModel::new(hulse_events::Rate {
        messages: 10,
        bytes: 0,
        period: std::time::Duration::from_millis(100),
    });
    fixture.connect(SubscriptionType::Shared, &[1]);
    fixture.grant(1, 100);
    let first = fixture.store(&batch(2));
    assert!(fixture.deliver(1, first, 2, None).is_ok());
    fixture.store(&message());
    assert!(!fixture.has_stalled(19), "two cost 20 ms");
    assert!(fixture.has_stalled(20));
}

#[test]
fn send_error_may_overtake_receipts() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    fixture.grant(1, 10);
    fixture.publish(1, &batch(3));
    fixture.publish(2, &batch(2));
    fixture.send_valid_event(SessionEvent::NotStored {
        producer_id: 9,
        sequence_id: 2,
        highest_sequence_id: None,
        error: hulse_events::BrokerError {
            code: hulse_events::ErrorCode::ServiceNotReady,
            message: String::new(),
        },
    });
    let position = fixture.receipt(1);
    assert!(fixture.deliver(1, position, 3, None).is_ok());
}

#[test]
fn only_the_active_consumer_can_stall() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Failover, &[1, 2]);
    fixture.grant(1, 100);
    fixture.store(&message());
    assert!(!fixture.has_stalled(100), "no active consumer");
    fixture.send_valid_event(SessionEvent::ActiveConsumerChanged {
        consumer_id: 2,
        is_active: true,
    });
    assert!(!fixture.has_stalled(100), "the active one has no permits");
    fixture.grant(2, 1);
    assert!(!fixture.has_stalled(20), "within the failover delay");
    assert!(fixture.has_stalled(100));
}

#[test]
fn keyed_entry_may_wait_for_its_owner() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::KeyShared, &[1, 2]);
    fixture.grant(1, 1);
    fixture.grant(2, 100);
    let first = fixture.store(&with_key("k"));
    assert!(fixture.deliver(1, first, 1, None).is_ok());
    fixture.store(&with_key("k"));
    assert!(!fixture.has_stalled(100), "the key's owner has no permits");
    let other = fixture.store(&with_key("another"));
    assert!(!fixture.has_stalled(100), "consumer 1 may own this key too");
    assert!(fixture.deliver(2, other, 1, None).is_ok());
    fixture.store(&with_key("another"));
    assert!(fixture.has_stalled(100));
    fixture.send_command(TopicCommand::AddConsumer(Box::new(
        AddConsumer::with_defaults(3, "s", SubscriptionType::KeyShared),
    )));
    fixture.send_valid_event(SessionEvent::Subscribed {
        request_id: 3,
        consumer_id: 3,
    });
    assert!(
        !fixture.has_stalled(100),
        "the new consumer may own the key"
    );
}

#[test]
fn entry_delivered_between_chunks_pins_its_key() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::KeyShared, &[1, 2]);
    fixture.grant(1, 100);
    fixture.grant(2, 100);
    let chunk = fixture.store(&MessageMetadata {
        uuid: Some("half".to_owned()),
        ..with_key("k")
    });
    assert!(fixture.deliver(1, chunk, 1, None).is_ok());
    fixture.connect(SubscriptionType::KeyShared, &[3]);
    fixture.grant(3, 100);
    let [with_it, other] = ["k", "another"].map(|key| fixture.store(&with_key(key)));
    assert!(fixture.deliver(1, with_it, 1, None).is_ok());
    assert!(fixture.deliver(1, other, 1, None).is_ok());
    fixture.ack(1, chunk);
    fixture.store(&with_key("k"));
    assert!(
        !fixture.has_stalled(100),
        "the new consumer may own the key"
    );
    fixture.ack(1, with_it);
    assert!(fixture.has_stalled(100), "the other key was not pinned");
}

#[test]
fn seek_clears_the_known_backlog() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Exclusive, &[1]);
    fixture.grant(1, 100);
    fixture.store(&message());
    assert!(fixture.has_stalled(100));
    fixture.send_command(TopicCommand::Seek {
        request_id: 7,
        consumer_id: 1,
        target: hulse_events::SeekTarget::Id(Position::LATEST, None),
    });
    assert!(!fixture.has_stalled(100));
    fixture.send_valid_event(SessionEvent::SeekDone {
        request_id: 7,
        consumer_id: 1,
    });
    assert!(!fixture.has_stalled(100));
    fixture.store(&message());
    assert!(fixture.has_stalled(100));
}

#[test]
fn lag_equals_unacked_messages() {
    let mut fixture = Fixture::with_consumers(SubscriptionType::Shared, &[1]);
    let (first, second) = (fixture.store(&batch(3)), fixture.store(&batch(2)));
    fixture.grant(1, 100);
    assert!(fixture.deliver(1, first, 3, None).is_ok());
    assert_eq!(fixture.compare_lag(2, 3, 2), Some(true));
    assert_eq!(fixture.compare_lag(2, 3, 1), None, "one is missing");
    assert_eq!(fixture.compare_lag(2, 2, 3), None, "the consumer has three");
    assert_eq!(fixture.compare_lag(1, 3, 2), None, "there are two entries");
    assert_eq!(
        fixture.compare_lag(3, 3, 9),
        Some(false),
        "one entry is unknown to the model"
    );
    let mut left = AckSet::full(3);
    left.clear(1);
    fixture.ack_except(1, first, Some(left));
    assert_eq!(fixture.compare_lag(2, 2, 2), Some(true));
    fixture.ack(1, second);
    assert_eq!(fixture.compare_lag(1, 2, 0), Some(true));
    // The batch index ack may be lost in the crash.
    fixture.model.on_broker_exit();
    assert_eq!(fixture.compare_lag(1, 0, 2), Some(true));
    assert_eq!(fixture.compare_lag(1, 0, 3), Some(true));
    assert_eq!(fixture.compare_lag(1, 0, 1), None);
    assert_eq!(fixture.compare_lag(1, 0, 4), None);
}

#[test]
fn reported_lag_resolves_unknown_acks_after_a_crash() {
    let kind = SubscriptionType::KeyShared;
    let mut fixture = Fixture::with_consumers(kind, &[1]);
    let acked: Vec<Position> = (0..100).map(|_| fixture.store(&message())).collect();
    fixture.store(&message());
    acked
        .into_iter()
        .for_each(|position| fixture.ack(1, position));
    fixture.model.on_broker_exit();
    fixture.connect(kind, &[1]);
    fixture.grant(1, 10);
    assert!(
        !fixture.has_stalled(100),
        "100 unknown entries may fill the look-ahead limit"
    );
    assert_eq!(fixture.compare_lag(1, 0, 1), Some(true));
    assert!(fixture.has_stalled(100));
}
