//! Requests to the broker's `/hulse/` topic endpoints.

use crate::exit;
use hulse_model::name::url_encode;
use hulse_model::{NameError, TopicName};
use serde_json::Value;
use std::process::ExitCode;
use std::time::Duration;
use thiserror::Error;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a response body.
const RESPONSE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// A failed request.
#[derive(Debug, Error)]
pub enum HttpError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("'{0}' is not a valid broker HTTP URL; expected http://HOST:PORT")]
    Url(String),
    #[error("no response from {0}: {1}; is the broker running, and is this its webServicePort?")]
    Io(String, std::io::Error),
    #[error("{0}")]
    Rejected(String),
}

/// Prints the lines or the error and returns the exit code.
pub fn print(lines: Result<Vec<String>, HttpError>) -> ExitCode {
    match lines {
        Ok(lines) => exit::print_lines(&lines),
        Err(error @ (HttpError::Topic(_) | HttpError::Url(_))) => {
            exit::with_error(exit::USAGE, &error)
        }
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

/// Queries an endpoint under `/hulse/` for a topic and returns its JSON array.
pub fn query_topic(
    url: &str,
    endpoint: &str,
    topic: &TopicName,
    query: &[(&str, &Option<String>)],
) -> Result<Vec<Value>, HttpError> {
    let local = topic.to_string();
    let (domain, rest) = local.split_once("://").unwrap_or(("persistent", &local));
    let mut parts = rest.splitn(3, '/');
    let mut part = || parts.next().map(url_encode).unwrap_or_default();
    let mut path = format!(
        "/hulse/{endpoint}/{domain}/{}/{}/{}?",
        part(),
        part(),
        part()
    );
    for (name, value) in query {
        if let Some(value) = value {
            path += &format!("{name}={}&", url_encode(value));
        }
    }
    let (status, body) = get(url, &path)?;
    match serde_json::from_slice(&body).unwrap_or_default() {
        Value::Array(all) => Ok(all),
        other => {
            let reason = other.get("reason").and_then(Value::as_str);
            let text = reason.map_or_else(
                || format!("the broker returned HTTP {status}"),
                str::to_owned,
            );
            Err(HttpError::Rejected(text))
        }
    }
}

/// Sends a GET request and returns the status and body.
fn get(url: &str, path: &str) -> Result<(u16, Vec<u8>), HttpError> {
    let address = url
        .strip_prefix("http://")
        .map(|rest| rest.trim_end_matches('/'));
    let Some(address) = address.filter(|rest| !rest.is_empty() && !rest.contains('/')) else {
        return Err(HttpError::Url(url.to_owned()));
    };
    let failed = |error| match error {
        ureq::Error::BadUri(_) | ureq::Error::Http(_) => HttpError::Url(url.to_owned()),
        ureq::Error::Protocol(_) => HttpError::Rejected(format!("{url} does not speak HTTP")),
        other => HttpError::Io(url.to_owned(), other.into_io()),
    };
    let request = ureq::get(format!("http://{address}{path}"))
        .config()
        // The binary protocol ignores `http_proxy`, so requests to the same broker do too.
        .proxy(None)
        .http_status_as_error(false)
        .timeout_global(Some(REQUEST_TIMEOUT))
        .build();
    let mut response = request.call().map_err(failed)?;
    let body = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX);
    let body = body.read_to_vec().map_err(failed)?;
    Ok((response.status().as_u16(), body))
}
