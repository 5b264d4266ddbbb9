//! The error of a request, and the status that Pulsar uses for each broker and metadata error.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use hulse_broker::handle::ClusterError;
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::TopicName;
use hulse_resources::{ResourceError, ResourceErrorKind};
use hyper::ext::ReasonPhrase;
use serde::Serialize;
use std::fmt;

/// Reasons quote the request. Of a longer reason, only the start and the end are kept.
const REASON_BYTES_MAX: usize = 1000;

pub type ApiResult<T> = Result<T, ApiError>;

/// An error response. Serializes to Pulsar's `ErrorData`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ApiError {
    #[serde(skip)]
    status: u16,
    reason: String,
    /// Set if a topic reported the error.
    #[serde(skip)]
    code: Option<ErrorCode>,
}

impl ApiError {
    pub fn new(status: u16, reason: impl Into<String>) -> ApiError {
        ApiError {
            status,
            reason: shorten(reason.into()),
            code: None,
        }
    }

    /// Converts a topic's error, with Pulsar's reason for a missing topic or namespace.
    pub fn of_topic(topic: &TopicName, error: BrokerError) -> ApiError {
        match error.code {
            _ if error.is_missing_topic() => ApiError::topic_not_found(topic),
            ErrorCode::TopicNotFound => ApiError::namespace_not_found(),
            _ => error.into(),
        }
    }

    pub fn topic_not_found(topic: &TopicName) -> ApiError {
        BrokerError::new(ErrorCode::TopicNotFound, format!("Topic {topic} not found")).into()
    }

    pub fn namespace_not_found() -> ApiError {
        ApiError::new(404, "Namespace not found")
    }

    pub fn shadow_topics() -> ApiError {
        ApiError::new(
            501,
            "Shadow topics are not supported; subscribe to the source topic instead",
        )
    }

    pub fn with_status(self, status: u16) -> ApiError {
        ApiError { status, ..self }
    }

    /// Pulsar names the partitioned topic if one of its partitions lacks a subscription.
    pub fn for_parent_of(mut self, partition: &TopicName, parent: &TopicName) -> ApiError {
        if self.has_code(ErrorCode::SubscriptionNotFound)
            && let Some(start) = self.reason.strip_suffix(partition.as_str())
        {
            self.reason = format!("{start}{parent}");
        }
        self
    }

    pub fn status(&self) -> u16 {
        self.status
    }

    pub fn reason(&self) -> &str {
        &self.reason
    }

    pub fn is_not_found(&self) -> bool {
        self.status == 404
    }

    pub fn has_code(&self, code: ErrorCode) -> bool {
        self.code == Some(code)
    }

    pub fn is_missing_topic(&self) -> bool {
        self.has_code(ErrorCode::TopicNotFound)
    }
}

/// Cuts the middle out of a long text.
pub fn shorten(text: String) -> String {
    if text.len() <= REASON_BYTES_MAX {
        return text;
    }
    let start = text.floor_char_boundary(REASON_BYTES_MAX / 2);
    let end = text.ceil_char_boundary(text.len() - REASON_BYTES_MAX / 2);
    format!("{}...{}", &text[..start], &text[end..])
}

impl From<BrokerError> for ApiError {
    fn from(error: BrokerError) -> ApiError {
        let status = match error.code {
            ErrorCode::TopicNotFound | ErrorCode::SubscriptionNotFound => 404,
            ErrorCode::AuthorizationError => 403,
            ErrorCode::AuthenticationError => 401,
            ErrorCode::InvalidTopicName | ErrorCode::NotAllowedError | ErrorCode::ConsumerBusy => {
                412
            }
            ErrorCode::ServiceNotReady | ErrorCode::TooManyRequests => 503,
            _ => 500,
        };
        ApiError {
            code: Some(error.code),
            ..ApiError::new(status, error.message)
        }
    }
}

impl From<ResourceError> for ApiError {
    fn from(error: ResourceError) -> ApiError {
        let status = match error.kind {
            ResourceErrorKind::Forbidden => 403,
            ResourceErrorKind::NotFound => 404,
            ResourceErrorKind::NotAcceptable => 406,
            ResourceErrorKind::Conflict => 409,
            ResourceErrorKind::Precondition => 412,
            ResourceErrorKind::Unprocessable => 422,
            ResourceErrorKind::Unavailable => 503,
            ResourceErrorKind::Storage => 500,
        };
        ApiError::new(status, error.message)
    }
}

impl From<ClusterError> for ApiError {
    fn from(error: ClusterError) -> ApiError {
        match error {
            ClusterError::NotFound(reason) => ApiError::new(404, reason),
            ClusterError::Precondition(reason) => ApiError::new(412, reason),
            ClusterError::TooManyRequests(reason) => ApiError::new(429, reason),
            ClusterError::Unavailable(reason) => ApiError::new(503, reason),
        }
    }
}

impl From<hulse_gateway::Refusal> for ApiError {
    fn from(refusal: hulse_gateway::Refusal) -> ApiError {
        ApiError::new(refusal.status, refusal.reason)
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.reason)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status);
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        // Expectation: the Java client's HTTP lookup reports only the status line.
        let printable = |it: char| if matches!(it, ' '..='~') { it } else { '?' };
        let phrase = ReasonPhrase::try_from(String::from_iter(self.reason.chars().map(printable)));
        // The second extension is for the request log.
        (
            status,
            phrase.ok().map(Extension),
            Extension(self.clone()),
            Json(self),
        )
            .into_response()
    }
}
