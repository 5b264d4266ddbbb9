//! Pages about the policies of single topics. They go before those of the namespace, which go before the broker's settings;
//! `?applied=true` asks what comes of that. A partitioned topic has them for all its partitions.

use super::checks::{check, quota_json};
use super::notice;
use super::table::Policy;
use crate::http::Pages;
use crate::http::admin::{Call, is_true, json_of, query_value, refused};
use crate::http::answer::Answer;
use crate::rooms::topic_settings;
use hulse_model::TopicName;
use hulse_model::name::url_decode;
use hulse_resources::Question;
use hulse_resources::acting::{acts, is_relative};
use serde_json::{Map, Value, json};

/// What a path is about: a policy, or one entry of a policy that is a map.
pub(crate) struct Place {
    pub policy: &'static Policy,
    pub field: &'static str,
    pub key: Option<String>,
}

impl Pages {
    /// The answer to a path below a topic that is about a policy of its own; `None`: it is none of these.
    pub(crate) async fn topic_policy_page(
        &self,
        method: &str,
        topic: &TopicName,
        rest: &[&str],
        call: &Call<'_>,
    ) -> Option<Result<Answer, Answer>> {
        if let ("DELETE", ["policies"]) = (method, rest) {
            let topic = topic.clone();
            return Some(Ok(self.done(Question::ForgetTopicPolicies { topic }).await));
        }
        let place = self.place_of(method, rest, call)?;
        Some(match method {
            "GET" => self.show_policy(topic, &place, call).await,
            "POST" | "PUT" | "DELETE" => self.change_policy(method, topic, place, call).await,
            _ => return None,
        })
    }

    fn place_of(&self, method: &str, rest: &[&str], call: &Call<'_>) -> Option<Place> {
        let (path, key) = match rest {
            ["backlogQuotaMap"] if method != "GET" => return None,
            ["backlogQuota"] if method != "GET" => {
                let kind = query_value(call.query, "backlogQuotaType");
                let kind = kind.unwrap_or_else(|| "destination_storage".to_owned());
                ("backlogQuotaMap", Some(kind))
            }
            [path] => (*path, None),
            [subscription, path @ "dispatchRate"] => {
                return Some(Place {
                    field: OF_SUBSCRIPTIONS,
                    ..self.place(Policy::of_topic(path)?, url_decode(subscription))
                });
            }
            _ => return None,
        };
        Some(self.place(Policy::of_topic(path)?, key))
    }

    fn place(&self, policy: &'static Policy, key: Option<String>) -> Place {
        let cluster = &self.house.settings.cluster;
        Place {
            policy,
            field: policy.field,
            key: key.or_else(|| policy.is_by_cluster.then(|| cluster.clone())),
        }
    }

    /// Whether a topic can have policies of its own.
    async fn expect_policies(&self, topic: &TopicName) -> Result<(), Answer> {
        if !self.house.settings.topics_have_policies {
            let text =
                "Topic level policies is disabled, to enable the topic level policy and retry.";
            return Err(Answer::refused(405, text));
        }
        if topic.partition().is_some() {
            let text = "Not allowed to set/get topic policy for a partition";
            return Err(Answer::refused(412, text));
        }
        self.parts_of(topic, false).await.map(drop)
    }

    async fn show_policy(
        &self,
        topic: &TopicName,
        place: &Place,
        call: &Call<'_>,
    ) -> Result<Answer, Answer> {
        self.expect_policies(topic).await?;
        let stored = self.policies_of(topic).await?;
        if let Some(own) = place.said(&stored, whose(call)).filter(is_said) {
            return Ok(Answer::json(&own));
        }
        if !is_true(call.query, "applied") || place.policy.broker.is_null() && place.field != QUOTAS
        {
            return Ok(unset(place.policy.unset, !stored.is_null()));
        }
        let applied = self.applied(topic, place, &stored).await?;
        let idle = !acts(place.policy.field);
        let notice = idle.then(|| format!("not acting in this version: {}", place.policy.field));
        Ok(match applied.is_null() {
            true => Answer::nothing(200),
            false => Answer::json(&applied).with_notice(notice),
        })
    }

    /// What comes of all who have a say.
    async fn applied(
        &self,
        topic: &TopicName,
        place: &Place,
        stored: &Value,
    ) -> Result<Value, Answer> {
        let said = |place: &Place| {
            let mut own = ["local", "global"].into_iter();
            own.find_map(|whose| place.said(stored, whose).filter(is_said))
        };
        if let Some(own) = said(place) {
            return Ok(own);
        }
        let policy = match place.field == OF_SUBSCRIPTIONS {
            // A subscription has what all of its topic have.
            true => Policy::of_topic("subscriptionDispatchRate").unwrap_or(place.policy),
            false => place.policy,
        };
        let of_all = self.place(policy, None);
        let above = self.policies_above(topic).await?;
        let above = of_all.read(&above).filter(is_said);
        // A namespace shows these where it says nothing.
        let above = above.filter(|value| *value != json!([]) && *value != "UNDEFINED");
        let unset: Value = serde_json::from_str(policy.unset).unwrap_or_default();
        let above = above.filter(|value| *value != unset);
        let said = said(&of_all).or(above);
        Ok(said.unwrap_or_else(|| match policy.field {
            QUOTAS => json!({"destination_storage": self.quota(), "message_age": self.quota()}),
            _ => self.configured(&policy.broker),
        }))
    }

    async fn change_policy(
        &self,
        method: &str,
        topic: &TopicName,
        place: Place,
        call: &Call<'_>,
    ) -> Result<Answer, Answer> {
        self.expect_policies(topic).await?;
        let value = match (method, place.policy.field) {
            ("DELETE", _) => Value::Null,
            // These have no body.
            (_, "dispatcherPauseOnAckStatePersistentEnabled") => json!(true),
            (_, "message_ttl_in_seconds") => {
                let seconds = query_value(call.query, "messageTTL");
                seconds.map_or(Value::Null, Value::from)
            }
            _ => json_of(call.body)?,
        };
        if method != "DELETE" {
            match (value.is_null(), place.policy.empty) {
                (true, "keeps") => return Ok(Answer::nothing(204)),
                (true, "refused") => check(place.policy.field, &value)?,
                _ => {}
            }
        }
        let value = match value.is_null() {
            true => value,
            false => self.checked(topic, &place, value, call).await?,
        };
        let is_idle =
            !value.is_null() && (!acts(place.field) || self.is_in_vain(place.field, &value));
        let notice = is_idle.then(|| notice(topic, &[place.field])).flatten();
        let question = Question::SetTopicPolicy {
            topic: topic.clone(),
            is_global: whose(call) == "global",
            field: place.field,
            key: place.key,
            value,
        };
        Ok(self.done(question).await.with_notice(notice))
    }

    /// Nothing is replicated: what shall be in other clusters too is here alone. The broker's own entry filter may be the only
    /// one (`allowOverrideEntryFilters`). And rates beyond what is published are not built.
    pub(super) fn is_in_vain(&self, field: &str, value: &Value) -> bool {
        if is_relative(value) {
            return true;
        }
        if field == "entryFilters" {
            return topic_settings(&self.house.settings).keeps_its_filter;
        }
        let mut names = value.as_array().into_iter().flatten();
        field == "replication_clusters" && names.any(|name| *name != self.house.settings.cluster)
    }

    pub(crate) async fn policies_of(&self, topic: &TopicName) -> Result<Value, Answer> {
        let topic = topic.clone();
        let stored = self
            .house
            .clerk
            .ask(Question::TopicPolicies { topic })
            .await;
        stored.map_err(|no| refused(&no))
    }

    pub(super) async fn policies_above(&self, topic: &TopicName) -> Result<Value, Answer> {
        let namespace = topic.namespace().clone();
        let policies = self.house.clerk.ask(Question::Policies { namespace }).await;
        policies.map_err(|no| refused(&no))
    }

    /// What may wait where nobody says anything, in bytes and in time.
    pub(crate) fn quota(&self) -> Value {
        let settings = &self.house.settings.backlog_quota;
        let bytes = settings.of_bytes().limit;
        let bytes = bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        let policy = self.configured(&json!("backlogQuotaDefaultRetentionPolicy"));
        quota_json(bytes, settings.seconds, policy.as_str().unwrap_or_default())
    }

    /// A form with the values of the keys that it names; `one|other`: the first that has any.
    fn configured(&self, form: &Value) -> Value {
        match form {
            Value::String(keys) => {
                let all = &self.house.settings.configuration;
                let value = |key| all.iter().find(|(name, _)| name == key);
                let mut values = keys.split('|').filter_map(value);
                let value = values.find(|(_, value)| !value.is_empty());
                let value = value.map_or("", |(_, value)| value.as_str());
                serde_json::from_str(value).unwrap_or_else(|_| value.into())
            }
            Value::Array(forms) => forms.iter().map(|form| self.configured(form)).collect(),
            Value::Object(forms) => {
                let pairs = forms.iter();
                let pairs = pairs.map(|(name, form)| (name.clone(), self.configured(form)));
                Value::Object(pairs.collect::<Map<String, Value>>())
            }
            other => other.clone(),
        }
    }
}

/// The field for rates of single subscriptions, by their names.
const OF_SUBSCRIPTIONS: &str = "subscriptionDispatchRates";

/// The field for quotas, by their kinds.
pub(super) const QUOTAS: &str = "backlog_quota_map";

impl Place {
    fn said(&self, stored: &Value, whose: &str) -> Option<Value> {
        self.read(stored.get(whose)?)
    }

    fn read(&self, policies: &Value) -> Option<Value> {
        let found = policies.get(self.field)?;
        match &self.key {
            Some(key) => found.get(key).cloned(),
            None => Some(found.clone()),
        }
    }
}

fn is_said(value: &Value) -> bool {
    !value.is_null() && *value != json!({})
}

fn unset(shown: &str, has_policies: bool) -> Answer {
    match shown {
        "" => Answer::nothing(200),
        "204 []" if has_policies => Answer::json(&json!([])),
        "204" | "204 []" => Answer::nothing(204),
        json => Answer::json(&serde_json::from_str::<Value>(json).unwrap_or_default()),
    }
}

/// Whom a call is about: this cluster, or all that have the topic.
pub(crate) fn whose(call: &Call<'_>) -> &'static str {
    if is_true(call.query, "isGlobal") {
        "global"
    } else {
        "local"
    }
}
