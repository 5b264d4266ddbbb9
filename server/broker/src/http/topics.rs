//! Pages about one topic: what it holds, its subscriptions and schemas, its end. Here: where it is, and how many partitions it has.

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

/// A topic as a path names it.
pub(crate) struct TopicPath<'a> {
    pub domain: &'a str,
    pub tenant: &'a str,
    pub namespace: &'a str,
    /// Encoded.
    pub topic: &'a str,
}

impl TopicPath<'_> {
    /// The topic's name, or the answer to a name that is none.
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

/// The listener whose address a lookup wants; empty: that for who asks for none. The query goes before the header.
pub(super) fn requested_listener(query: &str, headers: &HeaderMap) -> String {
    let header = headers.get("X-Pulsar-ListenerName");
    let header = header.and_then(|name| name.to_str().ok());
    query_value(query, "listenerName")
        .filter(|name| !name.is_empty())
        .or(header.map(str::to_owned))
        .unwrap_or_default()
}

impl HttpApi {
    /// Where a topic is served: here.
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
            // The C++ client wants every field to be there; an empty one means that there is no such door.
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

    /// How many partitions a topic has. `checkAllowAutoCreation=true`: as if it were used.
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
