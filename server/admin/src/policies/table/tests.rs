use super::{Policy, TABLE, coerce};
use serde_json::{Value, json};

#[test]
fn numbers_out_of_java_range_are_rejected() {
    let template = json!({"retentionTimeInMinutes": 0, "retentionSizeInMB": 0});
    let coerced = |minutes: i64, megabytes: i64| {
        coerce(
            &template,
            json!({"retentionTimeInMinutes": minutes, "retentionSizeInMB": megabytes}),
        )
    };
    assert!(coerced(2_147_483_647, 9_999_999_999).is_ok());
    assert!(coerced(2_147_483_648, 1).is_err());
    assert!(coerced(-1, -1).is_ok());
}

#[test]
fn every_line_can_be_read() {
    for line in include_str!("../policies.tsv").lines().skip(1) {
        let cells: Vec<&str> = line.split('\t').collect();
        let [
            field,
            namespace,
            topic,
            _permission,
            _namespace_writes,
            _topic_writes,
            template,
            empty,
            unset,
            below,
            broker,
        ] = cells[..]
        else {
            panic!("{line}");
        };
        assert!(!field.is_empty(), "{line}");
        assert!([namespace, topic] != ["", ""], "{line}");
        for json in [template, broker] {
            assert!(json.is_empty() || serde_json::from_str::<Value>(json).is_ok());
        }
        assert!(
            ["", "removes", "keeps", "refused"].contains(&empty),
            "{line}"
        );
        assert!(
            ["", "204", "204 []", "{}", "false"].contains(&unset),
            "{line}"
        );
        assert!(below.is_empty() || template == "0", "{line}");
    }
    assert_eq!(TABLE.len(), 43);
}

#[test]
fn values_are_coerced_to_the_stored_format() {
    let rate = Policy::by_field("publishMaxMessageRate").unwrap();
    let half = json!({"publishThrottlingRateInMsg": "5", "unknown": 1});
    let whole = json!({"publishThrottlingRateInMsg": 5, "publishThrottlingRateInByte": -1});
    assert_eq!(rate.coerce(half), Ok(whole));
    assert!(rate.coerce(json!(5)).is_err());
    assert_eq!(coerce(&json!(0), json!(2.5)), Ok(json!(2)));
    assert_eq!(coerce(&json!(0.0), json!(2)), Ok(json!(2.0)));
    assert_eq!(coerce(&json!("a|b"), json!("b")), Ok(json!("b")));
    assert!(coerce(&json!(["a|b"]), json!(["a", "c"])).is_err());
    assert_eq!(coerce(&json!({"x": "a|b"}), json!({})), Ok(json!({})));
}

#[test]
fn negative_values_get_the_endpoint_specific_error() {
    let consumers = Policy::by_field("max_consumers_per_topic").unwrap();
    let text = consumers.negative_error(&json!(-1), true);
    assert_eq!(text.as_deref(), Some("maxConsumers must be 0 or more"));
    let text = consumers.negative_error(&json!(-1), false);
    assert_eq!(
        text.as_deref(),
        Some("maxConsumersPerTopic must be 0 or more")
    );
    assert_eq!(consumers.negative_error(&json!(0), true), None);
    let offload = Policy::by_field("offload_threshold").unwrap();
    assert_eq!(offload.negative_error(&json!(-1), false), None);
}
