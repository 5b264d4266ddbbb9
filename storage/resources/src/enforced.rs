//! Parses stored namespace and topic policies into the policies that topics enforce.

use crate::offload_policy::{self, offload_policy};
use crate::paths::is_valid_name;
use crate::policies::AUTO_UPDATE_IS_SET;
use crate::topic_policies;
use hulse_entry_filter::Filter;
use hulse_events::replication::Remotes;
use hulse_events::{
    AutoTopics, BacklogQuota, BacklogQuotaPolicy, ClusterUrl, CompatibilityStrategy,
    DelayedDelivery, InactiveTopicMode, InactiveTopicPolicy, Policies, Rate, Retention,
    SubscriptionType,
};
use hulse_model::ledger::Quorum;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

const MIB: u64 = 1024 * 1024;

/// Stored policy fields that are enforced or purely descriptive.
const ENFORCED: &[&str] = &[
    "autoSubscriptionCreationOverride",
    "autoTopicCreationOverride",
    "backlog_quota_map",
    "bundles",
    "clusterDispatchRate",
    "clusterSubscribeRate",
    "compaction_threshold",
    "deduplicationEnabled",
    "deduplicationSnapshotIntervalSeconds",
    "delayed_delivery_policies",
    "deleted",
    "encryption_required",
    "entryFilters",
    "inactive_topic_policies",
    "is_allow_auto_update_schema",
    "max_consumers_per_subscription",
    "max_consumers_per_topic",
    "max_message_size",
    "max_producers_per_topic",
    "max_subscriptions_per_topic",
    "max_topics_per_namespace",
    "max_unacked_messages_per_consumer",
    "max_unacked_messages_per_subscription",
    "message_ttl_in_seconds",
    "migrated",
    "properties",
    "publishMaxMessageRate",
    "replication_clusters",
    "replicatorDispatchRate",
    "retention_policies",
    "schema_auto_update_compatibility_strategy",
    "schema_compatibility_strategy",
    "schema_validation_enforced",
    "subscriptionDispatchRate",
    "subscriptionDispatchRates",
    "subscription_expiration_time_minutes",
    "subscription_types_enabled",
    "topicDispatchRate",
];

/// Whether a field of the stored policies has an effect.
#[must_use]
pub fn is_enforced(field: &str) -> bool {
    ENFORCED.contains(&field)
}

const KEEP_FOREVER: Retention = Retention {
    age: None,
    bytes: None,
};

/// The policies to enforce while the stored ones cannot be read: no retention limit, TTL, quota or
/// inactivity deletes a message, and no replicator is removed.
#[must_use]
pub fn keep_all_data() -> Policies {
    let no_quota = Some(BacklogQuota {
        limit: None,
        policy: BacklogQuotaPolicy::ProducerRequestHold,
    });
    Policies {
        retention: Some(KEEP_FOREVER),
        message_ttl: Some(Duration::ZERO),
        inactive_topics: Some(InactiveTopicPolicy::default()),
        subscription_expiry: Some(Duration::ZERO),
        backlog_bytes: no_quota,
        backlog_age: no_quota,
        offload: Some(Box::new(offload_policy::suspended())),
        replication: Some(Remotes::Unknown),
        ..Policies::default()
    }
}

/// Parses a namespace's policies together with this cluster's. Each is empty if it has none. A
/// field that is not in Pulsar's format counts as unset, since another program may have written
/// it; a malformed retention counts as unlimited, and a malformed inactivity limit as disabled.
///
/// # Errors
/// `stored` is not a JSON object.
pub fn policies(stored: &[u8], cluster: &str, cluster_policies: &[u8]) -> Result<Policies, String> {
    let stored = parse(stored)?;
    let cluster_policies = parse(cluster_policies).unwrap_or_default();
    let policies = read(&stored, cluster);
    Ok(Policies {
        migrated_to: migrated_to(&stored, &cluster_policies),
        auto_topics: match stored.get("deleted") {
            // Reconnecting clients must not undo a forced deletion.
            Some(Value::Bool(true)) => Some(AutoTopics {
                allowed: false,
                partitions: 0,
            }),
            _ => policies.auto_topics,
        },
        // Every namespace stores these switches, so their default values mean that they are unset.
        encryption_required: policies.encryption_required.filter(|is_on| *is_on),
        schema_validation_enforced: policies.schema_validation_enforced.filter(|is_on| *is_on),
        schema_updates_allowed: policies
            .schema_updates_allowed
            .filter(|is_on| !is_on || stored.get(AUTO_UPDATE_IS_SET).is_some()),
        ..policies
    })
}

/// Parses topic-level policies. Local ones take precedence over global ones.
///
/// # Errors
/// `stored` is neither empty nor a JSON object.
pub fn policies_of_topic(stored: &[u8], cluster: &str) -> Result<Policies, String> {
    Ok(read(&topic_policies::effective(&parse(stored)?), cluster))
}

fn parse(stored: &[u8]) -> Result<Value, String> {
    if stored.is_empty() {
        return Ok(Value::Null);
    }
    let object = serde_json::from_slice(stored).map_err(|error| error.to_string())?;
    Ok(Value::Object(object))
}

fn read(stored: &Value, cluster: &str) -> Policies {
    let for_cluster = |field: &str| {
        stored
            .get(field)?
            .get(cluster)
            .filter(|rate| !rate.is_null())
    };
    let quota = |kind: &str| stored.get("backlog_quota_map")?.get(kind);
    let if_set = |field: &str| stored.get(field).filter(|value| !value.is_null());
    let switch = |field: &str| stored.get(field).and_then(Value::as_bool);
    Policies {
        auto_topics: stored
            .get("autoTopicCreationOverride")
            .and_then(auto_topics),
        auto_subscriptions: stored
            .get("autoSubscriptionCreationOverride")
            .and_then(|value| value.get("allowAutoSubscriptionCreation")?.as_bool()),
        topics_per_namespace_max: limit(stored, "max_topics_per_namespace"),
        producers_max: limit(stored, "max_producers_per_topic"),
        consumers_max: limit(stored, "max_consumers_per_topic"),
        consumers_per_subscription_max: limit(stored, "max_consumers_per_subscription"),
        subscriptions_max: limit(stored, "max_subscriptions_per_topic"),
        unacked_per_consumer_max: limit(stored, "max_unacked_messages_per_consumer"),
        unacked_per_subscription_max: limit(stored, "max_unacked_messages_per_subscription"),
        subscription_types: subscription_types(stored),
        publish_rate: for_cluster("publishMaxMessageRate").and_then(|value| {
            let (messages, bytes) = ("publishThrottlingRateInMsg", "publishThrottlingRateInByte");
            rate(value, messages, Some(bytes), 1)
        }),
        // `clusterDispatchRate` is the older name, used as a fallback.
        dispatch_rate: for_cluster("topicDispatchRate")
            .or_else(|| for_cluster("clusterDispatchRate"))
            .and_then(dispatch_rate),
        subscription_rate_overrides: rates_of_subscriptions(stored),
        subscription_dispatch_rate: for_cluster("subscriptionDispatchRate").and_then(dispatch_rate),
        entry_filter: stored.get("entryFilters").and_then(|value| {
            Filter::from_filter_names(value.get("entryFilterNames")?.as_str()?).ok()
        }),
        subscribe_rate: for_cluster("clusterSubscribeRate")
            .and_then(|value| rate(value, "subscribeThrottlingRatePerConsumer", None, 30)),
        delayed_delivery: stored
            .get("delayed_delivery_policies")
            .and_then(delayed_delivery),
        message_ttl: limit(stored, "message_ttl_in_seconds").map(Duration::from_secs),
        inactive_topics: if_set("inactive_topic_policies")
            .map(|value| inactive_topics(value).unwrap_or_default()),
        subscription_expiry: if_set("subscription_expiration_time_minutes")
            .map(|minutes| Duration::from_secs(minutes.as_u64().unwrap_or(0).saturating_mul(60))),
        message_size_max: limit(stored, "max_message_size"),
        encryption_required: switch("encryption_required"),
        schema_validation_enforced: switch("schema_validation_enforced"),
        schema_updates_allowed: switch("is_allow_auto_update_schema"),
        schema_strategy: schema_strategy(stored),
        deduplication: switch("deduplicationEnabled"),
        deduplication_snapshot_interval: stored
            .get("deduplicationSnapshotIntervalSeconds")
            .and_then(Value::as_i64)
            .map(|seconds| Duration::from_secs(u64::try_from(seconds).unwrap_or(0))),
        compaction_threshold: limit(stored, "compaction_threshold"),
        backlog_bytes: quota("destination_storage").and_then(|value| {
            // `limit` is the older name.
            let size = value.get("limitSize").or_else(|| value.get("limit"))?;
            let size = size.as_i64()?;
            backlog_quota(value, u64::try_from(size).ok())
        }),
        backlog_age: quota("message_age").and_then(|value| {
            let seconds = value.get("limitTime")?.as_i64()?;
            let seconds = u64::try_from(seconds).ok().filter(|seconds| *seconds > 0);
            backlog_quota(value, seconds)
        }),
        retention: stored
            .get("retention_policies")
            .filter(|value| !value.is_null())
            .map(|value| retention(value).unwrap_or(KEEP_FOREVER)),
        persistence: stored.get("persistence").and_then(quorum),
        offload: offload_policy(stored).map(Box::new),
        replication: if_set("replication_clusters").and_then(|names| remotes(names, cluster)),
        replicator_rate: for_cluster("replicatorDispatchRate").and_then(dispatch_rate),
        migrated_to: None,
    }
}

/// An empty list is unset. A malformed one, or one without this cluster, must not remove the
/// replicators with their backlog.
fn remotes(names: &Value, cluster: &str) -> Option<Remotes> {
    let names = names.as_array().and_then(|names| {
        let names = names.iter().map(Value::as_str);
        names.collect::<Option<BTreeSet<&str>>>()
    });
    match names {
        Some(names) if names.is_empty() => None,
        Some(names) if names.contains(cluster) => {
            let others = names.into_iter();
            let others = others.filter(|name| *name != cluster && is_valid_name(name));
            Some(Remotes::Known(others.map(str::to_owned).collect()))
        }
        _ => Some(Remotes::Unknown),
    }
}

/// The URL comes from the cluster; either the cluster or the namespace can set `migrated`.
fn migrated_to(namespace: &Value, cluster: &Value) -> Option<ClusterUrl> {
    let is_migrated = |of: &Value| of.get("migrated").and_then(Value::as_bool) == Some(true);
    let value = cluster.get("migratedClusterUrl")?;
    let url = |field: &str| value.get(field).and_then(Value::as_str).map(str::to_owned);
    let to = ClusterUrl {
        broker: url("brokerServiceUrl"),
        broker_tls: url("brokerServiceUrlTls"),
    };
    let is_known = to != ClusterUrl::default();
    (is_known && (is_migrated(cluster) || is_migrated(namespace))).then_some(to)
}

fn auto_topics(value: &Value) -> Option<AutoTopics> {
    let allowed = value.get("allowAutoTopicCreation")?.as_bool()?;
    let is_partitioned = value.get("topicType").and_then(Value::as_str) == Some("partitioned");
    let count = value.get("defaultNumPartitions").and_then(Value::as_u64);
    let count = count.and_then(|count| u32::try_from(count).ok());
    Some(AutoTopics {
        allowed,
        partitions: count.filter(|_| is_partitioned).unwrap_or(0),
    })
}

/// A negative value means unset; 0 means unlimited.
fn limit<T: TryFrom<i64>>(stored: &Value, field: &str) -> Option<T> {
    T::try_from(stored.get(field)?.as_i64().filter(|limit| *limit >= 0)?).ok()
}

/// `None`, which allows all types, if no known type is listed.
fn subscription_types(stored: &Value) -> Option<Vec<SubscriptionType>> {
    let named = stored.get("subscription_types_enabled")?.as_array()?;
    let known = named
        .iter()
        .filter_map(|name| SubscriptionType::from_name(name.as_str()?));
    let known: Vec<SubscriptionType> = known.collect();
    (!known.is_empty()).then_some(known)
}

fn rates_of_subscriptions(stored: &Value) -> Vec<(String, Rate)> {
    let all = stored.get("subscriptionDispatchRates");
    let all = all.and_then(Value::as_object).into_iter().flatten();
    all.filter_map(|(name, value)| Some((name.clone(), dispatch_rate(value)?)))
        .collect()
}

/// Whether a rate is relative to the publish rate. Such rates are not implemented: enforced as
/// absolute, they would make consumers fall behind.
#[must_use]
pub fn is_relative(rate: &Value) -> bool {
    rate.get("relativeToPublishRate") == Some(&Value::Bool(true))
}

fn dispatch_rate(value: &Value) -> Option<Rate> {
    if is_relative(value) {
        return None;
    }
    let (messages, bytes) = (
        "dispatchThrottlingRateInMsg",
        "dispatchThrottlingRateInByte",
    );
    rate(value, messages, Some(bytes), 1)
}

/// Pulsar treats a rate without any limit as unset.
fn rate(value: &Value, messages: &str, bytes: Option<&str>, seconds: u64) -> Option<Rate> {
    let number = |field: &str| value.get(field).and_then(Value::as_u64).unwrap_or(0);
    let period = match number("ratePeriodInSecond") {
        0 => seconds,
        named => named,
    };
    let rate = Rate {
        messages: number(messages),
        bytes: bytes.map_or(0, number),
        period: Duration::from_secs(period),
    };
    (rate.messages > 0 || rate.bytes > 0).then_some(rate)
}

/// The schema compatibility strategy in a namespace's policies or in one scope of a topic's.
#[must_use]
pub fn schema_strategy(stored: &Value) -> Option<CompatibilityStrategy> {
    let name = |field: &str| stored.get(field)?.as_str();
    let deprecated = name("schema_auto_update_compatibility_strategy");
    name("schema_compatibility_strategy")
        .and_then(CompatibilityStrategy::from_name)
        .or_else(|| deprecated.and_then(CompatibilityStrategy::from_auto_update_name))
}

fn backlog_quota(value: &Value, limit: Option<u64>) -> Option<BacklogQuota> {
    let policy = BacklogQuotaPolicy::from_name(value.get("policy")?.as_str()?)?;
    Some(BacklogQuota { limit, policy })
}

fn delayed_delivery(value: &Value) -> Option<DelayedDelivery> {
    let millis = |field: &str| value.get(field).and_then(Value::as_u64).unwrap_or(0);
    Some(DelayedDelivery {
        is_active: value.get("active")?.as_bool()?,
        tick: Duration::from_millis(millis("tickTime")),
        delay_max: Duration::from_millis(millis("maxDeliveryDelayInMillis")),
    })
}

fn inactive_topics(value: &Value) -> Option<InactiveTopicPolicy> {
    Some(InactiveTopicPolicy {
        is_enabled: value.get("deleteWhileInactive")?.as_bool()?,
        mode: InactiveTopicMode::from_name(value.get("inactiveTopicDeleteMode")?.as_str()?)?,
        duration_max: Duration::from_secs(value.get("maxInactiveDurationSeconds")?.as_u64()?),
    })
}

/// Sizes that do not fit together are passed on: the ledger store refuses them, whereas the default
/// could be a weaker quorum.
fn quorum(value: &Value) -> Option<Quorum> {
    let size = |field: &str| u32::try_from(value.get(field)?.as_u64()?).ok();
    Some(Quorum {
        ensemble: size("bookkeeperEnsemble")?,
        write: size("bookkeeperWriteQuorum")?,
        ack: size("bookkeeperAckQuorum")?,
    })
}

/// -1 means unlimited time or size.
fn retention(value: &Value) -> Option<Retention> {
    let number = |field: &str| value.get(field).and_then(Value::as_i64);
    let minutes = number("retentionTimeInMinutes")?;
    let megabytes = number("retentionSizeInMB")?;
    Some(Retention {
        age: u64::try_from(minutes)
            .ok()
            .map(|minutes| Duration::from_secs(minutes.saturating_mul(60))),
        bytes: u64::try_from(megabytes)
            .ok()
            .map(|megabytes| megabytes.saturating_mul(MIB)),
    })
}

#[cfg(test)]
mod tests;
