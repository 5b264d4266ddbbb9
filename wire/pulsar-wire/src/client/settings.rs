//! Client configuration.

use std::time::Duration;

/// Client configuration. The defaults match the Java client.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientSettings {
    /// The version string sent in CONNECT.
    pub client_version: String,
    /// Time between keepalive ticks, and the deadline of the handshake.
    pub keepalive_interval: Duration,
    /// Timeout after which a request is abandoned and retried.
    pub operation_timeout: Duration,
    /// Initial retry delay; it doubles with each attempt.
    pub backoff_initial: Duration,
    /// Maximum retry delay.
    pub backoff_max: Duration,
    /// How long to retry the first open of a producer or consumer after retryable errors; `None`
    /// means forever.
    pub open_retry_timeout: Option<Duration>,
    /// Maximum unconfirmed sends per producer. A batch counts as one.
    pub pending_sends_max: usize,
    /// Whether to switch to the broker returned by a lookup when the current broker does not serve
    /// the topic.
    pub follow_lookups: bool,
    /// Enables batch index acks. Otherwise a batch is acked once all its messages are.
    pub batch_index_acks: bool,
    /// Whether connections use TLS, and so the TLS addresses from lookups.
    pub use_tls: bool,
    /// The listener whose addresses lookups return.
    pub listener_name: Option<String>,
    /// Announces that replicated entries carry their source position, by which brokers then
    /// deduplicate and confirm them.
    pub is_replicator: bool,
    /// The client on whose behalf the connections are made.
    pub original: Option<OriginalPrincipal>,
}

/// The fields of CONNECT by which a proxy names its client.
#[derive(Clone, Debug, PartialEq)]
pub struct OriginalPrincipal {
    /// `original_principal`.
    pub role: String,
    /// `original_auth_method`.
    pub method: String,
    /// `original_auth_data`.
    pub data: Option<String>,
}

impl ClientSettings {
    pub(crate) fn backoff(&self) -> hulse_model::Backoff {
        hulse_model::Backoff::new(self.backoff_initial, self.backoff_max)
    }
}

impl Default for ClientSettings {
    fn default() -> ClientSettings {
        ClientSettings {
            client_version: concat!("Hulse-client-v", env!("CARGO_PKG_VERSION")).to_owned(),
            keepalive_interval: Duration::from_secs(30),
            operation_timeout: Duration::from_secs(30),
            backoff_initial: Duration::from_millis(100),
            backoff_max: Duration::from_secs(60),
            open_retry_timeout: None,
            pending_sends_max: 1000,
            follow_lookups: false,
            batch_index_acks: true,
            use_tls: false,
            listener_name: None,
            is_replicator: false,
            original: None,
        }
    }
}
