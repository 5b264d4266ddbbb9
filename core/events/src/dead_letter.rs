//! Broker-side dead-lettering. A topic passes an entry to its shard's dead-letter producer and
//! acknowledges it once the copy is stored.

use crate::StoredEntry;
use hulse_model::{AckSet, NameError, Position, TopicName};
use serde::{Deserialize, Serialize};
use std::num::{NonZeroU32, NonZeroU64};

/// The subscription property that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "hulse.dead-letter.topic";
/// The subscription property that enables dead-lettering, after this many deliveries.
pub const DEAD_LETTER_DELIVERIES: &str = "hulse.dead-letter.max-deliveries";
/// The subscription property that names a subscription to create on the dead-letter topic.
pub const DEAD_LETTER_SUBSCRIPTION: &str = "hulse.dead-letter.initial-subscription";
/// The subscription property that makes a lost connection count as a failed delivery.
pub const COUNT_LOST_CONNECTIONS: &str = "hulse.dead-letter.count-lost-connections";
/// The subscription property with the backoff before the first redelivery, in milliseconds.
pub const BACKOFF_MS: &str = "hulse.redelivery.backoff-ms";
/// The subscription property with the maximum backoff, in milliseconds.
pub const BACKOFF_MAX_MS: &str = "hulse.redelivery.backoff-max-ms";
/// The subscription property in which the broker records the role that set the dead-letter policy.
/// It is outside `hulse.dead-letter.*`, where an unknown property makes the policy invalid.
pub const DEAD_LETTER_ROLE: &str = "hulse.dead-letter-role";

/// The properties that users set on a subscription.
const USER_PROPERTIES: [&str; 7] = [
    DEAD_LETTER_DELIVERIES,
    COUNT_LOST_CONNECTIONS,
    DEAD_LETTER_TOPIC,
    DEAD_LETTER_SUBSCRIPTION,
    BACKOFF_MS,
    BACKOFF_MAX_MS,
    hulse_entry_filter::PROPERTY,
];

/// The subscription property that `key` probably stands for, if it looks like one of Hulse's and is none.
#[must_use]
pub fn intended_property(key: &str) -> Option<&'static str> {
    // Longer keys are like none of them, and comparing them would take long.
    if key.len() > 100 || key == DEAD_LETTER_ROLE || USER_PROPERTIES.contains(&key) {
        return None;
    }
    let letters = |text: &str| -> String {
        let letters = text.chars().filter(char::is_ascii_alphanumeric);
        letters.map(|letter| letter.to_ascii_lowercase()).collect()
    };
    let last_part = |text: &str| letters(text.rsplit('.').next().unwrap_or_default());
    let edits_to = |known: &'static str| {
        let edits = strsim::damerau_levenshtein(&letters(key), &letters(known));
        let is_typo = edits <= known.len() / 6;
        let has_wrong_family = letters(key).starts_with("hulse")
            && strsim::damerau_levenshtein(&last_part(key), &last_part(known)) <= 1;
        (is_typo || has_wrong_family).then_some((edits, known))
    };
    let (_, nearest) = USER_PROPERTIES.into_iter().filter_map(edits_to).min()?;
    Some(nearest)
}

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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveRequest {
    /// The subscription's topic, with all its partitions.
    pub topic: TopicName,
    /// The subscription.
    pub subscription: String,
    /// The role that asks, if it was authenticated.
    pub role: Option<String>,
    /// The topic's subscriptions whose names begin with this one's and a hyphen. Go names the
    /// subscription only in its producer's name, where these would look like this one.
    #[serde(default)]
    pub longer_names: Vec<String>,
}

/// What an operator does with the waiting dead letters of a subscription: those that are neither
/// returned, nor discarded, nor acknowledged by all subscriptions of their topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeadLetterAction {
    /// Only reports them.
    List(DeadLetterSelection),
    /// Starts a redrive, of at most so many messages a second. One that does not select all is
    /// refused while another is running.
    Return(DeadLetterSelection, Option<NonZeroU32>),
    /// Keeps them from ever being returned.
    Discard(DeadLetterSelection),
}

/// Some of a subscription's waiting dead letters in one partition of a dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeadLetterSelection {
    /// All that are stored now.
    All,
    /// At most so many, the oldest first.
    First(NonZeroU64),
    /// The one with this position and batch index. The index may be left out if its entry has no other
    /// that waits.
    One(Position, Option<u32>),
}

/// The most dead letters that a [`DeadLetterReport`] names.
pub const DEAD_LETTERS_LISTED_MAX: usize = 1000;

/// The dead letters that an action has selected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetterReport {
    /// How many were waiting before the action.
    pub waiting: u64,
    /// When the oldest of those was moved, in Unix milliseconds.
    pub oldest_ms: Option<u64>,
    /// How many of them the action has selected. An encrypted batch is never divided, so this can
    /// fall short of a limit.
    pub selected: u64,
    /// The position and batch index of the first selected ones.
    pub listed: Vec<(Position, Option<u32>)>,
    /// The topic has more dead letters than its index can hold, so the numbers are lower bounds.
    pub is_partial: bool,
}

/// The waiting dead letters of one subscription in one partition of a dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingDeadLetters {
    /// The topic that they came from, without a partition.
    pub topic: TopicName,
    /// `None` for those of a library that does not name it.
    pub subscription: Option<String>,
    /// How many wait.
    pub messages: u64,
    /// When the oldest was moved, in Unix milliseconds.
    pub oldest_ms: Option<u64>,
    /// How many have arrived since the dead-letter topic was loaded.
    pub received: u64,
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
    /// An earlier request of this subscription is unanswered. If that has failed, so must this one.
    pub follows: bool,
    /// How many deliveries have failed.
    pub attempts: u32,
    /// The name of the consumer at which the last one failed, if it is known.
    pub last_consumer: Option<String>,
    /// The broker's `maxMessageSize`.
    pub message_size_max: u32,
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
    /// After an error, the batch indexes of the messages that certainly were.
    pub stored: Vec<u32>,
}

/// Why a dead-letter request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeadLetterError {
    /// Too many requests are waiting, an earlier one has failed, or this one was cancelled.
    Busy,
    /// The target takes no message now, for this reason.
    Rejected(String),
    /// The target does not take this entry, but may take others.
    Unfit {
        /// Why.
        reason: String,
        /// The hashes of the keys of its messages.
        keys: Vec<u32>,
    },
}
