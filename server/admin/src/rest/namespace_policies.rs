//! Namespace policies: retention, TTL, backlog quotas, rates and the other rows of
//! the policy table. Every policy is stored and returned; setting one that is not enforced
//! adds a warning to the response.

use super::anti_affinity;
use super::prelude::*;
use crate::policies::backlog_quota::{QUOTAS, check_quota_type, normalize_quota, quota_type};
use crate::policies::validation::validate_namespace_policy;
use crate::policies::{LEGACY_ALIAS, Policy, warn_if_unenforced};
use hulse_model::NamespaceName;
use hulse_resources::{AUTO_UPDATE_IS_SET, policies};
use serde_json::{Map, Value};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let mut routes = routes.under(NAMESPACE);
    for (policy, route) in Policy::of_level(false) {
        let path = format!("/{}", route.path);
        let (read, write) = crate::policies::permissions(policy, false);
        let remove = move |broker, namespace| remove(policy, broker, namespace);
        if policy.field == ANTI_AFFINITY {
            routes
                .route(GET, &path, read, AnyBroker, anti_affinity::get)
                .route(POST, &path, write, AnyBroker, anti_affinity::set)
                .route(DELETE, &path, write, AnyBroker, anti_affinity::remove);
            continue;
        }
        routes.route(GET, &path, read, AnyBroker, move |broker, namespace, query| get(policy, broker, namespace, query));
        let set = move |broker, namespace, body| set(policy, broker, namespace, body);
        if policy.field == QUOTAS {
            routes
                .route(POST, "/backlogQuota", write, AnyBroker, set_backlog_quota)
                .route(DELETE, "/backlogQuota", write, AnyBroker, remove_backlog_quota);
            continue;
        }
        for method in route.writes.iter().flat_map(|it| it.parse()) {
            match method {
                DELETE => routes.route(DELETE, &path, write, AnyBroker, remove),
                _ => routes.route(method, &path, write, AnyBroker, set),
            };
        }
        if policy.field == "offload_policies" {
            routes.route(DELETE, "/removeOffloadPolicies", write, AnyBroker, remove);
        }
    }
}

const ANTI_AFFINITY: &str = "antiAffinityGroup";

#[derive(Default, Deserialize)]
#[serde(default)]
struct GetQuery {
    applied: Flag,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QuotaQuery {
    backlog_quota_type: Option<String>,
}

async fn get(
    policy: &Policy,
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    Query(query): Query<GetQuery>,
) -> ApiResult<JsonOrEmpty<Value>> {
    let mut value: Value = broker.namespace_policy(&namespace, policy.field).await?;
    if policy.is_by_cluster {
        value = value[&broker.settings().cluster].clone();
    }
    match policy.path(false) {
        "schemaValidationEnforced" if query.applied.is_true() && value == false => {
            value = broker.settings().schema_validation_enforced.into();
        }
        "isAllowAutoUpdateSchema" if value == true => {
            let is_set: Option<bool> = broker
                .namespace_policy(&namespace, AUTO_UPDATE_IS_SET)
                .await?;
            value = (is_set.is_some() || broker.current_settings().topics.schema_updates_allowed)
                .into();
        }
        // The Java client reads this one as a primitive.
        "maxTopicsPerNamespace" if value.is_null() => value = 0.into(),
        _ => {}
    }
    Ok(JsonOrEmpty(Some(value).filter(|value| !value.is_null())))
}

async fn set(
    policy: &Policy,
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    JsonBody(value): JsonBody<Value>,
) -> ApiResult<Warned<Empty>> {
    let value = validate_namespace_policy(&broker, &namespace, policy, value).await?;
    let stored = store(&broker, namespace.clone(), policy, value).await?;
    if policy.field == "replication_clusters" {
        broker.replicate_partitions_in(&namespace).await?;
    }
    Ok(stored)
}

async fn remove(
    policy: &Policy,
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
) -> ApiResult<Warned<Empty>> {
    store(&broker, namespace, policy, Value::Null).await
}

async fn set_backlog_quota(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    Query(query): Query<QuotaQuery>,
    JsonBody(quota): JsonBody<Value>,
) -> ApiResult<Warned<Empty>> {
    let kind = check_quota_type(quota_type(&query.backlog_quota_type))?;
    let quota = normalize_quota(&namespace, kind, quota)?;
    set_entries(&broker, namespace, &[QUOTAS], kind, quota).await
}

async fn remove_backlog_quota(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    Query(query): Query<QuotaQuery>,
) -> ApiResult<Warned<Empty>> {
    let kind = check_quota_type(quota_type(&query.backlog_quota_type))?;
    set_entries(&broker, namespace, &[QUOTAS], kind, Value::Null).await
}

/// Stores a policy. Null removes it.
async fn store(
    broker: &BrokerFacade,
    namespace: NamespaceName,
    policy: &Policy,
    value: Value,
) -> ApiResult<Warned<Empty>> {
    let field = policy.field;
    if policy.is_by_cluster {
        let mut fields = vec![field];
        fields.extend((field == LEGACY_ALIAS.0).then_some(LEGACY_ALIAS.1));
        let cluster = &broker.settings().cluster;
        return set_entries(broker, namespace, &fields, cluster, value).await;
    }
    set_field(broker, namespace, field, value).await
}

async fn set_field(
    broker: &BrokerFacade,
    namespace: NamespaceName,
    field: &'static str,
    value: Value,
) -> ApiResult<Warned<Empty>> {
    let warning = warn_if_unenforced(&broker.current_settings(), &namespace, &[field], &value);
    let update = broker.update_metadata(|view| policies::set(view, &namespace, field, &value));
    Ok(Warned(update.await?, warning))
}

/// Sets one entry of map-valued policies. Null removes it.
pub(super) async fn set_entries(
    broker: &BrokerFacade,
    namespace: NamespaceName,
    fields: &[&'static str],
    key: &str,
    value: Value,
) -> ApiResult<Warned<Empty>> {
    let warning = warn_if_unenforced(&broker.current_settings(), &namespace, fields, &value);
    let entries = Map::from_iter([(key.to_owned(), value)]);
    let update =
        broker.update_metadata(|view| policies::set_entries(view, &namespace, fields, &entries));
    Ok(Warned(update.await?, warning))
}
