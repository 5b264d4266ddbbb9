//! Parses stored namespace and topic policies into the policies that topics enforce.

pub(crate) mod values;

use crate::hold::Hold;
use crate::offload_policy::{self, offload_policy};
use crate::paths::is_valid_name;
use crate::policies::AUTO_UPDATE_IS_SET;
use crate::policy_table::POLICIES;
use crate::topic_policies;
use hulse_events::offload::OffloadPolicy;
use hulse_events::replication::Remotes;
use hulse_events::{
    AutoTopics, BacklogQuota, BacklogQuotaPolicy, ClusterUrl, CompatibilityStrategy,
    InactiveTopicPolicy, Policies, Rate,
};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;
use values::{KEEP_FOREVER, dispatch_rate};

/// The stored fields without a row in the table that are enforced or purely descriptive.
const OTHER_FIELDS: [&str; 6] = [
    "bundles",
    "clusterDispatchRate",
    "deleted",
    "migrated",
    "properties",
    "subscriptionDispatchRates",
];

/// Whether a field of the stored policies has an effect on every broker.
#[must_use]
pub fn is_enforced(field: &str) -> bool {
    // A standalone broker keeps one copy of each entry, whatever the quorum.
    let is_its_row = |it: &crate::policy_table::Policy| {
        it.field == field && it.is_enforced && field != "persistence"
    };
    OTHER_FIELDS.contains(&field) || POLICIES.iter().any(is_its_row)
}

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

/// Parses topic-level policies. Local ones take precedence over global ones, and a hold over
/// both. Without `are_enabled`, only the hold applies.
///
/// # Errors
/// `stored` is neither empty nor a JSON object.
pub fn policies_of_topic(
    stored: &[u8],
    cluster: &str,
    are_enabled: bool,
) -> Result<Policies, String> {
    let stored = parse(stored)?;
    let policies = match are_enabled {
        true => read(&topic_policies::effective(&stored), cluster),
        false => Policies::default(),
    };
    if Hold::all_in(&stored).next().is_none() {
        return Ok(policies);
    }
    let keep = keep_all_data();
    let offload = OffloadPolicy {
        deletion_lag_ms: Some(-1),
        ..policies.offload.map(|it| *it).unwrap_or_default()
    };
    Ok(Policies {
        is_held: true,
        is_restored: Hold::Restore.is_in(&stored),
        retention: keep.retention,
        inactive_topics: keep.inactive_topics,
        offload: Some(Box::new(offload)),
        ..policies
    })
}

fn parse(stored: &[u8]) -> Result<Value, String> {
    if stored.is_empty() {
        return Ok(Value::Null);
    }
    let object = serde_json::from_slice(stored).map_err(|error| error.to_string())?;
    Ok(Value::Object(object))
}

fn read(stored: &Value, cluster: &str) -> Policies {
    let clusters = &stored["replication_clusters"];
    let mut policies = Policies {
        // The older name of `topicDispatchRate`, which replaces it.
        dispatch_rate: stored
            .get("clusterDispatchRate")
            .and_then(|it| dispatch_rate(it.get(cluster)?)),
        subscription_rate_overrides: rates_of_subscriptions(stored),
        schema_strategy: schema_strategy(stored),
        offload: offload_policy(stored).map(Box::new),
        replication: Some(clusters)
            .filter(|it| !it.is_null())
            .and_then(|it| remotes(it, cluster)),
        ..Policies::default()
    };
    for policy in POLICIES {
        let value = stored.get(policy.field);
        let value = if policy.is_by_cluster {
            value.and_then(|it| it.get(cluster))
        } else {
            value
        };
        if let Some(value) = value.filter(|it| !it.is_null()) {
            (policy.apply)(&mut policies, value);
        }
    }
    policies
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

/// The schema compatibility strategy in a namespace's policies or in one scope of a topic's.
#[must_use]
pub fn schema_strategy(stored: &Value) -> Option<CompatibilityStrategy> {
    let name = |field: &str| stored.get(field)?.as_str();
    let deprecated = name("schema_auto_update_compatibility_strategy");
    name("schema_compatibility_strategy")
        .and_then(CompatibilityStrategy::from_name)
        .or_else(|| deprecated.and_then(CompatibilityStrategy::from_auto_update_name))
}

#[cfg(test)]
mod tests;
