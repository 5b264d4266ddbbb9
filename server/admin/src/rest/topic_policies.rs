//! Topic-level policies: the rows of the policy table that have a topic route. They override
//! namespace policies, which override broker settings; `?applied=true` returns the effective value.
//! A partitioned topic's policies apply to all its partitions.

use super::prelude::*;
use crate::http::json;
use crate::policies::applied::{
    PolicyEntry, SUBSCRIPTION_RATES, applied_offload_policies, applied_policy,
    applied_schema_strategy,
};
use crate::policies::backlog_quota::{QUOTAS, quota_type};
use crate::policies::validation::{check, validate_topic_policy};
use crate::policies::{Policy, is_enforced, warn_if_unenforced};
use axum::body::Bytes;
use axum::http::Method;
use hulse_model::TopicName;
use hulse_resources::policy_table::{EmptyBody, Unset};
use hulse_resources::topic_policies;
use serde_json::{Value, json};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let mut routes = routes.under(TOPIC);
    routes.route(DELETE, "/policies", WritePolicy("ALL"), AnyBroker, remove_all);
    for (policy, route) in Policy::of_level(true) {
        let (read, write) = crate::policies::permissions(policy, true);
        let get = move |broker, topic, target, query| get(policy, broker, topic, target, query);
        let set = move |broker, method, topic, target, query, body| set(policy, broker, method, topic, target, query, body);
        let path = format!("/{}", route.path);
        let paths: &[(&str, &str)] = match route.path {
            "backlogQuotaMap" => &[(&path, "/backlogQuota")],
            "dispatchRate" => &[(&path, &path), ("/{subName}/dispatchRate", "/{subName}/dispatchRate")],
            _ => &[(&path, &path)],
        };
        for (read_path, write_path) in paths {
            routes.route(GET, read_path, read, TopicOwner, get);
            for method in route.writes.iter().flat_map(|it| it.parse()) {
                routes.route(method, write_path, write, TopicOwner, set);
            }
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PolicyQuery {
    applied: Flag,
    /// Addresses the policies for all clusters instead of the local ones.
    is_global: Flag,
    backlog_quota_type: Option<String>,
    #[serde(rename = "messageTTL")]
    message_ttl: Option<String>,
    subscription_expiration_time: Option<String>,
}

impl PolicyQuery {
    fn scope(&self) -> &'static str {
        match self.is_global.is_true() {
            true => "global",
            false => "local",
        }
    }
}

async fn remove_all(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<Empty> {
    broker
        .update_metadata(|view| topic_policies::delete(view, &topic))
        .await
}

async fn get(
    policy: &'static Policy,
    broker: BrokerFacade,
    Topic(topic): Topic,
    target: Target,
    Query(query): Query<PolicyQuery>,
) -> ApiResult<Response> {
    require_policies_allowed(&broker, &topic).await?;
    let entry = addressed_entry(&broker, policy, &target);
    let stored = broker.topic_policies(&topic).await?;
    let applied = match (entry.read(&stored[query.scope()]), query.applied.is_true()) {
        (own, true) if policy.field == "offload_policies" => {
            let own = own.or_else(|| entry.read(&stored["global"]));
            applied_offload_policies(&broker, &topic, own).await?
        }
        (Some(own), _) => return Ok(Json(own).into_response()),
        (None, true) if policy.field == "schema_compatibility_strategy" => Some(
            applied_schema_strategy(&broker, &topic)
                .await?
                .name()
                .into(),
        ),
        (None, true)
            if !crate::policies::applied::of_broker(broker.settings(), policy).is_null()
                || policy.field == QUOTAS =>
        {
            applied_policy(&broker, &topic, &entry, &stored).await?
        }
        (None, _) => return Ok(unset(policy.unset, !stored.is_null())),
    };
    let warning = (applied.is_some() && !is_enforced(broker.settings(), policy.field))
        .then(|| format!("not enforced in this version: {}", policy.field));
    Ok(Warned(JsonOrEmpty(applied), warning).into_response())
}

/// Sets a policy, or removes it for DELETE.
async fn set(
    policy: &'static Policy,
    (broker, caller): (BrokerFacade, Caller),
    method: Method,
    Topic(topic): Topic,
    target: Target,
    Query(query): Query<PolicyQuery>,
    body: Bytes,
) -> ApiResult<Warned<Empty>> {
    require_policies_allowed(&broker, &topic).await?;
    let mut entry = addressed_entry(&broker, policy, &target);
    if policy.field == QUOTAS {
        entry.key = Some(quota_type(&query.backlog_quota_type).to_owned());
    }
    let from_query = |value: &Option<String>, unit| {
        // Ignoring the body would remove the topic's value and apply the namespace's.
        if value.is_none() && !json::parse(&body)?.is_null() {
            let name = policy.path(true);
            let text = format!("{name} is required as a query parameter: ?{name}={unit}");
            return Err(ApiError::new(400, text));
        }
        Ok(json::query_integer(json!(value)))
    };
    let mut value = match policy.field {
        _ if method == DELETE => Value::Null,
        // These have no body.
        "dispatcherPauseOnAckStatePersistentEnabled" => json!(true),
        "message_ttl_in_seconds" => from_query(&query.message_ttl, "SECONDS")?,
        "subscription_expiration_time_minutes" => {
            from_query(&query.subscription_expiration_time, "MINUTES")?
        }
        _ => json::parse(&body)?,
    };
    if !value.is_null() {
        if policy.field == "shadow_topics" {
            let names = value
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str);
            for shadow in names.flat_map(TopicName::parse) {
                caller.require_admin_of(shadow.namespace().tenant())?;
            }
        }
        value = validate_topic_policy(&broker, &topic, &entry, query.scope(), value).await?;
    } else if method != DELETE {
        match policy.empty_body {
            EmptyBody::Keeps => return Ok(Warned(Empty::NoContent, None)),
            EmptyBody::Refused => check(policy.field, &value)?,
            EmptyBody::Removes => {}
        }
    }
    let warning = warn_if_unenforced(&broker.current_settings(), &topic, &[entry.field], &value);
    let (is_global, key) = (query.is_global.is_true(), entry.key.as_deref());
    broker
        .change_metadata(|view| {
            topic_policies::set(view, &topic, is_global, (entry.field, key), &value)
        })
        .await?;
    if policy.field == "replication_clusters" {
        broker.replicate_partitions(vec![topic]).await;
    }
    Ok(Warned(Empty::NoContent, warning))
}

fn addressed_entry(broker: &BrokerFacade, policy: &'static Policy, target: &Target) -> PolicyEntry {
    match target.subscription() {
        Some(name) => PolicyEntry {
            policy,
            field: SUBSCRIPTION_RATES,
            key: Some(name.to_owned()),
        },
        None => PolicyEntry::new(policy, broker.settings()),
    }
}

/// Fails unless topic-level policies are enabled and the topic exists and is not a partition.
async fn require_policies_allowed(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<()> {
    if !broker.settings().topic_policies_enabled {
        let text = "Topic level policies is disabled, to enable the topic level policy and retry.";
        return Err(ApiError::new(405, text));
    }
    if topic.partition().is_some() {
        let text = "Not allowed to set/get topic policy for a partition";
        return Err(ApiError::new(412, text));
    }
    broker.partition_count(topic, false).await.map(drop)
}

/// The response for a policy that is not set, from the table's `unset` column.
fn unset(response: Unset, has_policies: bool) -> Response {
    match response {
        Unset::NoContentOrList if has_policies => Json(json!([])).into_response(),
        Unset::NoContent | Unset::NoContentOrList => Empty::NoContent.into_response(),
        Unset::EmptyMap => Json(json!({})).into_response(),
        Unset::False => Json(false).into_response(),
        Unset::Blank => JsonOrEmpty(None::<Value>).into_response(),
    }
}
