//! Brokers: health, configuration and owned bundles. The single broker is the leader and owns every
//! bundle.

use super::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/brokers")
        .route(GET, "/health", Superuser, AnyBroker, health)
        .route(GET, "/ready", Authenticated, AnyBroker, async || "ok");
    routes.under("/admin/v2/brokers")
        .route(GET, "", Superuser, AnyBroker, list)
        .route(GET, "/{cluster}", Superuser, AnyBroker, list)
        .route(GET, "/leaderBroker", Superuser, AnyBroker, leader)
        .route(GET, "/{clusterName}/{brokerId}/ownedNamespaces", Superuser, AnyBroker, owned_bundles)
        .route(GET, "/health", Superuser, AnyBroker, health)
        .route(GET, "/healthcheck", Superuser, AnyBroker, health)
        .route(GET, "/ready", Authenticated, AnyBroker, async || "ok")
        .route(GET, "/version", Authenticated, AnyBroker, async || env!("CARGO_PKG_VERSION"))
        .route(GET, "/backlog-quota-check", Superuser, AnyBroker, check_backlog_quotas)
        .route(GET, "/internal-configuration", Superuser, AnyBroker, internal_configuration)
        .route(GET, "/configuration/runtime", Superuser, AnyBroker, runtime_configuration)
        .route(GET, "/configuration", Superuser, AnyBroker, dynamic_keys)
        .route(GET, "/configuration/values", Superuser, AnyBroker, dynamic_values)
        .route(POST, "/configuration/{configName}/{configValue}", Superuser, AnyBroker, update_dynamic)
        .route(DELETE, "/configuration/{configName}", Superuser, AnyBroker, delete_dynamic);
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

/// The cluster name is ignored, as in Pulsar.
async fn list(broker: BrokerFacade) -> Json<[String; 1]> {
    Json([broker.id().to_owned()])
}

async fn leader(broker: BrokerFacade) -> Json<BrokerInfo> {
    Json(BrokerInfo {
        broker_id: broker.id().to_owned(),
        service_url: broker.web_url().to_owned(),
    })
}

/// The bundles that contain known topics. Pulsar's endpoint calls them namespaces.
async fn owned_bundles(
    broker: BrokerFacade,
) -> ApiResult<Json<BTreeMap<String, NamespaceOwnershipStatus>>> {
    let mut all = BTreeMap::new();
    for (namespace, topics) in broker.known_topics().await? {
        let bundles = broker.bundles(&namespace).await.unwrap_or_default();
        let owned = topics.iter().map(|topic| bundles.index_of(topic.as_str()));
        for bundle in owned.collect::<BTreeSet<usize>>() {
            let status = NamespaceOwnershipStatus {
                broker_assignment: "shared",
                is_active: true,
                is_controlled: false,
            };
            all.insert(format!("{namespace}/{}", bundles.name(bundle)), status);
        }
    }
    Ok(Json(all))
}

async fn health(broker: BrokerFacade) -> ApiResult<&'static str> {
    broker.check_health().await.map(|()| "ok")
}

async fn check_backlog_quotas(broker: BrokerFacade) -> Empty {
    broker.check_backlog_quotas().await;
    Empty::NoContent
}

async fn internal_configuration(broker: BrokerFacade) -> Json<InternalConfigurationData> {
    let store = format!("hulse://{}", broker.settings().data_directory.display());
    Json(InternalConfigurationData {
        configuration_metadata_store_url: store.clone(),
        configuration_store_servers: store.clone(),
        ledgers_root_path: "/ledgers",
        metadata_store_url: store.clone(),
        zookeeper_servers: store,
    })
}

/// The effective configuration, with secrets hidden.
async fn runtime_configuration(broker: BrokerFacade) -> Json<BTreeMap<String, String>> {
    Json(broker.settings().configuration.iter().cloned().collect())
}

/// No key is dynamic.
async fn dynamic_keys() -> Json<Vec<String>> {
    Json::default()
}

async fn dynamic_values() -> Json<BTreeMap<String, String>> {
    Json::default()
}

async fn update_dynamic() -> ApiError {
    ApiError::new(412, "Can't update non-dynamic configuration")
}

async fn delete_dynamic() -> ApiError {
    ApiError::new(412, "Can't delete non-dynamic configuration")
}
