//! Offload policies in the admin API. What a policy may reach is enforced where it is used, in
//! `hulse_managed_ledger::offload`; the checks here only tell the caller early.

use crate::http::error::{ApiError, ApiResult};
use hulse_broker::BrokerSettings;
use hulse_events::offload::OffloadPolicy;
use hulse_managed_ledger::offload::Driver;
use hulse_resources::offload_policy::{location_fields, offload_policy};
use serde_json::{Map, Value, json};

fn parse(value: &Value) -> OffloadPolicy {
    offload_policy(&json!({"offload_policies": value})).unwrap_or_default()
}

/// Whether the broker has any store that a policy could use.
pub(super) fn is_configured(settings: &BrokerSettings) -> bool {
    let offload = &settings.ledgers.offload;
    offload.has_driver() || !offload.allowed_endpoints.is_empty()
}

/// The broker's settings as the fields of a policy. Tenants read them, so credentials and paths are
/// left out, as is a URL with a password.
pub(super) fn of_broker(settings: &BrokerSettings) -> Map<String, Value> {
    let offload = &settings.ledgers.offload;
    let has_threshold = offload.threshold_bytes >= 0 || offload.threshold_seconds >= 0;
    if !is_configured(settings) && !has_threshold {
        return Map::new();
    }
    let priority = match offload.reads_local_first {
        true => "BOOKKEEPER_FIRST",
        false => "TIERED_STORAGE_FIRST",
    };
    let locations = ["Bucket", "Region", "ServiceEndpoint"]
        .map(location_fields)
        .concat();
    let locations = (settings.configuration.iter())
        .filter(|(key, value)| locations.contains(key) && !value.contains('@'));
    let fields = locations
        .map(|(key, value)| (key.as_str(), json!(value)))
        .chain([
            ("managedLedgerOffloadDriver", json!(offload.driver)),
            (
                "managedLedgerOffloadThresholdInBytes",
                json!(offload.threshold_bytes),
            ),
            (
                "managedLedgerOffloadThresholdInSeconds",
                json!(offload.threshold_seconds),
            ),
            (
                "managedLedgerOffloadDeletionLagInMillis",
                json!(offload.deletion_lag_ms),
            ),
            ("managedLedgerOffloadedReadPriority", json!(priority)),
        ]);
    let fields = fields.filter(|(_, value)| *value != "");
    fields.map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Pulsar's checks of a namespace's policy.
pub(super) fn validate(value: &Value) -> ApiResult<()> {
    let policy = parse(value);
    let name = policy.driver.unwrap_or_default();
    let text = match Driver::from_name(&name) {
        None if !name.eq_ignore_ascii_case("aliyun-oss") => {
            "The driver is not supported, support value: \
             S3,aws-s3,google-cloud-storage,filesystem,azureblob,aliyun-oss"
        }
        driver if driver != Some(Driver::Directory) && policy.bucket.is_none() => {
            "The bucket must be specified for namespace offload."
        }
        _ => return Ok(()),
    };
    Err(ApiError::new(412, text))
}

/// Why nothing will be offloaded under this policy. One without a driver depends on what it
/// inherits, and is not judged.
pub(super) fn refusal(settings: &BrokerSettings, value: &Value) -> Option<String> {
    let policy = Some(parse(value)).filter(|policy| policy.driver.is_some())?;
    settings.ledgers.offload.with_policy(&policy).target().err()
}
