//! Broker settings. The application loads them from files and the command line; each field's
//! comment names its configuration key.

use crate::addresses::{AdvertisedListener, BindAddress};
use crate::authorization::AuthorizationSettings;
use crate::membership::ClusterSettings;
use crate::memory_manager::DEFAULT_PUBLISH_BUFFER_BYTES;
use crate::replication::EdgeEndpoint;
use crate::tls::TlsSettings;
use hulse_auth::AuthenticationSettings;
use hulse_events::{BacklogQuota, BacklogQuotaPolicy};
use hulse_managed_ledger::EntryMetadata;
use hulse_replicator::ReplicationSettings;
use hulse_topic::TopicSettings;
use std::path::PathBuf;
use std::time::Duration;

/// The settings needed to start a broker. Defaults match Pulsar's where it has them.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerSettings {
    /// Directory for all persistent data, created if missing (`hulse.dataDirectory`).
    pub data_directory: PathBuf,
    /// Name or address of the interface to listen on (`bindAddress`).
    pub bind_address: String,
    /// Binary protocol port; 0 picks a free one (`brokerServicePort`).
    pub binary_port: u16,
    /// HTTP port; 0 picks a free one (`webServicePort`).
    pub web_port: u16,
    /// False if `brokerServicePort` is empty, which leaves only the TLS port.
    pub binary_port_enabled: bool,
    /// False if `webServicePort` is empty, which leaves only the TLS port.
    pub web_port_enabled: bool,
    /// The TLS ports and certificates.
    pub tls: TlsSettings,
    /// The host returned by lookups (`advertisedAddress`).
    pub advertised_address: String,
    /// The addresses returned by lookups per listener, in configured order (`advertisedListeners`).
    pub advertised_listeners: Vec<AdvertisedListener>,
    /// The listener for clients that specify none; defaults to the first (`internalListenerName`).
    pub internal_listener: Option<String>,
    /// Additional binary protocol ports (`bindAddresses`).
    pub bind_addresses: Vec<BindAddress>,
    /// Name of this cluster (`clusterName`).
    pub cluster: String,
    /// Ownership and load balancing, which a standalone broker does not use.
    pub cluster_settings: ClusterSettings,
    /// Providers and their keys, and this broker's own credentials.
    pub authentication: AuthenticationSettings,
    /// Superusers, proxies, and whether permissions are enforced.
    pub authorization: AuthorizationSettings,
    /// The limits of the HTTP server.
    pub http: HttpSettings,
    /// The distinct patterns that clients may watch (`hulse.maxWatchedTopicPatterns`).
    pub watched_patterns_max: usize,
    /// The WebSocket API.
    pub websocket: WebSocketSettings,
    /// The bundles of a new namespace (`defaultNumberOfNamespaceBundles`).
    pub namespace_bundles: u32,
    /// Connection limit; 0 means unlimited (`brokerMaxConnections`).
    pub connections_max: u32,
    /// Connection limit per IP address; 0 means unlimited (`brokerMaxConnectionsPerIp`).
    pub connections_per_address_max: u32,
    /// Largest entry a client may send, bytes (`maxMessageSize`).
    pub message_size_max: u32,
    /// How often an idle peer is pinged (`keepAliveIntervalSeconds`).
    pub keep_alive_interval: Duration,
    /// How long a peer has to answer a liveness check when another client wants to replace it
    /// (`connectionLivenessCheckTimeoutMillis`).
    pub liveness_timeout: Duration,
    /// Pending publishes per connection at which reading pauses
    /// (`maxPendingPublishRequestsPerConnection`).
    pub pending_publishes_max: u32,
    /// In-flight non-persistent publishes per connection; further ones are dropped
    /// (`maxConcurrentNonPersistentMessagePerConnection`).
    pub non_persistent_publishes_max: u32,
    /// Size limit of a consumer's metadata (`maxConsumerMetadataSize`).
    pub consumer_metadata_bytes_max: usize,
    /// Partition limit per topic; 0 leaves only the built-in limit
    /// (`maxNumPartitionsPerPartitionedTopic`).
    pub partitions_per_topic_max: u32,
    /// Longest topic pattern that the broker evaluates, in bytes (`subscriptionPatternMaxLength`).
    pub topics_pattern_length_max: usize,
    /// Whether the broker evaluates topic patterns
    /// (`enableBrokerSideSubscriptionPatternEvaluation`).
    pub topics_patterns_evaluated: bool,
    /// Whether topic list watchers are advertised to clients (`enableBrokerTopicListWatcher`).
    pub topic_watchers_enabled: bool,
    /// Whether the v5 client API is served (`scalableTopicsEnabled`).
    pub scalable_topics_enabled: bool,
    /// What is added to each stored entry (`brokerEntryMetadataInterceptors`).
    pub entry_metadata: EntryMetadata,
    /// Whether clients that ask receive it (`exposingBrokerEntryMetadataToClientEnabled`).
    pub exposes_entry_metadata: bool,
    /// The Pulsar load manager to emulate (`loadManagerClassName`). The extensible one sends
    /// clients the assigned broker address on unload.
    pub load_manager: String,
    /// Whether the extensible load manager sends that address
    /// (`loadBalancerMultiPhaseBundleUnload`).
    pub multi_phase_unload: bool,
    /// Whether topics with a schema reject producers without one (`isSchemaValidationEnforced`).
    pub schema_validation_enforced: bool,
    /// Whether topic-level policies are enabled (`topicLevelPoliciesEnabled`).
    pub topic_policies_enabled: bool,
    /// Whether a partitioned topic's statistics match producers by name
    /// (`aggregatePublisherStatsByProducerName`).
    pub aggregates_by_producer_name: bool,
    /// Whether a namespace may be deleted with its topics
    /// (`forceDeleteNamespaceAllowed`).
    pub allows_forced_namespace_deletion: bool,
    /// Whether a tenant may be deleted with its namespaces
    /// (`forceDeleteTenantAllowed`).
    pub allows_forced_tenant_deletion: bool,
    /// Whether a partitioned topic is deleted after its inactive partitions
    /// (`brokerDeleteInactivePartitionedTopicMetadataEnabled`).
    pub deletes_inactive_partitioned: bool,
    /// Topic defaults: auto-creation, limits and read sizes.
    pub topics: TopicSettings,
    /// The broker-wide limit on unacknowledged messages, 0 for none
    /// (`maxUnackedMessagesPerBroker`), and the fraction of it that one subscription may hold once
    /// it is reached (`maxUnackedMessagesPerSubscriptionOnBrokerBlocked`).
    pub unacked_max: (u64, f64),
    /// Whether policies may override the broker's entry filter (`allowOverrideEntryFilters`).
    pub allow_filter_override: bool,
    /// Whether auto-created topics are partitioned (`allowAutoTopicCreationType`).
    pub auto_topics_are_partitioned: bool,
    /// Partition count of auto-created partitioned topics (`defaultNumPartitions`).
    pub auto_partitions: u32,
    /// The default backlog quota.
    pub backlog_quota: BacklogQuotaSettings,
    /// Managed ledger settings, including rollover and retention.
    pub ledgers: hulse_managed_ledger::Settings,
    /// Geo-replication and the edge link. What topics need of them is in `topics`.
    pub replication: ReplicationSettings,
    /// Whether other clusters are reached only over TLS (`replicationTlsEnabled`).
    pub replication_needs_tls: bool,
    /// The remote of the edge link.
    pub edge: EdgeEndpoint,
    /// The credentials and concurrency of tiered storage; the rest is in `ledgers`.
    pub offloader: hulse_offload::Settings,
    /// Total size of pending publishes at which connections that have any stop reading; 0 means
    /// unlimited (`maxMessagePublishBufferSizeInMB`).
    pub publish_buffer_bytes: u64,
    /// Total size of the large messages that are being received (`hulse.largeMessageMemoryMb`).
    pub inbound_bytes: u32,
    /// Size of the cache of recent entries, across all shards (`managedLedgerCacheSizeMB`).
    pub tail_cache_bytes: u64,
    /// Number of shards, each with its own thread and subset of the topics (`hulse.shards`).
    pub shards: u32,
    /// Threads for network I/O and HTTP requests (`hulse.socketThreads`).
    pub socket_threads: usize,
    /// Threads that read old entries from disk (`hulse.readerThreads`).
    pub reader_threads: u32,
    /// Disk space limit; 0 means the whole disk (`hulse.diskSpaceMb`).
    pub disk_bytes_max: u64,
    /// The part of the disk that is kept for tenants that store little (`hulse.diskReservePercent`).
    pub disk_reserve_percent: u64,
    /// Write rate limit for segment compaction (`hulse.rewritingRateMb`).
    pub compaction_bytes_per_second: u64,
    /// The longest time that an append waits for others to share its sync
    /// (`journalMaxGroupWaitMSec`).
    pub journal_group_wait: Duration,
    /// Which series `/metrics` has.
    pub metrics: MetricsSettings,
    /// Size of a segment file of the log (`hulse.segmentSizeMb`).
    pub segment_bytes: u64,
    /// Whether deliveries carry their permit cost, as in PIP-491 (`hulse.messagePermits`).
    pub message_permits: bool,
    /// `/status.html` answers 200 while this file exists (`statusFilePath`).
    pub status_file: PathBuf,
    /// The program's version with its commit, for the admin API and the load report.
    pub version: &'static str,
    /// All configuration keys and values with secrets hidden, for the admin API.
    pub configuration: Vec<(String, String)>,
    /// The keys that can change at runtime.
    pub dynamic: crate::dynamic_configuration::Parser,
    /// How long shutdown may take before the process exits anyway (`brokerShutdownTimeoutMs`).
    pub shutdown_timeout: Duration,
}

/// Pulsar's `backlogQuota...` keys: a size limit (in GB or bytes), an age limit and one policy for
/// both.
#[derive(Clone, Debug, PartialEq)]
pub struct BacklogQuotaSettings {
    /// `backlogQuotaCheckEnabled`.
    pub check_enabled: bool,
    /// `backlogQuotaCheckIntervalInSeconds`.
    pub check_interval: Duration,
    /// `backlogQuotaDefaultLimitGB`. If not positive, `bytes` applies.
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
    /// The backlog size quota, in bytes.
    pub fn size_quota(&self) -> BacklogQuota {
        const GIB: f64 = 1024.0 * 1024.0 * 1024.0;
        let limit = match self.gigabytes > 0.0 {
            // Truncation and saturation are both acceptable here.
            true => Some((self.gigabytes * GIB) as u64),
            false => u64::try_from(self.bytes).ok(),
        };
        let policy = self.policy;
        BacklogQuota { limit, policy }
    }

    /// The message age quota, in seconds.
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
            binary_port_enabled: true,
            web_port_enabled: true,
            tls: TlsSettings::default(),
            advertised_address: "localhost".to_owned(),
            advertised_listeners: Vec::new(),
            internal_listener: None,
            bind_addresses: Vec::new(),
            cluster: "standalone".to_owned(),
            cluster_settings: ClusterSettings::default(),
            authentication: AuthenticationSettings::default(),
            authorization: AuthorizationSettings::default(),
            http: HttpSettings::default(),
            watched_patterns_max: 4000,
            websocket: WebSocketSettings::default(),
            namespace_bundles: 4,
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
            scalable_topics_enabled: true,
            entry_metadata: EntryMetadata::default(),
            exposes_entry_metadata: false,
            load_manager: "org.apache.pulsar.broker.loadbalance.impl.ModularLoadManagerImpl".into(),
            multi_phase_unload: true,
            schema_validation_enforced: false,
            topic_policies_enabled: true,
            aggregates_by_producer_name: false,
            allows_forced_namespace_deletion: false,
            allows_forced_tenant_deletion: false,
            deletes_inactive_partitioned: false,
            topics: TopicSettings::default(),
            unacked_max: (0, 0.16),
            allow_filter_override: false,
            auto_topics_are_partitioned: false,
            auto_partitions: 1,
            backlog_quota: BacklogQuotaSettings::default(),
            ledgers: hulse_managed_ledger::Settings::default(),
            replication: ReplicationSettings::default(),
            replication_needs_tls: false,
            edge: EdgeEndpoint::default(),
            offloader: hulse_offload::Settings::default(),
            publish_buffer_bytes: DEFAULT_PUBLISH_BUFFER_BYTES,
            inbound_bytes: crate::memory_manager::DEFAULT_INBOUND_BYTES,
            tail_cache_bytes: 64 * MIB,
            shards: crate::threads::sizing::default_shards(),
            socket_threads: crate::socket_threads(),
            reader_threads: 1,
            disk_bytes_max: 0,
            disk_reserve_percent: 5,
            compaction_bytes_per_second: 64 * MIB,
            journal_group_wait: Duration::from_millis(1),
            metrics: MetricsSettings::default(),
            segment_bytes: 64 * MIB,
            message_permits: true,
            status_file: PathBuf::new(),
            version: env!("CARGO_PKG_VERSION"),
            configuration: Vec::new(),
            dynamic: Default::default(),
            shutdown_timeout: Duration::from_secs(60),
        }
    }
}

/// The limits of the HTTP server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpSettings {
    /// `maxHttpServerConnections`. The open file limit applies too.
    pub connections_max: Option<usize>,
    /// `maxConcurrentHttpRequests`. The limit of connections applies too.
    pub requests_max: Option<usize>,
    /// The memory for responses (`hulse.httpResponseMemoryMb`).
    pub response_bytes_max: u64,
}

impl Default for HttpSettings {
    fn default() -> HttpSettings {
        HttpSettings {
            connections_max: Some(2048),
            requests_max: Some(1024),
            response_bytes_max: 192 * 1024 * 1024,
        }
    }
}

/// The settings of the WebSocket API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebSocketSettings {
    /// Whether it is served (`webSocketServiceEnabled`).
    pub is_enabled: bool,
    /// The largest message from a client (`webSocketMaxTextFrameSize`).
    pub frame_bytes_max: usize,
    /// Closes a socket without traffic; zero: never (`webSocketSessionIdleTimeoutMillis`).
    pub idle_timeout: Duration,
    /// Zero: no pings (`webSocketPingDurationSeconds`).
    pub ping_interval: Duration,
    /// The memory for the messages of all sockets (`webSocketPulsarClientMemoryLimitInMB`).
    pub memory_bytes: u64,
    /// The other origins whose pages may connect (`hulse.webSocketAllowedOrigins`).
    pub allowed_origins: Vec<String>,
}

impl Default for WebSocketSettings {
    fn default() -> WebSocketSettings {
        WebSocketSettings {
            is_enabled: true,
            frame_bytes_max: 1024 * 1024,
            idle_timeout: Duration::from_secs(300),
            ping_interval: Duration::ZERO,
            memory_bytes: 128 * 1024 * 1024,
            allowed_origins: Vec::new(),
        }
    }
}

/// Which series `/metrics` has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricsSettings {
    /// Series for topics instead of their sums by namespace (`exposeTopicLevelMetricsInPrometheus`). The
    /// others here need it.
    pub per_topic: bool,
    /// `exposeProducerLevelMetricsInPrometheus`.
    pub per_producer: bool,
    /// `exposeConsumerLevelMetricsInPrometheus`.
    pub per_consumer: bool,
    /// `exposeManagedCursorMetricsInPrometheus`.
    pub per_cursor: bool,
    /// A partition has its topic's name and the label `partition` (`splitTopicAndPartitionLabelInPrometheus`).
    pub has_partition_label: bool,
}

impl Default for MetricsSettings {
    fn default() -> MetricsSettings {
        MetricsSettings {
            per_topic: true,
            per_producer: false,
            per_consumer: false,
            per_cursor: false,
            has_partition_label: false,
        }
    }
}
