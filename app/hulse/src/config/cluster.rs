//! The settings that only `hulse broker` has. `broker-keys.tsv` defines their allowed values.

use super::error::ConfigError;
use super::kind::TypedValue;
use super::setters::{boolean, decimal, limit, millis, minutes, number, seconds, set, text};
use super::tls::{BookieTls, file};
use hulse_bookkeeper_client::DigestType;
use hulse_broker::{BrokerSettings, ClusterSettings};
use hulse_load_manager::SplitAlgorithm;
use std::path::PathBuf;
use std::time::Duration;

const MIB: f64 = 1024.0 * 1024.0;

/// How to reach a cluster's stores.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoreSettings {
    /// `metadataStoreUrl`.
    pub metadata_url: String,
    /// `configurationMetadataStoreUrl`.
    pub configuration_url: Option<String>,
    /// The store in `bookkeeperMetadataServiceUri`, in the form of `metadataStoreUrl`.
    pub bookkeeper_url: Option<String>,
    /// The timeouts of all metadata stores.
    pub options: hulse_remote_metadata::Options,
    /// The BookKeeper client's settings.
    pub bookkeeper: hulse_bookkeeper_client::Settings,
    /// `metadataStoreConfigPath`.
    pub metadata_file: Option<PathBuf>,
    /// `configurationStoreConfigPath`.
    pub configuration_file: Option<PathBuf>,
    /// The `bookkeeperTLS...` keys.
    pub bookie_tls: BookieTls,
}

impl StoreSettings {
    /// Adds the brokers' store to the settings of a bookie.
    pub fn set_brokers_url(&mut self, url: &str) {
        let previous = std::mem::replace(&mut self.metadata_url, url.to_owned());
        let bookkeeper = self.bookkeeper_url.take().unwrap_or(previous);
        self.bookkeeper_url = (bookkeeper != url).then_some(bookkeeper);
    }

    pub(super) fn set_bookkeeper_uri(&mut self, uri: &str) -> Option<()> {
        let url = match uri.strip_prefix("metadata-store:") {
            Some(url) => url.to_owned(),
            None if is_store_url(uri) => uri.to_owned(),
            None => {
                let (scheme, rest) = uri.split_once("://")?;
                let rest = rest.trim_end_matches('/');
                if !matches!(scheme, "zk" | "zk+null" | "zk+hierarchical") {
                    return None;
                }
                // With the root's parent as the chroot, Pulsar's keys have their usual paths.
                let (hosts_and_chroot, root) = rest.split_at(rest.rfind('/')?);
                self.bookkeeper.ledgers_root = root.to_owned();
                format!("zk:{hosts_and_chroot}")
            }
        };
        self.bookkeeper_url = Some(url.replace(';', ","));
        Some(())
    }
}

/// Whether a URI has the form of `metadataStoreUrl`, and not BookKeeper's `SCHEME://`.
pub(super) fn is_store_url(uri: &str) -> bool {
    matches!(uri.split_once(':'), Some(("zk" | "etcd", rest)) if !rest.starts_with("//"))
}

/// Stores a value in the settings. Returns `None` if the value is invalid.
type Setter = fn(&mut ClusterSettings, &mut StoreSettings, TypedValue<'_>) -> Option<()>;

/// The setter of every key that only a cluster supports. Keys are applied in alphabetical order,
/// which the precedence between old and new names relies on.
pub const SETTERS: &[(&str, Setter)] = &[
    ("metadataStoreUrl", |_, s, v| {
        set(&mut s.metadata_url, text(v).map(str::to_owned))
    }),
    ("configurationMetadataStoreUrl", |_, s, v| {
        set(
            &mut s.configuration_url,
            text(v).map(|url| Some(url.to_owned())),
        )
    }),
    ("zookeeperServers", |_, s, v| {
        set_if_unset(&mut s.metadata_url, text(v)?)
    }),
    ("configurationStoreServers", |_, s, v| {
        set_if_unset(s.configuration_url.get_or_insert_default(), text(v)?)
    }),
    ("globalZookeeperServers", |_, s, v| {
        set_if_unset(s.configuration_url.get_or_insert_default(), text(v)?)
    }),
    ("metadataStoreSessionTimeoutMillis", |_, s, v| {
        set(&mut s.options.session_timeout, millis(v))
    }),
    ("metadataStoreOperationTimeoutSeconds", |_, s, v| {
        set(&mut s.options.operation_timeout, seconds(v))
    }),
    ("metadataStoreBatchingEnabled", |_, s, v| {
        let max = &mut s.options.batch_operations_max;
        set(max, Some(if boolean(v)? { *max } else { 1 }))
    }),
    ("metadataStoreBatchingMaxOperations", |_, s, v| {
        let max = &mut s.options.batch_operations_max;
        set(max, Some(number::<usize>(v)?.min(*max)))
    }),
    ("zooKeeperSessionTimeoutMillis", |_, s, v| {
        set_if_positive(&mut s.options.session_timeout, millis(v)?)
    }),
    ("zooKeeperOperationTimeoutSeconds", |_, s, v| {
        set_if_positive(
            &mut s.options.operation_timeout,
            seconds(v).unwrap_or_default(),
        )
    }),
    ("bookkeeperMetadataServiceUri", |_, s, v| {
        s.set_bookkeeper_uri(text(v)?)
    }),
    ("metadataStoreConfigPath", |_, s, v| {
        set(&mut s.metadata_file, file(v))
    }),
    ("configurationStoreConfigPath", |_, s, v| {
        set(&mut s.configuration_file, file(v))
    }),
    ("bookkeeperTLSClientAuthentication", |_, s, v| {
        set(&mut s.bookie_tls.is_enabled, boolean(v))
    }),
    ("bookkeeperTLSTrustCertsFilePath", |_, s, v| {
        set(&mut s.bookie_tls.client.trust_certificates, file(v))
    }),
    ("bookkeeperTLSCertificateFilePath", |_, s, v| {
        set(&mut s.bookie_tls.client.certificate, file(v))
    }),
    ("bookkeeperTLSKeyFilePath", |_, s, v| {
        set(&mut s.bookie_tls.client.key, file(v))
    }),
    ("bookkeeperTlsCertFilesRefreshDurationSeconds", |_, s, v| {
        set(&mut s.bookie_tls.client.refresh_interval, seconds(v))
    }),
    ("bookkeeper_tlsHostnameVerificationEnabled", |_, s, v| {
        set(&mut s.bookie_tls.verify_hostname, boolean(v))
    }),
    ("managedLedgerDefaultEnsembleSize", |_, s, v| {
        set(&mut s.bookkeeper.default_quorum.ensemble, number(v))
    }),
    ("managedLedgerDefaultWriteQuorum", |_, s, v| {
        set(&mut s.bookkeeper.default_quorum.write, number(v))
    }),
    ("managedLedgerDefaultAckQuorum", |_, s, v| {
        set(&mut s.bookkeeper.default_quorum.ack, number(v))
    }),
    ("managedLedgerDigestType", |_, s, v| {
        set(&mut s.bookkeeper.digest_type, digest_type(text(v)?))
    }),
    ("managedLedgerPassword", |_, s, v| {
        set(&mut s.bookkeeper.password, text(v).map(Vec::from))
    }),
    ("bookkeeperClientTimeoutInSeconds", |_, s, v| {
        set(&mut s.bookkeeper.request_timeout, seconds(v))
    }),
    (
        "bookkeeperClientSpeculativeReadTimeoutInMillis",
        |_, s, v| set(&mut s.bookkeeper.speculative_read_timeout, millis(v)),
    ),
    ("bookkeeperClientRackawarePolicyEnabled", |_, s, v| {
        set(&mut s.bookkeeper.rack_aware, boolean(v))
    }),
    ("bookkeeperClientIsolationGroups", |_, s, v| {
        set(
            &mut s.bookkeeper.affinity.primary,
            text(v).map(str::to_owned),
        )
    }),
    ("bookkeeperClientSecondaryIsolationGroups", |_, s, v| {
        set(
            &mut s.bookkeeper.affinity.secondary,
            text(v).map(str::to_owned),
        )
    }),
    ("bookkeeperClientMinNumRacksPerWriteQuorum", |_, s, v| {
        set(&mut s.bookkeeper.min_racks_per_write_quorum, number(v))
    }),
    (
        "bookkeeperClientEnforceMinNumRacksPerWriteQuorum",
        |_, s, v| set(&mut s.bookkeeper.enforce_min_racks, boolean(v)),
    ),
    ("bookkeeperClientHealthCheckEnabled", |_, s, v| {
        set(&mut s.bookkeeper.health_check, boolean(v))
    }),
    ("bookkeeperClientHealthCheckIntervalSeconds", |_, s, v| {
        set(&mut s.bookkeeper.health_check_interval, seconds(v))
    }),
    (
        "bookkeeperClientHealthCheckErrorThresholdPerInterval",
        |_, s, v| set(&mut s.bookkeeper.health_check_error_threshold, number(v)),
    ),
    (
        "bookkeeperClientHealthCheckQuarantineTimeInSeconds",
        |_, s, v| set(&mut s.bookkeeper.quarantine_time, seconds(v)),
    ),
    ("loadBalancerReportUpdateMinIntervalMillis", |c, _, v| {
        set(&mut c.ownership.load.report_interval, millis(v))
    }),
    ("loadBalancerReportUpdateMaxIntervalMinutes", |c, _, v| {
        set(&mut c.ownership.load.report_interval_max, minutes(v))
    }),
    ("loadBalancerReportUpdateThresholdPercentage", |c, _, v| {
        set(&mut c.ownership.load.report_threshold_percent, float(v))
    }),
    ("loadBalancerHistoryResourcePercentage", |c, _, v| {
        set(
            &mut c.ownership.load.history_weight,
            decimal(v).filter(|weight| (0.0..1.0).contains(weight)),
        )
    }),
    ("loadBalancerDistributeBundlesEvenlyEnabled", |c, _, v| {
        set(&mut c.ownership.load.distribute_bundles_evenly, boolean(v))
    }),
    ("loadBalancerBrokerMaxTopics", |c, _, v| {
        set(&mut c.ownership.load.broker_topics_max, number(v))
    }),
    (
        "loadBalancerBrokerOverloadedThresholdPercentage",
        |c, _, v| set(&mut c.ownership.load.overloaded_percent, float(v)),
    ),
    ("failureDomainsEnabled", |c, _, v| {
        set(&mut c.ownership.load.failure_domains_enabled, boolean(v))
    }),
    ("loadBalancerSheddingEnabled", |c, _, v| {
        set(&mut c.ownership.load.shedding_enabled, boolean(v))
    }),
    ("loadBalancerSheddingIntervalMinutes", |c, _, v| {
        set(&mut c.ownership.load.shedding_interval, minutes(v))
    }),
    ("loadBalancerBrokerThresholdShedderPercentage", |c, _, v| {
        set(&mut c.ownership.load.shedding_threshold_percent, float(v))
    }),
    (
        "loadBalancerSheddingConditionHitCountThreshold",
        |c, _, v| set(&mut c.ownership.load.shedding_hits, number(v)),
    ),
    (
        "loadBalancerBundleUnloadMinThroughputThreshold",
        |c, _, v| {
            set(
                &mut c.ownership.load.shedding_load_min,
                decimal(v).map(|rate| rate * MIB),
            )
        },
    ),
    ("loadBalancerSheddingGracePeriodMinutes", |c, _, v| {
        set(&mut c.ownership.load.shedding_grace_period, minutes(v))
    }),
    ("maxUnloadBundleNumPerShedding", |c, _, v| {
        set(
            &mut c.ownership.load.shedding_moves_max,
            Some(number(v).filter(|&moves| moves > 0)),
        )
    }),
    ("loadBalancerSheddingExcludedNamespaces", |c, _, v| {
        set(
            &mut c.ownership.load.shedding_excluded_namespaces,
            text(v).map(names),
        )
    }),
    ("loadBalancerAutoBundleSplitEnabled", |c, _, v| {
        set(&mut c.ownership.load.auto_split_enabled, boolean(v))
    }),
    ("loadBalancerAutoUnloadSplitBundlesEnabled", |c, _, v| {
        set(&mut c.ownership.load.unload_split_bundles, boolean(v))
    }),
    ("defaultNamespaceBundleSplitAlgorithm", |c, _, v| {
        set(
            &mut c.ownership.load.split_algorithm,
            text(v).and_then(SplitAlgorithm::parse),
        )
    }),
    ("loadBalancerSplitIntervalMinutes", |c, _, v| {
        set(&mut c.ownership.load.split_interval, minutes(v))
    }),
    (
        "loadBalancerNamespaceBundleSplitConditionHitCountThreshold",
        |c, _, v| set(&mut c.ownership.load.split_hits, number(v)),
    ),
    (
        "loadBalancerMaxNumberOfBundlesToSplitPerCycle",
        |c, _, v| set(&mut c.ownership.load.splits_max, number(v)),
    ),
    ("loadBalancerNamespaceMaximumBundles", |c, _, v| {
        set(&mut c.ownership.load.namespace_bundles_max, number(v))
    }),
    ("loadBalancerNamespaceBundleMaxTopics", |c, _, v| {
        set(&mut c.ownership.load.bundle_topics_max, number(v))
    }),
    ("loadBalancerNamespaceBundleMaxSessions", |c, _, v| {
        set(&mut c.ownership.load.bundle_sessions_max, limit(v))
    }),
    ("loadBalancerNamespaceBundleMaxMsgRate", |c, _, v| {
        set(&mut c.ownership.load.bundle_message_rate_max, float(v))
    }),
    (
        "loadBalancerNamespaceBundleMaxBandwidthMbytes",
        |c, _, v| {
            set(
                &mut c.ownership.load.bundle_throughput_max,
                float(v).map(|rate| rate * MIB),
            )
        },
    ),
    ("flowOrQpsDifferenceThresholdPercentage", |c, _, v| {
        set(&mut c.ownership.load.flow_split_margin_percent, float(v))
    }),
    ("loadBalancerOverrideBrokerNicSpeedGbps", |c, _, v| {
        let speed = decimal(v).filter(|speed| *speed > 0.0);
        set(&mut c.network_gigabits, Some(speed))
    }),
    ("exposeBundlesMetricsInPrometheus", |c, _, v| {
        set(&mut c.bundle_metrics, boolean(v))
    }),
    ("namespaceBundleUnloadingTimeoutMs", |c, _, v| {
        set(&mut c.ownership.unload_timeout, millis(v))
    }),
];

/// The setter of a key that only a cluster supports.
pub fn setter(key: &str) -> Option<Setter> {
    let found = SETTERS.iter().find(|(name, _)| *name == key);
    found.map(|(_, setter)| *setter)
}

/// Replaces the defaults that differ from those of `hulse standalone`.
pub fn apply_defaults(settings: &mut BrokerSettings) {
    settings.websocket.is_enabled = false;
    settings.cluster = String::new();
    let system = rustix::system::uname();
    settings.advertised_address = system.nodename().to_string_lossy().into_owned();
}

/// Checks the required keys and the constraints between keys.
pub fn check(settings: &BrokerSettings, stores: &StoreSettings) -> Result<(), ConfigError> {
    let quorum = stores.bookkeeper.default_quorum;
    let conflict = if stores.metadata_url.is_empty() {
        "metadataStoreUrl is not set: expected zk:HOST:PORT or etcd:http://HOST:PORT".to_owned()
    } else if settings.cluster.is_empty() {
        "clusterName is not set: expected the name given to initialize-cluster-metadata".to_owned()
    } else if quorum.ensemble < quorum.write || quorum.write < quorum.ack {
        format!(
            "managedLedgerDefaultEnsembleSize={}, managedLedgerDefaultWriteQuorum={} and \
             managedLedgerDefaultAckQuorum={}: each must be at least the next",
            quorum.ensemble, quorum.write, quorum.ack
        )
    } else {
        return Ok(());
    };
    Err(ConfigError::Conflict(conflict))
}

fn set_if_unset(target: &mut String, value: &str) -> Option<()> {
    if target.is_empty() {
        value.clone_into(target);
    }
    Some(())
}

fn set_if_positive(target: &mut Duration, value: Duration) -> Option<()> {
    if !value.is_zero() {
        *target = value;
    }
    Some(())
}

fn float(value: TypedValue<'_>) -> Option<f64> {
    number::<i32>(value).map(f64::from)
}

fn names(list: &str) -> Vec<String> {
    let names = list.split(',').map(str::trim);
    names
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

fn digest_type(name: &str) -> Option<DigestType> {
    Some(match name.to_ascii_uppercase().as_str() {
        "CRC32" => DigestType::Crc32,
        "CRC32C" => DigestType::Crc32c,
        "MAC" => DigestType::Mac,
        "DUMMY" => DigestType::Dummy,
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
