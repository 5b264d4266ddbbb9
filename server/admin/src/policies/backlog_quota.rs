//! Backlog quotas: their types and their stored format.

use crate::http::error::{ApiError, ApiResult};
use crate::http::json::coerce_integer;
use hulse_model::NamespaceName;
use serde_json::{Value, json};

/// The field that holds backlog quotas by type.
pub const QUOTAS: &str = "backlog_quota_map";

/// A quota limits either the backlog's size or the age of its messages.
pub const QUOTA_TYPES: [&str; 2] = ["destination_storage", "message_age"];

/// The `backlogQuotaType` query parameter, or its default.
pub fn quota_type(parameter: &Option<String>) -> &str {
    parameter.as_deref().unwrap_or(QUOTA_TYPES[0])
}

pub fn check_quota_type(kind: &str) -> ApiResult<&str> {
    if !QUOTA_TYPES.contains(&kind) {
        let text =
            format!("invalid backlogQuotaType {kind}: expected destination_storage or message_age");
        return Err(ApiError::new(412, text));
    }
    Ok(kind)
}

/// The possible actions when a backlog quota is exceeded.
const QUOTA_POLICIES: [&str; 3] = [
    "producer_request_hold",
    "producer_exception",
    "consumer_backlog_eviction",
];

/// Validates a backlog quota and sets both `limitSize` and the legacy `limit`, as Pulsar does.
pub fn normalize_quota(namespace: &NamespaceName, kind: &str, value: Value) -> ApiResult<Value> {
    let Value::Object(mut fields) = value else {
        return Err(ApiError::new(400, "a backlog quota must be a JSON object"));
    };
    let policy = fields.get("policy").and_then(Value::as_str);
    if !policy.is_some_and(|policy| QUOTA_POLICIES.contains(&policy)) {
        let text = format!(
            "Set namespace[{namespace}] backlog quota failed because the data validation failed. the attribute policy \
             cannot be null"
        );
        return Err(ApiError::new(400, text));
    }
    let given = |name: &str| fields.get(name).filter(|value| !value.is_null());
    let size = given("limitSize").or_else(|| given("limit"));
    if size.is_none() && kind == QUOTA_TYPES[0] && policy == Some("consumer_backlog_eviction") {
        let text = "limitSize is required: without it, a quota of type destination_storage would \
                    evict the whole backlog. To limit the age, use ?backlogQuotaType=message_age";
        return Err(ApiError::new(400, text));
    }
    let size = limit(size, "bytes")?;
    let time = limit(fields.get("limitTime"), "seconds")?;
    fields.insert("limit".to_owned(), json!(size));
    fields.insert("limitSize".to_owned(), json!(size));
    fields.insert("limitTime".to_owned(), json!(time));
    Ok(Value::Object(fields))
}

/// Parses a quota limit, which defaults to 0.
fn limit(value: Option<&Value>, unit: &str) -> ApiResult<i64> {
    match value {
        None | Some(Value::Null) => Ok(0),
        Some(limit) => coerce_integer(limit.clone()).as_i64().ok_or_else(|| {
            let text = format!("a backlog quota limit must be a number of {unit}, found {limit}");
            ApiError::new(400, text)
        }),
    }
}

/// A backlog quota in Pulsar's format. A negative limit means unlimited.
pub fn quota_json(bytes: i64, seconds: i64, policy: &str) -> Value {
    json!({"limit": bytes, "limitSize": bytes, "limitTime": seconds, "policy": policy})
}
