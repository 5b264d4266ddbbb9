//! Tenants.

use super::prelude::*;
use axum::http::Method;
use hulse_resources::tenants;
use serde_json::json;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/tenants")
        .route(GET, "", Superuser, AnyBroker, list)
        .route(GET, "/{tenant}", TenantAdmin, AnyBroker, get)
        .route(PUT, "/{tenant}", Superuser, AnyBroker, put)
        .route(POST, "/{tenant}", Superuser, AnyBroker, put)
        .route(DELETE, "/{tenant}", Superuser, AnyBroker, delete);
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct TenantInfo {
    admin_roles: Option<Vec<String>>,
    allowed_clusters: Option<Vec<String>>,
}

async fn list(broker: BrokerFacade) -> ApiResult<Json<Vec<String>>> {
    broker.read_metadata(tenants::list).await.map(Json)
}

async fn get(broker: BrokerFacade, target: Target) -> ApiResult<Json<TenantInfo>> {
    let stored = broker.read_metadata(|view| tenants::get(view, target.parameter("tenant")));
    decode_stored(stored.await?).map(Json)
}

/// PUT creates a tenant and POST updates one.
async fn put(
    broker: BrokerFacade,
    method: Method,
    target: Target,
    JsonBody(info): JsonBody<Option<TenantInfo>>,
) -> ApiResult<Empty> {
    let (tenant, info) = (target.parameter("tenant"), json!(info));
    broker
        .update_metadata(|view| tenants::put(view, tenant, &info, method == PUT))
        .await
}

async fn delete(api: Api, target: Target, Query(query): Query<ForceQuery>) -> ApiResult<Empty> {
    let (broker, tenant) = (&api.broker, target.parameter("tenant").to_owned());
    if query.force.is_true() {
        if !broker.current_settings().allows_forced_tenant_deletion {
            return Err(ApiError::new(
                405,
                "Broker doesn't allow forced deletion of tenants",
            ));
        }
        let namespaces = broker.namespaces(tenant.clone()).await?;
        for namespace in &namespaces {
            api.workflows
                .check_namespace_deletion(namespace, true)
                .await?;
        }
        for namespace in &namespaces {
            api.workflows.delete_namespace(namespace, true).await?;
        }
    }
    broker
        .update_metadata(|view| tenants::delete(view, &tenant))
        .await
}
