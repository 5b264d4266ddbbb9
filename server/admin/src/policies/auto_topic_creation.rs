//! Validation of the `autoTopicCreation` namespace policy.

use super::table::coerce;
use crate::http::error::{ApiError, ApiResult};
use hulse_resources::policy_table::Shape;
use serde_json::{Value, json};

/// Validates and normalizes the policy using Pulsar's rules and error messages. `max` is the
/// configured partition limit, or 0 for none.
pub fn normalize(mut value: Value, max: u32) -> ApiResult<Value> {
    let bad_request = |reason: String| ApiError::new(400, reason);
    if !value.is_object() && !value.is_null() {
        return Err(bad_request(format!(
            "invalid autoTopicCreation policy: {value}"
        )));
    }
    for (field, shape) in [
        ("allowAutoTopicCreation", Shape::Switch),
        ("topicType", Shape::Text),
        ("defaultNumPartitions", Shape::Long(0)),
    ] {
        if let Some(given) = value.get_mut(field).filter(|given| !given.is_null()) {
            *given = coerce(field, shape, given.take()).map_err(bad_request)?;
        }
    }
    if let Some(fields) = value.as_object_mut() {
        // A missing flag is false, as in Java.
        let allows = fields
            .entry("allowAutoTopicCreation")
            .or_insert(json!(false));
        if allows.is_null() {
            *allows = json!(false);
        }
    }
    let reject = |reason: &str| {
        let text =
            format!("Invalid configuration for autoTopicCreationOverride. the detail is {reason}");
        Err(ApiError::new(412, text))
    };
    let kind = value.get("topicType").and_then(Value::as_str);
    let partitions = value.get("defaultNumPartitions").and_then(Value::as_i64);
    if value.get("allowAutoTopicCreation") == Some(&Value::Bool(true)) {
        match (kind, partitions) {
            (Some("partitioned"), None) => {
                return reject(
                    "[defaultNumPartitions] cannot be null when the type is partitioned.",
                );
            }
            (Some("partitioned"), Some(..=0)) => {
                return reject("[defaultNumPartitions] cannot be less than 1 for partition type.");
            }
            (Some("non-partitioned"), Some(_)) => {
                let reason = "[defaultNumPartitions] is not allowed to be set when the type is non-partition.";
                return reject(reason);
            }
            (Some("partitioned" | "non-partitioned"), _) => {}
            (other, _) => {
                let reason = format!("Unknown topic type [{}]", other.unwrap_or("null"));
                return reject(&reason);
            }
        }
    }
    let max = hulse_resources::partitions_max(max);
    if kind == Some("partitioned") && partitions > Some(i64::from(max)) {
        let text = format!("Number of partitions should be less than or equal to {max}");
        return Err(ApiError::new(406, text));
    }
    Ok(value)
}

#[cfg(test)]
mod tests;
