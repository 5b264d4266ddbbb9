//! Acquiring and releasing bundles.

use super::*;
use crate::RELEASE_TIMEOUT;
use hulse_events::ErrorCode;
use hulse_model::Bundles;

fn find() -> TopicCommand {
    TopicCommand::FindTopic {
        request_id: 5,
        may_create: false,
    }
}

fn delete() -> TopicCommand {
    TopicCommand::DeleteTopic {
        request_id: 5,
        force: true,
    }
}

#[test]
fn a_broker_without_the_lease_only_answers_lookups() {
    for name in ["t", "non-persistent://public/default/t"] {
        let mut cluster = Cluster::new();
        cluster.topic = TopicName::parse(name).unwrap();
        cluster.producer(A);
        let before = cluster.metadata.clone();
        let consumer = AddConsumer::with_defaults(2, "sub", SubscriptionType::Shared);
        for command in [
            add_producer(),
            TopicCommand::AddConsumer(Box::new(consumer)),
            delete(),
        ] {
            let events = cluster.send(B, command);
            assert_eq!(rejection(&events).code, ErrorCode::ServiceNotReady);
        }
        assert_eq!(cluster.metadata, before);
    }
    let mut cluster = Cluster::new();
    assert_eq!(
        rejection(&cluster.send(B, find())).code,
        ErrorCode::TopicNotFound
    );
    cluster.producer(A);
    let events = cluster.send(B, find());
    assert!(matches!(
        events[..],
        [SessionEvent::TopicFound { partitions: 0, .. }]
    ));
    cluster.send(A, delete());
    cluster.write(
        "/admin/partitioned-topics/public/default/persistent/t",
        r#"{"partitions":3}"#,
    );
    let events = cluster.send(B, find());
    assert!(matches!(
        events[..],
        [SessionEvent::TopicFound { partitions: 3, .. }]
    ));
}

#[test]
fn pending_publishes_get_receipts_before_the_producer_is_closed() {
    let mut cluster = Cluster::new();
    cluster.producer(A);
    cluster.subscribe(A, SubscriptionType::Shared);
    cluster.is_partitioned[A] = true;
    cluster.send(A, message(0, |_| {}));
    assert_eq!(
        cluster.release(A, true),
        [SessionEvent::CloseConsumer { consumer_id: 2 }]
    );
    assert_eq!(
        cluster.send(A, message(1, |_| {})),
        [SessionEvent::Dropped { producer_id: 1 }]
    );
    assert_eq!(cluster.send(A, find()), []);
    assert!(!cluster.is_released(A));
    cluster.is_partitioned[A] = false;
    let events = cluster.run(A);
    assert!(
        matches!(
            events[..],
            [
                SessionEvent::Stored { sequence_id: 0, .. },
                SessionEvent::CloseProducer { .. },
                SessionEvent::TopicFound { .. },
            ]
        ),
        "{events:?}"
    );
    assert!(cluster.is_released(A) && cluster.brokers[A].is_idle());
    cluster.acquire(B);
    cluster.queue(B, add_producer());
    cluster.run_until(B, |call| {
        matches!(call, Call::Ledger(LedgerRequest::Recover { .. }))
    });
    assert!(
        cluster.brokers[B].calls.is_empty(),
        "the ledger was not sealed"
    );
}

#[test]
fn a_release_completes_without_storage() {
    for save in [false, true] {
        let mut cluster = Cluster::new();
        cluster.producer(A);
        let confirmed = cluster.publish(A, 0);
        cluster.is_partitioned[A] = true;
        cluster.send(A, message(1, |_| {}));
        cluster.send(A, find());
        cluster.topic = TopicName::parse("loading").unwrap();
        cluster.try_producer(A);
        cluster.topic = TopicName::parse("t").unwrap();
        let mut events = cluster.release(A, save);
        if save {
            assert!(!cluster.is_released(A));
            events.extend(cluster.advance(A, RELEASE_TIMEOUT.as_millis() as u64));
        }
        assert!(cluster.is_released(A) && cluster.brokers[A].is_idle());
        assert!(events.contains(&SessionEvent::CloseProducer { producer_id: 1 }));
        let failed_send = |event| matches!(event, &SessionEvent::NotStored { .. });
        assert!(!events.iter().any(failed_send), "{events:?}");
        cluster.expire(A);
        cluster.acquire(B);
        assert_eq!(cluster.consume(B), [confirmed]);
        cluster.is_partitioned[A] = false;
        assert_eq!(cluster.run(A), []);
        assert_eq!(cluster.brokers[A].shards[0].leftover_state(), None);
    }
}

#[test]
fn non_persistent_topics_are_released() {
    for save in [false, true] {
        let mut cluster = Cluster::new();
        cluster.topic = TopicName::parse("non-persistent://public/default/t").unwrap();
        cluster.producer(A);
        assert_eq!(
            cluster.release(A, save),
            [SessionEvent::CloseProducer { producer_id: 1 }]
        );
        assert!(cluster.is_released(A) && cluster.brokers[A].is_idle());
    }
}

#[test]
fn a_release_forgets_statistics_and_timers() {
    let mut cluster = Cluster::new();
    let retention =
        r#"{"retention_policies":{"retentionTimeInMinutes":600,"retentionSizeInMB":-1}}"#;
    cluster.write(NAMESPACE_NODE, retention);
    cluster.producer(A);
    cluster.publish(A, 0);
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.advance(A, 5 * 3_600_000);
    let shard = &cluster.brokers[A].shards[0];
    assert!(shard.is_idle() && shard.manager().next_deadline().is_some());
    assert_eq!(shard.manager().known_topics(None).count(), 1);
    cluster.release(A, true);
    let manager = cluster.brokers[A].shards[0].manager();
    assert_eq!(
        (manager.known_topics(None).count(), manager.next_deadline()),
        (0, None)
    );
}

#[test]
fn only_an_acquired_bundle_is_scanned() {
    let mut cluster = Cluster::new();
    cluster.producer(A);
    cluster.publish(A, 0);
    cluster.release(A, true);
    let own = Bundles::equal(2).bundle_of(&cluster.topic);
    let range = Bundles::equal(2)
        .ranges()
        .find(|range| *range != own.range)
        .unwrap();
    let before = cluster.metadata.get(LOG_NODE);
    cluster.acquire_bundle(B, Bundle { range, ..bundle() });
    cluster.advance(B, 5000);
    assert_eq!(cluster.metadata.get(LOG_NODE), before);
    cluster.acquire_bundle(B, own);
    cluster.advance(B, 5000);
    assert_ne!(cluster.metadata.get(LOG_NODE), before);
}

#[test]
fn a_split_keeps_topics_loaded() {
    let mut cluster = Cluster::new();
    cluster.producer(A);
    let parent_lease = cluster.leases[A].clone();
    for range in Bundles::equal(2).ranges() {
        cluster.acquire_bundle(A, Bundle { range, ..bundle() });
    }
    assert_eq!(cluster.release(A, true), []);
    assert!(cluster.is_released(A));
    cluster
        .metadata
        .delete(&parent_lease, Expect::Anything)
        .unwrap();
    assert_eq!(cluster.publish(A, 0).entry, 0);
}

#[test]
fn bundle_load_includes_unloaded_topics() {
    let mut cluster = Cluster::new();
    let load = |cluster: &mut Cluster| {
        let response = cluster.request(A, ShardRequest::BundleLoad { id: 3 });
        let ShardResponse::BundleLoad { bundles, .. } = response else {
            panic!("{response:?}")
        };
        let [load] = &bundles[..] else {
            panic!("{bundles:?}")
        };
        assert!(load.bytes_in > 0 && load.bytes_out > 0);
        let clients = (load.topics.len(), load.producers, load.consumers);
        (clients, load.messages_in, load.messages_out)
    };
    cluster.producer(A);
    cluster.publish_many(A, 3);
    cluster.consume(A);
    assert_eq!(load(&mut cluster), ((1, 1, 1), 3, 3));
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.advance(A, 5 * 3_600_000);
    assert_eq!(load(&mut cluster), ((0, 0, 0), 3, 3));
    cluster.producer(A);
    cluster.publish(A, 3);
    assert_eq!(load(&mut cluster), ((1, 1, 0), 4, 3));
}
