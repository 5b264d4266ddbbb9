//! The actions granted to roles on namespaces and topics. They are stored and returned but not
//! enforced, because clients are not authenticated.

use super::prelude::*;
use crate::policies::warn_unenforced;
use hulse_model::{NamespaceName, TopicName};
use serde_json::Value;
use std::collections::BTreeMap;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_get = OnNamespace(NamespaceOp::GetPermission);
    routes.under(NAMESPACE)
        .route(GET, "/permissions", may_get, AnyBroker, list)
        .route(GET, "/permissions/subscription", may_get, AnyBroker, list_by_subscription)
        .route(POST, "/permissions/{role}", OnNamespace(NamespaceOp::GrantPermission), AnyBroker, grant)
        .route(DELETE, "/permissions/{role}", OnNamespace(NamespaceOp::RevokePermission), AnyBroker, revoke);
    routes.under(TOPIC)
        .route(GET, "/permissions", TenantAdmin, AnyBroker, list)
        .route(POST, "/permissions/{role}", TenantAdmin, AnyBroker, grant)
        .route(DELETE, "/permissions/{role}", TenantAdmin, AnyBroker, revoke);
}

/// Actions by role, or roles by subscription.
type Grants = BTreeMap<String, Vec<String>>;

#[derive(Deserialize)]
struct AuthPolicies {
    subscription_auth_roles: Option<Grants>,
}

async fn list(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Json<Grants>> {
    let topic = existing_topic(&broker, &target).await?;
    let request = ResourceRequest::Permissions { namespace, topic };
    broker.metadata(request).await.map(Json)
}

async fn list_by_subscription(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
) -> ApiResult<Json<Grants>> {
    let policies: AuthPolicies = broker.namespace_policy(&namespace, "auth_policies").await?;
    Ok(Json(policies.subscription_auth_roles.unwrap_or_default()))
}

async fn grant(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
    JsonBody(actions): JsonBody<Option<Vec<String>>>,
) -> ApiResult<Warned<Empty>> {
    let actions = actions.ok_or_else(|| ApiError::new(400, "Actions should not be null"))?;
    let warning = warn_unenforced(&namespace, &["auth_policies"]);
    let request = set_request(&broker, namespace, &target, actions.into()).await?;
    Ok(Warned(broker.update_metadata(request).await?, warning))
}

async fn revoke(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Empty> {
    let request = set_request(&broker, namespace, &target, Value::Null).await?;
    broker.update_metadata(request).await
}

async fn set_request(
    broker: &BrokerFacade,
    namespace: NamespaceName,
    target: &Target,
    actions: Value,
) -> ApiResult<ResourceRequest> {
    Ok(ResourceRequest::SetPermission {
        namespace,
        topic: existing_topic(broker, target).await?,
        role: target.parameter("role").to_owned(),
        actions,
    })
}

/// The name of the topic in the path, if there is one. Fails if that topic does not exist.
async fn existing_topic(broker: &BrokerFacade, target: &Target) -> ApiResult<Option<String>> {
    if let Some(topic) = target.topic() {
        broker.partition_count(topic, false).await?;
    }
    Ok(target.topic().map(TopicName::to_string))
}
