//! What a topic keeps when its bundle moves, by a handover or after its owner has died.

use super::*;
use hulse_events::{AccessMode, ErrorCode};

impl Cluster {
    fn move_to_b(&mut self, is_orderly: bool) {
        if is_orderly {
            return self.hand_over(A, B);
        }
        self.expire(A);
        self.acquire(B);
    }
}

#[test]
fn ack_holes_survive() {
    for is_orderly in [true, false] {
        let mut cluster = Cluster::new();
        cluster.producer(A);
        let stored = cluster.publish_many(A, 5);
        cluster.consume(A);
        // A handover also saves acks that asked for no receipt.
        let request_id = (!is_orderly).then_some(9);
        cluster.send(A, ack(&[stored[1], stored[3]], request_id));
        cluster.move_to_b(is_orderly);
        assert_eq!(cluster.consume(B), [stored[0], stored[2], stored[4]]);
    }
}

#[test]
fn deduplication_survives() {
    for is_orderly in [true, false] {
        let mut cluster = Cluster::new();
        cluster.write(NAMESPACE_NODE, r#"{"deduplicationEnabled":true}"#);
        cluster.producer(A);
        cluster.subscribe(A, SubscriptionType::Shared);
        let mut stored = cluster.publish_many(A, 3);
        cluster.move_to_b(is_orderly);
        let events = cluster.try_producer(B);
        let knows_last = matches!(
            events[..],
            [SessionEvent::ProducerReady {
                last_sequence_id: 2,
                ..
            }]
        );
        assert!(knows_last, "{events:?}");
        assert_eq!(cluster.publish(B, 2), Position::EARLIEST);
        stored.push(cluster.publish(B, 3));
        assert_eq!(cluster.consume(B), stored);
    }
}

#[test]
fn delays_survive() {
    for (is_orderly, is_indexed) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut cluster = Cluster::with(|topic, _| {
            if is_indexed {
                topic.delayed_bucket_entries = 1;
            }
        });
        cluster.producer(A);
        cluster.consume(A);
        let due = Some(cluster.millis as i64 + 60_000);
        let delayed =
            receipts(&cluster.send(A, message(0, |metadata| metadata.deliver_at_time = due)));
        let immediate = cluster.publish(A, 1);
        cluster.advance(A, 1000);
        cluster.move_to_b(is_orderly);
        assert_eq!(cluster.consume(B), [immediate]);
        assert_eq!(positions(&cluster.advance(B, 55_000)), []);
        assert_eq!(positions(&cluster.advance(B, 6000)), delayed);
    }
}

#[test]
fn key_shared_order_survives() {
    for is_orderly in [true, false] {
        let mut cluster = Cluster::new();
        cluster.producer(A);
        cluster.subscribe(A, SubscriptionType::KeyShared);
        cluster.send(A, flow(2));
        let publish = |cluster: &mut Cluster, broker, id: u64| {
            let key = Some(format!("key-{}", id % 8));
            receipts(&cluster.send(broker, message(id, |metadata| metadata.partition_key = key)))[0]
        };
        let mut stored: Vec<Position> = (0..24).map(|id| publish(&mut cluster, A, id)).collect();
        cluster.send(A, ack(&stored[4..8], Some(9)));
        cluster.move_to_b(is_orderly);
        cluster.producer(B);
        stored.extend((24..32).map(|id| publish(&mut cluster, B, id)));
        for consumer_id in [2, 3] {
            let add = AddConsumer {
                name: format!("consumer-{consumer_id}"),
                ..AddConsumer::with_defaults(consumer_id, "sub", SubscriptionType::KeyShared)
            };
            cluster.send(B, TopicCommand::AddConsumer(Box::new(add)));
        }
        let received = [2, 3].map(|consumer_id| positions(&cluster.send(B, flow(consumer_id))));
        assert!(received.iter().all(|positions| !positions.is_empty()));
        for key in 0..8 {
            let of_key = stored.iter().copied().skip(key).step_by(8);
            let unacked: Vec<Position> = of_key.skip(usize::from(key >= 4)).collect();
            let has_all_in_order = |positions: &Vec<Position>| {
                positions
                    .iter()
                    .filter(|position| unacked.contains(position))
                    .eq(&unacked)
            };
            assert!(received.iter().any(has_all_in_order), "key {key}");
        }
        assert_eq!(received.concat().len(), 28);
    }
}

#[test]
fn a_fenced_exclusive_producer_stays_fenced() {
    for is_orderly in [true, false] {
        let mut cluster = Cluster::new();
        let add = |producer_id, access_mode, topic_epoch| {
            let defaults = AddProducer::with_defaults(producer_id);
            TopicCommand::AddProducer(Box::new(AddProducer {
                access_mode,
                topic_epoch,
                ..defaults
            }))
        };
        let epoch = |events: Vec<SessionEvent>| match events.last() {
            Some(SessionEvent::ProducerReady { topic_epoch, .. }) => *topic_epoch,
            _ => panic!("{events:?}"),
        };
        let first = epoch(cluster.send(A, add(1, AccessMode::Exclusive, None)));
        let second = epoch(cluster.send(A, add(2, AccessMode::ExclusiveWithFencing, None)));
        assert!(second > first);
        cluster.move_to_b(is_orderly);
        let events = cluster.send(B, add(1, AccessMode::Exclusive, first));
        assert_eq!(rejection(&events).code, ErrorCode::ProducerFenced);
        assert_eq!(
            epoch(cluster.send(B, add(2, AccessMode::Exclusive, second))),
            second
        );
    }
}
