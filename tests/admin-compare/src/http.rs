//! A minimal blocking HTTP client for the admin API.

use crate::Row;
use serde_json::{Map, Value};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A parsed response.
#[derive(Clone, Debug, PartialEq)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The body as JSON: a string if it is not JSON, null if empty. For a message, an object with
    /// the payload and the `X-Pulsar-` headers.
    pub body: Value,
}

/// A client for one broker. Remembers the ledger id that replaces `$LEDGER`.
#[derive(Debug)]
pub struct AdminClient {
    web: String,
    ledger: Option<String>,
}

impl AdminClient {
    /// `web`: `127.0.0.1:PORT`.
    #[must_use]
    pub fn new(web: &str) -> AdminClient {
        AdminClient {
            web: web.to_owned(),
            ledger: None,
        }
    }

    /// Sends a row's request.
    ///
    /// # Errors
    /// If the broker is unreachable or the response is not HTTP.
    pub fn send(&mut self, row: &Row) -> io::Result<Response> {
        let path = self.substitute_ledger(&row.path);
        let path = match path.starts_with('/') {
            true => path,
            false => format!("/admin/v2/{path}"),
        };
        let RawResponse {
            status,
            headers,
            body,
        } = call(
            &self.web,
            &row.method,
            &path,
            &self.substitute_ledger(&row.body),
        )?;
        let pulsar_headers = headers
            .iter()
            .filter(|(name, _)| name.starts_with("x-pulsar-"));
        let pulsar_headers: Map<String, Value> = pulsar_headers
            .map(|(name, value)| (name.clone(), Value::from(value.as_str())))
            .collect();
        let body = match serde_json::from_str(&body) {
            _ if !pulsar_headers.is_empty() => {
                let mut pulsar_headers = pulsar_headers;
                pulsar_headers.insert("payload".to_owned(), Value::from(body));
                Value::Object(pulsar_headers)
            }
            Ok(json) => json,
            Err(_) if body.is_empty() => Value::Null,
            Err(_) => Value::from(body),
        };
        if row.path.ends_with("/lastMessageId")
            && let Some(ledger) = body.get("ledgerId")
        {
            self.ledger = Some(ledger.to_string());
        }
        Ok(Response { status, body })
    }

    fn substitute_ledger(&self, text: &str) -> String {
        text.replace("$LEDGER", self.ledger.as_deref().unwrap_or("-1"))
    }
}

/// A response with an unparsed body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawResponse {
    /// The HTTP status.
    pub status: u16,
    /// The headers, with lowercase names.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: String,
}

/// Sends one request.
///
/// # Errors
/// If the broker is unreachable or the response is not HTTP.
pub fn call(web: &str, method: &str, path: &str, body: &str) -> io::Result<RawResponse> {
    call_with_headers(web, method, path, "", body)
}

/// Like [`call`]. Each line of `headers` ends with CRLF.
///
/// # Errors
/// As for [`call`].
pub fn call_with_headers(
    web: &str,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> io::Result<RawResponse> {
    let mut socket = TcpStream::connect(web)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let content_type = match body.is_empty() {
        true => "",
        false => "Content-Type: application/json\r\n",
    };
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: {web}\r\n{headers}{content_type}Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    socket.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    socket.read_to_end(&mut response)?;
    let response = String::from_utf8_lossy(&response);
    let invalid = || {
        io::Error::other(format!(
            "invalid HTTP response to {method} {path}: {response:?}"
        ))
    };
    let (head, body) = response.split_once("\r\n\r\n").ok_or_else(invalid)?;
    let mut lines = head.lines();
    let status = lines.next().and_then(|line| line.split(' ').nth(1));
    let status = status.and_then(|status| status.parse().ok());
    let headers = lines.filter_map(|line| line.split_once(": "));
    let headers = headers.map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()));
    Ok(RawResponse {
        status: status.ok_or_else(invalid)?,
        headers: headers.collect(),
        body: body.to_owned(),
    })
}
