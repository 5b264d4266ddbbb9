//! Broker-side dead-lettering. A topic passes an entry to its shard's dead-letter producer and
//! acknowledges it once the copy is stored.

use crate::StoredEntry;
use hulse_model::{AckSet, NameError, TopicName};

/// The subscription property that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "hulse.dead-letter.topic";
/// The subscription property that enables dead-lettering, after this many deliveries.
pub const DEAD_LETTER_DELIVERIES: &str = "hulse.dead-letter.max-deliveries";
/// The subscription property that names a subscription to create on the dead-letter topic.
pub const DEAD_LETTER_SUBSCRIPTION: &str = "hulse.dead-letter.initial-subscription";
/// The subscription property in which the broker records the role that set the dead-letter policy.
/// It is outside `hulse.dead-letter.*`, where an unknown property makes the policy invalid.
pub const DEAD_LETTER_ROLE: &str = "hulse.dead-letter-role";

/// The dead-letter topic that Pulsar clients use by default. All partitions of a topic share it.
///
/// # Errors
/// The subscription's name cannot be part of a topic name.
pub fn default_dead_letter_topic(
    topic: &TopicName,
    subscription: &str,
) -> Result<TopicName, NameError> {
    TopicName::parse(&format!("{}-{subscription}-DLQ", topic.base()))
}

/// A request to dead-letter an entry. Always gets a [`DeadLetterResponse`].
#[derive(Clone, Debug, PartialEq)]
pub struct DeadLetterRequest {
    /// Chosen by the topic and echoed in the response.
    pub op_id: u64,
    /// The dead-letter topic.
    pub target: TopicName,
    /// The source subscription.
    pub subscription: String,
    /// A subscription to create on the target before publishing.
    pub initial_subscription: Option<String>,
    /// The role that set the dead-letter policy, if it was authenticated.
    pub role: Option<String>,
    /// The entry as stored in the source topic.
    pub entry: StoredEntry,
    /// The messages of a batch to dead-letter, or `None` for all.
    pub remaining: Option<AckSet>,
    /// Set if the entry is part of a chunked message.
    pub chunk: Option<DeadLetterChunk>,
}

/// A chunk's place in one copy of its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterChunk {
    /// Unique to this copy, so that clients do not mix it up with an interrupted one.
    pub uuid: String,
    /// The request for the previous chunk, if it has no response yet. Unless that one succeeds,
    /// this one gets [`DeadLetterError::Busy`].
    pub after: Option<u64>,
}

/// The outcome of a dead-letter request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterResponse {
    /// The request's id.
    pub op_id: u64,
    /// The topic or partition in which all messages are durable. After an error, some or all may
    /// still have been stored.
    pub result: Result<TopicName, DeadLetterError>,
}

/// Why a dead-letter request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeadLetterError {
    /// Too many transfers are in flight, or this one was cancelled. Nothing was sent.
    Busy,
    /// The target's error message.
    Rejected(String),
}
