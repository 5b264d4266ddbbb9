//! Parses the stored offload policies of a namespace or topic.

use hulse_events::offload::{AccessKey, OffloadPolicy};
use serde_json::Value;

/// The fields that would reach the broker's files or act in the broker's name.
const FORBIDDEN_FIELDS: [&str; 4] = [
    "fileSystemURI",
    "fileSystemProfilePath",
    "gcsManagedLedgerOffloadServiceAccountKeyFile",
    "s3ManagedLedgerOffloadRole",
];

/// Reads `offload_policies` over the namespace's separate thresholds and deletion lag. `None` if
/// nothing is set.
#[must_use]
pub fn offload_policy(stored: &Value) -> Option<OffloadPolicy> {
    let fields = &stored["offload_policies"];
    let text = |field: &str| {
        let text = fields[field].as_str().filter(|text| !text.is_empty());
        text.map(str::to_owned)
    };
    let location = |name: &str| {
        let prefixes = ["s3Managed", "gcsManaged", "managed"];
        (prefixes.iter()).find_map(|prefix| text(&format!("{prefix}LedgerOffload{name}")))
    };
    // Every namespace stores -1 for a threshold that is not set.
    let threshold = |field: &str| stored[field].as_i64().filter(|value| *value >= 0);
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
        threshold_bytes: (fields["managedLedgerOffloadThresholdInBytes"].as_i64())
            .or(threshold("offload_threshold")),
        threshold_seconds: (fields["managedLedgerOffloadThresholdInSeconds"].as_i64())
            .or(threshold("offload_threshold_in_seconds")),
        deletion_lag_ms: (fields["managedLedgerOffloadDeletionLagInMillis"].as_i64())
            .or(stored["offload_deletion_lag_ms"].as_i64()),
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
