//! Namespace policies: stored as given, and returned with Pulsar's defaults for unset fields.

use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject};
use crate::{bundles, offload_policy, paths};
use bytes::Bytes;
use hulse_model::NamespaceName;
use serde_json::{Map, Value, json};

/// Maximum size of a namespace's stored policies.
const POLICIES_BYTES_MAX: usize = 512 * 1024;

const MIB: i64 = 1024 * 1024;

const RETENTION: &str = "retention_policies";

const QUOTAS: &str = "backlog_quota_map";

/// Present once `is_allow_auto_update_schema` has been set. Namespaces are created with that policy
/// true, which must not override the broker's setting.
pub const AUTO_UPDATE_IS_SET: &str = "hulse.is_allow_auto_update_schema.is_set";

/// The kind of quota that limits bytes.
const SIZE_QUOTA: &str = "destination_storage";

/// The values that Pulsar returns for unset policies.
fn defaults() -> Value {
    json!({
        "auth_policies": {"namespace_auth": {}, "destination_auth": {}, "subscription_auth_roles": {}},
        "replication_clusters": [],
        "allowed_clusters": [],
        "backlog_quota_map": {},
        "clusterDispatchRate": {},
        "topicDispatchRate": {},
        "subscriptionDispatchRate": {},
        "replicatorDispatchRate": {},
        "clusterSubscribeRate": {},
        "publishMaxMessageRate": {},
        "latency_stats_sample_rate": {},
        "deleted": false,
        "encryption_required": false,
        "subscription_auth_mode": "None",
        "offload_threshold": -1,
        "offload_threshold_in_seconds": -1,
        "schema_compatibility_strategy": "UNDEFINED",
        "is_allow_auto_update_schema": true,
        "schema_validation_enforced": false,
        "subscription_types_enabled": [],
        "properties": {},
        "migrated": false,
    })
}

/// Whether `value` is the field's default.
#[must_use]
pub fn is_default(field: &str, value: &Value) -> bool {
    // Admin clients since Pulsar 5 send it.
    field == "is_allow_auto_update_schema_with_replicator" && value == true
        || defaults().get(field) == Some(value)
}

/// All policies of a namespace.
pub fn get_all(view: &mut View, namespace: &NamespaceName) -> Result<Value, Halt> {
    let (stored, _) = stored(view, namespace)?;
    let mut policies = with_defaults(stored);
    put_field(&mut policies, AUTO_UPDATE_IS_SET, Value::Null);
    bundles::apply_local(view, namespace, &mut policies)?;
    // Pulsar returns this field if the namespace is in a single cluster. It is never stored.
    let clusters = policies.get("replication_clusters");
    let clusters = clusters.and_then(Value::as_array);
    if let Some([only]) = clusters.map(Vec::as_slice) {
        let only = only.clone();
        put_field(&mut policies, "clusterThatCanDeleteNamespace", only);
    }
    Ok(policies)
}

fn with_defaults(stored: Value) -> Value {
    let mut policies = defaults();
    if let (Value::Object(policies), Value::Object(stored)) = (&mut policies, stored) {
        policies.extend(stored.into_iter().filter(|(_, value)| !value.is_null()));
    }
    policies
}

/// One field of a namespace's policies.
pub fn get(view: &mut View, namespace: &NamespaceName, field: &str) -> Result<Value, Halt> {
    let (mut stored, _) = stored(view, namespace)?;
    if field == bundles::FIELD {
        bundles::apply_local(view, namespace, &mut stored)?;
    }
    if offload_policy::has_field(field) {
        stored = json!({field: offload_policy::get(&stored, field)});
    }
    Ok(with_defaults(stored)
        .get(field)
        .cloned()
        .unwrap_or_default())
}

/// Sets one field of a namespace's policies; null removes it.
pub fn set(
    view: &mut View,
    namespace: &NamespaceName,
    field: &str,
    value: &Value,
) -> Result<Outcome, Halt> {
    let (mut policies, version) = stored(view, namespace)?;
    let quota = policies.get(QUOTAS).and_then(|all| all.get(SIZE_QUOTA));
    if field == RETENTION && quota.is_some_and(|quota| exceeds_retention(quota, value)) {
        let text = "Retention Quota must exceed configured backlog quota for namespace.";
        return reject(ResourceErrorKind::Precondition, text);
    }
    if field == "is_allow_auto_update_schema" {
        put_field(&mut policies, AUTO_UPDATE_IS_SET, json!(true));
    }
    match offload_policy::has_field(field) {
        true => offload_policy::set(&mut policies, field, value.clone()),
        false => put_field(&mut policies, field, value.clone()),
    }
    write(namespace, &policies, version)
}

/// Sets entries of map-valued policies; null removes an entry. Other entries are unchanged.
pub fn set_entries(
    view: &mut View,
    namespace: &NamespaceName,
    fields: &[&'static str],
    entries: &Map<String, Value>,
) -> Result<Outcome, Halt> {
    let (mut policies, version) = stored(view, namespace)?;
    // Pulsar checks only this quota type.
    let quota = entries.get(SIZE_QUOTA).filter(|_| fields.contains(&QUOTAS));
    if let (Some(quota), Some(retention)) = (quota, policies.get(RETENTION))
        && exceeds_retention(quota, retention)
    {
        let text = "Backlog Quota exceeds configured retention quota for namespace. Please increase retention quota and retry";
        return reject(ResourceErrorKind::Precondition, text);
    }
    for field in fields {
        let mut map = match policies.get(field) {
            Some(Value::Object(map)) => Value::Object(map.clone()),
            _ => json!({}),
        };
        for (key, value) in entries {
            put_field(&mut map, key, value.clone());
        }
        put_field(&mut policies, field, map);
    }
    write(namespace, &policies, version)
}

/// Whether a backlog quota reaches the retention size or time.
#[must_use]
pub fn exceeds_retention(quota: &Value, retention: &Value) -> bool {
    let number = |of: &Value, name: &str| of.get(name).and_then(Value::as_i64).unwrap_or(0);
    let megabytes = number(retention, "retentionSizeInMB");
    let minutes = number(retention, "retentionTimeInMinutes");
    let is_too_large = megabytes > 0 && number(quota, "limitSize") >= megabytes.saturating_mul(MIB);
    let is_too_old = minutes > 0 && number(quota, "limitTime") >= minutes.saturating_mul(60);
    is_too_large || is_too_old
}

/// Stores changed policies by compare-and-set.
pub(crate) fn write(
    namespace: &NamespaceName,
    policies: &Value,
    version: i64,
) -> Result<Outcome, Halt> {
    let value = encode(namespace, policies)?;
    change(vec![Write::update(
        paths::policies(namespace),
        version,
        value,
    )])
}

/// Serializes policies. The size limit also applies on creation, since larger policies could never
/// be updated.
pub(crate) fn encode(namespace: &NamespaceName, policies: &Value) -> Result<Bytes, Halt> {
    let value = policies.to_string();
    if value.len() > POLICIES_BYTES_MAX {
        let text = format!(
            "The policies of namespace {namespace} would have {} bytes; the limit is {POLICIES_BYTES_MAX}",
            value.len()
        );
        return reject(ResourceErrorKind::Precondition, text);
    }
    Ok(Bytes::from(value))
}

/// Sets a field of an object; null removes it.
pub(crate) fn put_field(object: &mut Value, field: &str, value: Value) {
    if let Value::Object(fields) = object {
        match value {
            Value::Null => drop(fields.remove(field)),
            value => drop(fields.insert(field.to_owned(), value)),
        }
    }
}

pub(crate) fn stored(view: &mut View, namespace: &NamespaceName) -> Result<(Value, i64), Halt> {
    match view.json(&paths::policies(namespace))? {
        Some((Value::Object(policies), version)) => Ok((Value::Object(policies), version)),
        Some(_) => {
            let path = paths::policies(namespace);
            reject(
                ResourceErrorKind::Storage,
                format!("{path} is not a JSON object"),
            )
        }
        None => reject(ResourceErrorKind::NotFound, "Namespace does not exist"),
    }
}
