//! A minimal HTTP client for the broker's `/hulse/` topic endpoints.

use crate::exit;
use hulse_model::name::url_encode;
use hulse_model::{NameError, TopicName};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::ExitCode;
use std::time::Duration;
use thiserror::Error;

const READ_TIMEOUT: Duration = Duration::from_secs(30);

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

/// Sends a GET request. Uses HTTP/1.0 so that the response is not chunked and ends at EOF.
fn get(url: &str, path: &str) -> Result<(u16, Vec<u8>), HttpError> {
    let address = url
        .strip_prefix("http://")
        .map(|rest| rest.trim_end_matches('/'));
    let Some(address) = address.filter(|rest| !rest.is_empty() && !rest.contains('/')) else {
        return Err(HttpError::Url(url.to_owned()));
    };
    let io_error = |error| HttpError::Io(url.to_owned(), error);
    let to = match address.rsplit_once(':') {
        Some((_, port)) if port.parse::<u16>().is_ok() => address.to_owned(),
        _ => format!("{address}:80"),
    };
    let mut stream = TcpStream::connect(to).map_err(io_error)?;
    stream
        .set_read_timeout(Some(READ_TIMEOUT))
        .map_err(io_error)?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).map_err(io_error)?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).map_err(io_error)?;
    let end = response.windows(4).position(|four| four == b"\r\n\r\n");
    let head = String::from_utf8_lossy(response.get(..end.unwrap_or(0)).unwrap_or_default());
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    match (status, end) {
        (Some(status), Some(end)) => Ok((status, response.split_off(end + 4))),
        _ => Err(HttpError::Rejected(format!("{url} does not speak HTTP"))),
    }
}
