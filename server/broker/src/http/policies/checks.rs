//! What a policy must not say, wherever it is said, with Pulsar's words and statuses.

use super::of_topics::{Place, QUOTAS, whose};
use super::quota;
use crate::http::Pages;
use crate::http::admin::{Call, refused};
use crate::http::answer::Answer;
use hulse_entry_filter::Filter;
use hulse_model::TopicName;
use hulse_resources::{Question, is_beyond_retention};
use serde_json::{Value, json};

const QUOTA_KINDS: [&str; 2] = ["destination_storage", "message_age"];

impl Pages {
    /// A value in the form in which it is kept, if it can be.
    pub(super) async fn checked(
        &self,
        topic: &TopicName,
        place: &Place,
        value: Value,
        call: &Call<'_>,
    ) -> Result<Value, Answer> {
        if place.field == QUOTAS {
            return self.checked_quota(topic, place, value, call).await;
        }
        let policy = place.policy;
        let value = policy
            .fit(value)
            .map_err(|why| Answer::refused(400, &why))?;
        if let Some(text) = policy.below_zero(&value, true) {
            return Err(Answer::refused(412, &text));
        }
        check(place.field, &value)?;
        match place.field {
            "max_message_size" => {
                let most = i64::from(self.house.settings.message_size_max);
                let text = policy.below_zero(&json!(-1), true).unwrap_or_default();
                if value.as_i64() > Some(most) {
                    return Err(Answer::refused(412, &text));
                }
            }
            "replication_clusters" => self.check_clusters(&value, whose(call)).await?,
            "shadow_topics" => self.check_shadows(&value).await?,
            "retention_policies" => self.check_retention(topic, &value, call).await?,
            _ => {}
        }
        // To say that nothing is said.
        Ok(Some(value)
            .filter(|value| value != "UNDEFINED")
            .unwrap_or_default())
    }

    async fn checked_quota(
        &self,
        topic: &TopicName,
        place: &Place,
        value: Value,
        call: &Call<'_>,
    ) -> Result<Value, Answer> {
        let kind = place.key.as_deref().unwrap_or_default();
        if !QUOTA_KINDS.contains(&kind) {
            let text = format!("{kind} is no backlogQuotaType: destination_storage or message_age");
            return Err(Answer::refused(412, &text));
        }
        let quota = quota(topic.namespace(), value)?;
        let own = self.policies_of(topic).await?;
        let own = own[whose(call)].get("retention_policies").cloned();
        let retention = match own {
            Some(own) => own,
            None => self.policies_above(topic).await?["retention_policies"].take(),
        };
        match is_beyond_retention(&quota, &retention) {
            true => Err(Answer::refused(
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
        call: &Call<'_>,
    ) -> Result<(), Answer> {
        let own = self.policies_of(topic).await?;
        let above = self.policies_above(topic).await?;
        for kind in QUOTA_KINDS {
            let quota = [&own[whose(call)], &above].map(|all| &all[QUOTAS][kind]);
            let quota = quota.into_iter().find(|quota| !quota.is_null());
            let quota = quota.cloned().unwrap_or_else(|| self.quota());
            if is_beyond_retention(&quota, retention) {
                let text = "Retention Quota must exceed configured backlog quota for topic. Please increase retention \
                            quota and retry";
                return Err(Answer::refused(412, text));
            }
        }
        Ok(())
    }

    async fn check_clusters(&self, names: &Value, whose: &str) -> Result<(), Answer> {
        if whose == "global" {
            let text = "Please do not use the global topic level policy when namespace-level replication is not enabled, \
                        because the global level policy relies on namespace-level replication";
            return Err(Answer::refused(412, text));
        }
        if !has(names, &self.house.settings.cluster) {
            let text = "Can not remove local cluster from the local topic-level replication clusters policy";
            return Err(Answer::refused(412, text));
        }
        self.expect_clusters(names).await
    }

    /// Refuses names of clusters that nobody has made known.
    pub(super) async fn expect_clusters(&self, names: &Value) -> Result<(), Answer> {
        let known = self.house.clerk.ask(Question::Clusters).await;
        let known = known.map_err(|no| refused(&no))?;
        let names = names.as_array().into_iter().flatten();
        let mut names = names.filter_map(Value::as_str);
        match names.find(|name| !has(&known, name)) {
            Some(name) => Err(Answer::refused(403, &format!("Invalid cluster id: {name}"))),
            None => Ok(()),
        }
    }

    async fn check_shadows(&self, names: &Value) -> Result<(), Answer> {
        for name in names.as_array().into_iter().flatten() {
            let name = name.as_str().unwrap_or_default();
            let topic = TopicName::parse(name);
            let is_there = match &topic {
                Ok(topic) => self.finder.find(topic.clone(), false).await.is_ok(),
                Err(_) => false,
            };
            if !is_there {
                let text = format!("Shadow topic [{name}] not exists.");
                return Err(Answer::refused(412, &text));
            }
        }
        Ok(())
    }
}

/// Whether a value can be; null: the body was empty, and that removes nothing.
pub fn check(field: &str, value: &Value) -> Result<(), Answer> {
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
            return Err(Answer::refused(400, &text));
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
                return Err(Answer::refused(400, text));
            };
            let filter = Filter::named(names).map(drop);
            return filter.map_err(|error| Answer::refused(400, &error.to_string()));
        }
        "replication_clusters" if has(value, "global") => (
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
    Err(Answer::refused(status, text))
}

fn has(names: &Value, name: &str) -> bool {
    let mut names = names.as_array().into_iter().flatten();
    names.any(|found| found == name)
}

fn is_empty(names: &Value) -> bool {
    names.as_array().is_none_or(Vec::is_empty)
}

/// A backlog quota as Pulsar shows it; below 0: no limit.
pub fn quota_json(bytes: i64, seconds: i64, policy: &str) -> Value {
    json!({"limit": bytes, "limitSize": bytes, "limitTime": seconds, "policy": policy})
}

#[cfg(test)]
mod tests {
    use super::{check, quota_json};
    use hulse_resources::is_beyond_retention;
    use serde_json::json;

    #[test]
    fn a_quota_must_stay_below_what_is_kept_of_consumed_messages() {
        let kept = |minutes, megabytes| json!({"retentionTimeInMinutes": minutes, "retentionSizeInMB": megabytes});
        let quota = quota_json(5 * 1024 * 1024, 600, "producer_exception");
        assert!(is_beyond_retention(&quota, &kept(-1, 5)));
        assert!(!is_beyond_retention(&quota, &kept(-1, 6)));
        assert!(is_beyond_retention(&quota, &kept(10, -1)));
        assert!(!is_beyond_retention(&quota, &kept(11, -1)));
        assert!(!is_beyond_retention(&quota, &kept(0, 0)));
        assert!(check("retention_policies", &kept(5, 0)).is_err());
        assert!(check("retention_policies", &kept(5, -1)).is_ok());
    }
}
