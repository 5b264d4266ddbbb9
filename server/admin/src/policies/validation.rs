//! Validation of namespace and topic policies, with Pulsar's error messages and statuses.

use super::normalize_quota;
use super::topic_policies::{PolicyTarget, QUOTAS, policy_scope};
use crate::HttpApi;
use crate::admin::{AdminCall, resource_error};
use crate::response::HttpResponse;
use hulse_entry_filter::Filter;
use hulse_model::TopicName;
use hulse_resources::{ResourceRequest, exceeds_retention};
use serde_json::{Value, json};

const QUOTA_KINDS: [&str; 2] = ["destination_storage", "message_age"];

impl HttpApi {
    /// Validates a value and returns it in the stored format.
    pub(super) async fn validate_topic_policy(
        &self,
        topic: &TopicName,
        target: &PolicyTarget,
        value: Value,
        call: &AdminCall<'_>,
    ) -> Result<Value, HttpResponse> {
        if target.field == QUOTAS {
            return self.validate_topic_quota(topic, target, value, call).await;
        }
        let policy = target.policy;
        let value = policy
            .coerce(value)
            .map_err(|reason| HttpResponse::error(400, &reason))?;
        if let Some(text) = policy.negative_error(&value, true) {
            return Err(HttpResponse::error(412, &text));
        }
        check(target.field, &value)?;
        match target.field {
            "max_message_size" => {
                let max = i64::from(self.broker.settings.message_size_max);
                let text = policy.negative_error(&json!(-1), true).unwrap_or_default();
                if value.as_i64() > Some(max) {
                    return Err(HttpResponse::error(412, &text));
                }
            }
            "replication_clusters" => self.check_clusters(&value, policy_scope(call)).await?,
            "shadow_topics" => self.check_shadows(&value).await?,
            "retention_policies" => self.check_retention(topic, &value, call).await?,
            _ => {}
        }
        // `UNDEFINED` means unset.
        Ok(Some(value)
            .filter(|value| value != "UNDEFINED")
            .unwrap_or_default())
    }

    async fn validate_topic_quota(
        &self,
        topic: &TopicName,
        target: &PolicyTarget,
        value: Value,
        call: &AdminCall<'_>,
    ) -> Result<Value, HttpResponse> {
        let kind = target.key.as_deref().unwrap_or_default();
        if !QUOTA_KINDS.contains(&kind) {
            let text = format!(
                "invalid backlogQuotaType {kind}: expected destination_storage or message_age"
            );
            return Err(HttpResponse::error(412, &text));
        }
        let quota = normalize_quota(topic.namespace(), value)?;
        let own = self.topic_policies(topic).await?;
        let own = own[policy_scope(call)].get("retention_policies").cloned();
        let retention = match own {
            Some(own) => own,
            None => self.namespace_policies(topic).await?["retention_policies"].take(),
        };
        match exceeds_retention(&quota, &retention) {
            true => Err(HttpResponse::error(
                412,
                "Backlog Quota exceeds configured retention quota for topic. Please increase retention quota and retry",
            )),
            false => Ok(quota),
        }
    }

    async fn check_retention(
        &self,
        topic: &TopicName,
        retention: &Value,
        call: &AdminCall<'_>,
    ) -> Result<(), HttpResponse> {
        let own = self.topic_policies(topic).await?;
        let inherited = self.namespace_policies(topic).await?;
        for kind in QUOTA_KINDS {
            let quota = [&own[policy_scope(call)], &inherited].map(|all| &all[QUOTAS][kind]);
            let quota = quota.into_iter().find(|quota| !quota.is_null());
            let quota = quota
                .cloned()
                .unwrap_or_else(|| self.default_backlog_quota());
            if exceeds_retention(&quota, retention) {
                let text = "Retention Quota must exceed configured backlog quota for topic. Please increase retention \
                            quota and retry";
                return Err(HttpResponse::error(412, text));
            }
        }
        Ok(())
    }

    async fn check_clusters(&self, names: &Value, scope: &str) -> Result<(), HttpResponse> {
        if scope == "global" {
            let text = "Please do not use the global topic level policy when namespace-level replication is not enabled, \
                        because the global level policy relies on namespace-level replication";
            return Err(HttpResponse::error(412, text));
        }
        if !contains(names, &self.broker.settings.cluster) {
            let text = "Can not remove local cluster from the local topic-level replication clusters policy";
            return Err(HttpResponse::error(412, text));
        }
        self.ensure_clusters_exist(names).await
    }

    /// Rejects unknown cluster names.
    pub(super) async fn ensure_clusters_exist(&self, names: &Value) -> Result<(), HttpResponse> {
        let known = self
            .broker
            .resources
            .request(ResourceRequest::Clusters)
            .await;
        let known = known.map_err(|error| resource_error(&error))?;
        let names = names.as_array().into_iter().flatten();
        let mut names = names.filter_map(Value::as_str);
        match names.find(|name| !contains(&known, name)) {
            Some(name) => Err(HttpResponse::error(
                403,
                &format!("Invalid cluster id: {name}"),
            )),
            None => Ok(()),
        }
    }

    async fn check_shadows(&self, names: &Value) -> Result<(), HttpResponse> {
        for name in names.as_array().into_iter().flatten() {
            let name = name.as_str().unwrap_or_default();
            let topic = TopicName::parse(name);
            let exists = match &topic {
                Ok(topic) => self.topic_admin.find(topic.clone(), false).await.is_ok(),
                Err(_) => false,
            };
            if !exists {
                let text = format!("Shadow topic [{name}] not exists.");
                return Err(HttpResponse::error(412, &text));
            }
        }
        Ok(())
    }
}

/// Validates a policy value. Null stands for an empty body and is rejected.
pub fn check(field: &str, value: &Value) -> Result<(), HttpResponse> {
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
            return Err(HttpResponse::error(400, &text));
        }
        "retention_policies" => {
            match (
                number("retentionTimeInMinutes"),
                number("retentionSizeInMB"),
            ) {
                (..=-2, _) => (400, "Invalid retention policy: time limit must be >= -1"),
                (_, ..=-2) => (400, "Invalid retention policy: size limit must be >= -1"),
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
                return Err(HttpResponse::error(400, text));
            };
            let filter = Filter::from_filter_names(names).map(drop);
            return filter.map_err(|error| HttpResponse::error(400, &error.to_string()));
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
    Err(HttpResponse::error(status, text))
}

fn contains(names: &Value, name: &str) -> bool {
    let mut names = names.as_array().into_iter().flatten();
    names.any(|found| found == name)
}

fn is_empty(names: &Value) -> bool {
    names.as_array().is_none_or(Vec::is_empty)
}

/// A backlog quota in Pulsar's format. A negative limit means unlimited.
pub fn quota_json(bytes: i64, seconds: i64, policy: &str) -> Value {
    json!({"limit": bytes, "limitSize": bytes, "limitTime": seconds, "policy": policy})
}

#[cfg(test)]
mod tests {
    use super::{check, quota_json};
    use hulse_resources::exceeds_retention;
    use serde_json::json;

    #[test]
    fn backlog_quota_must_be_below_retention() {
        let retention = |minutes, megabytes| json!({"retentionTimeInMinutes": minutes, "retentionSizeInMB": megabytes});
        let quota = quota_json(5 * 1024 * 1024, 600, "producer_exception");
        assert!(exceeds_retention(&quota, &retention(-1, 5)));
        assert!(!exceeds_retention(&quota, &retention(-1, 6)));
        assert!(exceeds_retention(&quota, &retention(10, -1)));
        assert!(!exceeds_retention(&quota, &retention(11, -1)));
        assert!(!exceeds_retention(&quota, &retention(0, 0)));
        assert!(check("retention_policies", &retention(5, 0)).is_err());
        assert!(check("retention_policies", &retention(5, -1)).is_ok());
    }
}
