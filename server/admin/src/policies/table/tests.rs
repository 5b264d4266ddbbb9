use super::*;
use serde_json::json;

fn row(field: &str) -> &'static Policy {
    Policy::by_field(field).unwrap()
}

#[test]
fn numbers_out_of_java_range_are_rejected() {
    let coerced = |minutes: i64, megabytes: i64| {
        let value = json!({"retentionTimeInMinutes": minutes, "retentionSizeInMB": megabytes});
        coerce_policy(row("retention_policies"), value)
    };
    assert!(coerced(2_147_483_647, 9_999_999_999).is_ok());
    assert!(coerced(2_147_483_648, 1).is_err());
    assert!(coerced(-1, -1).is_ok());
}

#[test]
fn values_are_coerced_to_the_stored_format() {
    let rate = row("publishMaxMessageRate");
    let half = json!({"publishThrottlingRateInMsg": "5", "unknown": 1});
    let whole = json!({"publishThrottlingRateInMsg": 5, "publishThrottlingRateInByte": -1});
    assert_eq!(coerce_policy(rate, half), Ok(whole));
    assert!(coerce_policy(rate, json!(5)).is_err());
    assert_eq!(coerce("", Shape::Int(0), json!(2.5)), Ok(json!(2)));
    assert_eq!(coerce("", Shape::Fraction, json!(2)), Ok(json!(2.0)));
    assert_eq!(coerce("", Shape::Choice("a|b"), json!("b")), Ok(json!("b")));
    assert!(coerce("", Shape::List(&Shape::Choice("a|b")), json!(["a", "c"])).is_err());
    assert_eq!(coerce_policy(row("entryFilters"), json!({})), Ok(json!({})));
}

#[test]
fn negative_values_get_the_endpoint_specific_error() {
    let error = |value: i64, on_topic| {
        negative_error(row("max_consumers_per_topic"), &json!(value), on_topic)
    };
    assert_eq!(error(-1, true).unwrap(), "maxConsumers must be 0 or more");
    assert_eq!(
        error(-1, false).unwrap(),
        "maxConsumersPerTopic must be 0 or more"
    );
    assert_eq!(error(0, true), None);
    assert_eq!(
        negative_error(row("offload_threshold"), &json!(-1), false),
        None
    );
}
