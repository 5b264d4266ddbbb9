//! Failure domains: sets of brokers over which the namespaces of an anti-affinity group spread.

use super::prelude::*;
use hulse_resources::placement;
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/clusters/{cluster}/failureDomains")
        .route(GET, "", Superuser, AnyBroker, list)
        .route(GET, "/{domainName}", Superuser, AnyBroker, get)
        .route(POST, "/{domainName}", Superuser, AnyBroker, set)
        .route(DELETE, "/{domainName}", Superuser, AnyBroker, delete);
}

/// Pulsar's `FailureDomain`.
#[derive(Deserialize, Serialize)]
struct FailureDomain {
    #[serde(skip_serializing_if = "Option::is_none")]
    brokers: Option<BTreeSet<String>>,
}

async fn list(broker: BrokerFacade, target: Target) -> ApiResult<Json<Value>> {
    let cluster = target.parameter("cluster");
    let domains = broker.read_metadata(|view| placement::failure_domains(view, cluster));
    Ok(Json(domains.await?.into()))
}

async fn get(broker: BrokerFacade, target: Target) -> ApiResult<Json<Value>> {
    let (cluster, name) = (target.parameter("cluster"), target.parameter("domainName"));
    let domain = broker.read_metadata(|view| placement::failure_domain(view, cluster, name));
    domain.await.map(Json)
}

async fn set(
    broker: BrokerFacade,
    target: Target,
    JsonBody(domain): JsonBody<FailureDomain>,
) -> ApiResult<Empty> {
    store(&broker, &target, Some(json!(domain))).await
}

async fn delete(broker: BrokerFacade, target: Target) -> ApiResult<Empty> {
    store(&broker, &target, None).await.and(Ok(Empty::Ok))
}

async fn store(broker: &BrokerFacade, target: &Target, domain: Option<Value>) -> ApiResult<Empty> {
    let (cluster, name) = (target.parameter("cluster"), target.parameter("domainName"));
    broker
        .update_metadata(|view| placement::set_failure_domain(view, cluster, name, domain.as_ref()))
        .await
}
