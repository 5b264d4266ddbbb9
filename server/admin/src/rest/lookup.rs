//! Topic lookup over HTTP, which always resolves to this broker.

use super::prelude::*;
use axum::http::HeaderMap;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/lookup/v2/topic/{topic-domain}/{tenant}/{namespace}/{topic}")
        .route(GET, "", OnTopic(TopicOp::Lookup), AnyBroker, lookup)
        .route(GET, "/bundle", OnNamespace(NamespaceOp::GetBundle), AnyBroker, bundle);
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LookupQuery {
    /// Overrides the `X-Pulsar-ListenerName` header.
    listener_name: String,
}

/// The C++ client requires every field. An empty string means there is no such listener.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LookupData<'a> {
    broker_url: &'a str,
    broker_url_ssl: &'a str,
    broker_url_tls: &'a str,
    http_url: &'a str,
    http_url_tls: &'a str,
    native_url: &'a str,
}

async fn lookup(
    broker: BrokerFacade,
    Topic(topic): Topic,
    Query(query): Query<LookupQuery>,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let header = headers.get("X-Pulsar-ListenerName");
    let listener = match query.listener_name.as_str() {
        "" => header.and_then(|name| name.to_str().ok()).unwrap_or(""),
        name => name,
    };
    let (url, url_tls) = broker.service_urls(listener)?;
    match broker.lookup(&topic).await {
        Err(error) if error.is_missing_topic() => {
            return Err(ApiError::new(404, format!("Topic not found {topic}")));
        }
        found => found?,
    }
    let data = LookupData {
        broker_url: url.unwrap_or_default(),
        broker_url_ssl: "",
        broker_url_tls: url_tls.unwrap_or_default(),
        http_url: broker.web_url(),
        http_url_tls: broker.web_url_tls().unwrap_or_default(),
        native_url: url.unwrap_or_default(),
    };
    Ok(Json(data).into_response())
}

/// A topic's bundle. For a missing namespace this is the full range, as in Pulsar.
async fn bundle(broker: BrokerFacade, Topic(topic): Topic) -> String {
    let bundles = broker.bundles(topic.namespace()).await.unwrap_or_default();
    bundles.name(bundles.index_of(topic.as_str()))
}
