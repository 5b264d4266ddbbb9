//! The policy table, loaded from `policies.tsv`. One row per policy drives routing, validation and
//! storage for both namespaces and topics.
//!
//! | column | meaning |
//! | --- | --- |
//! | `field` | field in the stored policies; a `.*` suffix means keyed by cluster |
//! | `namespace`, `topic` | last path segment at that level; empty if there is no endpoint |
//! | `permission` | Pulsar's `PolicyName`; empty if only tenant admins have access |
//! | `namespace writes`, `topic writes` | the methods that set or remove the policy at that level |
//! | `template` | JSON of the expected shape, with defaults; a string lists allowed values |
//! | `empty` | an empty POST to a topic `removes` the policy, `keeps` it, or is `refused` |
//! | `unset` | response for a topic without the policy: a body, `204`, or empty |
//! | `below 0` | Pulsar's specific error for a negative topic-level value, if any |
//! | `broker` | default, as JSON of configuration keys; if empty, `?applied=true` is ignored |

use crate::authorization::Permission;
use crate::http::json::{coerce_bool, coerce_integer};
use axum::http::Method;
use serde_json::{Map, Number, Value};
use std::sync::LazyLock;

static TABLE: LazyLock<Vec<Policy>> = LazyLock::new(|| {
    let lines = include_str!("policies.tsv").lines().skip(1);
    lines.map(Policy::from_line).collect()
});

/// One row of the policy table.
#[derive(Debug)]
pub struct Policy {
    /// The field in the stored policies.
    pub field: &'static str,
    pub(crate) is_by_cluster: bool,
    /// The last segment of a namespace's route, or empty.
    pub namespace_path: &'static str,
    /// The same for a topic.
    pub topic_path: &'static str,
    template: Value,
    pub(crate) empty: &'static str,
    /// The response for a topic without the policy.
    pub unset: &'static str,
    negative_error: &'static str,
    /// The default, as a template for [`Policy::resolve_settings`].
    pub broker: Value,
    permission: &'static str,
    /// The methods that set or remove it on a namespace.
    pub namespace_writes: Vec<Method>,
    /// The same for a topic.
    pub topic_writes: Vec<Method>,
}

impl Policy {
    /// Every policy.
    pub fn all() -> impl Iterator<Item = &'static Policy> {
        TABLE.iter()
    }

    /// The shape of the value, or null if other code checks it.
    pub fn template(&self) -> &Value {
        &self.template
    }

    /// The default of `persistence` in a cluster, in the form of [`Policy::broker`].
    pub fn cluster_persistence() -> Value {
        serde_json::json!({
            "bookkeeperEnsemble": "managedLedgerDefaultEnsembleSize",
            "bookkeeperWriteQuorum": "managedLedgerDefaultWriteQuorum",
            "bookkeeperAckQuorum": "managedLedgerDefaultAckQuorum",
            "managedLedgerMaxMarkDeleteRate": "managedLedgerDefaultMarkDeleteRateLimit",
        })
    }

    /// Replaces configuration keys in a template with their values. `one|other` takes the first
    /// non-empty value.
    pub fn resolve_settings(template: &Value, setting: &dyn Fn(&str) -> Option<String>) -> Value {
        let resolve = |template| Policy::resolve_settings(template, setting);
        match template {
            Value::String(keys) => {
                let mut values = keys.split('|').filter_map(setting);
                let value = values.find(|value| !value.is_empty()).unwrap_or_default();
                serde_json::from_str(&value).unwrap_or_else(|_| value.into())
            }
            Value::Array(templates) => templates.iter().map(resolve).collect(),
            Value::Object(templates) => (templates.iter())
                .map(|(name, template)| (name.clone(), resolve(template)))
                .collect(),
            other => other.clone(),
        }
    }

    /// The policies that namespaces have.
    pub fn of_namespaces() -> impl Iterator<Item = &'static Policy> {
        TABLE
            .iter()
            .filter(|policy| !policy.namespace_path.is_empty())
    }

    /// The policies that topics have.
    pub fn of_topics() -> impl Iterator<Item = &'static Policy> {
        TABLE.iter().filter(|policy| !policy.topic_path.is_empty())
    }

    /// Finds a namespace policy by its stored field name.
    pub fn by_field(field: &str) -> Option<&'static Policy> {
        Policy::of_namespaces().find(|policy| policy.field == field)
    }

    /// The permissions to read and to change the policy.
    pub fn permissions(&self, on_topic: bool) -> (Permission, Permission) {
        match self.permission {
            "" => (Permission::TenantAdmin, Permission::TenantAdmin),
            name @ "DELAYED_DELIVERY" if !on_topic => {
                (Permission::ReadPolicy(name), Permission::Superuser)
            }
            name => (Permission::ReadPolicy(name), Permission::WritePolicy(name)),
        }
    }

    fn from_line(line: &'static str) -> Policy {
        let mut cells = line.split('\t');
        let mut next = || cells.next().unwrap_or_default();
        let field = next();
        // A test checks that every cell parses.
        let json = |text: &str| serde_json::from_str(text).unwrap_or_default();
        let methods = |text: &str| {
            text.split(' ')
                .filter_map(|name| name.parse().ok())
                .collect()
        };
        Policy {
            field: field.trim_end_matches(".*"),
            is_by_cluster: field.ends_with(".*"),
            namespace_path: next(),
            topic_path: next(),
            permission: next(),
            namespace_writes: methods(next()),
            topic_writes: methods(next()),
            template: json(next()),
            empty: next(),
            unset: next(),
            negative_error: next(),
            broker: json(next()),
        }
    }

    /// Validates a value and converts it to the stored format.
    pub fn coerce(&self, value: Value) -> Result<Value, String> {
        check_range(self.field, coerce(&self.template, value)?)
    }

    /// Whether the policy is a single number or switch.
    pub fn is_scalar(&self) -> bool {
        self.template.is_number() || self.template.is_boolean()
    }

    /// The error message if the value is a negative count.
    pub fn negative_error(&self, value: &Value, on_topic: bool) -> Option<String> {
        let is_count = self.template.as_i64() == Some(0);
        if !is_count || value.as_i64().is_none_or(|number| number >= 0) {
            return None;
        }
        Some(match (on_topic, self.negative_error) {
            (false, _) => match self.namespace_path {
                "messageTTL" => "Invalid value for message TTL, message TTL must >= 0".to_owned(),
                "subscriptionExpirationTime" => {
                    "Invalid value for subscription expiration time".to_owned()
                }
                "deduplicationSnapshotInterval" => {
                    "interval must be greater than or equal to 0".to_owned()
                }
                path => format!("{path} must be 0 or more"),
            },
            (true, "") => format!("{} must be 0 or more", self.topic_path),
            (true, text) => text.to_owned(),
        })
    }
}

/// Converts a value to the shape of `template`, or describes the mismatch.
pub fn coerce(template: &Value, value: Value) -> Result<Value, String> {
    let mismatch = |value: &Value| {
        Err(format!(
            "{value} does not match the expected format {template}"
        ))
    };
    match (template, value) {
        (Value::Null, value) => Ok(value),
        (Value::Bool(_), value) => match coerce_bool(value) {
            value @ Value::Bool(_) => Ok(value),
            other => mismatch(&other),
        },
        (Value::Number(template), value) if template.is_f64() => {
            let parsed = || value.as_str()?.trim().parse().ok();
            match value.as_f64().or_else(parsed).and_then(Number::from_f64) {
                Some(number) => Ok(number.into()),
                None => mismatch(&value),
            }
        }
        (Value::Number(_), value) => match coerce_integer(value) {
            Value::Number(number) if !number.is_f64() => Ok(number.into()),
            other => mismatch(&other),
        },
        (Value::String(known), value @ Value::String(_)) if known.is_empty() => Ok(value),
        // An enum constant, by name or by ordinal.
        (Value::String(known), value) if !known.is_empty() => {
            let name = value.as_str().map(str::trim);
            let mut known = known.split('|').zip(0_u64..);
            match known.find(|(known, ordinal)| name == Some(*known) || value == *ordinal) {
                Some((known, _)) => Ok(known.into()),
                None => mismatch(&value),
            }
        }
        (Value::Array(template), Value::Array(values)) => {
            let template = template.first().unwrap_or(&Value::Null);
            let values = values.into_iter().map(|value| coerce(template, value));
            values
                .collect::<Result<Vec<Value>, String>>()
                .map(Value::Array)
        }
        (Value::Object(template), Value::Object(given)) => {
            coerce_fields(template, given).map(Value::Object)
        }
        (_, value) => mismatch(&value),
    }
}

/// Fields that are 64-bit in Pulsar. All others are 32-bit, and Pulsar's tools could not read
/// larger values back.
const LONG_FIELDS: [&str; 9] = [
    "compaction_threshold",
    "dispatchThrottlingRateInByte",
    "maxDeliveryDelayInMillis",
    "offload_deletion_lag_ms",
    "offload_threshold",
    "offload_threshold_in_seconds",
    "publishThrottlingRateInByte",
    "retentionSizeInMB",
    "tickTime",
];

fn check_range(name: &str, value: Value) -> Result<Value, String> {
    let is_small = value.as_number().is_none_or(|number| {
        number.is_f64() || number.as_i64().is_some_and(|n| i32::try_from(n).is_ok())
    });
    match is_small || (value.is_i64() && LONG_FIELDS.contains(&name)) {
        true => Ok(value),
        false => Err(format!(
            "{name} is out of range: {value} (maximum {})",
            i32::MAX
        )),
    }
}

/// Whether a field must be given. `earlier` holds the fields that sort before it.
fn is_required(name: &str, earlier: &Map<String, Value>) -> bool {
    match name {
        "retentionTimeInMinutes" | "retentionSizeInMB" => true,
        "maxInactiveDurationSeconds" => earlier.get("deleteWhileInactive") == Some(&true.into()),
        _ => false,
    }
}

/// Coerces each field and fills in defaults. Missing string fields stay absent.
fn coerce_fields(
    template: &Map<String, Value>,
    mut given: Map<String, Value>,
) -> Result<Map<String, Value>, String> {
    let mut all = Map::new();
    for (name, template) in template {
        let value = given.remove(name).filter(|value| !value.is_null());
        let value = match value {
            Some(value) => check_range(name, coerce(template, value)?)?,
            None if is_required(name, &all) => {
                return Err(format!(
                    "{name} is required: its default of 0 would delete data"
                ));
            }
            None if template.is_string() => continue,
            None => template.clone(),
        };
        all.insert(name.clone(), value);
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
