//! Pages about one topic: what it holds, its subscriptions and schemas, its end. Here: where it is, and how many partitions it has.

mod deletions;
mod endings;
mod key_value;
mod messages;
mod pages;
mod partitions;
pub(super) mod properties;
mod schemas;
mod subscriptions;
mod unfinished;
mod why;

use super::Pages;
use super::admin::{is_true, query_value};
use super::answer::Answer;
use axum::http::HeaderMap;
use hulse_events::RefusalCode;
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
    pub fn name(&self) -> Result<TopicName, Answer> {
        let domain = match self.domain {
            "persistent" => Domain::Persistent,
            "non-persistent" => Domain::NonPersistent,
            other => {
                let text = format!(
                    "Invalid topic domain '{other}': expected persistent or non-persistent"
                );
                return Err(Answer::refused(412, &text));
            }
        };
        let local = url_decode(self.topic).ok_or_else(|| {
            Answer::refused(
                412,
                &format!("'{}' is not a URL-encoded topic name", self.topic),
            )
        })?;
        TopicName::from_parts(domain, self.tenant, self.namespace, &local)
            .map_err(|error| Answer::refused(412, &error.to_string()))
    }
}

/// The listener whose address a lookup wants; empty: that for who asks for none. The query goes before the header.
pub(super) fn listener_asked_for(query: &str, headers: &HeaderMap) -> String {
    let header = headers.get("X-Pulsar-ListenerName");
    let header = header.and_then(|name| name.to_str().ok());
    query_value(query, "listenerName")
        .filter(|name| !name.is_empty())
        .or(header.map(str::to_owned))
        .unwrap_or_default()
}

impl Pages {
    /// Where a topic is served: here.
    pub(super) async fn lookup(&self, path: &TopicPath<'_>, listener: &str) -> Answer {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(answer) => return answer,
        };
        let address = match self.house.session_settings.listeners.address(listener) {
            Ok(address) => address,
            Err(no) => return Answer::refused(500, &no.message),
        };
        let text = |url: &Option<String>| url.clone().unwrap_or_default();
        match self.finder.look_up(topic.clone()).await {
            // The C++ client wants every field to be there; an empty one means that there is no such door.
            Ok(_) => Answer::json(&json!({
                "brokerUrl": text(&address.url),
                "brokerUrlTls": text(&address.url_tls),
                "httpUrl": self.web_url,
                "httpUrlTls": text(&self.web_url_tls),
                "nativeUrl": text(&address.url),
                "brokerUrlSsl": "",
            })),
            Err(no)
                if no.code == RefusalCode::TopicNotFound
                    && !no.message.starts_with("Namespace") =>
            {
                Answer::refused(404, &format!("Topic not found {topic}"))
            }
            Err(no) => Answer::of_topic(&topic, &no),
        }
    }

    /// How many partitions a topic has. `checkAllowAutoCreation=true`: as if it were used.
    pub(super) async fn partitions(&self, path: &TopicPath<'_>, query: &str) -> Answer {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(answer) => return answer,
        };
        let may_create = is_true(query, "checkAllowAutoCreation");
        match self.finder.find(topic.clone(), may_create).await {
            Ok(partitions) => {
                Answer::json(&self.partitioned_metadata(&topic, partitions as usize).await)
            }
            Err(no) => Answer::of_topic(&topic, &no),
        }
    }
}
