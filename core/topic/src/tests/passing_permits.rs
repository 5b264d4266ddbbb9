//! What a batch costs on a topic that keeps nothing: its messages, settled once for the entry (PIP-491), with every way of sharing
//! a subscription.

use super::world::{World, keyed_entry, subscribe};
use hulse_events::SubscriptionType::{self, Exclusive, Failover, KeyShared, Shared};
use hulse_events::{Publish, TopicLetter};

/// Messages of a batch.
const BATCH: u32 = 5;

const NOBODY: [(u64, u32); 0] = [];

struct Life {
    world: World,
    published: u64,
}

impl Life {
    /// Two consumers where there may be two, the first of which gets everything if one does.
    fn new(kind: SubscriptionType) -> Life {
        let mut world = World::named("non-persistent://public/default/t", |_| {});
        world.producer(9, 1, None);
        for session in 1..=if kind == Exclusive { 1 } else { 2 } {
            let mut add = subscribe(1, kind);
            add.priority_level = session;
            add.name = format!("c{session}");
            world.subscribe(session as u64, add);
        }
        let published = 0;
        Life { world, published }
    }

    /// Publishes a batch of a key; answers who got it, and the permits that it says it costs.
    fn publish(&mut self, key: &str) -> Vec<(u64, u32)> {
        let publish = Publish {
            producer_id: 1,
            sequence_id: self.published,
            highest_sequence_id: None,
            messages: BATCH,
            entry: keyed_entry(self.published, BATCH as i32, key),
            deliver_at_ms: None,
        };
        self.world.tell(9, TopicLetter::Publish(publish));
        self.published += 1;
        let sessions = [1, 2].into_iter();
        let got = sessions.flat_map(|session| {
            let came = self.world.got(session).into_iter();
            came.map(move |delivery| (session, delivery.permits))
        });
        got.collect()
    }

    fn permits(&self) -> Vec<i64> {
        let subscription = &self.world.topic.stats().subscriptions[0];
        let consumers = subscription.consumers.iter();
        consumers.map(|consumer| consumer.permits).collect()
    }

    fn dropped(&self) -> u64 {
        self.world.topic.stats().subscriptions[0].messages_dropped
    }
}

#[test]
fn a_batch_costs_its_messages_and_is_never_split() {
    for kind in [Exclusive, Failover, Shared, KeyShared] {
        let mut life = Life::new(kind);
        // Whose key it is, where that matters.
        life.world.flow(1, 1, 1);
        let mut keys = (0..100).map(|key| key.to_string());
        let key = keys.find(|key| !life.publish(key).is_empty());
        let key = key.expect("a key of the first consumer");
        assert_eq!(life.permits()[0], -4, "{kind:?}");
        let dropped = life.dropped();
        life.world.flow(1, 1, 4);
        assert_eq!(life.publish(&key), NOBODY, "{kind:?}: the debt is paid");
        life.world.flow(1, 1, 7);
        assert_eq!(life.publish(&key), [(1, BATCH)], "{kind:?}");
        assert_eq!(life.permits()[0], 2, "{kind:?}");
        assert_eq!(life.publish(&key), [(1, BATCH)], "{kind:?}");
        assert_eq!(life.permits()[0], -3, "{kind:?}");
        assert_eq!(life.publish(&key), NOBODY, "{kind:?}");
        assert_eq!(life.dropped() - dropped, 2 * u64::from(BATCH), "{kind:?}");
    }
}

#[test]
fn only_who_gets_a_batch_pays_for_it() {
    for kind in [Failover, KeyShared] {
        let mut life = Life::new(kind);
        life.world.flow(1, 1, 1000);
        life.world.flow(2, 1, 1000);
        let mut paid = [0, 0];
        for key in 0..20 {
            let got = life.publish(&key.to_string());
            let [(session, permits)] = got[..] else {
                panic!("{kind:?}: {got:?}");
            };
            paid[session as usize - 1] += i64::from(permits);
            let left = paid.map(|paid| 1000 - paid);
            assert_eq!(life.permits(), left, "{kind:?}");
        }
        assert_eq!(paid.iter().sum::<i64>(), 100, "{kind:?}");
        assert_eq!(paid[1] > 0, kind == KeyShared, "{kind:?}: {paid:?}");
    }
}
