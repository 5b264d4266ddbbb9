//! Topic lookup over HTTP.

use super::prelude::*;
use crate::http::redirect;
use crate::ownership::Owner;
use axum::http::{HeaderMap, Uri};
use hulse_broker::handle::{BrokerAddress, Route, Target as LookupTarget};
use hulse_model::name::url_encode;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/lookup/v2/topic/{topic-domain}/{tenant}/{namespace}/{topic}").urgent()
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
    over_tls: redirect::OverTls,
    mut uri: Uri,
) -> ApiResult<Response> {
    let header = headers.get("X-Pulsar-ListenerName");
    let listener = match query.listener_name.as_str() {
        "" => header.and_then(|name| name.to_str().ok()).unwrap_or(""),
        name => name,
    };
    let own_urls = broker.service_urls(listener)?;
    let target = LookupTarget::Topic(topic.clone());
    let route = broker
        .route(target, redirect::is_authoritative(&uri))
        .await?;
    let (urls, web_urls) = match &route {
        Route::Local => {
            let web = broker.web_urls();
            (own_urls, (web.plain.as_deref(), web.tls.as_deref()))
        }
        Route::Owner(owner) => {
            let web_urls = (owner.web_url.as_deref(), owner.web_url_tls.as_deref());
            (service_urls(owner, listener)?, web_urls)
        }
        _ => {
            let Owner::Remote {
                urls,
                authoritative,
            } = Owner::of(route)
            else {
                return Err(ApiError::new(
                    503,
                    format!("{topic} has no owner; try again"),
                ));
            };
            // Not every client repeats its headers after a redirect.
            if listener != query.listener_name {
                let (path, query) = (uri.path(), uri.query().unwrap_or_default());
                let with_listener = format!("{path}?listenerName={}&{query}", url_encode(listener));
                uri = with_listener.parse().unwrap_or(uri);
            }
            return redirect::to(&urls, over_tls, &uri, authoritative);
        }
    };
    match broker.lookup(&topic).await {
        Err(error) if error.is_missing_topic() => {
            return Err(ApiError::new(404, format!("Topic not found {topic}")));
        }
        found => found?,
    }
    let data = LookupData {
        broker_url: urls.0.unwrap_or_default(),
        broker_url_ssl: "",
        broker_url_tls: urls.1.unwrap_or_default(),
        http_url: web_urls.0.unwrap_or_default(),
        http_url_tls: web_urls.1.unwrap_or_default(),
        native_url: urls.0.unwrap_or_default(),
    };
    Ok(Json(data).into_response())
}

/// Another broker's plain and TLS service URLs on a listener, or on its default one for "".
fn service_urls<'a>(
    owner: &'a BrokerAddress,
    listener: &str,
) -> ApiResult<(Option<&'a str>, Option<&'a str>)> {
    match owner.listeners.get(listener) {
        Some(urls) => Ok((urls.binary.as_deref(), urls.binary_tls.as_deref())),
        None if listener.is_empty() => {
            Ok((owner.binary_url.as_deref(), owner.binary_url_tls.as_deref()))
        }
        None => Err(ApiError::new(
            500,
            format!(
                "the broker {} does not have the listener {listener}",
                owner.id
            ),
        )),
    }
}

/// A topic's bundle. For a missing namespace this is the full range, as in Pulsar.
async fn bundle(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<String> {
    let bundles = match broker.bundles(topic.namespace()).await {
        Err(error) if error.is_not_found() => Default::default(),
        bundles => bundles?,
    };
    Ok(bundles.bundle_of(&topic).range.to_string())
}
