//! Topic-level policy endpoints. Topic policies override namespace policies, which override broker
//! settings; `?applied=true` returns the effective value. A partitioned topic's policies apply to
//! all its partitions.

use super::table::Policy;
use super::validation::{check, quota_json};
use super::warn_unenforced;
use crate::HttpApi;
use crate::admin::{AdminCall, is_true, parse_json, query_value, resource_error};
use crate::response::HttpResponse;
use hulse_broker::handle::topic_settings;
use hulse_model::TopicName;
use hulse_model::name::url_decode;
use hulse_resources::ResourceRequest;
use hulse_resources::enforced::{is_enforced, is_relative};
use serde_json::{Map, Value, json};

/// The policy, or entry of a map-valued policy, that a path addresses.
pub(crate) struct PolicyTarget {
    pub policy: &'static Policy,
    pub field: &'static str,
    pub key: Option<String>,
}

impl HttpApi {
    /// Routes a topic policy path. Returns `None` if nothing matches.
    pub(crate) async fn route_topic_policy(
        &self,
        method: &str,
        topic: &TopicName,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<Result<HttpResponse, HttpResponse>> {
        if let ("DELETE", ["policies"]) = (method, rest) {
            let topic = topic.clone();
            return Some(Ok(self
                .update_resource(ResourceRequest::DeleteTopicPolicies { topic })
                .await));
        }
        let target = self.parse_policy_target(method, rest, call)?;
        Some(match method {
            "GET" => self.get_topic_policy(topic, &target, call).await,
            "POST" | "PUT" | "DELETE" => self.set_topic_policy(method, topic, target, call).await,
            _ => return None,
        })
    }

    fn parse_policy_target(
        &self,
        method: &str,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<PolicyTarget> {
        let (path, key) = match rest {
            ["backlogQuotaMap"] if method != "GET" => return None,
            ["backlogQuota"] if method != "GET" => {
                let kind = query_value(call.query, "backlogQuotaType");
                let kind = kind.unwrap_or_else(|| "destination_storage".to_owned());
                ("backlogQuotaMap", Some(kind))
            }
            [path] => (*path, None),
            [subscription, path @ "dispatchRate"] => {
                return Some(PolicyTarget {
                    field: SUBSCRIPTION_RATES,
                    ..self.policy_target(Policy::by_topic_path(path)?, url_decode(subscription))
                });
            }
            _ => return None,
        };
        Some(self.policy_target(Policy::by_topic_path(path)?, key))
    }

    fn policy_target(&self, policy: &'static Policy, key: Option<String>) -> PolicyTarget {
        let cluster = &self.broker.settings.cluster;
        PolicyTarget {
            policy,
            field: policy.field,
            key: key.or_else(|| policy.is_by_cluster.then(|| cluster.clone())),
        }
    }

    /// Fails unless topic-level policies are enabled and the topic exists and is not a partition.
    async fn ensure_policies_allowed(&self, topic: &TopicName) -> Result<(), HttpResponse> {
        if !self.broker.settings.topic_policies_enabled {
            let text =
                "Topic level policies is disabled, to enable the topic level policy and retry.";
            return Err(HttpResponse::error(405, text));
        }
        if topic.partition().is_some() {
            let text = "Not allowed to set/get topic policy for a partition";
            return Err(HttpResponse::error(412, text));
        }
        self.partition_names(topic, false).await.map(drop)
    }

    async fn get_topic_policy(
        &self,
        topic: &TopicName,
        target: &PolicyTarget,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        self.ensure_policies_allowed(topic).await?;
        let stored = self.topic_policies(topic).await?;
        if let Some(own) = target
            .read_scope(&stored, policy_scope(call))
            .filter(is_set)
        {
            return Ok(HttpResponse::json(&own));
        }
        if !is_true(call.query, "applied")
            || target.policy.broker.is_null() && target.field != QUOTAS
        {
            return Ok(unset(target.policy.unset, !stored.is_null()));
        }
        let applied = self.applied_policy(topic, target, &stored).await?;
        let is_unenforced = !is_enforced(target.policy.field);
        let warning =
            is_unenforced.then(|| format!("not enforced in this version: {}", target.policy.field));
        Ok(match applied.is_null() {
            true => HttpResponse::empty(200),
            false => HttpResponse::json(&applied).with_warning(warning),
        })
    }

    /// Resolves the effective value across the topic, namespace and broker levels.
    async fn applied_policy(
        &self,
        topic: &TopicName,
        target: &PolicyTarget,
        stored: &Value,
    ) -> Result<Value, HttpResponse> {
        let explicit = |target: &PolicyTarget| {
            let mut own = ["local", "global"].into_iter();
            own.find_map(|scope| target.read_scope(stored, scope).filter(is_set))
        };
        if let Some(own) = explicit(target) {
            return Ok(own);
        }
        let policy = match target.field == SUBSCRIPTION_RATES {
            // A subscription inherits the topic's subscription dispatch rate.
            true => Policy::by_topic_path("subscriptionDispatchRate").unwrap_or(target.policy),
            false => target.policy,
        };
        let topic_wide = self.policy_target(policy, None);
        let inherited = self.namespace_policies(topic).await?;
        let inherited = topic_wide.read(&inherited).filter(is_set);
        // At namespace level these values mean unset.
        let inherited = inherited.filter(|value| *value != json!([]) && *value != "UNDEFINED");
        let unset: Value = serde_json::from_str(policy.unset).unwrap_or_default();
        let inherited = inherited.filter(|value| *value != unset);
        let explicit = explicit(&topic_wide).or(inherited);
        Ok(explicit.unwrap_or_else(|| match policy.field {
            QUOTAS => json!({"destination_storage": self.default_backlog_quota(), "message_age": self.default_backlog_quota()}),
            _ => self.resolve_config(&policy.broker),
        }))
    }

    async fn set_topic_policy(
        &self,
        method: &str,
        topic: &TopicName,
        target: PolicyTarget,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        self.ensure_policies_allowed(topic).await?;
        let value = match (method, target.policy.field) {
            ("DELETE", _) => Value::Null,
            // These have no body.
            (_, "dispatcherPauseOnAckStatePersistentEnabled") => json!(true),
            (_, "message_ttl_in_seconds") => {
                let seconds = query_value(call.query, "messageTTL");
                seconds.map_or(Value::Null, Value::from)
            }
            _ => parse_json(call.body)?,
        };
        if method != "DELETE" {
            match (value.is_null(), target.policy.empty) {
                (true, "keeps") => return Ok(HttpResponse::empty(204)),
                (true, "refused") => check(target.policy.field, &value)?,
                _ => {}
            }
        }
        let value = match value.is_null() {
            true => value,
            false => {
                self.validate_topic_policy(topic, &target, value, call)
                    .await?
            }
        };
        let is_unenforced = !value.is_null()
            && (!is_enforced(target.field) || self.has_no_effect(target.field, &value));
        let warning = is_unenforced
            .then(|| warn_unenforced(topic, &[target.field]))
            .flatten();
        let request = ResourceRequest::SetTopicPolicy {
            topic: topic.clone(),
            is_global: policy_scope(call) == "global",
            field: target.field,
            key: target.key,
            value,
        };
        Ok(self.update_resource(request).await.with_warning(warning))
    }

    /// Whether an otherwise enforced policy ignores this value. That applies to remote clusters
    /// (there is no replication), entry filters without `allowOverrideEntryFilters`, and dispatch
    /// rates relative to the publish rate.
    pub(super) fn has_no_effect(&self, field: &str, value: &Value) -> bool {
        if is_relative(value) {
            return true;
        }
        if field == "entryFilters" {
            return topic_settings(&self.broker.settings).entry_filter_locked;
        }
        let mut names = value.as_array().into_iter().flatten();
        field == "replication_clusters" && names.any(|name| *name != self.broker.settings.cluster)
    }

    pub(crate) async fn topic_policies(&self, topic: &TopicName) -> Result<Value, HttpResponse> {
        let topic = topic.clone();
        let stored = self
            .broker
            .resources
            .request(ResourceRequest::TopicPolicies { topic })
            .await;
        stored.map_err(|error| resource_error(&error))
    }

    pub(super) async fn namespace_policies(
        &self,
        topic: &TopicName,
    ) -> Result<Value, HttpResponse> {
        let namespace = topic.namespace().clone();
        let policies = self
            .broker
            .resources
            .request(ResourceRequest::Policies { namespace })
            .await;
        policies.map_err(|error| resource_error(&error))
    }

    /// The broker's default backlog quota, by size and by age.
    pub(crate) fn default_backlog_quota(&self) -> Value {
        let settings = &self.broker.settings.backlog_quota;
        let bytes = settings.size_quota().limit;
        let bytes = bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        let policy = self.resolve_config(&json!("backlogQuotaDefaultRetentionPolicy"));
        quota_json(bytes, settings.seconds, policy.as_str().unwrap_or_default())
    }

    /// Replaces configuration keys in a template with their values. `one|other` takes the first
    /// non-empty value.
    fn resolve_config(&self, template: &Value) -> Value {
        match template {
            Value::String(keys) => {
                let all = &self.broker.settings.configuration;
                let value = |key| all.iter().find(|(name, _)| name == key);
                let mut values = keys.split('|').filter_map(value);
                let value = values.find(|(_, value)| !value.is_empty());
                let value = value.map_or("", |(_, value)| value.as_str());
                serde_json::from_str(value).unwrap_or_else(|_| value.into())
            }
            Value::Array(templates) => templates
                .iter()
                .map(|template| self.resolve_config(template))
                .collect(),
            Value::Object(templates) => {
                let pairs = templates.iter();
                let pairs =
                    pairs.map(|(name, template)| (name.clone(), self.resolve_config(template)));
                Value::Object(pairs.collect::<Map<String, Value>>())
            }
            other => other.clone(),
        }
    }
}

/// The field that holds dispatch rates by subscription name.
const SUBSCRIPTION_RATES: &str = "subscriptionDispatchRates";

/// The field that holds backlog quotas by type.
pub(super) const QUOTAS: &str = "backlog_quota_map";

impl PolicyTarget {
    fn read_scope(&self, stored: &Value, scope: &str) -> Option<Value> {
        self.read(stored.get(scope)?)
    }

    fn read(&self, policies: &Value) -> Option<Value> {
        let found = policies.get(self.field)?;
        match &self.key {
            Some(key) => found.get(key).cloned(),
            None => Some(found.clone()),
        }
    }
}

fn is_set(value: &Value) -> bool {
    !value.is_null() && *value != json!({})
}

fn unset(spec: &str, has_policies: bool) -> HttpResponse {
    match spec {
        "" => HttpResponse::empty(200),
        "204 []" if has_policies => HttpResponse::json(&json!([])),
        "204" | "204 []" => HttpResponse::empty(204),
        json => HttpResponse::json(&serde_json::from_str::<Value>(json).unwrap_or_default()),
    }
}

/// Whether a request addresses the local or the global (all clusters) policies.
pub(crate) fn policy_scope(call: &AdminCall<'_>) -> &'static str {
    if is_true(call.query, "isGlobal") {
        "global"
    } else {
        "local"
    }
}
