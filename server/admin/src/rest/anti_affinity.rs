//! Anti-affinity groups: namespaces that are placed on different brokers where possible.

use super::prelude::*;
use hulse_model::NamespaceName;
use hulse_resources::placement;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    // Expectation: the Java admin client uses the v1 path, where the tenant is a `property`.
    for prefix in ["/admin/namespaces", "/admin/v2/namespaces"] {
        routes.under(prefix)
            .route(GET, "/{cluster}/antiAffinity/{group}", AdminOfNamedTenant, AnyBroker, members);
    }
}

#[derive(Deserialize)]
struct MembersQuery {
    #[serde(alias = "property")]
    tenant: Option<String>,
}

async fn members(
    broker: BrokerFacade,
    caller: Caller,
    target: Target,
    Query(query): Query<MembersQuery>,
) -> ApiResult<Json<Vec<String>>> {
    let missing = || ApiError::new(400, "Tenant should not be null");
    let tenant = query.tenant.ok_or_else(missing)?;
    caller.require_admin_of(&tenant)?;
    let (cluster, group) = (target.parameter("cluster"), target.parameter("group"));
    let members =
        broker.read_metadata(|view| placement::group_members(view, cluster, &tenant, group));
    members.await.map(Json)
}

/// The group name is plain text, not JSON.
pub(super) async fn get(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
) -> ApiResult<String> {
    let group = broker.read_metadata(|view| placement::group_of(view, &namespace));
    Ok(group.await?.unwrap_or_default())
}

pub(super) async fn set(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    group: String,
) -> ApiResult<Empty> {
    // The Go client sends the name in quotes, which Pulsar keeps.
    if group.trim().trim_matches('"').trim().is_empty() {
        return Err(ApiError::new(412, "antiAffinityGroup can't be empty"));
    }
    store(&broker, namespace, Some(group)).await
}

pub(super) async fn remove(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
) -> ApiResult<Empty> {
    store(&broker, namespace, None).await
}

async fn store(
    broker: &BrokerFacade,
    namespace: NamespaceName,
    group: Option<String>,
) -> ApiResult<Empty> {
    broker
        .update_metadata(|view| placement::set_group(view, &namespace, group.as_deref()))
        .await
}
