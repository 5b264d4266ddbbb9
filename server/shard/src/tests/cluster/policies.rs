//! A topic opens only with its current policies, whether or not a notification has arrived.

use super::*;
use hulse_events::{ErrorCode, Policies};

const KEEP_ALL: &str =
    r#""retention_policies":{"retentionTimeInMinutes":-1,"retentionSizeInMB":-1}"#;

fn topic_policies(fields: &str) -> String {
    format!(r#"{{"local":{{{fields}}}}}"#)
}

fn notify(cluster: &mut Cluster, broker: usize) {
    let input = ShardInput::PoliciesChanged {
        namespace: bundle().namespace,
        policies: Box::<Policies>::default(),
    };
    cluster.input(broker, input);
}

/// The messages that a new subscription finds.
fn retained(cluster: &mut Cluster, broker: usize) -> Vec<Position> {
    let add = AddConsumer::with_defaults(3, "late", SubscriptionType::Shared);
    cluster.send(broker, TopicCommand::AddConsumer(Box::new(add)));
    positions(&cluster.send(broker, flow(3)))
}

#[test]
fn retention_set_a_moment_ago_protects_acknowledged_messages() {
    let cases = [
        (NAMESPACE_NODE, "{}".to_owned(), false),
        (NAMESPACE_NODE, format!("{{{KEEP_ALL}}}"), true),
        (TOPIC_POLICIES_NODE, topic_policies(KEEP_ALL), true),
        (TOPIC_POLICIES_NODE, r#"{"held":true}"#.to_owned(), true),
    ];
    for (node, value, is_kept) in cases {
        let mut cluster = Cluster::new();
        cluster.producer(A);
        let stored = cluster.publish_many(A, 2);
        cluster.consume(A);
        cluster.send(A, ack(&stored, Some(9)));
        cluster.expire(A);
        cluster.write(node, &value);
        cluster.acquire(B);
        cluster.producer(B);
        // A notification with an older value arrives late.
        notify(&mut cluster, B);
        cluster.advance(B, 5000);
        assert_eq!(retained(&mut cluster, B) == stored, is_kept, "{node}");
    }
}

#[test]
fn a_topic_does_not_open_without_its_policies() {
    for node in [NAMESPACE_NODE, TOPIC_POLICIES_NODE] {
        let mut cluster = Cluster::new();
        cluster.write(node, "{ not JSON");
        let events = cluster.try_producer(A);
        assert!(rejection(&events).message.contains(node), "{events:?}");
        cluster.write(node, "{}");
        cluster.is_metadata_down = true;
        cluster.queue(A, add_producer());
        cluster.run_until(
            A,
            |call| matches!(call, Call::Metadata(read) if read.path() == NAMESPACE_NODE),
        );
        cluster.is_metadata_down = false;
        assert_eq!(rejection(&cluster.run(A)).code, ErrorCode::ServiceNotReady);
        assert!(!cluster.exists(LOG_NODE));
        cluster.producer(A);
    }
}

#[test]
fn no_topic_opens_during_a_hand_back() {
    let mut cluster = Cluster::new();
    cluster.write("/hulse/takeover", r#"{"phase":"handing-back"}"#);
    let events = cluster.try_producer(A);
    assert!(
        rejection(&events)
            .message
            .contains("a hand-back is unfinished"),
        "{events:?}"
    );
    assert!(!cluster.exists(LOG_NODE));
    cluster.write("/hulse/takeover", r#"{"phase":"finished"}"#);
    cluster.producer(A);
}

#[test]
fn a_held_topic_keeps_its_backlog_and_subscriptions() {
    let eviction = r#""backlog_quota_map":{"message_age":{"limitTime":1,"policy":"consumer_backlog_eviction"}}"#;
    for policy in [
        r#""message_ttl_in_seconds":1"#,
        r#""subscription_expiration_time_minutes":1"#,
        eviction,
    ] {
        for is_held in [false, true] {
            let mut cluster = Cluster::new();
            cluster.write(TOPIC_POLICIES_NODE, &format!(r#"{{"held":{is_held}}}"#));
            cluster.producer(A);
            cluster.consume(A);
            let stored = cluster.publish_many(A, 2);
            cluster.expire(A);
            cluster.write(NAMESPACE_NODE, &format!("{{{policy}}}"));
            cluster.acquire(B);
            cluster.producer(B);
            (0..30).for_each(|_| _ = cluster.advance(B, 60_000));
            let is_subscribed = cluster.exists(&format!("{LOG_NODE}/sub"));
            let is_kept = is_subscribed && retained(&mut cluster, B) == stored;
            assert_eq!(is_kept, is_held, "{policy}");
        }
    }
}

#[test]
fn auto_creation_follows_the_current_policy() {
    let mut cluster = Cluster::new();
    cluster.write(
        NAMESPACE_NODE,
        r#"{"autoTopicCreationOverride":{"allowAutoTopicCreation":false}}"#,
    );
    assert_eq!(
        rejection(&cluster.try_producer(A)).code,
        ErrorCode::TopicNotFound
    );
    let partitioned = r#"{"autoTopicCreationOverride":{"allowAutoTopicCreation":true,"topicType":"partitioned","defaultNumPartitions":4}}"#;
    cluster.write(NAMESPACE_NODE, partitioned);
    let events = cluster.send(
        B,
        TopicCommand::FindTopic {
            request_id: 5,
            may_create: true,
        },
    );
    assert!(matches!(
        events[..],
        [SessionEvent::TopicNeedsCreation { partitions: 4, .. }]
    ));
}

#[test]
fn a_change_reaches_a_loaded_topic_after_an_outage() {
    let mut cluster = Cluster::new();
    cluster.producer(A);
    cluster.write(NAMESPACE_NODE, r#"{"max_producers_per_topic":1}"#);
    cluster.is_metadata_down = true;
    notify(&mut cluster, A);
    cluster.advance(A, 2000);
    cluster.is_metadata_down = false;
    cluster.advance(A, 2000);
    let second = Box::new(AddProducer::with_defaults(7));
    let events = cluster.send(A, TopicCommand::AddProducer(second));
    assert_eq!(rejection(&events).code, ErrorCode::ProducerBusy);
}

#[test]
fn persistence_policies_set_the_quorum_of_all_ledgers() {
    let persistence = |ensemble: u32| {
        format!(
            r#""persistence":{{"bookkeeperEnsemble":{ensemble},"bookkeeperWriteQuorum":3,"bookkeeperAckQuorum":2}}"#
        )
    };
    for ensemble in [4, 5] {
        let mut cluster = Cluster::with(|topic, _| topic.delayed_bucket_entries = 1);
        cluster.write(NAMESPACE_NODE, &format!("{{{}}}", persistence(4)));
        let own = if ensemble == 5 {
            persistence(5)
        } else {
            KEEP_ALL.to_owned()
        };
        cluster.write(TOPIC_POLICIES_NODE, &topic_policies(&own));
        cluster.producer(A);
        cluster.consume(A);
        let first = cluster.publish(A, 0);
        cluster.send(A, ack(&[first], Some(9)));
        cluster.send(
            A,
            message(1, |metadata| metadata.deliver_at_time = Some(9_000_000)),
        );
        cluster.advance(A, 1000);
        let quorum = Some(Quorum {
            ensemble,
            write: 3,
            ack: 2,
        });
        let expected = ["managed-ledger", "sub", "delayed-index-bucket"];
        assert_eq!(
            cluster.created,
            expected.map(|name| (quorum, name.to_owned()))
        );
    }
}

#[test]
fn a_held_topics_quota_blocks_producers_unless_the_hold_keeps_its_backlog_from_expiring() {
    let quota = r#""backlog_quota_map":{"destination_storage":{"limitSize":1,"policy":"producer_exception"}}"#;
    for ttl in [0, 5] {
        let mut cluster = Cluster::new();
        cluster.write(TOPIC_POLICIES_NODE, r#"{"held":true}"#);
        let policies = format!(r#"{{{quota},"message_ttl_in_seconds":{ttl}}}"#);
        cluster.write(NAMESPACE_NODE, &policies);
        cluster.expire(A);
        cluster.acquire(B);
        cluster.producer(B);
        cluster.consume(B);
        cluster.publish(B, 0);
        cluster.advance(B, 120_000);
        let events = cluster.send(B, message(1, |_| {}));
        assert_eq!(receipts(&events).is_empty(), ttl == 0, "{events:?}");
    }
}
