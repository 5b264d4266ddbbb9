//! The effective value of a topic's policy: its own, else its namespace's, else the broker's.

use super::Policy;
use super::backlog_quota::{QUOTA_TYPES, QUOTAS, quota_json};
use crate::facade::BrokerFacade;
use crate::http::error::ApiResult;
use hulse_broker::BrokerSettings;
use hulse_events::CompatibilityStrategy;
use hulse_model::TopicName;
use hulse_resources::policy_table::Unset;
use hulse_resources::{enforced, is_system_topic, offload_policy};
use serde_json::{Value, json};

/// The field that holds dispatch rates by subscription name.
pub const SUBSCRIPTION_RATES: &str = "subscriptionDispatchRates";

/// A policy, or one entry of a map-valued policy.
pub struct PolicyEntry {
    pub policy: &'static Policy,
    pub field: &'static str,
    pub key: Option<String>,
}

impl PolicyEntry {
    /// The whole policy, or the local cluster's entry if it is keyed by cluster.
    pub fn new(policy: &'static Policy, settings: &BrokerSettings) -> PolicyEntry {
        PolicyEntry {
            policy,
            field: policy.field,
            key: policy.is_by_cluster.then(|| settings.cluster.clone()),
        }
    }

    /// The value in a namespace's policies or in one scope of a topic's, if it is set.
    pub fn read(&self, policies: &Value) -> Option<Value> {
        let found = &policies[self.field];
        let found = self.key.as_ref().map_or(found, |key| &found[key]);
        (!found.is_null() && *found != json!({})).then(|| found.clone())
    }
}

/// Merges offload policies field by field: the topic's over the namespace's over the broker's
/// settings.
pub async fn applied_offload_policies(
    broker: &BrokerFacade,
    topic: &TopicName,
    own: Option<Value>,
) -> ApiResult<Option<Value>> {
    let inherited = broker
        .namespace_policy(topic.namespace(), offload_policy::FIELD)
        .await?;
    let mut merged = super::offload::of_broker(broker.settings());
    for level in [inherited, own.unwrap_or_default()] {
        let Value::Object(mut fields) = level else {
            continue;
        };
        fields.retain(|_, value| !value.is_null() && *value != "");
        for names in ["Bucket", "Region", "ServiceEndpoint"].map(offload_policy::location_fields) {
            if names.iter().any(|name| fields.contains_key(name)) {
                merged.retain(|name, _| !names.contains(name));
            }
        }
        merged.extend(fields);
    }
    Ok((!merged.is_empty()).then_some(Value::Object(merged)))
}

/// The schema compatibility strategy in effect. Fails if the namespace does not exist.
pub async fn applied_schema_strategy(
    broker: &BrokerFacade,
    topic: &TopicName,
) -> ApiResult<CompatibilityStrategy> {
    let settings = broker.settings();
    let inherited = broker.namespace_policies(topic.namespace()).await?;
    if is_system_topic(topic.local()) {
        return Ok(settings.topics.system_schema_strategy);
    }
    let own = match TopicName::parse(topic.base()) {
        Ok(base) if settings.topic_policies_enabled => broker.topic_policies(&base).await?,
        _ => Value::Null,
    };
    let mut levels = [&own["local"], &own["global"], &inherited].into_iter();
    let found = levels.find_map(enforced::schema_strategy);
    Ok(found.unwrap_or(settings.topics.schema_strategy))
}

/// Resolves the effective value. `stored` holds the topic's own policies by scope.
pub async fn applied_policy(
    broker: &BrokerFacade,
    topic: &TopicName,
    entry: &PolicyEntry,
    stored: &Value,
) -> ApiResult<Option<Value>> {
    let own = |entry: &PolicyEntry| {
        let mut scopes = ["local", "global"].into_iter();
        scopes.find_map(|scope| entry.read(&stored[scope]))
    };
    if let Some(own) = own(entry) {
        return Ok(Some(own));
    }
    let policy = match entry.field == SUBSCRIPTION_RATES {
        // A subscription inherits the topic's subscription dispatch rate.
        true => Policy::by_field("subscriptionDispatchRate").unwrap_or(entry.policy),
        false => entry.policy,
    };
    let settings = &broker.runtime_settings().await?;
    let topic_wide = PolicyEntry::new(policy, settings);
    let inherited = topic_wide.read(&broker.namespace_policies(topic.namespace()).await?);
    // At namespace level these values mean unset.
    let inherited = inherited.filter(|value| *value != json!([]) && *value != "UNDEFINED");
    let inherited = inherited.filter(|value| policy.unset != Unset::False || *value != false);
    let default = || match policy.field {
        QUOTAS => Value::from_iter(QUOTA_TYPES.map(|kind| (kind, default_backlog_quota(settings)))),
        _ => of_broker(settings, policy),
    };
    let applied = own(&topic_wide).or(inherited).unwrap_or_else(default);
    Ok(Some(applied).filter(|applied| !applied.is_null()))
}

/// The broker's default backlog quota, by size and by age.
pub fn default_backlog_quota(settings: &BrokerSettings) -> Value {
    let quota = &settings.backlog_quota;
    let bytes = quota.size_quota().limit;
    let bytes = bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
    let policy = setting(settings, "backlogQuotaDefaultRetentionPolicy");
    quota_json(bytes, quota.seconds, &policy.unwrap_or_default())
}

/// A policy's value on the broker's level. Null if `?applied=true` does not apply to it.
pub fn of_broker(settings: &BrokerSettings, policy: &Policy) -> Value {
    policy.of_broker(settings.ledgers.is_clustered, &|key| setting(settings, key))
}

fn setting(settings: &BrokerSettings, key: &str) -> Option<String> {
    let found = settings.configuration.iter().find(|(name, _)| name == key);
    found.map(|(_, value)| value.clone())
}

/// The value of a policy that applies to a topic, or null.
pub async fn applied_field(
    broker: &BrokerFacade,
    topic: &TopicName,
    field: &str,
) -> ApiResult<Value> {
    let Some(policy) = Policy::by_field(field) else {
        return Ok(Value::Null);
    };
    let stored = match broker.settings().topic_policies_enabled {
        true => broker.topic_policies(topic).await?,
        false => Value::Null,
    };
    let entry = PolicyEntry::new(policy, broker.settings());
    Ok(applied_policy(broker, topic, &entry, &stored)
        .await?
        .unwrap_or_default())
}
