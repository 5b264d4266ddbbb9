//! Reads and changes the stored offload policies of a namespace or topic.

use crate::policies::put_field;
use hulse_events::offload::{AccessKey, OffloadPolicy};
use serde_json::{Value, json};

/// The field that holds the policy.
pub const FIELD: &str = "offload_policies";

const DELETION_LAG: &str = "offload_deletion_lag_ms";

/// A namespace's separate fields, each with its name in the policy. They are moved there at the
/// next change, as in Pulsar.
const SEPARATE_FIELDS: [(&str, &str); 3] = [
    ("offload_threshold", "managedLedgerOffloadThresholdInBytes"),
    (
        "offload_threshold_in_seconds",
        "managedLedgerOffloadThresholdInSeconds",
    ),
    (DELETION_LAG, "managedLedgerOffloadDeletionLagInMillis"),
];

/// The fields that would reach the broker's files or act in the broker's name.
const FORBIDDEN_FIELDS: [&str; 4] = [
    "fileSystemURI",
    "fileSystemProfilePath",
    "gcsManagedLedgerOffloadServiceAccountKeyFile",
    "s3ManagedLedgerOffloadRole",
];

/// The fields that set the `Bucket`, `Region` or `ServiceEndpoint`, by precedence.
#[must_use]
pub fn location_fields(name: &str) -> [String; 3] {
    ["s3Managed", "gcsManaged", "managed"].map(|prefix| format!("{prefix}LedgerOffload{name}"))
}

/// The policy over the separate fields; null if neither is set.
fn merged(stored: &Value) -> Value {
    let mut policy = stored.get(FIELD).filter(|it| it.is_object()).cloned();
    for (separate, field) in SEPARATE_FIELDS {
        // Every namespace stores -1 for a threshold that is not set.
        let fallback = stored[separate]
            .as_i64()
            .filter(|value| *value >= 0 || separate == DELETION_LAG);
        let own = stored[FIELD].get(field).unwrap_or(&Value::Null);
        // Pulsar also takes a number in quotes.
        let own = own.as_i64().or_else(|| own.as_str()?.trim().parse().ok());
        if let Some(value) = own.or(fallback) {
            put_field(policy.get_or_insert(json!({})), field, value.into());
        }
    }
    policy.unwrap_or_default()
}

fn name_in_policy(field: &str) -> Option<&'static str> {
    SEPARATE_FIELDS
        .into_iter()
        .find_map(|(separate, name)| (separate == field).then_some(name))
}

/// Whether this field of a namespace is the policy or a part of it.
pub(crate) fn has_field(field: &str) -> bool {
    field == FIELD || name_in_policy(field).is_some()
}

/// The value of such a field, whichever way it was set.
pub(crate) fn get(stored: &Value, field: &str) -> Value {
    match name_in_policy(field) {
        Some(name) => merged(stored).get(name).cloned().unwrap_or_default(),
        None => merged(stored),
    }
}

/// Sets such a field; null removes it.
pub(crate) fn set(stored: &mut Value, field: &str, value: Value) {
    let policy = match name_in_policy(field) {
        Some(name) => {
            let mut policy = Some(merged(stored))
                .filter(Value::is_object)
                .unwrap_or(json!({}));
            put_field(&mut policy, name, value);
            policy
        }
        None if value.is_null() => value,
        None => {
            put_field(stored, FIELD, value);
            merged(stored)
        }
    };
    put_field(stored, FIELD, policy);
    for (separate, _) in SEPARATE_FIELDS {
        put_field(stored, separate, Value::Null);
    }
}

/// Reads `offload_policies` over the namespace's separate thresholds and deletion lag. `None` if
/// nothing is set.
#[must_use]
pub fn offload_policy(stored: &Value) -> Option<OffloadPolicy> {
    let fields = &merged(stored);
    let text = |field: &str| {
        let text = fields[field].as_str().filter(|text| !text.is_empty());
        text.map(str::to_owned)
    };
    let location = |name| location_fields(name).iter().find_map(|field| text(field));
    let [threshold_bytes, threshold_seconds, deletion_lag_ms] =
        SEPARATE_FIELDS.map(|(_, field)| fields[field].as_i64());
    let id = text("s3ManagedLedgerOffloadCredentialId");
    let secret = text("s3ManagedLedgerOffloadCredentialSecret");
    let policy = OffloadPolicy {
        driver: text("managedLedgerOffloadDriver"),
        bucket: location("Bucket"),
        region: location("Region"),
        endpoint: location("ServiceEndpoint"),
        // Half a key fails at the store, instead of falling back to the broker's.
        access_key: (id.is_some() || secret.is_some()).then(|| AccessKey {
            id: id.unwrap_or_default(),
            secret: secret.unwrap_or_default(),
        }),
        forbidden_field: (FORBIDDEN_FIELDS.into_iter())
            .find(|field| text(field).is_some())
            .map(str::to_owned),
        threshold_bytes,
        threshold_seconds,
        deletion_lag_ms,
        // `BOOKKEEPER_FIRST` in JSON, `bookkeeper-first` on the command line.
        reads_local_first: text("managedLedgerOffloadedReadPriority")
            .map(|priority| priority.to_ascii_lowercase().starts_with("bookkeeper")),
    };
    (policy != OffloadPolicy::default()).then_some(policy)
}

/// The policy while the stored one cannot be read: nothing is uploaded, and no local copy deleted.
pub(crate) fn suspended() -> OffloadPolicy {
    OffloadPolicy {
        threshold_bytes: Some(-1),
        threshold_seconds: Some(-1),
        deletion_lag_ms: Some(-1),
        ..OffloadPolicy::default()
    }
}

#[cfg(test)]
mod tests;
