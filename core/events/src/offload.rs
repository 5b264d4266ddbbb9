//! Tiered storage: the offload policy, and what a topic learns from its log about offloading.

use hulse_model::{Position, WallTime};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The offload policy of a namespace or topic. `None` inherits. Tenants set it, so the location is
/// checked against the broker's settings before it is used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffloadPolicy {
    /// `managedLedgerOffloadDriver`.
    pub driver: Option<String>,
    /// `managedLedgerOffloadBucket`, or the driver's own field.
    pub bucket: Option<String>,
    /// `managedLedgerOffloadRegion`, or the driver's own field.
    pub region: Option<String>,
    /// `managedLedgerOffloadServiceEndpoint`, or the driver's own field.
    pub endpoint: Option<String>,
    /// `s3ManagedLedgerOffloadCredentialId` and `s3ManagedLedgerOffloadCredentialSecret`.
    pub access_key: Option<AccessKey>,
    /// A field that is set although only the broker's configuration may: a path or a role.
    pub forbidden_field: Option<String>,
    /// `managedLedgerOffloadThresholdInBytes`; negative: no threshold.
    pub threshold_bytes: Option<i64>,
    /// `managedLedgerOffloadThresholdInSeconds`; negative: no threshold.
    pub threshold_seconds: Option<i64>,
    /// `managedLedgerOffloadDeletionLagInMillis`; negative: local copies are kept.
    pub deletion_lag_ms: Option<i64>,
    /// Whether `managedLedgerOffloadedReadPriority` is `bookkeeper-first`.
    pub reads_local_first: Option<bool>,
}

impl OffloadPolicy {
    /// Takes the unset fields from `inherited`.
    #[must_use]
    pub fn or(self, inherited: OffloadPolicy) -> OffloadPolicy {
        OffloadPolicy {
            driver: self.driver.or(inherited.driver),
            bucket: self.bucket.or(inherited.bucket),
            region: self.region.or(inherited.region),
            endpoint: self.endpoint.or(inherited.endpoint),
            access_key: self.access_key.or(inherited.access_key),
            forbidden_field: self.forbidden_field.or(inherited.forbidden_field),
            threshold_bytes: self.threshold_bytes.or(inherited.threshold_bytes),
            threshold_seconds: self.threshold_seconds.or(inherited.threshold_seconds),
            deletion_lag_ms: self.deletion_lag_ms.or(inherited.deletion_lag_ms),
            reads_local_first: self.reads_local_first.or(inherited.reads_local_first),
        }
    }
}

/// S3 credentials. `Debug` shows neither part.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct AccessKey {
    /// The access key id.
    pub id: String,
    /// The secret access key.
    pub secret: String,
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("AccessKey(********)")
    }
}

/// A log's notice to its topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum OffloadEvent {
    /// Whether work is in progress that closing the log would abandon, or the total size of the
    /// offloaded ledgers, has changed. A log opens with `false` and 0.
    Changed { is_busy: bool, bytes: u64 },
    /// This ledger is uploaded and recorded.
    Offloaded { ledger: i64 },
    /// An upload failed.
    UploadFailed { reason: String },
    /// Something for the operator's log.
    Warning { text: String },
    /// The outcome of `LogRequest::Offload`: the first position that was not offloaded, or the
    /// reason for the failure.
    Finished { result: Result<Position, String> },
}

/// The state of the latest offload request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OffloadStatus {
    /// There was none.
    #[default]
    NotRun,
    /// It is in progress.
    Running,
    /// Everything before this position is offloaded.
    Success(Position),
    /// It failed for this reason.
    Error(String),
}

/// A topic's offload statistics on this broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OffloadStats {
    /// Whether an upload or a cleanup is in progress.
    pub is_busy: bool,
    /// The total size of the offloaded ledgers.
    pub bytes: u64,
    /// The ledger that was offloaded last, and when.
    pub last_success: Option<(i64, WallTime)>,
    /// When an upload last failed.
    pub last_failure: Option<WallTime>,
    /// The latest offload request.
    pub status: OffloadStatus,
}
