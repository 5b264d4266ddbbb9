//! Response types that axum does not have.

use axum::Json;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

pub const JSON_CONTENT_TYPE: [(HeaderName, &str); 1] = [(header::CONTENT_TYPE, "application/json")];

/// A success without a body.
pub enum Empty {
    /// 204.
    NoContent,
    /// 200, where Pulsar does not use 204.
    Ok,
}

impl IntoResponse for Empty {
    fn into_response(self) -> Response {
        let status = match self {
            Empty::NoContent => StatusCode::NO_CONTENT,
            Empty::Ok => StatusCode::OK,
        };
        (status, JSON_CONTENT_TYPE).into_response()
    }
}

/// 200 with JSON, or with an empty body for an unset value, as in Pulsar.
pub struct JsonOrEmpty<T>(pub Option<T>);

impl<T: Serialize> IntoResponse for JsonOrEmpty<T> {
    fn into_response(self) -> Response {
        match self.0 {
            Some(value) => Json(value).into_response(),
            None => Empty::Ok.into_response(),
        }
    }
}

/// A response with an optional `Warning` header (RFC 7234, code 199).
pub struct Warned<T>(pub T, pub Option<String>);

impl<T: IntoResponse> IntoResponse for Warned<T> {
    fn into_response(self) -> Response {
        let mut response = self.0.into_response();
        let warning = self.1.map(|text| format!("199 hulse {text:?}"));
        if let Some(warning) = warning.and_then(|text| header_value(&text)) {
            response.headers_mut().insert(header::WARNING, warning);
        }
        response
    }
}

/// Expectation: Java clients decode headers as Latin-1, so encode them that way, as Pulsar does.
/// Other characters become `?`. Returns `None` for text that is not valid in a header.
pub fn header_value(text: &str) -> Option<HeaderValue> {
    let bytes = text
        .chars()
        .map(|character| u8::try_from(character).unwrap_or(b'?'));
    HeaderValue::from_bytes(&bytes.collect::<Vec<u8>>()).ok()
}
