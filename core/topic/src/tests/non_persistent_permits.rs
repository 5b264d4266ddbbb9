//! Permits on non-persistent topics, for every subscription type: a batch costs its message count,
//! computed once per entry (PIP-491).

use super::fixture::{Fixture, keyed_entry, subscribe};
use hulse_events::SubscriptionType::{self, Exclusive, Failover, KeyShared, Shared};
use hulse_events::{Publish, TopicCommand};

const BATCH_SIZE: u32 = 5;

const NO_DELIVERIES: [(u64, u32); 0] = [];

struct Scenario {
    fixture: Fixture,
    published: u64,
}

impl Scenario {
    /// Two consumers (one for Exclusive). The first has the higher priority.
    fn new(kind: SubscriptionType) -> Scenario {
        let mut fixture = Fixture::named("non-persistent://public/default/t", |_| {});
        fixture.producer(9, 1, None);
        for session in 1..=if kind == Exclusive { 1 } else { 2 } {
            let mut add = subscribe(1, kind);
            add.priority_level = session;
            add.name = format!("c{session}");
            fixture.subscribe(session as u64, add);
        }
        let published = 0;
        Scenario { fixture, published }
    }

    /// Publishes a keyed batch. Returns the session and permit cost of each delivery.
    fn publish(&mut self, key: &str) -> Vec<(u64, u32)> {
        let publish = Publish {
            is_chunk: false,
            producer_id: 1,
            sequence_id: self.published,
            highest_sequence_id: None,
            messages: BATCH_SIZE,
            entry: keyed_entry(self.published, BATCH_SIZE as i32, key),
            transaction: None,
            deliver_at_ms: None,
        };
        self.fixture.send(9, TopicCommand::Publish(publish));
        self.published += 1;
        let sessions = [1, 2].into_iter();
        let got = sessions.flat_map(|session| {
            let received = self.fixture.take_deliveries(session).into_iter();
            received.map(move |delivery| (session, delivery.permits))
        });
        got.collect()
    }

    fn permits(&self) -> Vec<i64> {
        let subscription = &self.fixture.topic.stats().subscriptions[0];
        let consumers = subscription.consumers.iter();
        consumers.map(|consumer| consumer.permits).collect()
    }

    fn dropped(&self) -> u64 {
        self.fixture.topic.stats().subscriptions[0].messages_dropped
    }
}

#[test]
fn a_batch_costs_its_messages_and_is_never_split() {
    for kind in [Exclusive, Failover, Shared, KeyShared] {
        let mut scenario = Scenario::new(kind);
        // For Key_Shared, find a key that the first consumer owns.
        scenario.fixture.flow(1, 1, 1);
        let mut keys = (0..100).map(|key| key.to_string());
        let key = keys.find(|key| !scenario.publish(key).is_empty());
        let key = key.expect("a key of the first consumer");
        assert_eq!(scenario.permits()[0], -4, "{kind:?}");
        let dropped = scenario.dropped();
        scenario.fixture.flow(1, 1, 4);
        assert_eq!(
            scenario.publish(&key),
            NO_DELIVERIES,
            "{kind:?}: permits are back at zero"
        );
        scenario.fixture.flow(1, 1, 7);
        assert_eq!(scenario.publish(&key), [(1, BATCH_SIZE)], "{kind:?}");
        assert_eq!(scenario.permits()[0], 2, "{kind:?}");
        assert_eq!(scenario.publish(&key), [(1, BATCH_SIZE)], "{kind:?}");
        assert_eq!(scenario.permits()[0], -3, "{kind:?}");
        assert_eq!(scenario.publish(&key), NO_DELIVERIES, "{kind:?}");
        assert_eq!(
            scenario.dropped() - dropped,
            2 * u64::from(BATCH_SIZE),
            "{kind:?}"
        );
    }
}

#[test]
fn only_receiving_consumer_spends_permits() {
    for kind in [Failover, KeyShared] {
        let mut scenario = Scenario::new(kind);
        scenario.fixture.flow(1, 1, 1000);
        scenario.fixture.flow(2, 1, 1000);
        let mut paid = [0, 0];
        for key in 0..20 {
            let got = scenario.publish(&key.to_string());
            let [(session, permits)] = got[..] else {
                panic!("{kind:?}: {got:?}");
            };
            paid[session as usize - 1] += i64::from(permits);
            let left = paid.map(|paid| 1000 - paid);
            assert_eq!(scenario.permits(), left, "{kind:?}");
        }
        assert_eq!(paid.iter().sum::<i64>(), 100, "{kind:?}");
        assert_eq!(paid[1] > 0, kind == KeyShared, "{kind:?}: {paid:?}");
    }
}
