//! The broker's offload settings with a log's policy, and the rules for what a policy may choose.
//!
//! A policy can name another bucket or region of the broker's own store, or an allowed S3 endpoint
//! together with credentials for it. It cannot name a directory, a key file or a role.

use super::{Driver, Location};
use hulse_events::offload::OffloadPolicy;

/// Configuration keys that locate a store. Empty: not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreKeys {
    /// The bucket, Azure's container, or the directory of the `filesystem` driver.
    pub bucket: String,
    /// The region.
    pub region: String,
    /// The URL of the service.
    pub endpoint: String,
}

/// Offload settings. The defaults are Pulsar's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffloadSettings {
    /// `managedLedgerOffloadDriver`; empty: the broker has no store of its own.
    pub driver: String,
    /// `managedLedgerOffload{Bucket,Region,ServiceEndpoint}`, for that driver.
    pub common: StoreKeys,
    /// `s3ManagedLedgerOffload{Bucket,Region,ServiceEndpoint}`.
    pub s3: StoreKeys,
    /// `gcsManagedLedgerOffloadBucket`.
    pub gcs_bucket: String,
    /// `fileSystemURI`.
    pub directory: String,
    /// `hulse.offloadAllowedEndpoints`: the other S3 endpoints that policies may name.
    pub allowed_endpoints: Vec<String>,
    /// `managedLedgerOffloadAutoTriggerSizeThresholdBytes`; negative: none.
    pub threshold_bytes: i64,
    /// `managedLedgerOffloadThresholdInSeconds`; negative: none.
    pub threshold_seconds: i64,
    /// `managedLedgerOffloadDeletionLagMs`; negative: local copies are kept.
    pub deletion_lag_ms: i64,
    /// Whether `managedLedgerDataReadPriority` is `bookkeeper-first`.
    pub reads_local_first: bool,
    /// The topic's policy over the namespace's.
    pub policy: OffloadPolicy,
    /// The topic's policy and the namespace's, as they were set. Older ledgers may need their keys.
    pub separate_policies: Vec<OffloadPolicy>,
    /// `clusterName`, so that clusters which share a bucket use different keys.
    pub cluster: String,
}

impl Default for OffloadSettings {
    fn default() -> OffloadSettings {
        OffloadSettings {
            driver: String::new(),
            common: StoreKeys::default(),
            s3: StoreKeys::default(),
            gcs_bucket: String::new(),
            directory: String::new(),
            allowed_endpoints: Vec::new(),
            threshold_bytes: -1,
            threshold_seconds: -1,
            deletion_lag_ms: 4 * 60 * 60 * 1000,
            reads_local_first: false,
            policy: OffloadPolicy::default(),
            separate_policies: Vec::new(),
            cluster: String::new(),
        }
    }
}

impl OffloadSettings {
    /// These settings under a more specific policy.
    #[must_use]
    pub fn with_policy(&self, policy: &OffloadPolicy) -> OffloadSettings {
        OffloadSettings {
            policy: policy.clone().or(self.policy.clone()),
            separate_policies: [std::slice::from_ref(policy), &self.separate_policies].concat(),
            ..self.clone()
        }
    }

    /// The broker's own store of this kind, if it is configured. One that is no longer the driver
    /// stays readable while its own bucket or directory key is set.
    #[must_use]
    pub fn own_store(&self, driver: Driver) -> Option<StoreKeys> {
        let only_bucket = |bucket: &str| StoreKeys {
            bucket: bucket.to_owned(),
            ..StoreKeys::default()
        };
        let own = match driver {
            Driver::S3 => self.s3.clone(),
            Driver::Gcs => only_bucket(&self.gcs_bucket),
            Driver::Azure => StoreKeys::default(),
            Driver::Directory => only_bucket(&self.directory),
        };
        if driver == Driver::Directory || Driver::from_name(&self.driver) != Some(driver) {
            return (!own.bucket.is_empty()).then_some(own);
        }
        let or = |own: String, common: &String| match own.is_empty() {
            true => common.clone(),
            false => own,
        };
        Some(StoreKeys {
            bucket: or(own.bucket, &self.common.bucket),
            region: or(own.region, &self.common.region),
            endpoint: or(own.endpoint, &self.common.endpoint),
        })
    }

    /// Whether policies may name this S3 endpoint: it is listed, or the broker's.
    #[must_use]
    pub fn is_endpoint_allowed(&self, endpoint: &str) -> bool {
        let mut allowed = self.allowed_endpoints.iter();
        allowed.any(|allowed| is_same_endpoint(allowed, endpoint))
            || self.is_own_endpoint(Driver::S3, endpoint)
    }

    /// Where ledgers are uploaded, or why they cannot be. The text repeats no value of a policy.
    pub fn target(&self) -> Result<Location, String> {
        let policy = &self.policy;
        if !self.has_driver() {
            return Err("no offload driver is configured (managedLedgerOffloadDriver)".to_owned());
        }
        let driver = Driver::from_name(policy.driver.as_ref().unwrap_or(&self.driver));
        let driver = driver.ok_or(
            "the offload driver is not one of aws-s3, S3, google-cloud-storage, azureblob and filesystem",
        )?;
        if let Some(field) = &policy.forbidden_field {
            return Err(format!("an offload policy cannot set {field}"));
        }
        let endpoint = policy
            .endpoint
            .as_deref()
            .filter(|url| !self.is_own_endpoint(driver, url));
        let own = match endpoint {
            None => self.own_store(driver).ok_or_else(|| match driver {
                Driver::Directory => "the broker's configuration has no fileSystemURI".to_owned(),
                _ => format!("the broker is not configured for {}", driver.name()),
            })?,
            Some(endpoint) if driver != Driver::S3 || !self.is_endpoint_allowed(endpoint) => {
                return Err(
                    "the endpoint of the offload policy is neither the broker's nor an S3 \
                            endpoint in hulse.offloadAllowedEndpoints"
                        .to_owned(),
                );
            }
            Some(_) if policy.access_key.is_none() => {
                return Err(
                    "an offload policy with another endpoint than the broker's needs its \
                            own credentials"
                        .to_owned(),
                );
            }
            Some(_) => StoreKeys::default(),
        };
        let mut location = Location {
            driver,
            bucket: String::new(),
            region: String::new(),
            endpoint: endpoint.map(|url| url.trim_end_matches('/').to_owned()),
            broker_endpoint: None,
            is_written_as_broker: driver == Driver::S3 && policy.access_key.is_none(),
        };
        if driver == Driver::Directory {
            return Ok(location);
        }
        location.bucket = policy.bucket.clone().unwrap_or(own.bucket);
        if !is_name(&location.bucket) {
            return Err("the offload bucket is not set, or is not a bucket name".to_owned());
        }
        if driver == Driver::S3 {
            let is_aws = endpoint.is_none() && own.endpoint.is_empty();
            location.region = match &policy.region {
                None => own.region,
                Some(region) if is_region(region, is_aws) => region.clone(),
                Some(_) => return Err("the offload region is not a region name".to_owned()),
            };
            let may_stay = policy.endpoint.is_some() || policy.access_key.is_some();
            // A URL with `@` holds a password.
            location.broker_endpoint =
                Some(own.endpoint).filter(|url| may_stay && !url.is_empty() && !url.contains('@'));
        }
        Ok(location)
    }

    fn is_own_endpoint(&self, driver: Driver, endpoint: &str) -> bool {
        let own = self.own_store(driver);
        own.is_some_and(|own| is_same_endpoint(&own.endpoint, endpoint))
    }

    /// Whether the broker or the policy names a driver.
    #[must_use]
    pub fn has_driver(&self) -> bool {
        self.policy.driver.is_some() || !self.driver.is_empty()
    }

    pub(super) fn has_threshold(&self) -> bool {
        self.has_driver() && self.threshold_bytes().or(self.threshold_ms()).is_some()
    }

    pub(super) fn threshold_bytes(&self) -> Option<i64> {
        enabled(self.policy.threshold_bytes, self.threshold_bytes)
    }

    pub(super) fn threshold_ms(&self) -> Option<i64> {
        let seconds = enabled(self.policy.threshold_seconds, self.threshold_seconds);
        seconds.map(|seconds| seconds.saturating_mul(1000))
    }

    pub(super) fn deletion_lag_ms(&self) -> Option<i64> {
        enabled(self.policy.deletion_lag_ms, self.deletion_lag_ms)
    }

    pub(super) fn reads_local_first(&self) -> bool {
        (self.policy.reads_local_first).unwrap_or(self.reads_local_first)
    }
}

fn enabled(policy: Option<i64>, broker: i64) -> Option<i64> {
    Some(policy.unwrap_or(broker)).filter(|value| *value >= 0)
}

/// Case matters only in the path.
pub(super) fn is_same_endpoint(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|url| url.trim_end_matches('/'));
    one.eq_ignore_ascii_case(other) && one.split('/').skip(3).eq(other.split('/').skip(3))
}

/// Whether the text can be put into a URL without changing its host or leaving its path segment.
fn is_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    text.len() <= 255
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(is_allowed)
}

/// On AWS the region is part of host names, where a label such as `s3-us-west-2` would address a
/// bucket. Its regions start with letters and a hyphen.
fn is_region(text: &str, is_aws: bool) -> bool {
    let area = text.split_once('-').map(|(area, _)| area);
    let is_aws_region = area.is_some_and(|area| area.chars().all(|c| c.is_ascii_lowercase()));
    is_name(text) && !text.contains('.') && (is_aws_region || !is_aws)
}
