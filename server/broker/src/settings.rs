//! What can be set, in the broker's own words. Where the numbers come from (a file, the command line) is the
//! application's affair; the comment names the Pulsar key that a user would know it by.

use crate::addresses::{AdvertisedListener, BindAddress};
use crate::memory_manager::DEFAULT_PUBLISH_BUFFER_BYTES;
use hulse_events::{BacklogQuota, BacklogQuotaPolicy};
use hulse_topic::TopicSettings;
use std::path::PathBuf;
use std::time::Duration;

/// Everything a broker needs to know before it opens its doors. Defaults are Pulsar's where Pulsar has them.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerSettings {
    /// Where everything that lasts is kept (`hulse.dataDirectory`). Made if missing.
    pub data_directory: PathBuf,
    /// Name or address of the interface to listen on (`bindAddress`).
    pub bind_address: String,
    /// Port of the binary protocol; 0: any free one (`brokerServicePort`).
    pub binary_port: u16,
    /// Port of the HTTP pages; 0: any free one (`webServicePort`).
    pub web_port: u16,
    /// The host that clients are sent to by a lookup (`advertisedAddress`).
    pub advertised_address: String,
    /// Addresses that lookups send clients to, by the name of a listener (`advertisedListeners`), in order.
    pub advertised_listeners: Vec<AdvertisedListener>,
    /// The listener for clients that ask for none; without it, the first (`internalListenerName`).
    pub internal_listener: Option<String>,
    /// More ports of the binary protocol (`bindAddresses`).
    pub bind_addresses: Vec<BindAddress>,
    /// Name of this cluster (`clusterName`).
    pub cluster: String,
    /// Most connections at a time, 0: no limit (`brokerMaxConnections`).
    pub connections_max: u32,
    /// Most connections at a time from one address, 0: no limit (`brokerMaxConnectionsPerIp`).
    pub connections_per_address_max: u32,
    /// Largest entry a client may send, bytes (`maxMessageSize`).
    pub message_size_max: u32,
    /// How often a silent peer is asked whether it is there (`keepAliveIntervalSeconds`).
    pub keep_alive_interval: Duration,
    /// How long a peer may take to prove it is alive when somebody wants its place
    /// (`connectionLivenessCheckTimeoutMillis`).
    pub liveness_timeout: Duration,
    /// Publishes of one connection that may wait for the disk before its socket is no longer read
    /// (`maxPendingPublishRequestsPerConnection`).
    pub pending_publishes_max: u32,
    /// Publishes to non-persistent topics of one connection that may be under way; more are dropped
    /// (`maxConcurrentNonPersistentMessagePerConnection`).
    pub non_persistent_publishes_max: u32,
    /// Bytes of a consumer's own key-value pairs (`maxConsumerMetadataSize`).
    pub consumer_metadata_bytes_max: usize,
    /// Most partitions of a topic, 0: no limit of its own (`maxNumPartitionsPerPartitionedTopic`).
    pub partitions_per_topic_max: u32,
    /// Longest pattern of topic names that is applied for a client, bytes (`subscriptionPatternMaxLength`).
    pub topics_pattern_length_max: usize,
    /// Whether patterns are applied for clients at all (`enableBrokerSideSubscriptionPatternEvaluation`).
    pub topics_patterns_evaluated: bool,
    /// Whether clients are told that they may watch lists of topics (`enableBrokerTopicListWatcher`).
    pub topic_watchers_enabled: bool,
    /// Which of Pulsar's load managers would be in charge (`loadManagerClassName`). With the extensible one, clients of an
    /// unloaded topic are told where it is ...
    pub load_manager: String,
    /// ... unless that is switched off (`loadBalancerMultiPhaseBundleUnload`).
    pub multi_phase_unload: bool,
    /// Whether clients may give a topic its schema (`isAllowAutoUpdateSchemaEnabled`).
    pub schema_updates_allowed: bool,
    /// Whether topics with a schema refuse producers without one (`isSchemaValidationEnforced`).
    pub schema_validation_enforced: bool,
    /// Whether single topics may have policies of their own (`topicLevelPoliciesEnabled`).
    pub topic_policies_enabled: bool,
    /// What topics live by: creation on use, limits, sizes of reads.
    pub topics: TopicSettings,
    /// Messages that all consumers together may hold unacknowledged (`maxUnackedMessagesPerBroker`), 0: any number; and the
    /// part of them that a subscription may hold when they do (`maxUnackedMessagesPerSubscriptionOnBrokerBlocked`).
    pub unacked_max: (u64, f64),
    /// Whether policies may put another entry filter in the place of the broker's (`allowOverrideEntryFilters`).
    pub allow_filter_override: bool,
    /// Whether topics that are made on use have partitions (`allowAutoTopicCreationType`).
    pub auto_topics_are_partitioned: bool,
    /// How many (`defaultNumPartitions`).
    pub auto_partitions: u32,
    /// What may wait to be acknowledged, where a namespace says nothing.
    pub backlog_quota: BacklogQuotaSettings,
    /// What logs live by: when a ledger is full, what is kept of consumed ones.
    pub ledgers: hulse_managed_ledger::Settings,
    /// Bytes of messages without a receipt, of all connections, above which nobody who has one is read from
    /// (`maxMessagePublishBufferSizeInMB`); 0: any number.
    pub publish_buffer_bytes: u64,
    /// Memory for entries just written, all topics of all shards together (`managedLedgerCacheSizeMB`).
    pub tail_cache_bytes: u64,
    /// Desks, each with a thread and its share of the topics (`hulse.shards`).
    pub shards: u32,
    /// Threads that read old entries from disk (`hulse.readerThreads`).
    pub reader_threads: u32,
    /// Room for everything that is kept; 0: the whole disk (`hulse.diskSpaceMb`).
    pub disk_bytes_max: u64,
    /// Bytes that are written again in a second, at most, to give back the space of dead entries
    /// (`hulse.rewritingRateMb`).
    pub compaction_bytes_per_second: u64,
    /// Size of a segment file of the log (`hulse.segmentSizeMb`).
    pub segment_bytes: u64,
    /// Whether deliveries say what they cost (PIP-491's field; `hulse.messagePermits`).
    pub message_permits: bool,
    /// Every key of the configuration with its value as an operator may see it, for the page that shows them.
    pub configuration: Vec<(String, String)>,
    /// How long a stop may take before the process ends regardless (`brokerShutdownTimeoutMs`).
    pub shutdown_timeout: Duration,
}

/// The keys `backlogQuota...`, as Pulsar has them: one policy for two limits, of which the first can be said in two ways.
#[derive(Clone, Debug, PartialEq)]
pub struct BacklogQuotaSettings {
    /// `backlogQuotaCheckEnabled`.
    pub check_enabled: bool,
    /// `backlogQuotaCheckIntervalInSeconds`.
    pub check_interval: Duration,
    /// `backlogQuotaDefaultLimitGB`; 0 or less: `bytes` counts.
    pub gigabytes: f64,
    /// `backlogQuotaDefaultLimitBytes`; below 0: no limit.
    pub bytes: i64,
    /// `backlogQuotaDefaultLimitSecond`; 0 or less: no limit.
    pub seconds: i64,
    /// `backlogQuotaDefaultRetentionPolicy`.
    pub policy: BacklogQuotaPolicy,
}

impl Default for BacklogQuotaSettings {
    fn default() -> BacklogQuotaSettings {
        BacklogQuotaSettings {
            check_enabled: true,
            check_interval: Duration::from_secs(60),
            gigabytes: -1.0,
            bytes: -1,
            seconds: -1,
            policy: BacklogQuotaPolicy::ProducerRequestHold,
        }
    }
}

impl BacklogQuotaSettings {
    /// How many bytes may wait.
    pub fn size_quota(&self) -> BacklogQuota {
        const GIB: f64 = 1024.0 * 1024.0 * 1024.0;
        let limit = match self.gigabytes > 0.0 {
            // A fraction of a byte, or more than there are, does not matter.
            true => Some((self.gigabytes * GIB) as u64),
            false => u64::try_from(self.bytes).ok(),
        };
        let policy = self.policy;
        BacklogQuota { limit, policy }
    }

    /// How many seconds a message may wait.
    pub fn age_quota(&self) -> BacklogQuota {
        let limit = u64::try_from(self.seconds).ok().filter(|limit| *limit > 0);
        let policy = self.policy;
        BacklogQuota { limit, policy }
    }
}

impl Default for BrokerSettings {
    fn default() -> BrokerSettings {
        const MIB: u64 = 1024 * 1024;
        BrokerSettings {
            data_directory: PathBuf::from("data"),
            bind_address: "0.0.0.0".to_owned(),
            binary_port: 6650,
            web_port: 8080,
            advertised_address: "localhost".to_owned(),
            advertised_listeners: Vec::new(),
            internal_listener: None,
            bind_addresses: Vec::new(),
            cluster: "standalone".to_owned(),
            connections_max: 0,
            connections_per_address_max: 0,
            message_size_max: hulse_pulsar_wire::frame::DEFAULT_MAX_MESSAGE_SIZE,
            keep_alive_interval: Duration::from_secs(30),
            liveness_timeout: Duration::from_secs(5),
            pending_publishes_max: 1000,
            non_persistent_publishes_max: 1000,
            consumer_metadata_bytes_max: 1024,
            partitions_per_topic_max: 0,
            topics_pattern_length_max: 50,
            topics_patterns_evaluated: true,
            topic_watchers_enabled: true,
            load_manager: "org.apache.pulsar.broker.loadbalance.impl.ModularLoadManagerImpl".into(),
            multi_phase_unload: true,
            schema_updates_allowed: true,
            schema_validation_enforced: false,
            topic_policies_enabled: true,
            topics: TopicSettings::default(),
            unacked_max: (0, 0.16),
            allow_filter_override: false,
            auto_topics_are_partitioned: false,
            auto_partitions: 1,
            backlog_quota: BacklogQuotaSettings::default(),
            ledgers: hulse_managed_ledger::Settings::default(),
            publish_buffer_bytes: DEFAULT_PUBLISH_BUFFER_BYTES,
            tail_cache_bytes: 64 * MIB,
            shards: 1,
            reader_threads: 1,
            disk_bytes_max: 0,
            compaction_bytes_per_second: 64 * MIB,
            segment_bytes: 64 * MIB,
            message_permits: true,
            configuration: Vec::new(),
            shutdown_timeout: Duration::from_secs(60),
        }
    }
}
