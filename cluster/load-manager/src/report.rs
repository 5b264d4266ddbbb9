//! The value of a broker's registration node.

use crate::load::Load;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;

const IMPLEMENTATION: &str = "hulse";

/// Pulsar's `LocalBrokerData`, with three more fields. Rates are smoothed. The totals cover all
/// bundles; the lists hold as many as fit, the busiest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LoadReport {
    /// `host:port` of the web service.
    #[serde(deserialize_with = "null_as_default")]
    pub broker_id: String,
    /// The URL of the admin API.
    #[serde(deserialize_with = "null_as_default")]
    pub web_service_url: String,
    /// The URL of the binary protocol.
    #[serde(deserialize_with = "null_as_default")]
    pub pulsar_service_url: String,
    /// Whether the broker serves persistent topics.
    pub persistent_topics_enabled: bool,
    /// Whether the broker serves non-persistent topics.
    pub non_persistent_topics_enabled: bool,
    /// In percent of one core. The limit is also the broker's capacity relative to the others.
    pub cpu: ResourceUsage,
    /// In MiB.
    pub memory: ResourceUsage,
    /// Not measured. Pulsar's tools expect the field.
    pub direct_memory: ResourceUsage,
    /// Not measured. Pulsar's tools expect the field.
    pub bandwidth_in: ResourceUsage,
    /// Not measured. Pulsar's tools expect the field.
    pub bandwidth_out: ResourceUsage,
    /// Bytes published per second.
    pub msg_throughput_in: f64,
    /// Bytes delivered per second.
    pub msg_throughput_out: f64,
    /// Messages published per second.
    pub msg_rate_in: f64,
    /// Messages delivered per second.
    pub msg_rate_out: f64,
    /// When the report was made, in milliseconds since 1970.
    pub last_update: u64,
    /// The statistics of the busiest bundles.
    pub last_stats: BTreeMap<String, BundleStats>,
    /// Loaded topics.
    pub num_topics: u64,
    /// Owned bundles.
    pub num_bundles: u64,
    /// Connected consumers.
    pub num_consumers: u64,
    /// Connected producers.
    pub num_producers: u64,
    /// The keys of `last_stats`.
    pub bundles: Vec<String>,
    /// The broker's version.
    #[serde(deserialize_with = "null_as_default")]
    pub broker_version_string: String,
    /// When the broker started, in milliseconds since 1970.
    pub start_timestamp: u64,
    /// The name by which Pulsar's tools choose a class for this JSON.
    pub load_report_type: String,
    /// Hulse only: `hulse`.
    pub implementation: String,
    /// Hulse only: the broker is shutting down and takes no bundles.
    pub draining: bool,
    /// Hulse only: the number of owned bundles of each namespace.
    pub bundles_per_namespace: BTreeMap<String, u32>,
}

/// Pulsar's `ResourceUsage`. A limit of zero means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResourceUsage {
    /// The amount in use.
    pub usage: f64,
    /// The amount available.
    pub limit: f64,
}

/// Pulsar's `NamespaceBundleStats`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BundleStats {
    /// Messages published per second.
    pub msg_rate_in: f64,
    /// Bytes published per second.
    pub msg_throughput_in: f64,
    /// Messages delivered per second.
    pub msg_rate_out: f64,
    /// Bytes delivered per second.
    pub msg_throughput_out: f64,
    /// Connected consumers.
    pub consumer_count: u64,
    /// Connected producers.
    pub producer_count: u64,
    /// Loaded topics.
    pub topics: u64,
}

impl LoadReport {
    /// The report of a Hulse broker without load.
    pub fn new(
        broker_id: impl Into<String>,
        web_service_url: impl Into<String>,
        pulsar_service_url: impl Into<String>,
    ) -> LoadReport {
        LoadReport {
            broker_id: broker_id.into(),
            web_service_url: web_service_url.into(),
            pulsar_service_url: pulsar_service_url.into(),
            persistent_topics_enabled: true,
            non_persistent_topics_enabled: true,
            load_report_type: "LocalBrokerData".to_owned(),
            implementation: IMPLEMENTATION.to_owned(),
            ..LoadReport::default()
        }
    }

    /// Parses the registration of a Hulse or Java broker.
    ///
    /// # Errors
    ///
    /// The bytes are not such a JSON object.
    pub fn from_json(bytes: &[u8]) -> Result<LoadReport, serde_json::Error> {
        serde_json::from_slice(bytes)
    }

    /// The value to store.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("Invariant: all keys are strings")
    }

    /// Whether a Hulse broker wrote this report.
    pub fn is_hulse(&self) -> bool {
        self.implementation == IMPLEMENTATION
    }

    pub(crate) fn load(&self) -> Load {
        Load::new(
            self.num_bundles,
            self.num_topics,
            self.msg_rate_in + self.msg_rate_out,
            self.msg_throughput_in + self.msg_throughput_out,
        )
    }
}

impl ResourceUsage {
    /// The usage relative to the limit, or zero if that is unknown.
    pub fn percent(self) -> f64 {
        if self.limit > 0.0 {
            100.0 * self.usage / self.limit
        } else {
            0.0
        }
    }
}

impl BundleStats {
    pub(crate) fn message_rate(&self) -> f64 {
        self.msg_rate_in + self.msg_rate_out
    }

    pub(crate) fn throughput(&self) -> f64 {
        self.msg_throughput_in + self.msg_throughput_out
    }

    pub(crate) fn load(&self) -> Load {
        Load::new(1, self.topics, self.message_rate(), self.throughput())
    }
}

fn null_as_default<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
