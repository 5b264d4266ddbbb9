//! Topic endpoints. This file handles lookup and partition metadata; submodules handle messages,
//! subscriptions, schemas and deletion.

mod deletions;
mod endpoints;
mod key_value;
mod maintenance;
mod messages;
mod partitions;
pub(super) mod properties;
mod recovery;
mod schemas;
mod subscriptions;
mod why;

use super::HttpApi;
use super::admin::{is_true, query_value};
use super::response::HttpResponse;
use axum::http::HeaderMap;
use hulse_events::ErrorCode;
use hulse_model::name::url_decode;
use hulse_model::{Domain, TopicName};
use serde_json::json;

/// The path segments that identify a topic.
pub(crate) struct TopicPath<'a> {
    pub domain: &'a str,
    pub tenant: &'a str,
    pub namespace: &'a str,
    /// The URL-encoded local name.
    pub topic: &'a str,
}

impl TopicPath<'_> {
    /// Parses the topic name, or returns a 412 response.
    pub fn name(&self) -> Result<TopicName, HttpResponse> {
        let domain = match self.domain {
            "persistent" => Domain::Persistent,
            "non-persistent" => Domain::NonPersistent,
            other => {
                let text = format!(
                    "Invalid topic domain '{other}': expected persistent or non-persistent"
                );
                return Err(HttpResponse::error(412, &text));
            }
        };
        let local = url_decode(self.topic).ok_or_else(|| {
            HttpResponse::error(
                412,
                &format!("'{}' is not a URL-encoded topic name", self.topic),
            )
        })?;
        TopicName::from_parts(domain, self.tenant, self.namespace, &local)
            .map_err(|error| HttpResponse::error(412, &error.to_string()))
    }
}

/// The listener name of a lookup, or empty for the default. The query parameter overrides the
/// header.
pub(super) fn requested_listener(query: &str, headers: &HeaderMap) -> String {
    let header = headers.get("X-Pulsar-ListenerName");
    let header = header.and_then(|name| name.to_str().ok());
    query_value(query, "listenerName")
        .filter(|name| !name.is_empty())
        .or(header.map(str::to_owned))
        .unwrap_or_default()
}

impl HttpApi {
    /// Handles a topic lookup, which always resolves to this broker.
    pub(super) async fn lookup(&self, path: &TopicPath<'_>, listener: &str) -> HttpResponse {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(response) => return response,
        };
        let address = match self.broker.session_settings.listeners.address(listener) {
            Ok(address) => address,
            Err(error) => return HttpResponse::error(500, &error.message),
        };
        let text = |url: &Option<String>| url.clone().unwrap_or_default();
        match self.topic_admin.lookup(topic.clone()).await {
            // The C++ client requires every field. An empty string means there is no such listener.
            Ok(_) => HttpResponse::json(&json!({
                "brokerUrl": text(&address.url),
                "brokerUrlTls": text(&address.url_tls),
                "httpUrl": self.web_url,
                "httpUrlTls": text(&self.web_url_tls),
                "nativeUrl": text(&address.url),
                "brokerUrlSsl": "",
            })),
            Err(error)
                if error.code == ErrorCode::TopicNotFound
                    && !error.message.starts_with("Namespace") =>
            {
                HttpResponse::error(404, &format!("Topic not found {topic}"))
            }
            Err(error) => HttpResponse::from_topic_error(&topic, &error),
        }
    }

    /// Returns the partitioned topic metadata. `checkAllowAutoCreation=true` allows auto-creation.
    pub(super) async fn partitions(&self, path: &TopicPath<'_>, query: &str) -> HttpResponse {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(response) => return response,
        };
        let may_create = is_true(query, "checkAllowAutoCreation");
        match self.topic_admin.find(topic.clone(), may_create).await {
            Ok(partitions) => {
                HttpResponse::json(&self.partitioned_metadata(&topic, partitions as usize).await)
            }
            Err(error) => HttpResponse::from_topic_error(&topic, &error),
        }
    }
}
