//! Validation of namespace and topic policies, with Pulsar's error messages and statuses.

use super::applied::{PolicyEntry, default_backlog_quota};
use super::backlog_quota::{QUOTA_TYPES, QUOTAS, check_quota_type, normalize_quota};
use super::table::{coerce_policy, is_scalar, negative_error};
use super::{Policy, auto_topic_creation};
use crate::facade::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_entry_filter::Filter;
use hulse_model::{NamespaceName, TopicName};
use hulse_resources::{clusters, exceeds_retention, tenants};
use serde_json::{Value, json};

/// Validates a namespace policy and returns it in the stored format. Null removes the policy.
pub async fn validate_namespace_policy(
    broker: &BrokerFacade,
    namespace: &NamespaceName,
    policy: &Policy,
    value: Value,
) -> ApiResult<Value> {
    if value.is_null() {
        // An empty body removes most policies that are objects, as in Pulsar.
        return match policy.path(false) {
            "retention" => Err(ApiError::new(
                400,
                "retentionTimeInMinutes and retentionSizeInMB are required; use DELETE to remove the retention policy",
            )),
            // The Java client removes this policy by sending no value.
            "deduplicationSnapshotInterval" => Ok(value),
            "persistence" | "offloadPolicies" | "replication" => {
                check(policy.field, &value).and(Ok(value))
            }
            _ if is_scalar(policy) => check(policy.field, &value).and(Ok(value)),
            _ => Ok(value),
        };
    }
    let value = coerce_policy(policy, value).map_err(|reason| ApiError::new(400, reason))?;
    if let Some(text) = negative_error(policy, &value, false) {
        return Err(ApiError::new(412, text));
    }
    check_quorum_limits(broker, &value)?;
    check(policy.field, &value)?;
    match policy.path(false) {
        "allowedClusters" => check_tenant_allows(broker, namespace, &value)
            .await
            .and(Ok(value)),
        "autoTopicCreation" => auto_topic_creation::normalize(
            value,
            broker.current_settings().partitions_per_topic_max,
        ),
        "offloadPolicies" => super::offload::validate(&value).and(Ok(value)),
        "replication" => check_may_replicate(broker, namespace, &value)
            .await
            .and(Ok(value)),
        _ => Ok(value),
    }
}

/// Validates a topic policy of `scope` and returns it in the stored format.
pub async fn validate_topic_policy(
    broker: &BrokerFacade,
    topic: &TopicName,
    entry: &PolicyEntry,
    scope: &str,
    value: Value,
) -> ApiResult<Value> {
    if entry.field == QUOTAS {
        return validate_topic_quota(broker, topic, entry, scope, value).await;
    }
    let policy = entry.policy;
    let value = coerce_policy(policy, value).map_err(|reason| ApiError::new(400, reason))?;
    if let Some(text) = negative_error(policy, &value, true) {
        return Err(ApiError::new(412, text));
    }
    check_quorum_limits(broker, &value)?;
    check(entry.field, &value)?;
    match entry.field {
        "max_message_size" => {
            let max = i64::from(broker.settings().message_size_max);
            let text = negative_error(policy, &json!(-1), true).unwrap_or_default();
            if value.as_i64() > Some(max) {
                return Err(ApiError::new(412, text));
            }
        }
        "replication_clusters" => check_clusters(broker, topic, &value, scope).await?,
        "shadow_topics" => {
            return check_shadows(broker, &value)
                .await
                .and(Err(ApiError::shadow_topics()));
        }
        "retention_policies" => check_retention(broker, topic, &value, scope).await?,
        _ => {}
    }
    // `UNDEFINED` means unset.
    Ok(Some(value)
        .filter(|value| value != "UNDEFINED")
        .unwrap_or_default())
}

async fn validate_topic_quota(
    broker: &BrokerFacade,
    topic: &TopicName,
    entry: &PolicyEntry,
    scope: &str,
    value: Value,
) -> ApiResult<Value> {
    let kind = check_quota_type(entry.key.as_deref().unwrap_or_default())?;
    let quota = normalize_quota(topic.namespace(), kind, value)?;
    let own = broker.topic_policies(topic).await?;
    let own = own[scope].get("retention_policies").cloned();
    let retention = match own {
        Some(own) => own,
        None => broker.namespace_policies(topic.namespace()).await?["retention_policies"].take(),
    };
    match exceeds_retention(&quota, &retention) {
        true => Err(ApiError::new(
            412,
            "Backlog Quota exceeds configured retention quota for topic. Please increase retention quota and retry",
        )),
        false => Ok(quota),
    }
}

async fn check_retention(
    broker: &BrokerFacade,
    topic: &TopicName,
    retention: &Value,
    scope: &str,
) -> ApiResult<()> {
    let own = broker.topic_policies(topic).await?;
    let inherited = broker.namespace_policies(topic.namespace()).await?;
    for kind in QUOTA_TYPES {
        let quota = [&own[scope], &inherited].map(|all| &all[QUOTAS][kind]);
        let quota = quota.into_iter().find(|quota| !quota.is_null());
        let quota = quota
            .cloned()
            .unwrap_or_else(|| default_backlog_quota(broker.settings()));
        if exceeds_retention(&quota, retention) {
            let text = "Retention Quota must exceed configured backlog quota for topic. Please increase retention \
                            quota and retry";
            return Err(ApiError::new(412, text));
        }
    }
    Ok(())
}

async fn check_clusters(
    broker: &BrokerFacade,
    topic: &TopicName,
    names: &Value,
    scope: &str,
) -> ApiResult<()> {
    if scope == "global" {
        let policies = broker.namespace_policies(topic.namespace()).await?;
        if policies["replication_clusters"].get(1).is_some() {
            let text =
                "Global topic policies are not replicated: set a local policy in each cluster";
            return Err(ApiError::new(412, text));
        }
        let text = "Please do not use the global topic level policy when namespace-level replication is not enabled, \
                        because the global level policy relies on namespace-level replication";
        return Err(ApiError::new(412, text));
    }
    if !contains(names, &broker.settings().cluster) {
        let text =
            "Can not remove local cluster from the local topic-level replication clusters policy";
        return Err(ApiError::new(412, text));
    }
    check_may_replicate(broker, topic.namespace(), names).await
}

/// Replicators use the broker's credentials, so only a superuser's choice of the tenant's clusters
/// keeps a tenant's admin from writing to any cluster.
async fn check_may_replicate(
    broker: &BrokerFacade,
    namespace: &NamespaceName,
    names: &Value,
) -> ApiResult<()> {
    check_clusters_exist(broker, names).await?;
    check_no_peers(broker, names).await?;
    let allowed = broker.namespace_policies(namespace).await?["allowed_clusters"].take();
    let mut all = names
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    if let Some(name) = all.find(|name| allowed.get(0).is_some() && !contains(&allowed, name)) {
        let text = format!(
            "Cluster [{name}] is not in the list of allowed clusters list for namespace [{namespace}]"
        );
        return Err(ApiError::new(400, text));
    }
    check_tenant_allows(broker, namespace, names).await
}

/// Rejects unknown cluster names.
async fn check_clusters_exist(broker: &BrokerFacade, names: &Value) -> ApiResult<()> {
    let known = broker.read_metadata(clusters::list).await?;
    let names = names.as_array().into_iter().flatten();
    let mut names = names.filter_map(Value::as_str);
    match names.find(|name| !known.iter().any(|cluster| cluster == name)) {
        Some(name) => Err(ApiError::new(403, format!("Invalid cluster id: {name}"))),
        None => Ok(()),
    }
}

/// A cluster redirects to a peer for the namespaces that it does not serve, so the two cannot share
/// one.
async fn check_no_peers(broker: &BrokerFacade, names: &Value) -> ApiResult<()> {
    let all = || {
        names
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
    };
    for name in all().collect::<Vec<&str>>() {
        let data = broker
            .read_metadata(|view| clusters::get(view, name))
            .await?;
        if let Some(peer) = all().find(|other| contains(&data["peerClusterNames"], other)) {
            let text = format!(
                "{name}'s peer-clusters [{peer}] can't be part of replication-clusters {names}"
            );
            return Err(ApiError::new(409, text));
        }
    }
    Ok(())
}

async fn check_tenant_allows(
    broker: &BrokerFacade,
    namespace: &NamespaceName,
    names: &Value,
) -> ApiResult<()> {
    let tenant = namespace.tenant();
    let info = broker
        .read_metadata(|view| tenants::get(view, tenant))
        .await?;
    let mut names = names
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    match names.find(|name| !contains(&info["allowedClusters"], name)) {
        Some(name) => {
            let text = format!(
                "Cluster [{name}] is not in the list of allowed clusters list for tenant [{tenant}]"
            );
            Err(ApiError::new(403, text))
        }
        None => Ok(()),
    }
}

/// Checks the sizes in a persistence policy against the broker's limits.
fn check_quorum_limits(broker: &BrokerFacade, policy: &Value) -> ApiResult<()> {
    for (name, key) in [
        ("Ensemble", "managedLedgerMaxEnsembleSize"),
        ("WriteQuorum", "managedLedgerMaxWriteQuorum"),
        ("AckQuorum", "managedLedgerMaxAckQuorum"),
    ] {
        let size = policy[format!("bookkeeper{name}")].as_i64();
        let max = broker.configuration(key).parse::<i64>().ok();
        if let Some((size, max)) = size.zip(max)
            && !(1..=max).contains(&size)
        {
            let text = format!("Bookkeeper-{name} must be <= {max} and > 0.");
            return Err(ApiError::new(400, text));
        }
    }
    Ok(())
}

async fn check_shadows(broker: &BrokerFacade, names: &Value) -> ApiResult<()> {
    for name in names.as_array().into_iter().flatten() {
        let name = name.as_str().unwrap_or_default();
        let topic = TopicName::parse(name);
        let exists = match &topic {
            Ok(topic) => broker.partition_count(topic, false).await.is_ok(),
            Err(_) => false,
        };
        if !exists {
            let text = format!("Shadow topic [{name}] not exists.");
            return Err(ApiError::new(412, text));
        }
    }
    Ok(())
}

/// Validates a policy value. Null stands for an empty body and is rejected.
pub fn check(field: &str, value: &Value) -> ApiResult<()> {
    let number = |name: &str| value.get(name).and_then(Value::as_i64).unwrap_or(0);
    let (status, text) = match field {
        "persistence" if value.is_null() => (400, "persistence policies should not be null"),
        "persistence" => {
            let [ensemble, write, ack] = [
                "bookkeeperEnsemble",
                "bookkeeperWriteQuorum",
                "bookkeeperAckQuorum",
            ]
            .map(number);
            if ensemble >= write && write >= ack && ack > 0 {
                return Ok(());
            }
            let text = format!(
                "Bookkeeper Ensemble ({ensemble}) >= WriteQuorum ({write}) >= AckQuorum ({ack})"
            );
            return Err(ApiError::new(400, text));
        }
        "retention_policies" => {
            match (
                number("retentionTimeInMinutes"),
                number("retentionSizeInMB"),
            ) {
                (_, ..=-2) => (400, "Invalid retention policy: size limit must be >= -1"),
                (..=-2, _) => (400, "Invalid retention policy: time limit must be >= -1"),
                (0, 0) => return Ok(()),
                (0, _) | (_, 0) => (
                    400,
                    "Invalid retention policy: Setting a single time or size limit to 0 is invalid when one of the limits \
                     has a non-zero value. Use the value of -1 instead of 0 to ignore a specific limit. To disable \
                     retention both limits must be set to 0.",
                ),
                _ => return Ok(()),
            }
        }
        "entryFilters" => {
            let names = value.get("entryFilterNames").and_then(Value::as_str);
            let is_name = |names: &&str| names.split(',').any(|name| !name.trim().is_empty());
            let Some(names) = names.filter(is_name) else {
                let text = "entryFilterNames can't be empty. To remove entry filters use the remove method.";
                return Err(ApiError::new(400, text));
            };
            let filter = Filter::from_filter_names(names).map(drop);
            return filter.map_err(|error| ApiError::new(400, error.to_string()));
        }
        "replication_clusters" if contains(value, "global") => (
            412,
            "Cannot specify global in the list of replication clusters",
        ),
        "replication_clusters" if is_empty(value) => {
            (412, "ClusterIds should not be null or empty")
        }
        "shadow_topics" if is_empty(value) => (
            412,
            "Cannot specify empty shadow topics, please use remove command instead.",
        ),
        "antiAffinityGroup" if value.as_str().is_some_and(|name| name.trim().is_empty()) => {
            (412, "Anti-affinity group can't be empty")
        }
        "offload_policies" if value.is_null() => (
            412,
            "The offloadPolicies must be specified for namespace offload.",
        ),
        _ if value.is_null() => (400, "The request entity cannot be empty."),
        _ => return Ok(()),
    };
    Err(ApiError::new(status, text))
}

fn contains(names: &Value, name: &str) -> bool {
    let mut names = names.as_array().into_iter().flatten();
    names.any(|found| found == name)
}

fn is_empty(names: &Value) -> bool {
    names.as_array().is_none_or(Vec::is_empty)
}

#[cfg(test)]
mod tests;
