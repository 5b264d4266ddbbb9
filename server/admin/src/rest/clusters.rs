//! Clusters, their peers and their migration to another cluster.

use super::prelude::*;
use axum::http::Method;
use hulse_resources::clusters;
use serde_json::{Value, json};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/clusters")
        .route(GET, "", Authenticated, AnyBroker, list);
    routes.under("/admin/v2/clusters")
        .route(GET, "", Authenticated, AnyBroker, list)
        .route(GET, "/{cluster}", Superuser, AnyBroker, get)
        .route(PUT, "/{cluster}", Superuser, AnyBroker, put)
        .route(POST, "/{cluster}", Superuser, AnyBroker, put)
        .route(DELETE, "/{cluster}", Superuser, AnyBroker, delete)
        .route(GET, "/{cluster}/peers", Superuser, AnyBroker, peers)
        .route(POST, "/{cluster}/peers", Superuser, AnyBroker, set_peers)
        .route(GET, "/{cluster}/migrate", Superuser, AnyBroker, migration)
        .route(POST, "/{cluster}/migrate", Superuser, AnyBroker, set_migration);
}

/// Pulsar's `ClusterData`. Its fields vary with Pulsar's version, so all are stored as given.
type ClusterData = Value;

/// Each URL's field, its name in Pulsar's error, and an example of each scheme that it may have.
#[rustfmt::skip]
const URLS: [(&str, &str, &[&str]); 5] = [
    ("serviceUrl", "service", &["http://pulsar.example.com:8080"]),
    ("serviceUrlTls", "service tls", &["https://pulsar.example.com:8443"]),
    ("brokerServiceUrl", "broker service", &["pulsar://pulsar.example.com:6650"]),
    ("brokerServiceUrlTls", "broker service tls", &["pulsar+ssl://pulsar.example.com:6651"]),
    ("proxyServiceUrl", "proxy service", &["pulsar+ssl://ats-proxy.example.com:4443", "pulsar://ats-proxy.example.com:4080"]),
];

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct ClusterPolicies {
    migrated: bool,
    migrated_cluster_url: ClusterUrl,
}

/// Clients are redirected to the broker service URLs.
#[derive(Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct ClusterUrl {
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_service_url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_service_url_tls: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service_url_tls: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MigrationQuery {
    migrated: Flag,
}

fn cluster(target: &Target) -> &str {
    target.parameter("cluster")
}

async fn list(broker: BrokerFacade) -> ApiResult<Json<Vec<String>>> {
    let mut names = broker.read_metadata(clusters::list).await?;
    // Pulsar reserves this name, and older releases of it have stored such a cluster.
    names.retain(|name| name != "global");
    Ok(Json(names))
}

async fn get(broker: BrokerFacade, target: Target) -> ApiResult<Json<ClusterData>> {
    let cluster = cluster(&target);
    broker
        .read_metadata(|view| clusters::get(view, cluster))
        .await
        .map(Json)
}

/// PUT creates a cluster and POST updates one.
async fn put(
    broker: BrokerFacade,
    method: Method,
    target: Target,
    JsonBody(data): JsonBody<Option<ClusterData>>,
) -> ApiResult<Empty> {
    let data = data.ok_or_else(|| ApiError::new(400, "cluster data is required"))?;
    check_urls(&data)?;
    broker
        .change_metadata(|view| clusters::put(view, cluster(&target), &data, method == PUT))
        .await?;
    Ok(Empty::Ok)
}

fn check_urls(data: &ClusterData) -> ApiResult<()> {
    for (field, name, examples) in URLS {
        let is_valid = |(scheme, rest): (&str, &str)| {
            let is_illegal =
                |it: char| it.is_whitespace() || it.is_control() || "\"<>\\^`{|}".contains(it);
            examples
                .iter()
                .any(|it| it.starts_with(&format!("{scheme}://")))
                && !rest.is_empty()
                && !rest.contains(is_illegal)
        };
        let url = &data[field];
        let parts = url.as_str().and_then(|url| url.split_once("://"));
        if !(url.is_null() || url == "" || parts.is_some_and(is_valid)) {
            let text = format!("Illegal {name} url, example: {}", examples.join(" or "));
            return Err(ApiError::new(400, text));
        }
    }
    Ok(())
}

async fn delete(broker: BrokerFacade, target: Target) -> ApiResult<Empty> {
    let cluster = cluster(&target);
    broker
        .update_metadata(|view| clusters::delete(view, cluster))
        .await
}

async fn peers(broker: BrokerFacade, target: Target) -> ApiResult<JsonOrEmpty<Value>> {
    let Json(data) = get(broker, target).await?;
    let peers = data.get("peerClusterNames").cloned();
    Ok(JsonOrEmpty(peers.filter(|peers| !peers.is_null())))
}

async fn set_peers(
    broker: BrokerFacade,
    target: Target,
    JsonBody(peers): JsonBody<Option<Vec<String>>>,
) -> ApiResult<Empty> {
    let cluster = cluster(&target);
    broker
        .update_metadata(|view| clusters::set_peers(view, cluster, peers.as_deref()))
        .await
}

async fn migration(broker: BrokerFacade, target: Target) -> ApiResult<Json<ClusterPolicies>> {
    let cluster = cluster(&target);
    let stored = broker.read_metadata(|view| clusters::migration(view, cluster));
    decode_stored(stored.await?).map(Json)
}

/// Unlike Pulsar, rejects a migration without a broker URL, which would strand clients.
async fn set_migration(
    broker: BrokerFacade,
    target: Target,
    Query(query): Query<MigrationQuery>,
    JsonBody(urls): JsonBody<Option<ClusterUrl>>,
) -> ApiResult<Empty> {
    let (migrated, urls) = (query.migrated.is_true(), urls.unwrap_or_default());
    let broker_urls = [&urls.broker_service_url, &urls.broker_service_url_tls];
    if migrated && broker_urls.into_iter().flatten().all(String::is_empty) {
        return Err(ApiError::new(400, "Cluster url must not be empty"));
    }
    check_urls(&json!(urls))?;
    let policies = json!(ClusterPolicies {
        migrated,
        migrated_cluster_url: urls
    });
    broker
        .change_metadata(|view| clusters::set_migration(view, cluster(&target), &policies))
        .await?;
    Ok(Empty::Ok)
}
