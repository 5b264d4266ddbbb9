//! The load manager's configuration.

use crate::SplitAlgorithm;
use std::time::Duration;

const MIB: f64 = 1024.0 * 1024.0;
const MINUTE: Duration = Duration::from_secs(60);

/// Each field names its key in Pulsar's `broker.conf`. The defaults are Pulsar's.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// `loadBalancerReportUpdateMinIntervalMillis`: how often a broker samples its load.
    pub report_interval: Duration,
    /// `loadBalancerReportUpdateMaxIntervalMinutes`: how often an unchanged report is written.
    pub report_interval_max: Duration,
    /// `loadBalancerReportUpdateThresholdPercentage`: a change that is reported early.
    pub report_threshold_percent: f64,
    /// Hulse only: about how many brokers of a cluster report a changed load in one `report_interval`.
    pub reports_per_interval: usize,
    /// `loadBalancerHistoryResourcePercentage`: the weight, from 0 to 1, that a smoothed rate keeps
    /// after one minute.
    pub history_weight: f64,

    /// `loadBalancerDistributeBundlesEvenlyEnabled`: prefer the brokers with the fewest bundles of
    /// the namespace.
    pub distribute_bundles_evenly: bool,
    /// `loadBalancerBrokerMaxTopics`: avoid brokers with more topics.
    pub broker_topics_max: u64,
    /// `loadBalancerBrokerOverloadedThresholdPercentage`: avoid brokers that use more CPU.
    pub overloaded_percent: f64,
    /// `failureDomainsEnabled`: spread an anti-affinity group over failure domains first.
    pub failure_domains_enabled: bool,

    /// `loadBalancerSheddingEnabled`.
    pub shedding_enabled: bool,
    /// `loadBalancerSheddingIntervalMinutes`.
    pub shedding_interval: Duration,
    /// `loadBalancerBrokerThresholdShedderPercentage`: the distance from the mean load at which
    /// shedding starts. It stops at half of this distance.
    pub shedding_threshold_percent: f64,
    /// `loadBalancerSheddingConditionHitCountThreshold`: the consecutive unbalanced rounds that are
    /// tolerated.
    pub shedding_hits: u32,
    /// `loadBalancerBundleUnloadMinThroughputThreshold`, here in bytes per second and there in
    /// MiB/s: a smaller difference between two brokers is not worth a move.
    pub shedding_load_min: f64,
    /// `loadBalancerSheddingGracePeriodMinutes`: how long a moved bundle stays.
    pub shedding_grace_period: Duration,
    /// `maxUnloadBundleNumPerShedding`, where -1 is `None`.
    pub shedding_moves_max: Option<usize>,
    /// `loadBalancerSheddingExcludedNamespaces`.
    pub shedding_excluded_namespaces: Vec<String>,

    /// `loadBalancerAutoBundleSplitEnabled`.
    pub auto_split_enabled: bool,
    /// `loadBalancerAutoUnloadSplitBundlesEnabled`.
    pub unload_split_bundles: bool,
    /// `defaultNamespaceBundleSplitAlgorithm`.
    pub split_algorithm: SplitAlgorithm,
    /// `loadBalancerSplitIntervalMinutes`.
    pub split_interval: Duration,
    /// `loadBalancerNamespaceBundleSplitConditionHitCountThreshold`: the consecutive checks that a
    /// bundle may exceed a limit.
    pub split_hits: u32,
    /// `loadBalancerMaxNumberOfBundlesToSplitPerCycle`, on each broker.
    pub splits_max: usize,
    /// `loadBalancerNamespaceMaximumBundles`.
    pub namespace_bundles_max: usize,
    /// `loadBalancerNamespaceBundleMaxTopics`.
    pub bundle_topics_max: u64,
    /// `loadBalancerNamespaceBundleMaxSessions`: producers plus consumers; 0 is no limit.
    pub bundle_sessions_max: u64,
    /// `loadBalancerNamespaceBundleMaxMsgRate`: in plus out.
    pub bundle_message_rate_max: f64,
    /// `loadBalancerNamespaceBundleMaxBandwidthMbytes`, here in bytes per second: in plus out.
    pub bundle_throughput_max: f64,
    /// `flowOrQpsDifferenceThresholdPercentage`: how far above the two previous limits a bundle
    /// must be for `flow_or_qps_equally_divide`.
    pub flow_split_margin_percent: f64,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            report_interval: Duration::from_secs(5),
            report_interval_max: 15 * MINUTE,
            report_threshold_percent: 10.0,
            reports_per_interval: 5,
            history_weight: 0.9,
            distribute_bundles_evenly: true,
            broker_topics_max: 50_000,
            overloaded_percent: 85.0,
            failure_domains_enabled: false,
            shedding_enabled: true,
            shedding_interval: MINUTE,
            shedding_threshold_percent: 10.0,
            shedding_hits: 3,
            shedding_load_min: 10.0 * MIB,
            shedding_grace_period: 30 * MINUTE,
            shedding_moves_max: None,
            shedding_excluded_namespaces: Vec::new(),
            auto_split_enabled: true,
            unload_split_bundles: true,
            split_algorithm: SplitAlgorithm::RangeEquallyDivide,
            split_interval: MINUTE,
            split_hits: 3,
            splits_max: 10,
            namespace_bundles_max: 128,
            bundle_topics_max: 1000,
            bundle_sessions_max: 1000,
            bundle_message_rate_max: 30_000.0,
            bundle_throughput_max: 100.0 * MIB,
            flow_split_margin_percent: 10.0,
        }
    }
}
