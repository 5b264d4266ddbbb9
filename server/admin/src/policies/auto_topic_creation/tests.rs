use super::normalize;
use serde_json::json;

#[test]
fn partition_limit_applies_to_auto_creation() {
    let wanted = |number: u32| json!({"topicType": "partitioned", "defaultNumPartitions": number});
    assert!(normalize(wanted(5), 5).is_ok());
    assert!(normalize(wanted(6), 0).is_ok());
    assert!(normalize(wanted(6), 5).is_err());
    assert!(normalize(wanted(200_000), 0).is_err());
}

#[test]
fn malformed_policy_is_rejected_and_missing_flag_is_false() {
    let allowed = |text: &str| {
        let normalized = normalize(json!({ "allowAutoTopicCreation": text }), 0);
        normalized
            .map(|value| value["allowAutoTopicCreation"].clone())
            .ok()
    };
    assert_eq!(allowed("false"), Some(json!(false)));
    assert_eq!(allowed("no"), None);
    for unset in [json!({}), json!({"allowAutoTopicCreation": null})] {
        let normalized = normalize(unset, 0).ok();
        assert_eq!(normalized, Some(json!({"allowAutoTopicCreation": false})));
    }
    for body in [json!("x"), json!(0), json!([]), json!({"topicType": 5})] {
        assert!(normalize(body.clone(), 0).is_err(), "{body}");
    }
}
