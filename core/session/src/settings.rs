//! Settings shared by all sessions of a broker.

use crate::authentication::AuthenticationPolicy;
use crate::listeners::{Listeners, ServiceAddress};
use hulse_pulsar_wire::frame::DEFAULT_MAX_MESSAGE_SIZE;
use std::time::Duration;

/// Session limits and addresses. Fields name the corresponding Pulsar key, if any.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionSettings {
    /// The server version in CONNECTED. Clients only print it.
    pub server_version: String,
    /// `None` if credentials are ignored: `authenticationEnabled`.
    pub authentication: Option<AuthenticationPolicy>,
    /// Largest entry (headers and payload), bytes: `maxMessageSize`.
    pub max_message_size: u32,
    /// Time between keepalive ticks, and the deadline of the handshake: `keepAliveIntervalSeconds`.
    pub keepalive_interval: Duration,
    /// Timeout of the liveness check on a producer or consumer conflict:
    /// `connectionLivenessCheckTimeoutMillis`. Zero disables the check, and the existing client
    /// always wins.
    pub liveness_probe_timeout: Duration,
    /// Pending SENDs above which reading pauses; it resumes at half:
    /// `maxPendingPublishRequestsPerConnection`.
    pub pending_publishes_max: u64,
    /// Bytes of pending SENDs above which reading pauses; it resumes at half.
    pub pending_publish_bytes_max: u64,
    /// Limit on pending SENDs to non-persistent topics; more are dropped:
    /// `maxConcurrentNonPersistentMessagePerConnection`.
    pub non_persistent_publishes_max: usize,
    /// Other pending requests above which reading pauses; it resumes at half.
    pub pending_requests_max: u64,
    /// The same limit for requests whose response can fill a frame (topic lists, schemas). Their
    /// responses cannot be throttled once requested.
    pub pending_large_requests_max: u64,
    /// Bytes of unwritten responses, including overhead, above which reading pauses; it resumes at
    /// half.
    pub unwritten_response_bytes_max: u64,
    /// Maximum producers per connection, and separately consumers.
    pub handles_max: usize,
    /// Maximum total bytes of metadata and hash ranges for a connection's producers, and separately
    /// its consumers.
    pub handles_metadata_bytes_max: usize,
    /// Maximum topic list watchers per connection.
    pub watches_max: usize,
    /// Maximum size of a consumer's metadata: `maxConsumerMetadataSize`.
    pub consumer_metadata_bytes_max: usize,
    /// Whether the broker applies patterns of topic names for the client: `enableBrokerSideSubscriptionPatternEvaluation`.
    pub pattern_evaluation_enabled: bool,
    /// Whether topic list watchers are advertised: `enableBrokerTopicListWatcher`.
    pub topic_watchers_enabled: bool,
    /// Longest pattern of topic names that the broker applies for the client, bytes: `subscriptionPatternMaxLength`.
    pub topics_pattern_length_max: usize,
    /// The advertised addresses that LOOKUP returns.
    pub listeners: Listeners,
    /// Whether LOOKUP asks a cluster for the owner. Otherwise this broker owns every topic.
    pub is_clustered: bool,
    /// Whether unloading a topic sends clients the broker URL, which saves a lookup:
    /// `loadManagerClassName` and `loadBalancerMultiPhaseBundleUnload`.
    pub send_assigned_broker_url: bool,
    /// Whether topics with a schema reject producers without one: `isSchemaValidationEnforced`.
    pub schema_validation_enforced: bool,
    /// `aggregatePublisherStatsByProducerName`.
    pub aggregates_by_producer_name: bool,
    /// Whether the v5 client API is served: `scalableTopicsEnabled`.
    pub scalable_topics_enabled: bool,
    /// `exposingBrokerEntryMetadataToClientEnabled`.
    pub exposes_entry_metadata: bool,
    /// `transactionCoordinatorEnabled`.
    pub transactions_enabled: bool,
    /// Whether MESSAGE includes its permit cost (PIP-491).
    pub message_permits_enabled: bool,
}

impl SessionSettings {
    /// Pulsar's defaults, with these addresses advertised.
    pub fn with_service_urls(
        broker_service_url: String,
        broker_service_url_tls: Option<String>,
    ) -> SessionSettings {
        SessionSettings {
            server_version: concat!("Hulse/", env!("CARGO_PKG_VERSION")).to_owned(),
            authentication: None,
            max_message_size: DEFAULT_MAX_MESSAGE_SIZE,
            keepalive_interval: Duration::from_secs(30),
            liveness_probe_timeout: Duration::from_secs(5),
            pending_publishes_max: 1000,
            pending_publish_bytes_max: 64 * 1024 * 1024,
            non_persistent_publishes_max: 1000,
            pending_requests_max: 1000,
            pending_large_requests_max: 16,
            unwritten_response_bytes_max: 8 * 1024 * 1024,
            handles_max: 100_000,
            handles_metadata_bytes_max: 32 * 1024 * 1024,
            watches_max: 1000,
            consumer_metadata_bytes_max: 1024,
            pattern_evaluation_enabled: true,
            topic_watchers_enabled: true,
            topics_pattern_length_max: 50,
            listeners: Listeners::single(ServiceAddress {
                url: Some(broker_service_url),
                url_tls: broker_service_url_tls,
            }),
            is_clustered: false,
            send_assigned_broker_url: false,
            schema_validation_enforced: false,
            aggregates_by_producer_name: false,
            scalable_topics_enabled: true,
            exposes_entry_metadata: false,
            transactions_enabled: false,
            message_permits_enabled: true,
        }
    }
}
