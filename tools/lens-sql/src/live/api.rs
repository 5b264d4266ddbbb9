//! Requests to the admin API.

use crate::SqlError;
use hulse_model::TopicName;
use hulse_model::name::url_encode;
use serde_json::Value;
use std::collections::BTreeMap;

/// Maximum number of concurrent requests.
const CONCURRENCY: usize = 8;

/// A broker's admin API. It has no method that changes anything.
pub trait AdminApi {
    /// Sends a GET request for each path, concurrently, and returns the responses in order.
    ///
    /// # Errors
    /// A request has no response.
    fn get(&self, paths: &[String]) -> Result<Vec<Response>, String>;
}

/// An HTTP response.
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The headers by lowercase name, with the values decoded as Latin-1.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Vec<u8>,
}

/// `DOMAIN/TENANT/NAMESPACE/TOPIC`
pub fn topic_path(topic: &TopicName) -> String {
    let (domain, namespace) = (topic.domain().as_str(), topic.namespace().as_str());
    format!("{domain}/{namespace}/{}", url_encode(topic.local()))
}

pub fn get(api: &dyn AdminApi, path: &str) -> Result<Response, SqlError> {
    let mut responses = api.get(&[path.to_owned()]).map_err(SqlError::Broker)?;
    Ok(responses.pop().unwrap_or_default())
}

/// Returns `None` for 404.
pub fn get_json(api: &dyn AdminApi, path: &str) -> Result<Option<Value>, SqlError> {
    json_of(path, &get(api, path)?)
}

/// Returns `None` for 404.
pub fn json_of(path: &str, response: &Response) -> Result<Option<Value>, SqlError> {
    match (response.status, serde_json::from_slice(&response.body)) {
        (200, Ok(value)) => Ok(Some(value)),
        (404, _) => Ok(None),
        _ => Err(SqlError::Broker(describe_failure(path, response))),
    }
}

/// Requests a path for each item, and passes on the item, the path and the response.
pub fn get_each<T>(
    api: &dyn AdminApi,
    mut items: impl Iterator<Item = T>,
    path_of: impl Fn(&T) -> String,
    mut on_response: impl FnMut(T, &str, Response) -> Result<(), SqlError>,
) -> Result<(), SqlError> {
    loop {
        let batch: Vec<T> = items.by_ref().take(CONCURRENCY).collect();
        if batch.is_empty() {
            return Ok(());
        }
        let paths: Vec<String> = batch.iter().map(&path_of).collect();
        let responses = api.get(&paths).map_err(SqlError::Broker)?;
        for ((item, path), response) in batch.into_iter().zip(&paths).zip(responses) {
            on_response(item, path, response)?;
        }
    }
}

pub fn describe_failure(path: &str, response: &Response) -> String {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let reason = body.get("reason").and_then(Value::as_str);
    match (
        response.status,
        reason.and_then(|reason| reason.trim().lines().next()),
    ) {
        (200, _) => format!("GET {path}: this is not a response of Pulsar's admin API"),
        (status, Some(reason)) => format!("GET {path}: HTTP {status}: {reason}"),
        (status, None) => format!("GET {path}: HTTP {status}"),
    }
}
