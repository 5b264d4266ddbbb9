use super::normalize_field;
use hulse_model::NamespaceName;
use serde_json::{Value, json};

fn normalize_value(field: &str, value: Value) -> Option<Value> {
    let namespace = NamespaceName::parse("t/n").unwrap();
    normalize_field(&namespace, field, value, 5).ok()
}

#[test]
fn invalid_policies_are_rejected_at_creation() {
    for (field, value) in [
        (
            "retention_policies",
            json!({"retentionTimeInMinutes": 10, "retentionSizeInMB": 0}),
        ),
        ("message_ttl_in_seconds", json!(-1)),
        ("max_producers_per_topic", json!("many")),
        ("subscription_types_enabled", json!(["Broadcast"])),
        ("topicDispatchRate", json!({"standalone": 5})),
        (
            "backlog_quota_map",
            json!({"message_age": {"limitTime": 5}}),
        ),
        (
            "autoTopicCreationOverride",
            json!({"allowAutoTopicCreation": true, "topicType": "partitioned", "defaultNumPartitions": 6}),
        ),
        ("replication_clusters", json!("standalone")),
        ("auth_policies", json!({"namespace_auth": {"a": "produce"}})),
        ("subscription_auth_mode", json!("Suffix")),
    ] {
        assert_eq!(normalize_value(field, value), None, "{field}");
    }
}

#[test]
fn numeric_strings_are_parsed_and_defaults_filled_in() {
    let retention = json!({"retentionTimeInMinutes": "10", "retentionSizeInMB": "5"});
    let expected = json!({"retentionTimeInMinutes": 10, "retentionSizeInMB": 5});
    assert_eq!(
        normalize_value("retention_policies", retention),
        Some(expected)
    );
    assert_eq!(
        normalize_value("message_ttl_in_seconds", json!("60")),
        Some(json!(60))
    );
    let rate = json!({"standalone": {"publishThrottlingRateInMsg": "5"}});
    let expected =
        json!({"standalone": {"publishThrottlingRateInMsg": 5, "publishThrottlingRateInByte": -1}});
    assert_eq!(
        normalize_value("publishMaxMessageRate", rate),
        Some(expected)
    );
}

#[test]
fn unset_and_unknown_values_are_accepted() {
    for (field, value) in [
        ("replication_clusters", json!([])),
        ("max_producers_per_topic", json!(-1)),
        ("topicDispatchRate", json!({})),
        ("latency_stats_sample_rate", json!({})),
        ("something_newer", json!({"a": [1]})),
    ] {
        assert_eq!(
            normalize_value(field, value.clone()),
            Some(value),
            "{field}"
        );
    }
}
