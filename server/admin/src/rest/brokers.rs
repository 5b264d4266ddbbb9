//! Brokers: the list, the leader, health, configuration and owned bundles. A standalone broker is
//! the leader and owns every bundle.

use super::prelude::*;
use crate::http::redirect;
use axum::http::{StatusCode, Uri};
use hulse_broker::handle::Urls;
use hulse_model::Bundle;
use hulse_resources::clusters;
use std::collections::{BTreeMap, BTreeSet};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/brokers").urgent()
        .route(GET, "/health", Superuser, AnyBroker, health)
        .route(GET, "/ready", Authenticated, AnyBroker, ready);
    routes.under("/admin/v2/brokers").urgent()
        .route(GET, "/health", Superuser, AnyBroker, health)
        .route(GET, "/healthcheck", Superuser, AnyBroker, health)
        .route(GET, "/ready", Authenticated, AnyBroker, ready);
    routes.under("/admin/v2/brokers")
        .route(GET, "", Superuser, AnyBroker, list)
        .route(GET, "/{cluster}", Superuser, AnyBroker, list_of_cluster)
        .route(GET, "/leaderBroker", Superuser, AnyBroker, leader)
        .route(GET, "/{clusterName}/{brokerId}/ownedNamespaces", Superuser, AnyBroker, owned_bundles)
        .route(GET, "/version", Authenticated, AnyBroker, async |broker: BrokerFacade| broker.settings().version)
        .route(POST, "/shutdown", Superuser, AnyBroker, shut_down)
        .route(GET, "/backlog-quota-check", Superuser, AnyBroker, check_backlog_quotas)
        .route(GET, "/internal-configuration", Superuser, AnyBroker, internal_configuration);
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BrokerInfo {
    broker_id: String,
    service_url: String,
}

#[derive(Serialize)]
struct NamespaceOwnershipStatus {
    broker_assignment: &'static str,
    is_active: bool,
    is_controlled: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InternalConfigurationData {
    configuration_metadata_store_url: String,
    configuration_store_servers: String,
    ledgers_root_path: &'static str,
    metadata_store_url: String,
    zookeeper_servers: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct HealthQuery {
    broker_id: Option<String>,
    /// Hulse's addition: all problems, as JSON.
    #[serde(default)]
    details: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClusterData {
    service_url: Option<String>,
    service_url_tls: Option<String>,
}

async fn list(broker: BrokerFacade) -> ApiResult<Json<Vec<String>>> {
    let Some(cluster) = broker.cluster() else {
        return Ok(Json(vec![broker.id().to_owned()]));
    };
    let brokers = cluster.snapshot().await?.brokers;
    Ok(Json(brokers.iter().map(|found| found.id.clone()).collect()))
}

/// Another cluster answers for itself. A standalone broker ignores the name, as in Pulsar.
async fn list_of_cluster(
    broker: BrokerFacade,
    target: Target,
    over_tls: redirect::OverTls,
    uri: Uri,
) -> ApiResult<Response> {
    let cluster = target.parameter("cluster").to_owned();
    if broker.cluster().is_none() || cluster == broker.settings().cluster {
        return Ok(list(broker).await?.into_response());
    }
    let no_url = ApiError::new(412, format!("Cluster {cluster} has no serviceUrl"));
    let stored = broker
        .read_metadata(|view| clusters::get(view, &cluster))
        .await?;
    let data: ClusterData = decode_stored(stored)?;
    let urls = Urls {
        plain: data.service_url.filter(|url| !url.is_empty()),
        tls: data.service_url_tls.filter(|url| !url.is_empty()),
    };
    urls.select(false).ok_or(no_url)?;
    redirect::to(&urls, over_tls, &uri, false)
}

async fn leader(broker: BrokerFacade) -> ApiResult<Json<BrokerInfo>> {
    let Some(cluster) = broker.cluster() else {
        return Ok(Json(BrokerInfo {
            broker_id: broker.id().to_owned(),
            service_url: broker.web_url().to_owned(),
        }));
    };
    let leader = cluster.snapshot().await?.leader;
    let leader = leader.ok_or_else(|| ApiError::new(404, "Couldn't find leader broker"))?;
    Ok(Json(BrokerInfo {
        broker_id: leader.id.clone(),
        service_url: Urls::web_of(&leader)
            .select(false)
            .unwrap_or_default()
            .to_owned(),
    }))
}

/// A broker's bundles, which Pulsar's endpoint calls namespaces. For a standalone broker, those that
/// contain known topics.
async fn owned_bundles(
    broker: BrokerFacade,
    target: Target,
) -> ApiResult<Json<BTreeMap<String, NamespaceOwnershipStatus>>> {
    let mut owned: BTreeSet<Bundle> = BTreeSet::new();
    match (broker.cluster(), target.parameter("brokerId")) {
        (Some(cluster), id) if id == broker.id() => owned.extend(cluster.owned_bundles()),
        (Some(cluster), id) => {
            broker.find_broker(id).await?.ok_or_else(|| unknown(id))?;
            let owners = cluster.snapshot().await?.owners.into_iter();
            owned.extend(owners.filter_map(|(bundle, owner)| (owner == id).then_some(bundle)));
        }
        (None, _) => {
            for (namespace, topics) in broker.known_topics().await? {
                let bundles = broker.bundles(&namespace).await.unwrap_or_default();
                owned.extend(topics.iter().map(|topic| bundles.bundle_of(topic)));
            }
        }
    }
    let status = || NamespaceOwnershipStatus {
        broker_assignment: "shared",
        is_active: true,
        is_controlled: false,
    };
    Ok(Json(
        owned
            .iter()
            .map(|bundle| (bundle.to_string(), status()))
            .collect(),
    ))
}

fn unknown(id: &str) -> ApiError {
    ApiError::new(
        404,
        format!("Broker id '{id}' not found in available brokers."),
    )
}

async fn health(
    broker: BrokerFacade,
    Query(query): Query<HealthQuery>,
    over_tls: redirect::OverTls,
    uri: Uri,
) -> ApiResult<Response> {
    let is_other = |id: &String| broker.cluster().is_some() && !id.is_empty() && id != broker.id();
    if let Some(id) = query.broker_id.filter(is_other) {
        let other = broker.find_broker(&id).await?.ok_or_else(|| unknown(&id))?;
        return redirect::to(&Urls::web_of(&other), over_tls, &uri, false);
    }
    let problems = crate::problems::all(&broker, query.details).await?;
    let blocking = problems.iter().filter(|it| it.blocks_writes);
    let reasons = Vec::from_iter(blocking.map(|it| it.message.as_str()));
    if reasons.is_empty() {
        broker.check_health().await?;
    }
    match (query.details, reasons.is_empty()) {
        (false, true) => Ok("ok".into_response()),
        (false, false) => Err(ApiError::new(503, reasons.join("; "))),
        (true, is_ok) => {
            let status = if is_ok {
                StatusCode::OK
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            };
            Ok((status, Json(serde_json::json!({"problems": problems}))).into_response())
        }
    }
}

async fn ready(broker: BrokerFacade) -> ApiResult<&'static str> {
    broker.check_joined().map(|()| "ok")
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ShutdownQuery {
    max_concurrent_unload_per_sec: Option<i32>,
}

/// Stops the broker as a signal does.
async fn shut_down(broker: BrokerFacade, Query(query): Query<ShutdownQuery>) -> ApiResult<Empty> {
    if query.max_concurrent_unload_per_sec > Some(0) {
        return Err(ApiError::new(
            501,
            "maxConcurrentUnloadPerSec is not supported; omit it",
        ));
    }
    broker.request_shutdown();
    Ok(Empty::NoContent)
}

async fn check_backlog_quotas(broker: BrokerFacade) -> Empty {
    broker.check_backlog_quotas().await;
    Empty::NoContent
}

async fn internal_configuration(broker: BrokerFacade) -> Json<InternalConfigurationData> {
    let first_set = |keys: &[&str], default: &str| {
        let keys = keys.iter().filter(|_| broker.cluster().is_some());
        let mut values = keys.map(|key| broker.configuration(key));
        values
            .find(|value| !value.is_empty())
            .unwrap_or(default)
            .to_owned()
    };
    let embedded = match broker.is_on_jetstream() {
        true => broker.configuration("hulse.storage").to_owned(),
        false => format!("hulse://{}", broker.settings().data_directory.display()),
    };
    let store = first_set(&["metadataStoreUrl", "zookeeperServers"], &embedded);
    let configuration = first_set(
        &["configurationMetadataStoreUrl", "configurationStoreServers"],
        &store,
    );
    Json(InternalConfigurationData {
        configuration_metadata_store_url: configuration.clone(),
        configuration_store_servers: configuration,
        ledgers_root_path: "/ledgers",
        metadata_store_url: store.clone(),
        zookeeper_servers: store,
    })
}
