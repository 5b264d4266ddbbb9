//! Numbers and addresses a session lives by, the same for all sessions of a broker.

use crate::listeners::{Listeners, ServiceAddress};
use hulse_pulsar_wire::frame::DEFAULT_MAX_MESSAGE_SIZE;
use std::time::Duration;

/// Numbers and addresses a session lives by. Where Pulsar has a key, its name is given.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionSettings {
    /// What CONNECTED says the server is; clients print it, none interprets it.
    pub server_version: String,
    /// Largest entry (headers and payload), bytes: `maxMessageSize`.
    pub max_message_size: u32,
    /// Time between keepalive ticks, and the deadline of the handshake: `keepAliveIntervalSeconds`.
    pub keepalive_interval: Duration,
    /// How long a peer may take to show that it is alive when another wants its place:
    /// `connectionLivenessCheckTimeoutMillis`. Zero: it is not asked, and whoever holds a place keeps it.
    pub liveness_probe_timeout: Duration,
    /// SENDs without an answer at which reading pauses; it resumes at half:
    /// `maxPendingPublishRequestsPerConnection`.
    pub pending_publishes_max: u64,
    /// Bytes of SENDs without an answer at which reading pauses; it resumes at half.
    pub pending_publish_bytes_max: u64,
    /// SENDs to non-persistent topics without an answer; more are dropped:
    /// `maxConcurrentNonPersistentMessagePerConnection`.
    pub non_persistent_publishes_max: usize,
    /// Other requests without an answer at which reading pauses; it resumes at half.
    pub pending_requests_max: u64,
    /// The same for requests whose answers may be as large as a frame: lists of topics, schemas. Once asked, nothing
    /// keeps their answers back.
    pub pending_large_requests_max: u64,
    /// Bytes of answers that the connection has not taken yet, what it takes to keep them included, at which reading pauses; it resumes at half.
    pub unwritten_response_bytes_max: u64,
    /// Producers, and consumers, that one connection may hold.
    pub handles_max: usize,
    /// Bytes of key-value pairs and hash ranges that the open producers of a connection may say of themselves, all together;
    /// its consumers too.
    pub handles_metadata_bytes_max: usize,
    /// Lists of topics that one connection may watch.
    pub watches_max: usize,
    /// Bytes of a consumer's own key-value pairs: `maxConsumerMetadataSize`.
    pub consumer_metadata_bytes_max: usize,
    /// Whether the broker applies patterns of topic names for the client: `enableBrokerSideSubscriptionPatternEvaluation`.
    pub pattern_evaluation_enabled: bool,
    /// Whether clients are told that they may watch lists of topics: `enableBrokerTopicListWatcher`.
    pub topic_watchers_enabled: bool,
    /// Longest pattern of topic names that the broker applies for the client, bytes: `subscriptionPatternMaxLength`.
    pub topics_pattern_length_max: usize,
    /// Where clients reach this broker: what LOOKUP answers.
    pub listeners: Listeners,
    /// Whether clients of an unloaded topic are told where it is, so that they need not look it up: `loadManagerClassName`
    /// and `loadBalancerMultiPhaseBundleUnload`.
    pub send_assigned_broker_url: bool,
    /// Whether producers may give a topic its schema: `isAllowAutoUpdateSchemaEnabled`.
    pub schema_updates_allowed: bool,
    /// Whether topics with a schema refuse producers without one: `isSchemaValidationEnforced`.
    pub schema_validation_enforced: bool,
    /// Whether MESSAGE says how many permits it costs (PIP-491).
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
            send_assigned_broker_url: false,
            schema_updates_allowed: true,
            schema_validation_enforced: false,
            message_permits_enabled: true,
        }
    }
}
