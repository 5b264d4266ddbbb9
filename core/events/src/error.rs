//! Errors returned to clients.

use serde::{Deserialize, Serialize};

/// Pulsar's reason for refusing a topic beyond `maxTopicsPerNamespace`.
pub const TOO_MANY_TOPICS: &str = "Exceed maximum number of topics in namespace.";

/// A rejected request. The session converts it to the command's error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerError {
    /// The protocol's error code. Clients use it to decide whether to retry.
    pub code: ErrorCode,
    /// The message that clients show to users.
    pub message: String,
}

impl BrokerError {
    /// Creates an error.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> BrokerError {
        BrokerError {
            code,
            message: message.into(),
        }
    }

    /// Whether the topic is missing but its namespace exists.
    #[must_use]
    pub fn is_missing_topic(&self) -> bool {
        self.code == ErrorCode::TopicNotFound && !self.message.starts_with("Namespace")
    }
}

/// Pulsar's `ServerError`, with the same names and wire values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(i32)]
#[expect(
    missing_docs,
    reason = "the variants are Pulsar's and are documented where they are raised"
)]
pub enum ErrorCode {
    UnknownError = 0,
    MetadataError = 1,
    PersistenceError = 2,
    AuthenticationError = 3,
    AuthorizationError = 4,
    ConsumerBusy = 5,
    ServiceNotReady = 6,
    ProducerBlockedQuotaExceededError = 7,
    ProducerBlockedQuotaExceededException = 8,
    ChecksumError = 9,
    UnsupportedVersionError = 10,
    TopicNotFound = 11,
    SubscriptionNotFound = 12,
    ConsumerNotFound = 13,
    TooManyRequests = 14,
    TopicTerminatedError = 15,
    ProducerBusy = 16,
    InvalidTopicName = 17,
    IncompatibleSchema = 18,
    ConsumerAssignError = 19,
    TransactionCoordinatorNotFound = 20,
    InvalidTxnStatus = 21,
    NotAllowedError = 22,
    TransactionConflict = 23,
    TransactionNotFound = 24,
    ProducerFenced = 25,
}
