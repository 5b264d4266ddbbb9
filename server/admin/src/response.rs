//! HTTP responses and the mapping of broker errors to status codes.

use super::metrics::text::MetricsText;
use super::streaming_body::StreamingBody;
use axum::body::{Body, Bytes};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::TopicName;
use serde::Serialize;
use serde_json::json;

/// A status, headers and a body.
pub struct HttpResponse {
    status: u16,
    content_type: &'static str,
    body: Body,
    headers: Vec<(&'static str, String)>,
    warning: Option<String>,
}

impl HttpResponse {
    /// Whether the status is 404.
    pub fn is_not_found(&self) -> bool {
        self.status == 404
    }

    /// A response with no body.
    pub fn empty(status: u16) -> HttpResponse {
        HttpResponse {
            status,
            content_type: "application/json",
            body: Body::empty(),
            headers: Vec::new(),
            warning: None,
        }
    }

    /// Adds a `Warning` header (RFC 7234, code 199) to a successful response.
    pub fn with_warning(self, warning: Option<String>) -> HttpResponse {
        let warning = warning.filter(|_| self.status < 300);
        HttpResponse { warning, ..self }
    }

    /// 200 with plain text.
    pub fn text(body: String) -> HttpResponse {
        HttpResponse {
            status: 200,
            content_type: "text/plain; charset=utf-8",
            body: body.into(),
            headers: Vec::new(),
            warning: None,
        }
    }

    /// 200 with Prometheus' text format.
    pub fn metrics(text: MetricsText) -> HttpResponse {
        HttpResponse {
            status: 200,
            content_type: "text/plain; version=0.0.4; charset=utf-8",
            body: Body::new(text),
            headers: Vec::new(),
            warning: None,
        }
    }

    /// 200 with streamed JSON.
    pub fn stream(body: StreamingBody) -> HttpResponse {
        HttpResponse {
            body: Body::new(body),
            ..HttpResponse::empty(200)
        }
    }

    /// 200 with JSON.
    pub fn json(value: &impl Serialize) -> HttpResponse {
        match serde_json::to_string(value) {
            Ok(body) => HttpResponse {
                status: 200,
                content_type: "application/json",
                body: body.into(),
                headers: Vec::new(),
                warning: None,
            },
            Err(error) => HttpResponse::error(
                500,
                &format!("cannot serialize the response as JSON: {error}"),
            ),
        }
    }

    /// 200 with a binary body and extra headers.
    pub fn bytes(body: Bytes, headers: Vec<(&'static str, String)>) -> HttpResponse {
        HttpResponse {
            content_type: "application/octet-stream",
            body: body.into(),
            headers,
            ..HttpResponse::empty(200)
        }
    }

    /// Whether the status indicates success.
    pub fn is_success(&self) -> bool {
        self.status < 300
    }

    /// Overrides the status.
    pub fn with_status(self, status: u16) -> HttpResponse {
        HttpResponse { status, ..self }
    }

    /// An error in Pulsar's JSON format.
    pub fn error(status: u16, reason: &str) -> HttpResponse {
        let body = json!({"reason": reason}).to_string();
        HttpResponse {
            status,
            content_type: "application/json",
            body: body.into(),
            headers: Vec::new(),
            warning: None,
        }
    }

    /// Maps a broker error to the status that Pulsar uses for it.
    pub fn from_broker_error(error: &BrokerError) -> HttpResponse {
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
        HttpResponse::error(status, &error.message)
    }
}

impl HttpResponse {
    /// Like `from_broker_error`, with Pulsar's message for a missing topic or namespace.
    pub fn from_topic_error(topic: &TopicName, error: &BrokerError) -> HttpResponse {
        match error.code {
            ErrorCode::TopicNotFound if error.message.starts_with("Namespace") => {
                HttpResponse::error(404, "Namespace not found")
            }
            ErrorCode::TopicNotFound => {
                HttpResponse::error(404, &format!("Topic {topic} not found"))
            }
            _ => HttpResponse::from_broker_error(error),
        }
    }
}

impl IntoResponse for HttpResponse {
    fn into_response(self) -> Response {
        let mut response = Response::new(self.body);
        *response.status_mut() =
            StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        response.headers_mut().insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static(self.content_type),
        );
        for (name, value) in self.headers {
            let name = HeaderName::from_static(name);
            // Skip producer-supplied values that are not valid in a header.
            if let Some(value) = header_value(&value) {
                response.headers_mut().append(name, value);
            }
        }
        let warning = self.warning.map(|text| format!("199 hulse {text:?}"));
        if let Some(warning) = warning.and_then(|text| header_value(&text)) {
            response.headers_mut().insert(header::WARNING, warning);
        }
        response
    }
}

/// Expectation: Java clients decode headers as Latin-1, so encode them that way, as Pulsar does.
/// Other characters become `?`.
fn header_value(text: &str) -> Option<HeaderValue> {
    let bytes = text
        .chars()
        .map(|character| u8::try_from(character).unwrap_or(b'?'));
    HeaderValue::from_bytes(&bytes.collect::<Vec<u8>>()).ok()
}
