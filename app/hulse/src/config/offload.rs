//! The keys of tiered storage.

use super::error::ConfigError;
use super::kind::TypedValue;
use super::setters::{Setter, number, set, text};
use hulse_broker::BrokerSettings;
use hulse_broker::handle::OffloadSettings;
use std::sync::Arc;

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("managedLedgerOffloadDriver", |s, v| set(&mut offload(s).driver, string(v))),
    ("managedLedgerOffloadBucket", |s, v| set(&mut offload(s).common.bucket, string(v))),
    ("managedLedgerOffloadRegion", |s, v| set(&mut offload(s).common.region, string(v))),
    ("managedLedgerOffloadServiceEndpoint", |s, v| set(&mut offload(s).common.endpoint, string(v))),
    ("s3ManagedLedgerOffloadBucket", |s, v| set(&mut offload(s).s3.bucket, string(v))),
    ("s3ManagedLedgerOffloadRegion", |s, v| set(&mut offload(s).s3.region, string(v))),
    ("s3ManagedLedgerOffloadServiceEndpoint", |s, v| set(&mut offload(s).s3.endpoint, string(v))),
    ("s3ManagedLedgerOffloadCredentialId", |s, v| set(&mut s.offloader.access_key.id, string(v))),
    ("s3ManagedLedgerOffloadCredentialSecret", |s, v| set(&mut s.offloader.access_key.secret, string(v))),
    ("gcsManagedLedgerOffloadBucket", |s, v| set(&mut offload(s).gcs_bucket, string(v))),
    ("gcsManagedLedgerOffloadServiceAccountKeyFile", |s, v| set(&mut s.offloader.gcs_key_file, string(v))),
    ("fileSystemURI", |s, v| set(&mut offload(s).directory, string(v))),
    ("hulse.offloadAllowedEndpoints", |s, v| set(&mut offload(s).allowed_endpoints, list(v))),
    ("managedLedgerOffloadMaxThreads", |s, v| set(&mut s.offloader.uploads_max, number(v))),
    ("managedLedgerOffloadAutoTriggerSizeThresholdBytes", |s, v| set(&mut offload(s).threshold_bytes, number(v))),
    ("managedLedgerOffloadThresholdInSeconds", |s, v| set(&mut offload(s).threshold_seconds, number(v))),
    ("managedLedgerOffloadDeletionLagMs", |s, v| set(&mut offload(s).deletion_lag_ms, number(v))),
    ("managedLedgerDataReadPriority", |s, v| set(&mut offload(s).reads_local_first, is_local_first(v))),
    ("managedLedgerOffloadThresholdInBytes", |s, v| set(&mut offload(s).threshold_bytes, number(v))),
    ("managedLedgerOffloadDeletionLagInMillis", |s, v| set(&mut offload(s).deletion_lag_ms, number(v))),
    ("managedLedgerOffloadedReadPriority", |s, v| set(&mut offload(s).reads_local_first, is_local_first(v))),
    ("hulse.offloadTrustCertsFilePath", |s, v| set(&mut s.offloader.tls.trust_certificates, text(v).map(|path| (!path.is_empty()).then(|| path.into())))),
];

/// Checks that the trust file can be used.
pub fn check(settings: &BrokerSettings) -> Result<(), ConfigError> {
    let invalid =
        |error| ConfigError::Conflict(format!("hulse.offloadTrustCertsFilePath: {error}"));
    settings.offloader.tls.config().map(drop).map_err(invalid)
}

/// Warns if a store is named but cannot be used. The broker still starts, so that it serves what
/// it has.
pub fn warnings(settings: &BrokerSettings) -> Vec<String> {
    let offload = &settings.ledgers.offload;
    let mut warnings = settings.offloader.warnings(offload);
    let reason = offload.target().err().filter(|_| offload.has_driver());
    warnings.extend(reason.map(|it| format!("managedLedgerOffloadDriver is set, but {it}")));
    warnings
}

fn offload(settings: &mut BrokerSettings) -> &mut OffloadSettings {
    Arc::make_mut(&mut settings.ledgers.offload)
}

fn string(value: TypedValue<'_>) -> Option<String> {
    text(value).map(str::to_owned)
}

fn list(value: TypedValue<'_>) -> Option<Vec<String>> {
    let items = text(value)?.split(',').map(str::trim);
    let items = items.filter(|item| !item.is_empty());
    Some(items.map(str::to_owned).collect())
}

fn is_local_first(value: TypedValue<'_>) -> Option<bool> {
    Some(text(value)?.to_ascii_lowercase().starts_with("bookkeeper"))
}
