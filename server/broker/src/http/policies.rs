//! The policies of a namespace that have a path of their own. All are kept and shown; of those on which nothing acts the
//! answer says so.

mod auto_topic_creation;
mod checks;
mod of_new;
mod of_topics;
mod table;

use super::Pages;
use super::admin::{Call, json_of, query_value, refused};
use super::answer::Answer;
use checks::check;
use hulse_model::NamespaceName;
use hulse_model::name::url_decode;
use hulse_resources::Question;
use hulse_resources::acting::acts;
use serde_json::{Map, Value, json};
use std::fmt::Display;
use table::Policy;

/// Policies that only the whole body shows, or that their path only lets one read.
const READ_ONLY: [&str; 2] = ["backlogQuotaMap", "bundles"];

/// An older name of a policy, read by older brokers.
pub(super) const OLDER_NAME: (&str, &str) = ("topicDispatchRate", "clusterDispatchRate");

impl Pages {
    /// The answer to a path below a namespace that is about a policy; `None`: it is none of these.
    pub(super) async fn policy_page(
        &self,
        method: &str,
        namespace: NamespaceName,
        rest: &[&str],
        call: &Call<'_>,
    ) -> Option<Answer> {
        Some(match (method, rest) {
            ("POST" | "DELETE", ["backlogQuota"]) => self.set_backlog_quota(namespace, call).await,
            ("DELETE", ["removeOffloadPolicies"]) => {
                let field = "offload_policies";
                self.set_policy(namespace, field, Value::Null).await
            }
            (_, ["properties"]) => return self.properties_of(method, namespace, call).await,
            (_, ["property", key, rest @ ..]) => {
                return self.property_of(method, namespace, key, rest).await;
            }
            (_, [path]) => {
                let policy = Policy::of_namespace(path)?;
                return match policy.is_by_cluster {
                    true => {
                        self.policy_by_cluster(method, namespace, policy, call)
                            .await
                    }
                    false => {
                        self.plain_policy(method, namespace, path, policy, call)
                            .await
                    }
                };
            }
            _ => return None,
        })
    }

    async fn plain_policy(
        &self,
        method: &str,
        namespace: NamespaceName,
        path: &str,
        policy: &Policy,
        call: &Call<'_>,
    ) -> Option<Answer> {
        let field = policy.field;
        if method != "GET" && READ_ONLY.contains(&path) {
            return None;
        }
        Some(match method {
            "GET" => self.told(Question::Policy { namespace, field }).await,
            "POST" | "PUT" => {
                let value = json_of(call.body).and_then(|value| fitting(path, policy, value));
                let value = value.and_then(|value| match path {
                    "autoTopicCreation" => {
                        let most = self.house.settings.partitions_per_topic_max;
                        auto_topic_creation::fitting(value, most)
                    }
                    _ => Ok(value),
                });
                let value = match value {
                    Ok(names) if path == "replication" => {
                        self.expect_clusters(&names).await.map(|()| names)
                    }
                    value => value,
                };
                match value {
                    Ok(value) => self.set_policy(namespace, field, value).await,
                    Err(answer) => answer,
                }
            }
            "DELETE" => self.set_policy(namespace, field, Value::Null).await,
            _ => return None,
        })
    }

    async fn policy_by_cluster(
        &self,
        method: &str,
        namespace: NamespaceName,
        policy: &Policy,
        call: &Call<'_>,
    ) -> Option<Answer> {
        let cluster = self.house.settings.cluster.clone();
        let field = policy.field;
        let value = match method {
            "GET" => {
                let question = Question::Policy { namespace, field };
                return Some(match self.house.clerk.ask(question).await {
                    Ok(all) => shown(all.get(&cluster)),
                    Err(no) => refused(&no),
                });
            }
            "POST" => match json_of(call.body).and_then(|value| fitting("", policy, value)) {
                Ok(value) => value,
                Err(answer) => return Some(answer),
            },
            "DELETE" => Value::Null,
            _ => return None,
        };
        let fields = match field == OLDER_NAME.0 {
            true => vec![field, OLDER_NAME.1],
            false => vec![field],
        };
        Some(self.set_entry(namespace, &fields, cluster, value).await)
    }

    /// One entry of policies that are maps; null removes it.
    async fn set_entry(
        &self,
        namespace: NamespaceName,
        fields: &[&'static str],
        key: String,
        value: Value,
    ) -> Answer {
        let idle = fields.iter().copied();
        let idle = idle.filter(|field| !acts(field) || self.is_in_vain(field, &value));
        let idle: Vec<&str> = idle.collect();
        let notice = match value.is_null() {
            true => None,
            false => notice(&namespace, &idle),
        };
        let question = Question::SetPolicyEntries {
            namespace,
            fields: fields.to_vec(),
            entries: Map::from_iter([(key, value)]),
        };
        self.done(question).await.with_notice(notice)
    }

    /// `backlogQuotaType`: what is limited, the bytes of a backlog or the age of its first message.
    async fn set_backlog_quota(&self, namespace: NamespaceName, call: &Call<'_>) -> Answer {
        let kind = query_value(call.query, "backlogQuotaType");
        let kind = kind.unwrap_or_else(|| "destination_storage".to_owned());
        if !matches!(kind.as_str(), "destination_storage" | "message_age") {
            let text = format!("{kind} is no backlogQuotaType: destination_storage or message_age");
            return Answer::refused(412, &text);
        }
        let value = match call.method.as_str() {
            "DELETE" => Ok(Value::Null),
            _ => json_of(call.body).and_then(|value| quota(&namespace, value)),
        };
        match value {
            Ok(value) => {
                self.set_entry(namespace, &["backlog_quota_map"], kind, value)
                    .await
            }
            Err(answer) => answer,
        }
    }

    async fn properties_of(
        &self,
        method: &str,
        namespace: NamespaceName,
        call: &Call<'_>,
    ) -> Option<Answer> {
        let field = "properties";
        let question = match method {
            "GET" => return Some(self.told(Question::Policy { namespace, field }).await),
            "DELETE" => Question::SetPolicy {
                namespace,
                field,
                value: Value::Null,
            },
            // Those that are not named stay, as in Pulsar.
            "PUT" | "POST" => match json_of(call.body).and_then(texts) {
                Ok(entries) => Question::SetPolicyEntries {
                    namespace,
                    fields: vec![field],
                    entries,
                },
                Err(answer) => return Some(answer),
            },
            _ => return None,
        };
        Some(self.done(question).await)
    }

    async fn property_of(
        &self,
        method: &str,
        namespace: NamespaceName,
        key: &str,
        rest: &[&str],
    ) -> Option<Answer> {
        let field = "properties";
        let key = match decoded(key) {
            Ok(key) => key,
            Err(answer) => return Some(answer),
        };
        let value = match (method, rest) {
            ("GET" | "DELETE", []) => {
                let question = Question::Policy {
                    namespace: namespace.clone(),
                    field,
                };
                let before = match self.house.clerk.ask(question).await {
                    Ok(all) => match all.get(&key).and_then(Value::as_str) {
                        Some(value) => Answer::text(value.to_owned()),
                        None => return Some(Answer::nothing(200)),
                    },
                    Err(no) => return Some(refused(&no)),
                };
                if method == "GET" {
                    return Some(before);
                }
                // A deletion answers what there was.
                let gone = self.set_entry(namespace, &[field], key, Value::Null).await;
                return Some(match gone.is_done() {
                    true => before,
                    false => gone,
                });
            }
            ("PUT", [value]) => match decoded(value) {
                Ok(value) => Value::from(value),
                Err(answer) => return Some(answer),
            },
            _ => return None,
        };
        Some(self.set_entry(namespace, &[field], key, value).await)
    }

    /// A policy that nothing acts on is kept and shown like the others; the answer says so, and so does the log.
    async fn set_policy(
        &self,
        namespace: NamespaceName,
        field: &'static str,
        value: Value,
    ) -> Answer {
        let is_idle = !value.is_null() && (!acts(field) || self.is_in_vain(field, &value));
        let notice = is_idle.then(|| notice(&namespace, &[field])).flatten();
        let answer = self
            .done(Question::SetPolicy {
                namespace,
                field,
                value,
            })
            .await;
        answer.with_notice(notice)
    }

    /// Who may do what: kept and shown. Nobody is asked who they are, so it keeps nobody from anything.
    pub(super) async fn permissions(
        &self,
        method: &str,
        namespace: NamespaceName,
        topic: Option<String>,
        rest: &[&str],
        call: &Call<'_>,
    ) -> Option<Answer> {
        let role = rest.first().map(|role| decoded(role)).transpose();
        let role = match role {
            Ok(role) => role.unwrap_or_default(),
            Err(answer) => return Some(answer),
        };
        Some(match (method, rest) {
            ("GET", []) => self.told(Question::Permissions { namespace, topic }).await,
            ("GET", ["subscription"]) if topic.is_none() => {
                match self.house.clerk.ask(Question::Policies { namespace }).await {
                    Ok(policies) => {
                        Answer::json(&policies["auth_policies"]["subscription_auth_roles"])
                    }
                    Err(no) => refused(&no),
                }
            }
            ("POST", [_]) => match json_of(call.body) {
                Ok(actions) => {
                    let notice = notice(&namespace, &["auth_policies"]);
                    let question = Question::SetPermission {
                        namespace,
                        topic,
                        role,
                        actions,
                    };
                    self.done(question).await.with_notice(notice)
                }
                Err(answer) => answer,
            },
            ("DELETE", [_]) => {
                let question = Question::SetPermission {
                    namespace,
                    topic,
                    role,
                    actions: Value::Null,
                };
                self.done(question).await
            }
            _ => return None,
        })
    }
}

/// Nothing to say is said with an empty body, as Pulsar does.
pub(super) fn shown(value: Option<&Value>) -> Answer {
    match value {
        None | Some(Value::Null) => Answer::nothing(200),
        Some(value) => Answer::json(value),
    }
}

/// Names with texts; numbers and switches become texts, as Pulsar reads them.
pub(super) fn texts(value: Value) -> Result<Map<String, Value>, Answer> {
    let wrong = |value: &Value| Answer::refused(400, &format!("{value} is no text with a name"));
    let Value::Object(mut fields) = value else {
        return Err(wrong(&value));
    };
    for value in fields.values_mut() {
        match value {
            Value::String(_) | Value::Null => {}
            Value::Number(_) | Value::Bool(_) => *value = Value::String(value.to_string()),
            _ => return Err(wrong(value)),
        }
    }
    Ok(fields)
}

/// A piece of a path, in which a plus is a plus.
fn decoded(piece: &str) -> Result<String, Answer> {
    url_decode(&piece.replace('+', "%2B")).ok_or_else(|| {
        let text = format!("'{piece}' is not URL-encoded");
        Answer::refused(400, &text)
    })
}

/// A value that Pulsar would take too, or what is wrong with it in Pulsar's words.
fn fitting(path: &str, policy: &Policy, value: Value) -> Result<Value, Answer> {
    if value.is_null() {
        // A TTL cannot be taken away with an empty body.
        return match path {
            "messageTTL" => Err(Answer::refused(400, "the body names no number of seconds")),
            _ => Ok(value),
        };
    }
    let value = policy
        .fit(value)
        .map_err(|why| Answer::refused(400, &why))?;
    match policy.below_zero(&value, false) {
        Some(_) if path == "messageTTL" => {
            let text = "Invalid value for message TTL, message TTL must >= 0";
            Err(Answer::refused(412, text))
        }
        Some(text) => Err(Answer::refused(412, &text)),
        None => check(policy.field, &value).map(|()| value),
    }
}

/// What can happen to who publishes beyond a quota, or to the oldest messages.
const QUOTA_POLICIES: [&str; 3] = [
    "producer_request_hold",
    "producer_exception",
    "consumer_backlog_eviction",
];

/// A backlog quota as Pulsar shows it: its older name for the limit beside the newer one.
pub(super) fn quota(namespace: &NamespaceName, value: Value) -> Result<Value, Answer> {
    let Value::Object(mut fields) = value else {
        return Err(Answer::refused(400, "a backlog quota is an object"));
    };
    let policy = fields.get("policy").and_then(Value::as_str);
    if !policy.is_some_and(|policy| QUOTA_POLICIES.contains(&policy)) {
        let text = format!(
            "Set namespace[{namespace}] backlog quota failed because the data validation failed. the attribute policy \
             cannot be null"
        );
        return Err(Answer::refused(400, &text));
    }
    let size = fields.get("limitSize").or_else(|| fields.get("limit"));
    let size = limit(size, "bytes")?;
    let time = limit(fields.get("limitTime"), "seconds")?;
    fields.insert("limit".to_owned(), json!(size));
    fields.insert("limitSize".to_owned(), json!(size));
    fields.insert("limitTime".to_owned(), json!(time));
    Ok(Value::Object(fields))
}

/// What is not said is 0.
fn limit(said: Option<&Value>, of: &str) -> Result<i64, Answer> {
    match said {
        None | Some(Value::Null) => Ok(0),
        // Expectation: the tests of the Go client write the number as a text.
        Some(Value::String(text)) if text.parse::<i64>().is_ok() => Ok(text.parse().unwrap_or(0)),
        Some(limit) => limit.as_i64().ok_or_else(|| {
            let text = format!("the limit of a backlog quota is a number of {of}, not {limit}");
            Answer::refused(400, &text)
        }),
    }
}

pub(super) fn notice(whose: impl Display, idle: &[&str]) -> Option<String> {
    if idle.is_empty() {
        return None;
    }
    let fields = idle.join(", ");
    tracing::warn!("policies of {whose} that do not act in this version were stored: {fields}");
    Some(format!("stored, not acting in this version: {fields}"))
}
