//! Parses policies as Pulsar 4.0.8 stores them.

use crate::enforced::{is_enforced, policies};
use hulse_entry_filter::Filter;
use hulse_events::replication::Remotes;
use hulse_events::{
    AutoTopics, BacklogQuota, BacklogQuotaPolicy, ClusterUrl, DelayedDelivery, InactiveTopicMode,
    InactiveTopicPolicy, Policies, Rate, Retention, SubscriptionType,
};
use hulse_model::paths::namespace_of_policies;
use std::time::Duration;

fn parsed(stored: &str) -> Policies {
    policies(stored.as_bytes(), "here", b"").unwrap()
}

#[test]
fn a_new_namespace_has_no_policies_set() {
    let fresh = r#"{"auth_policies":{"namespace_auth":{},"destination_auth":{},"subscription_auth_roles":{}},
        "replication_clusters":["here"],"bundles":{"boundaries":["0x00000000","0xffffffff"],"numBundles":1},
        "backlog_quota_map":{},"topicDispatchRate":{},"publishMaxMessageRate":{},"subscription_types_enabled":[],
        "encryption_required":false,"is_allow_auto_update_schema":true,"schema_validation_enforced":false}"#;
    let expected = Policies {
        replication: Some(Remotes::Known(Vec::new())),
        ..Policies::default()
    };
    assert_eq!(parsed(fresh), expected);
    assert_eq!(parsed(""), Policies::default());
}

/// Unset policies would inherit the broker's, which may delete topics.
#[test]
fn malformed_or_unreadable_policies_delete_nothing_for_inactivity() {
    let malformed = parsed(
        r#"{"inactive_topic_policies":{"deleteWhileInactive":true,"maxInactiveDurationSeconds":-1,
        "inactiveTopicDeleteMode":"delete_when_no_subscriptions"},"subscription_expiration_time_minutes":"x"}"#,
    );
    for policies in [malformed, crate::enforced::keep_all_data()] {
        assert_eq!(
            policies.inactive_topics.map(|policy| policy.is_enabled),
            Some(false)
        );
        assert_eq!(policies.subscription_expiry, Some(Duration::ZERO));
    }
}

#[test]
fn all_enforced_policies_are_parsed() {
    let stored = r#"{
        "autoTopicCreationOverride":{"allowAutoTopicCreation":true,"topicType":"partitioned","defaultNumPartitions":3},
        "autoSubscriptionCreationOverride":{"allowAutoSubscriptionCreation":false},
        "max_producers_per_topic":1,"max_consumers_per_topic":2,"max_consumers_per_subscription":3,
        "max_topics_per_namespace":9,"max_subscriptions_per_topic":4,"max_unacked_messages_per_consumer":5,
        "max_unacked_messages_per_subscription":0,
        "subscription_types_enabled":["Key_Shared","Shared","New"],
        "publishMaxMessageRate":{"here":{"publishThrottlingRateInMsg":10,"publishThrottlingRateInByte":-1}},
        "topicDispatchRate":{"here":{"dispatchThrottlingRateInMsg":-1,"dispatchThrottlingRateInByte":20,
            "relativeToPublishRate":false,"ratePeriodInSecond":2}},
        "subscriptionDispatchRate":{"there":{"dispatchThrottlingRateInMsg":9,"ratePeriodInSecond":1}},
        "clusterSubscribeRate":{"here":{"subscribeThrottlingRatePerConsumer":7,"ratePeriodInSecond":30}},
        "compaction_threshold":4096,
        "entryFilters":{"entryFilterNames":"hulse:key == 'a, b'"},
        "inactive_topic_policies":{"inactiveTopicDeleteMode":"delete_when_subscriptions_caught_up",
            "maxInactiveDurationSeconds":90,"deleteWhileInactive":true},
        "subscription_expiration_time_minutes":2,"max_message_size":1000,"encryption_required":true,
        "schema_validation_enforced":true,"is_allow_auto_update_schema":false,
        "schema_compatibility_strategy":"UNDEFINED","schema_auto_update_compatibility_strategy":"Backward",
        "message_ttl_in_seconds":60,"deduplicationEnabled":true,"deduplicationSnapshotIntervalSeconds":7,
        "delayed_delivery_policies":{"tickTime":500,"active":true,"maxDeliveryDelayInMillis":9000},
        "backlog_quota_map":{
            "destination_storage":{"limit":1,"limitSize":1000,"limitTime":0,"policy":"consumer_backlog_eviction"},
            "message_age":{"limitSize":0,"limitTime":60,"policy":"producer_exception"}},
        "retention_policies":{"retentionTimeInMinutes":-1,"retentionSizeInMB":5}}"#;
    let rate = |messages, bytes, seconds| Rate {
        messages,
        bytes,
        period: Duration::from_secs(seconds),
    };
    let quota = |limit, policy| BacklogQuota {
        limit: Some(limit),
        policy,
    };
    let expected = Policies {
        is_held: false,
        is_restored: false,
        auto_topics: Some(AutoTopics {
            allowed: true,
            partitions: 3,
        }),
        auto_subscriptions: Some(false),
        topics_per_namespace_max: Some(9),
        producers_max: Some(1),
        consumers_max: Some(2),
        consumers_per_subscription_max: Some(3),
        subscriptions_max: Some(4),
        unacked_per_consumer_max: Some(5),
        unacked_per_subscription_max: Some(0),
        subscription_types: Some(vec![SubscriptionType::KeyShared, SubscriptionType::Shared]),
        publish_rate: Some(rate(10, 0, 1)),
        dispatch_rate: Some(rate(0, 20, 2)),
        subscription_dispatch_rate: None,
        subscription_rate_overrides: vec![],
        entry_filter: Filter::parse("key == 'a, b'").ok(),
        subscribe_rate: Some(rate(7, 0, 30)),
        inactive_topics: Some(InactiveTopicPolicy {
            is_enabled: true,
            mode: InactiveTopicMode::SubscriptionsCaughtUp,
            duration_max: Duration::from_secs(90),
        }),
        subscription_expiry: Some(Duration::from_secs(120)),
        message_size_max: Some(1000),
        encryption_required: Some(true),
        schema_validation_enforced: Some(true),
        schema_updates_allowed: Some(false),
        schema_strategy: Some(hulse_events::CompatibilityStrategy::Backward),
        delayed_delivery: Some(DelayedDelivery {
            is_active: true,
            tick: Duration::from_millis(500),
            delay_max: Duration::from_secs(9),
        }),
        message_ttl: Some(Duration::from_secs(60)),
        deduplication: Some(true),
        deduplication_snapshot_interval: Some(Duration::from_secs(7)),
        compaction_threshold: Some(4096),
        backlog_bytes: Some(quota(1000, BacklogQuotaPolicy::ConsumerBacklogEviction)),
        backlog_age: Some(quota(60, BacklogQuotaPolicy::ProducerException)),
        retention: Some(Retention {
            age: None,
            bytes: Some(5 * 1024 * 1024),
        }),
        persistence: None,
        offload: None,
        replication: None,
        replicator_rate: None,
        silenced_warnings: None,
        migrated_to: None,
    };
    assert_eq!(parsed(stored), expected);
}

#[test]
fn a_relative_dispatch_rate_is_ignored() {
    let rate = r#"{"topicDispatchRate":{"here":{"dispatchThrottlingRateInMsg":10,"relativeToPublishRate":true}}}"#;
    assert_eq!(parsed(rate), Policies::default());
}

#[test]
fn unlimited_differs_from_unset() {
    let stored = r#"{"max_producers_per_topic":0,"max_consumers_per_topic":-1,
        "autoTopicCreationOverride":{"allowAutoTopicCreation":true,"topicType":"non-partitioned","defaultNumPartitions":3},
        "backlog_quota_map":{"destination_storage":{"limitSize":-1,"policy":"producer_request_hold"}}}"#;
    let parsed = parsed(stored);
    assert_eq!(
        (parsed.producers_max, parsed.consumers_max),
        (Some(0), None)
    );
    assert_eq!(parsed.auto_topics.unwrap().partitions, 0);
    assert_eq!(parsed.backlog_bytes, Some(BacklogQuota::UNLIMITED));
}

#[test]
fn only_namespaces_have_policies() {
    let namespace = |path| namespace_of_policies(path).map(|name| name.to_string());
    assert_eq!(namespace("/admin/policies/a/b").as_deref(), Some("a/b"));
    assert_eq!(namespace("/admin/policies/a"), None);
    assert_eq!(namespace("/admin/local-policies/a/b"), None);
    assert!(is_enforced("retention_policies") && !is_enforced("resource_group_name"));
}

#[test]
fn a_namespace_has_migrated_when_it_or_its_cluster_has() {
    let parsed = |namespace: bool, cluster: bool, url: &str| {
        let stored = format!(r#"{{"migrated":{namespace}}}"#);
        let whole = format!(r#"{{"migrated":{cluster},"migratedClusterUrl":{{{url}}}}}"#);
        policies(stored.as_bytes(), "here", whole.as_bytes())
            .unwrap()
            .migrated_to
    };
    let url = r#""serviceUrl":"http://there:8080","brokerServiceUrl":"pulsar://there:6650""#;
    let there = Some(ClusterUrl {
        broker: Some("pulsar://there:6650".to_owned()),
        broker_tls: None,
    });
    assert_eq!(parsed(false, false, url), None);
    assert_eq!(parsed(true, false, url), there);
    assert_eq!(parsed(false, true, url), there);
    assert_eq!(
        parsed(false, true, r#""serviceUrl":"http://there:8080""#),
        None
    );
}

#[test]
fn malformed_policies_never_mean_the_default_retention() {
    for stored in ["{\"retention_pol", "[]", "null", "7"] {
        assert!(
            policies(stored.as_bytes(), "here", b"").is_err(),
            "{stored}"
        );
    }
    let forever = Retention {
        age: None,
        bytes: None,
    };
    let partial = parsed(r#"{"retention_policies":{"retentionTimeInMinutes":"a day"}}"#);
    assert_eq!(partial.retention, Some(forever));
    assert_eq!(parsed(r#"{"retention_policies":null}"#).retention, None);
}

#[test]
fn only_a_list_with_this_cluster_decides_the_replicators() {
    let remotes = |list| parsed(&format!(r#"{{"replication_clusters":{list}}}"#)).replication;
    let known = Remotes::Known(vec!["a".to_owned(), "b".to_owned()]);
    assert_eq!(remotes(r#"["b","here","a","b","@edge"]"#), Some(known));
    assert_eq!(remotes("[]"), None);
    for list in [r#"["a"]"#, r#"["here",1]"#, r#""here""#] {
        assert_eq!(remotes(list), Some(Remotes::Unknown), "{list}");
    }
    let unreadable = crate::enforced::keep_all_data();
    assert_eq!(unreadable.replication, Some(Remotes::Unknown));
}
