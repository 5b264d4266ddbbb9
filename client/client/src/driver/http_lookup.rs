//! The service connection of an `http://` or `https://` URL. It answers the protocol's lookup
//! commands from the REST API, so the rest of the client does not depend on the kind of URL.

use super::http::Http;
use super::transport::unreachable;
use crate::schema::{SchemaInfo, SchemaType, join_pair};
use crate::{Error, ErrorKind, Result};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use hulse_model::TopicName;
use hulse_model::name::url_encode;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{self, ServerError};
use hyper::Response;
use serde_json::Value;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The requests in progress at one time. The others wait.
const REQUESTS_MAX: usize = 16;

/// How much of a broker's reason an error quotes.
const REASON_CHARS_MAX: usize = 500;

pub(super) struct HttpLookup {
    service: Arc<Service>,
    responses: FuturesUnordered<BoxFuture<'static, Result<Option<Cmd>>>>,
}

struct Service {
    http: Http,
    address: String,
    timeout: Duration,
    slots: Semaphore,
}

impl HttpLookup {
    /// Checks that the host answers and does not reject the credentials.
    pub async fn connect(http: Http, address: String, timeout: Duration) -> Result<HttpLookup> {
        // This route needs authentication, but no permission.
        let response = http.get(&address, "/admin/v2/clusters").await?;
        let text = format!(
            "cannot use the broker at {address}: {}",
            refusal(&response).1
        );
        match response.status().as_u16() {
            401 => return Err(Error::new(ErrorKind::Authentication, text)),
            500.. => return Err(Error::new(ErrorKind::Unavailable, text)),
            _ => {}
        }
        let service = Service {
            http,
            address,
            timeout,
            slots: Semaphore::new(REQUESTS_MAX),
        };
        Ok(HttpLookup {
            service: Arc::new(service),
            responses: FuturesUnordered::new(),
        })
    }

    pub fn send(&mut self, command: Cmd) {
        let response = self.service.clone().respond(command);
        self.responses.push(Box::pin(response));
    }

    /// An error means that the host has failed, as a lost connection does.
    pub fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Result<Cmd>> {
        while let Poll::Ready(Some(result)) = self.responses.poll_next_unpin(cx) {
            if let Some(result) = result.transpose() {
                return Poll::Ready(result);
            }
        }
        Poll::Pending
    }
}

impl Service {
    /// `None` if the command needs no response, or has timed out for its sender.
    async fn respond(self: Arc<Service>, command: Cmd) -> Result<Option<Cmd>> {
        let (request_id, path) = match &command {
            Cmd::Connect(_) => return Ok(Some(Cmd::Connected(Default::default()))),
            Cmd::Ping(_) => return Ok(Some(Cmd::Pong(Default::default()))),
            Cmd::LookupTopic(it) => (it.request_id, lookup_path(it)),
            Cmd::PartitionMetadata(it) => (it.request_id, partitions_path(it)),
            Cmd::GetTopicsOfNamespace(it) => (it.request_id, Some(topics_path(it))),
            Cmd::GetSchema(it) => (it.request_id, schema_path(it)),
            _ => return Ok(None),
        };
        let error = |(code, message): (ServerError, String)| {
            Ok(Some(Cmd::Error(proto::CommandError {
                request_id,
                error: Some(code as i32),
                message: Some(message),
            })))
        };
        let Some(path) = path else {
            let text = "the topic name or schema version is invalid".to_owned();
            return error((ServerError::NotAllowedError, text));
        };
        let Ok(_slot) = timeout(self.timeout, self.slots.acquire()).await else {
            return Ok(None);
        };
        let (http, address, limit) = (&self.http, &self.address, self.timeout);
        let first = timeout(limit, http.get(address, &path)).await;
        let too_slow = |_| unreachable(address, format!("timed out after {limit:?}"));
        // A host that fails is replaced. Any other error concerns only this request.
        let last = match first.map_err(too_slow)? {
            // Without a reason, the error comes from a load balancer that has no broker.
            Ok(first) if first.status().is_server_error() && reason(&first).is_none() => {
                return Err(unreachable(address, refusal(&first).1));
            }
            Ok(first) => timeout(limit, http.follow(address, first)).await,
            Err(it) if it.kind() == ErrorKind::NotAllowed => Ok(Err(it)),
            Err(it) => return Err(it),
        };
        let response = match last {
            Ok(Ok(response)) if response.status().is_success() => response,
            Ok(Ok(response)) => return error(refusal(&response)),
            Ok(Err(it)) if it.kind() == ErrorKind::NotAllowed => {
                return error((ServerError::NotAllowedError, it.to_string()));
            }
            Ok(Err(it)) => return error((ServerError::ServiceNotReady, it.to_string())),
            Err(_) => return Ok(None),
        };
        let document = serde_json::from_slice(response.body()).ok();
        match document.and_then(|it| self.translate(&command, request_id, it)) {
            Some(response) => Ok(Some(response)),
            None => error((
                ServerError::NotAllowedError,
                self.unexpected(&command, &path),
            )),
        }
    }

    fn unexpected(&self, command: &Cmd, path: &str) -> String {
        let expected = match command {
            Cmd::LookupTopic(_) if self.http.tls.is_some() => "a pulsar+ssl:// URL",
            Cmd::LookupTopic(_) => "a pulsar:// URL",
            _ => "what a Pulsar broker returns",
        };
        format!(
            "the response of {} to {path} lacks {expected}",
            self.address
        )
    }

    fn translate(&self, request: &Cmd, request_id: Option<u64>, document: Value) -> Option<Cmd> {
        Some(match request {
            Cmd::LookupTopic(_) => {
                let keys: &[&str] = match self.http.tls {
                    Some(_) => &["brokerUrlTls"],
                    None => &["brokerUrl", "nativeUrl"],
                };
                let mut urls = keys.iter().filter_map(|key| document[key].as_str());
                let url = urls.find(|url| url.contains("://"))?;
                Cmd::LookupTopicResponse(proto::CommandLookupTopicResponse {
                    request_id,
                    response: Some(LookupType::Connect as i32),
                    broker_service_url: Some(url.to_owned()),
                    broker_service_url_tls: Some(url.to_owned()),
                    ..Default::default()
                })
            }
            Cmd::PartitionMetadata(_) => {
                Cmd::PartitionMetadataResponse(proto::CommandPartitionedTopicMetadataResponse {
                    request_id,
                    partitions: Some(document["partitions"].as_u64()?.try_into().ok()?),
                    ..Default::default()
                })
            }
            Cmd::GetTopicsOfNamespace(_) => {
                Cmd::GetTopicsOfNamespaceResponse(proto::CommandGetTopicsOfNamespaceResponse {
                    request_id,
                    topics: serde_json::from_value(document).ok()?,
                    ..Default::default()
                })
            }
            _ => Cmd::GetSchemaResponse(proto::CommandGetSchemaResponse {
                request_id,
                schema: Some(schema(document)?.to_wire()),
                ..Default::default()
            }),
        })
    }
}

/// `domain/tenant/namespace/topic`.
fn topic_path(topic: &str) -> Option<String> {
    let topic = TopicName::parse(topic).ok()?;
    let (domain, namespace) = (topic.domain().as_str(), topic.namespace().as_str());
    Some(format!(
        "{domain}/{namespace}/{}",
        url_encode(topic.local())
    ))
}

fn lookup_path(request: &proto::CommandLookupTopic) -> Option<String> {
    let listener = request.advertised_listener_name.as_deref();
    let query = listener.map(|name| format!("?listenerName={}", url_encode(name)));
    let (topic, query) = (topic_path(request.topic())?, query.unwrap_or_default());
    Some(format!("/lookup/v2/topic/{topic}{query}"))
}

fn partitions_path(request: &proto::CommandPartitionedTopicMetadata) -> Option<String> {
    let (topic, creates) = (
        topic_path(request.topic())?,
        request.metadata_auto_creation_enabled(),
    );
    Some(format!(
        "/admin/v2/{topic}/partitions?checkAllowAutoCreation={creates}"
    ))
}

fn topics_path(request: &proto::CommandGetTopicsOfNamespace) -> String {
    let (namespace, mode) = (request.namespace(), request.mode().as_str_name());
    format!("/admin/v2/namespaces/{namespace}/topics?mode={mode}")
}

fn schema_path(request: &proto::CommandGetSchema) -> Option<String> {
    let path = topic_path(TopicName::parse(request.topic()).ok()?.base())?;
    let (_, topic) = path.split_once('/')?;
    let version = match request.schema_version.as_deref() {
        Some(bytes) => format!("/{}", i64::from_be_bytes(bytes.try_into().ok()?)),
        None => String::new(),
    };
    Some(format!("/admin/v2/schemas/{topic}/schema{version}"))
}

fn schema(document: Value) -> Option<SchemaInfo> {
    let kind = SchemaType::from_name(document["type"].as_str()?)?;
    let data = document["data"].as_str()?;
    let definition = match kind {
        // The REST API shows the two definitions as one JSON object.
        SchemaType::KeyValue => {
            let pair: Value = serde_json::from_str(data).ok()?;
            let parts = ["key", "value"].map(|side| match &pair[side] {
                none if none == "" => String::new(),
                definition => definition.to_string(),
            });
            join_pair(parts.each_ref().map(|it| Some(it.as_bytes())))
        }
        _ => data.to_owned().into(),
    };
    let properties: Option<_> = serde_json::from_value(document["properties"].clone()).ok()?;
    Some(SchemaInfo::new(kind, definition).with_properties(properties.unwrap_or_default()))
}

fn refusal(response: &Response<Vec<u8>>) -> (ServerError, String) {
    let status = response.status();
    let code = match status.as_u16() {
        // A broker also answers 401 to a role without the permission. The credentials themselves
        // were checked on connecting.
        401 | 403 => ServerError::AuthorizationError,
        404 => ServerError::TopicNotFound,
        429 => ServerError::TooManyRequests,
        408 | 409 | 500.. => ServerError::ServiceNotReady,
        _ => ServerError::NotAllowedError,
    };
    match reason(response) {
        Some(reason) => (code, format!("HTTP {status}: {reason}")),
        None => (code, format!("HTTP {status}")),
    }
}

fn reason(response: &Response<Vec<u8>>) -> Option<String> {
    let document: Value = serde_json::from_slice(response.body()).ok()?;
    let reason = document["reason"].as_str()?;
    Some(reason.chars().take(REASON_CHARS_MAX).collect())
}
