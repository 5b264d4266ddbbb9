//! Validates the policies supplied when a namespace is created, with the same rules as their
//! individual endpoints.

use super::LEGACY_ALIAS;
use super::Policy;
use super::auto_topic_creation;
use super::backlog_quota::normalize_quota;
use super::table::coerce_policy;
use super::validation::check;
use crate::http::error::{ApiError, ApiResult};
use crate::http::json;
use hulse_model::NamespaceName;
use hulse_resources::grants::NamespaceGrants;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Returned with the policies but never stored.
const COMPUTED_FIELD: &str = "clusterThatCanDeleteNamespace";

/// Converts all policies to the stored format, or returns the first error. The policies
/// returned for one namespace are valid input for another. `max` is the partition limit.
pub fn normalize_initial_policies(
    namespace: &NamespaceName,
    given: Value,
    max: u32,
) -> ApiResult<Value> {
    let Value::Object(fields) = given else {
        return Ok(given);
    };
    // Expectation: the Go client sends "" for unset values.
    let is_set = |value: &Value| !value.is_null() && value != "";
    let fields = fields
        .into_iter()
        .filter(|(field, value)| field != COMPUTED_FIELD && is_set(value));
    try_map_fields(fields, |field, value| {
        normalize_field(namespace, field, value, max)
    })
}

fn normalize_field(
    namespace: &NamespaceName,
    field: &str,
    value: Value,
    max: u32,
) -> ApiResult<Value> {
    let known = if field == LEGACY_ALIAS.1 {
        LEGACY_ALIAS.0
    } else {
        field
    };
    let policy = Policy::by_field(known);
    match (field, policy, value) {
        ("autoTopicCreationOverride", _, value) => auto_topic_creation::normalize(value, max),
        ("backlog_quota_map", _, Value::Object(quotas)) => try_map_fields(quotas, |kind, value| {
            normalize_quota(namespace, kind, value)
        }),
        ("auth_policies", _, value) => {
            let grants =
                serde_json::from_value::<NamespaceGrants>(serde_json::json!({field: value}));
            grants.map_err(|error| ApiError::new(400, format!("invalid {field}: {error}")))?;
            Ok(value)
        }
        ("bundles", _, mut bundles) => {
            if let Some(count) = bundles.get_mut("numBundles") {
                *count = json::coerce_integer(count.take());
            }
            Ok(bundles)
        }
        ("properties", _, value) => {
            let properties: BTreeMap<String, Option<String>> = json::convert(value, field)?;
            Ok(properties.into_iter().collect())
        }
        // An empty list means the local cluster.
        ("replication_clusters", _, Value::Array(names)) if names.is_empty() => {
            Ok(Value::Array(names))
        }
        (_, Some(policy), Value::Object(clusters)) if policy.is_by_cluster => {
            try_map_fields(clusters, |_, value| normalize_value(policy, value))
        }
        (_, Some(policy), value) => normalize_value(policy, value),
        (_, None, value) => Ok(value),
    }
}

fn normalize_value(policy: &Policy, value: Value) -> ApiResult<Value> {
    let value = coerce_policy(policy, value).map_err(|reason| ApiError::new(400, reason))?;
    // Other negative values mean unset, which is how older brokers report them.
    if policy.field == "message_ttl_in_seconds"
        && let Some(text) = super::table::negative_error(policy, &value, true)
    {
        return Err(ApiError::new(412, text));
    }
    check(policy.field, &value).map(|()| value)
}

fn try_map_fields(
    fields: impl IntoIterator<Item = (String, Value)>,
    normalize: impl Fn(&str, Value) -> ApiResult<Value>,
) -> ApiResult<Value> {
    let fields = fields
        .into_iter()
        .map(|(field, value)| Ok((field.clone(), normalize(&field, value)?)));
    fields
        .collect::<ApiResult<Map<String, Value>>>()
        .map(Value::Object)
}

#[cfg(test)]
mod tests;
