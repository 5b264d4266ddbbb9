//! The policies that a namespace is made with: each is held to what is asked of it where it is set alone.

use super::auto_topic_creation;
use super::checks::check;
use super::table::Policy;
use super::{OLDER_NAME, quota, texts};
use crate::http::Pages;
use crate::http::answer::Answer;
use hulse_model::NamespaceName;
use serde_json::{Map, Value};

/// Shown among the policies, and worked out each time.
const NEVER_STORED: &str = "clusterThatCanDeleteNamespace";

impl Pages {
    /// All of them in the form in which they are kept, or what is wrong with the first that cannot be. What a policies' page
    /// shows can be given to another namespace.
    pub(crate) fn fitting_all(
        &self,
        namespace: &NamespaceName,
        given: Value,
    ) -> Result<Value, Answer> {
        let most = self.house.settings.partitions_per_topic_max;
        let Value::Object(fields) = given else {
            return Ok(given);
        };
        // Expectation: the Go client says "" where it says nothing.
        let is_said = |value: &Value| !value.is_null() && value != "";
        let fields = fields
            .into_iter()
            .filter(|(field, value)| field != NEVER_STORED && is_said(value));
        each(fields, |field, value| {
            fitting(namespace, field, value, most)
        })
    }
}

fn fitting(
    namespace: &NamespaceName,
    field: &str,
    value: Value,
    most: u32,
) -> Result<Value, Answer> {
    let known = if field == OLDER_NAME.1 {
        OLDER_NAME.0
    } else {
        field
    };
    let policy = Policy::of_field(known);
    match (field, policy, value) {
        ("autoTopicCreationOverride", _, value) => auto_topic_creation::fitting(value, most),
        ("backlog_quota_map", _, Value::Object(quotas)) => {
            each(quotas, |_, value| quota(namespace, value))
        }
        ("properties", _, value) => texts(value).map(Value::Object),
        // It is in this cluster.
        ("replication_clusters", _, Value::Array(names)) if names.is_empty() => {
            Ok(Value::Array(names))
        }
        (_, Some(policy), Value::Object(clusters)) if policy.is_by_cluster => {
            each(clusters, |_, value| fitted(policy, value))
        }
        (_, Some(policy), value) => fitted(policy, value),
        (_, None, value) => Ok(value),
    }
}

fn fitted(policy: &Policy, value: Value) -> Result<Value, Answer> {
    let value = policy
        .fit(value)
        .map_err(|why| Answer::refused(400, &why))?;
    // Other numbers below 0 say nothing: older brokers show them where nothing is set.
    if policy.field == "message_ttl_in_seconds"
        && let Some(text) = policy.below_zero(&value, true)
    {
        return Err(Answer::refused(412, &text));
    }
    check(policy.field, &value).map(|()| value)
}

fn each(
    fields: impl IntoIterator<Item = (String, Value)>,
    fitting: impl Fn(&str, Value) -> Result<Value, Answer>,
) -> Result<Value, Answer> {
    let fields = fields
        .into_iter()
        .map(|(field, value)| Ok((field.clone(), fitting(&field, value)?)));
    fields
        .collect::<Result<Map<String, Value>, Answer>>()
        .map(Value::Object)
}

#[cfg(test)]
mod tests {
    use super::fitting;
    use hulse_model::NamespaceName;
    use serde_json::{Value, json};

    fn fitted(field: &str, value: Value) -> Option<Value> {
        let namespace = NamespaceName::parse("t/n").unwrap();
        fitting(&namespace, field, value, 5).ok()
    }

    #[test]
    fn what_cannot_be_set_alone_cannot_be_given_at_the_beginning() {
        for (field, value) in [
            (
                "retention_policies",
                json!({"retentionTimeInMinutes": 10, "retentionSizeInMB": 0}),
            ),
            ("message_ttl_in_seconds", json!(-1)),
            ("max_producers_per_topic", json!("many")),
            ("subscription_types_enabled", json!(["Broadcast"])),
            ("topicDispatchRate", json!({"standalone": 5})),
            (
                "backlog_quota_map",
                json!({"message_age": {"limitTime": 5}}),
            ),
            (
                "autoTopicCreationOverride",
                json!({"allowAutoTopicCreation": true, "topicType": "partitioned", "defaultNumPartitions": 6}),
            ),
            ("replication_clusters", json!("standalone")),
        ] {
            assert_eq!(fitted(field, value), None, "{field}");
        }
    }

    #[test]
    fn numbers_may_be_texts_and_what_is_left_out_is_there() {
        let retention = json!({"retentionTimeInMinutes": "10", "retentionSizeInMB": "5"});
        let kept = json!({"retentionTimeInMinutes": 10, "retentionSizeInMB": 5});
        assert_eq!(fitted("retention_policies", retention), Some(kept));
        assert_eq!(
            fitted("message_ttl_in_seconds", json!("60")),
            Some(json!(60))
        );
        let rate = json!({"standalone": {"publishThrottlingRateInMsg": "5"}});
        let kept = json!({"standalone": {"publishThrottlingRateInMsg": 5, "publishThrottlingRateInByte": -1}});
        assert_eq!(fitted("publishMaxMessageRate", rate), Some(kept));
    }

    #[test]
    fn what_says_nothing_is_taken() {
        for (field, value) in [
            ("replication_clusters", json!([])),
            ("max_producers_per_topic", json!(-1)),
            ("topicDispatchRate", json!({})),
            ("latency_stats_sample_rate", json!({})),
            ("something_newer", json!({"a": [1]})),
        ] {
            assert_eq!(fitted(field, value.clone()), Some(value), "{field}");
        }
    }
}
