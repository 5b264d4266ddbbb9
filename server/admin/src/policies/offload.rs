//! Checks offload policies when they are set. What a policy may reach is enforced where it is used,
//! in `hulse_managed_ledger::offload`; this only tells the caller early.

use crate::http::error::{ApiError, ApiResult};
use hulse_broker::BrokerSettings;
use hulse_events::offload::OffloadPolicy;
use hulse_managed_ledger::offload::Driver;
use hulse_resources::offload_policy::offload_policy;
use serde_json::{Value, json};

fn parse(value: &Value) -> OffloadPolicy {
    offload_policy(&json!({"offload_policies": value})).unwrap_or_default()
}

/// Whether the broker has any store that a policy could use.
pub(super) fn is_configured(settings: &BrokerSettings) -> bool {
    let offload = &settings.ledgers.offload;
    offload.has_driver() || !offload.allowed_endpoints.is_empty()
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
