//! Grants, revokes and lists the permissions of roles on namespaces, topics and subscriptions.

use super::prelude::*;
use crate::policies::warn_if_authorization_disabled;
use hulse_model::{NamespaceName, TopicName};
use hulse_resources::{TopicGrant, permissions};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_get = OnNamespace(NamespaceOp::GetPermission);
    let may_grant = OnNamespace(NamespaceOp::GrantPermission);
    let may_revoke = OnNamespace(NamespaceOp::RevokePermission);
    routes.under("/admin/v2/namespaces")
        .route(POST, "/grantPermissionsOnTopics", AdminOfNamedTenant, AnyBroker, grant_on_topics)
        .route(POST, "/revokePermissionsOnTopics", AdminOfNamedTenant, AnyBroker, revoke_on_topics);
    routes.under(NAMESPACE)
        .route(GET, "/permissions", may_get, AnyBroker, list)
        .route(GET, "/permissions/subscription", may_get, AnyBroker, list_by_subscription)
        .route(POST, "/permissions/{role}", may_grant, AnyBroker, grant)
        .route(DELETE, "/permissions/{role}", may_revoke, AnyBroker, revoke)
        .route(POST, "/permissions/subscription/{subscription}", may_grant, AnyBroker, grant_on_subscription)
        .route(DELETE, "/permissions/{subscription}/{role}", may_revoke, AnyBroker, revoke_on_subscription);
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

/// Pulsar's `GrantTopicPermissionOptions`, or without actions its `RevokeTopicPermissionOptions`.
#[derive(Deserialize)]
struct TopicPermission {
    topic: String,
    role: String,
    actions: Option<Vec<String>>,
}

async fn list(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Json<Grants>> {
    let topic = existing_topic(&broker, &target).await?;
    let grants = broker.read_metadata(|view| permissions::list(view, &namespace, topic.as_deref()));
    decode_stored(grants.await?).map(Json)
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
    let warning = warn_if_authorization_disabled(broker.settings(), &namespace);
    let update = set_actions(&broker, namespace, &target, actions.into());
    Ok(Warned(update.await?, warning))
}

async fn revoke(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Empty> {
    set_actions(&broker, namespace, &target, Value::Null).await
}

async fn grant_on_subscription(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    Subscription(subscription): Subscription,
    JsonBody(roles): JsonBody<Option<Vec<String>>>,
) -> ApiResult<Warned<Empty>> {
    let roles = roles.ok_or_else(|| ApiError::new(400, "Roles should not be null"))?;
    let warning = warn_if_authorization_disabled(broker.settings(), &namespace);
    let update = broker.update_metadata(|view| {
        permissions::set_subscription_roles(view, &namespace, &subscription, &roles)
    });
    Ok(Warned(update.await?, warning))
}

async fn revoke_on_subscription(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    Subscription(subscription): Subscription,
    target: Target,
) -> ApiResult<Empty> {
    let role = target.parameter("role");
    broker
        .update_metadata(|view| {
            permissions::remove_subscription_role(view, &namespace, &subscription, role)
        })
        .await
}

async fn grant_on_topics(
    broker: BrokerFacade,
    caller: Caller,
    JsonBody(all): JsonBody<Vec<TopicPermission>>,
) -> ApiResult<Warned<Empty>> {
    if all.iter().any(|one| one.actions.is_none()) {
        return Err(ApiError::new(400, "Actions should not be null"));
    }
    let namespace = set_on_topics(&broker, &caller, all).await?;
    let warning = warn_if_authorization_disabled(broker.settings(), &namespace);
    Ok(Warned(Empty::NoContent, warning))
}

async fn revoke_on_topics(
    broker: BrokerFacade,
    caller: Caller,
    JsonBody(mut all): JsonBody<Vec<TopicPermission>>,
) -> ApiResult<Empty> {
    for one in &mut all {
        one.actions = None;
    }
    set_on_topics(&broker, &caller, all).await?;
    Ok(Empty::NoContent)
}

/// The topics must exist and be in one namespace, which is returned.
async fn set_on_topics(
    broker: &BrokerFacade,
    caller: &Caller,
    all: Vec<TopicPermission>,
) -> ApiResult<NamespaceName> {
    let grants = all.into_iter().map(|one| {
        let topic = TopicName::parse(&one.topic);
        Ok(TopicGrant {
            topic: topic.map_err(|error| ApiError::new(412, error.to_string()))?,
            role: one.role,
            actions: one.actions.unwrap_or_default(),
        })
    });
    let grants: Vec<TopicGrant> = grants.collect::<ApiResult<_>>()?;
    let topics: BTreeSet<&TopicName> = grants.iter().map(|grant| &grant.topic).collect();
    let namespace = topics.first().map(|topic| topic.namespace().clone());
    let namespace = namespace
        .filter(|namespace| topics.iter().all(|topic| topic.namespace() == namespace))
        .ok_or_else(|| ApiError::new(400, "The namespace should be the same"))?;
    caller.require_admin_of(namespace.tenant())?;
    for topic in topics {
        broker.partition_count(topic, false).await?;
    }
    broker
        .change_metadata(|view| permissions::set_on_topics(view, &namespace, &grants))
        .await?;
    Ok(namespace)
}

async fn set_actions(
    broker: &BrokerFacade,
    namespace: NamespaceName,
    target: &Target,
    actions: Value,
) -> ApiResult<Empty> {
    let topic = existing_topic(broker, target).await?;
    let role = target.parameter("role");
    broker
        .update_metadata(|view| {
            permissions::set(view, &namespace, topic.as_deref(), role, &actions)
        })
        .await
}

/// The name of the topic in the path, if there is one. Fails if that topic does not exist.
async fn existing_topic(broker: &BrokerFacade, target: &Target) -> ApiResult<Option<String>> {
    if let Some(topic) = target.topic() {
        broker.partition_count(topic, false).await?;
    }
    Ok(target.topic().map(TopicName::to_string))
}
