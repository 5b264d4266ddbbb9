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

/// Marks a topic that has received dead letters, whatever its name. The value is `true`,
/// or the position after which entries are retained (`7:3`) if a deleted subscription consumed the
/// earlier ones.
pub const DEAD_LETTERS_PROPERTY: &str = "hulse.dead-letters";

/// Begins the uuid of a chunked message that a broker copies.
pub const COPY_UUID_PREFIX: &str = "hulse-copy-";

/// Begins the name of a cursor that returns dead letters.
pub const REDRIVE_PREFIX: &str = "hulse.redrive.";

/// The property of such a cursor that names the topic which the dead letters return to.
pub const REDRIVE_TOPIC: &str = "hulse.redrive.topic";
/// The property of such a cursor that names the subscription which they return to.
pub const REDRIVE_SUBSCRIPTION: &str = "hulse.redrive.subscription";

/// The cursor on a dead-letter topic that returns its messages to this subscription.
#[must_use]
pub fn redrive_cursor(topic: &TopicName, subscription: &str) -> String {
    let hash = hulse_model::hash::murmur3_32(topic.as_str().as_bytes());
    format!("{REDRIVE_PREFIX}{subscription}.{hash:08x}")
}

/// Asks a dead-letter topic to return messages to the subscription that they came from.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RedriveRequest {
    /// The subscription's topic, with all its partitions.
    pub topic: TopicName,
    /// The subscription.
    pub subscription: String,
    /// The role that asks, if it was authenticated.
    pub role: Option<String>,
}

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

/// Expectation: clients create dead-letter and retry topics with these suffixes and assume that
/// they are not partitioned.
#[must_use]
pub fn is_dead_letter_or_retry_topic(name: &TopicName) -> bool {
    let name = name.base();
    name.ends_with("-DLQ") || name.ends_with("-RETRY")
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
    /// The entry is a dead letter. It goes to `subscription` of `target`, if it came from there.
    pub is_redrive: bool,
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

/// A chunk's place in one copy of its message. The chunks of a copy are requested in order, and once
/// one has failed, so do the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterChunk {
    /// Unique to this copy, so that clients do not mix it up with an interrupted one. It begins with
    /// [`COPY_UUID_PREFIX`].
    pub uuid: String,
    /// It begins the copy.
    pub is_first: bool,
    /// It ends the copy.
    pub is_last: bool,
}

/// The outcome of a dead-letter request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterResponse {
    /// The request's id.
    pub op_id: u64,
    /// How many messages were copied. After an error, some or all messages may still have been stored.
    pub result: Result<u32, DeadLetterError>,
}

/// Why a dead-letter request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeadLetterError {
    /// Too many requests are waiting, or this one was cancelled. Nothing was sent.
    Busy,
    /// The target's error message.
    Rejected(String),
}
