//! The error type.

use crate::MessageId;
use hulse_pulsar_wire::client::ClientError;
use hulse_pulsar_wire::proto::ServerError;
use std::fmt;
use std::sync::Arc;

/// The result of a call to this library.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failed call. [`Error::is_retryable`] tells whether to repeat it.
#[derive(Clone, Debug)]
pub struct Error(Arc<Details>);

#[derive(Debug)]
struct Details {
    kind: ErrorKind,
    text: String,
    message_id: Option<MessageId>,
}

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A URL, name, option or argument is invalid.
    InvalidInput,
    /// No connection could be made. Retryable.
    Unreachable,
    /// The connection was lost, or the broker cannot serve the request now. A message that failed
    /// this way may have been stored. Retryable.
    Unavailable,
    /// The broker did not respond in time. A message that failed this way may have been stored.
    /// Retryable.
    Timeout,
    /// The subscription or producer name is in use. Retryable.
    Busy,
    /// The topic's backlog quota is exceeded. A message that was on its way when that began may have been
    /// stored. Retryable.
    QuotaExceeded,
    /// The credentials or certificates are missing, invalid or not accepted.
    Authentication,
    /// The role lacks the permission.
    Authorization,
    /// The topic, subscription, schema or transaction does not exist.
    NotFound,
    /// The broker does not allow the request.
    NotAllowed,
    /// The topic is terminated.
    Terminated,
    /// Another producer has exclusive access to the topic.
    Fenced,
    /// The schema is incompatible with the topic's, or a value does not match it.
    Schema,
    /// The message exceeds the broker's size limit.
    MessageTooLarge,
    /// A message cannot be encrypted or decrypted.
    Encryption,
    /// A message cannot be decompressed, or its batch is malformed.
    Corrupt,
    /// The consumer has given up the message's partition, or has left its position by a seek, an abort
    /// or a move to another cluster. The message was not acknowledged.
    Revoked,
    /// The client, producer or consumer is closed.
    Closed,
    /// The message is acknowledged already, or a transaction holds its acknowledgement.
    Conflict,
    /// The transaction cannot be committed. Its work can be repeated in a new one.
    Aborted,
    /// The producer has no room for the message now. Retryable.
    QueueFull,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, text: impl fmt::Display) -> Error {
        Error(Arc::new(Details {
            kind,
            text: text.to_string(),
            message_id: None,
        }))
    }

    pub(crate) fn invalid(text: impl fmt::Display) -> Error {
        Error::new(ErrorKind::InvalidInput, text)
    }

    pub(crate) fn closed(what: &str) -> Error {
        Error::new(ErrorKind::Closed, format_args!("the {what} is closed"))
    }

    pub(crate) fn for_message(&self, id: MessageId) -> Error {
        Error(Arc::new(Details {
            kind: self.kind(),
            text: self.0.text.clone(),
            message_id: Some(id),
        }))
    }

    pub(crate) fn from_core(error: ClientError) -> Error {
        let kind = match error.is_timeout {
            true => ErrorKind::Timeout,
            false => error.code.map_or(ErrorKind::Unavailable, kind_of),
        };
        Error::new(kind, error)
    }

    pub(crate) fn from_broker(code: Option<i32>, text: &str) -> Error {
        let code = code.and_then(|code| ServerError::try_from(code).ok());
        let name = code.filter(|_| text.is_empty()).map(|it| it.as_str_name());
        Error::new(
            code.map_or(ErrorKind::Unavailable, kind_of),
            name.unwrap_or(text),
        )
    }

    /// The cause.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Whether the same call may succeed later. The client has already retried for as long as its
    /// timeouts allow.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self.kind(),
            ErrorKind::Unreachable
                | ErrorKind::Unavailable
                | ErrorKind::Timeout
                | ErrorKind::Busy
                | ErrorKind::QuotaExceeded
                | ErrorKind::QueueFull
        )
    }

    /// The message that could not be read, if the error concerns only that one. The consumer or
    /// reader continues with the next.
    pub fn message_id(&self) -> Option<MessageId> {
        self.0.message_id
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.text)
    }
}

impl std::error::Error for Error {}

fn kind_of(code: ServerError) -> ErrorKind {
    match code {
        ServerError::AuthenticationError => ErrorKind::Authentication,
        ServerError::AuthorizationError => ErrorKind::Authorization,
        ServerError::ConsumerBusy | ServerError::ProducerBusy => ErrorKind::Busy,
        ServerError::ProducerBlockedQuotaExceededError
        | ServerError::ProducerBlockedQuotaExceededException => ErrorKind::QuotaExceeded,
        ServerError::TopicNotFound
        | ServerError::SubscriptionNotFound
        | ServerError::TransactionNotFound => ErrorKind::NotFound,
        ServerError::TopicTerminatedError => ErrorKind::Terminated,
        ServerError::InvalidTopicName => ErrorKind::InvalidInput,
        ServerError::IncompatibleSchema => ErrorKind::Schema,
        ServerError::ProducerFenced => ErrorKind::Fenced,
        ServerError::NotAllowedError
        | ServerError::UnsupportedVersionError
        | ServerError::ConsumerAssignError
        | ServerError::InvalidTxnStatus => ErrorKind::NotAllowed,
        ServerError::TransactionConflict => ErrorKind::Conflict,
        _ => ErrorKind::Unavailable,
    }
}
