//! Where an existing copy is now, and which credentials may be tried on it, after policies or the
//! broker's endpoint have changed.

use super::settings::is_same_endpoint;
use super::{Driver, LedgerObjects, OffloadSettings, OffloadedCopy};
use hulse_events::offload::OffloadPolicy;

impl OffloadSettings {
    /// How to reach a copy.
    #[must_use]
    pub fn objects_of(&self, ledger: i64, copy: &OffloadedCopy) -> LedgerObjects {
        let mut objects = LedgerObjects {
            ledger,
            copy: copy.clone(),
            access_key: None,
            fallback_keys: Vec::new(),
        };
        let location = &mut objects.copy.location;
        if location.driver != Driver::S3 || self.policy.access_key.is_none() {
            return objects;
        }
        let own = self.own_store(Driver::S3).unwrap_or_default();
        let policies = [&self.policy].into_iter().chain(&self.separate_policies);
        let policies = policies.filter(|it| it.access_key.is_some());
        let has_bucket =
            |it: &OffloadPolicy| *it.bucket.as_ref().unwrap_or(&own.bucket) == copy.location.bucket;
        let has_endpoint = |it: &OffloadPolicy, url: &str| {
            is_same_endpoint(it.endpoint.as_ref().unwrap_or(&own.endpoint), url)
        };
        let is_brokers = location.is_written_as_broker || location.bucket == own.bucket;

        // A copy moves with the broker's store, unless a policy holds on to the former endpoint.
        if let Some(former) = &location.broker_endpoint
            && !is_same_endpoint(former, &own.endpoint)
            && policies.clone().any(|it| {
                has_endpoint(it, former)
                    && (!is_brokers || has_bucket(it) && self.is_endpoint_allowed(former))
            })
        {
            location.endpoint = Some(former.clone());
        }

        // A policy without an endpoint may have inherited the copy's.
        let endpoint = location.endpoint.as_ref().unwrap_or(&own.endpoint);
        let (for_bucket, others): (Vec<_>, Vec<_>) = policies
            .filter(|it| has_endpoint(it, endpoint) || it.endpoint.is_none() && has_bucket(it))
            .partition(|it| has_bucket(it));
        let key_of = |it: &OffloadPolicy| it.access_key.clone();
        let of_broker = (is_brokers && location.endpoint.is_none()).then_some(None);
        let mut keys = for_bucket
            .into_iter()
            .map(key_of)
            .chain(of_broker)
            .chain(others.into_iter().map(key_of));
        objects.access_key = keys.next().flatten();
        for key in keys {
            if key != objects.access_key && !objects.fallback_keys.contains(&key) {
                objects.fallback_keys.push(key);
            }
        }
        objects
    }
}
