//! Resource quotas: the load that is expected of a bundle when it is placed.

use super::prelude::*;
use hulse_load_manager::ResourceQuota;
use hulse_model::paths;
use hulse_resources::placement;
use serde_json::{Value, json};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/resource-quotas")
        .route(GET, "", Superuser, AnyBroker, get)
        .route(POST, "", Superuser, AnyBroker, set)
        .route(GET, "/{tenant}/{namespace}/{bundle}", Superuser, AnyBroker, get)
        .route(POST, "/{tenant}/{namespace}/{bundle}", Superuser, AnyBroker, set)
        .route(DELETE, "/{tenant}/{namespace}/{bundle}", Superuser, AnyBroker, delete);
}

/// The node of a bundle's quota, or of the default quota if the route names no bundle.
async fn path(broker: &BrokerFacade, target: &Target) -> ApiResult<String> {
    let Some((namespace, range)) = target.namespace().zip(target.bundle()) else {
        return Ok(paths::DEFAULT_RESOURCE_QUOTA.to_owned());
    };
    // This reports a missing namespace in the words that Pulsar uses here.
    broker.namespace_policies(namespace).await?;
    let bundle = broker.bundle(namespace, range).await?;
    Ok(paths::resource_quota(&bundle))
}

async fn get(broker: BrokerFacade, target: Target) -> ApiResult<Json<ResourceQuota>> {
    let path = path(&broker, &target).await?;
    let stored = broker
        .read_metadata(|view| placement::quota(view, &path))
        .await?;
    let quota: Option<ResourceQuota> = decode_stored(stored)?;
    Ok(Json(quota.unwrap_or(ResourceQuota::INITIAL)))
}

async fn set(
    broker: BrokerFacade,
    target: Target,
    JsonBody(quota): JsonBody<ResourceQuota>,
) -> ApiResult<Empty> {
    store(&broker, &target, Some(json!(quota))).await
}

async fn delete(broker: BrokerFacade, target: Target) -> ApiResult<Empty> {
    store(&broker, &target, None).await
}

async fn store(broker: &BrokerFacade, target: &Target, quota: Option<Value>) -> ApiResult<Empty> {
    let path = path(broker, target).await?;
    broker
        .update_metadata(|view| placement::set_quota(view, &path, quota.as_ref()))
        .await
}
