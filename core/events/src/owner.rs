//! A session's question to the cluster: which broker serves a topic.

use hulse_model::{RequestId, TopicName};
use serde::{Deserialize, Serialize};

/// Finds the owner of a topic, assigning one if necessary. Response: `OwnerFound`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerRequest {
    /// Echoed in the response.
    pub request_id: RequestId,
    /// The topic, which need not exist.
    pub topic: TopicName,
    /// Whether a redirect told the client that this broker is to own the topic.
    pub authoritative: bool,
    /// The advertised listener whose URLs the client needs.
    pub listener: Option<String>,
}

/// Another broker, which owns the topic or has to be asked next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOwner {
    /// `pulsar://host:port`.
    pub url: Option<String>,
    /// `pulsar+ssl://host:port`.
    pub url_tls: Option<String>,
    /// Whether the client repeats the lookup there.
    pub is_redirect: bool,
    /// The flag to send with that lookup.
    pub authoritative: bool,
}
