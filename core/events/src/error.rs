//! A no, with the protocol's code for it.

use serde::{Deserialize, Serialize};

/// Why something was refused; the session turns it into the error answer of the command that asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerError {
    /// The protocol's error code; clients decide by it whether to try again.
    pub code: ErrorCode,
    /// What happened, to what; shown to users by their clients.
    pub message: String,
}

impl BrokerError {
    /// A refusal with a code and a text.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> BrokerError {
        BrokerError {
            code,
            message: message.into(),
        }
    }

    /// Whether it is only the topic that is missing, not its namespace.
    #[must_use]
    pub fn is_missing_topic(&self) -> bool {
        self.code == ErrorCode::TopicNotFound && !self.message.starts_with("Namespace")
    }
}

/// Pulsar's `ServerError`, by its own names (SEMANTICS 5). The numbers are the wire's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(i32)]
#[expect(
    missing_docs,
    reason = "the names are Pulsar's; when each is raised is said where it is raised"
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
