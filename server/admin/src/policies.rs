//! Endpoints for individual namespace policies. Every policy is stored and returned; setting one
//! that is not enforced adds a warning to the response.

mod auto_topic_creation;
mod new_namespace;
mod table;
mod topic_policies;
mod validation;

use super::HttpApi;
use super::admin::{AdminCall, parse_json, query_value, resource_error};
use super::response::HttpResponse;
use hulse_model::NamespaceName;
use hulse_model::name::url_decode;
use hulse_resources::ResourceRequest;
use hulse_resources::enforced::is_enforced;
use serde_json::{Map, Value, json};
use std::fmt::Display;
use table::Policy;
use validation::check;

/// Policy paths that support only GET.
const READ_ONLY: [&str; 2] = ["backlogQuotaMap", "bundles"];

/// A policy field and its legacy name, which older brokers read.
pub(super) const LEGACY_ALIAS: (&str, &str) = ("topicDispatchRate", "clusterDispatchRate");

impl HttpApi {
    /// Routes a namespace policy path. Returns `None` if nothing matches.
    pub(super) async fn route_namespace_policy(
        &self,
        method: &str,
        namespace: NamespaceName,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        Some(match (method, rest) {
            ("POST" | "DELETE", ["backlogQuota"]) => self.set_backlog_quota(namespace, call).await,
            ("DELETE", ["removeOffloadPolicies"]) => {
                let field = "offload_policies";
                self.set_policy(namespace, field, Value::Null).await
            }
            (_, ["properties"]) => {
                return self
                    .route_namespace_properties(method, namespace, call)
                    .await;
            }
            (_, ["property", key, rest @ ..]) => {
                return self
                    .route_namespace_property(method, namespace, key, rest)
                    .await;
            }
            (_, [path]) => {
                let policy = Policy::by_namespace_path(path)?;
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
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let field = policy.field;
        if method != "GET" && READ_ONLY.contains(&path) {
            return None;
        }
        Some(match method {
            "GET" => {
                self.query_resource(ResourceRequest::Policy { namespace, field })
                    .await
            }
            "POST" | "PUT" => {
                let value = parse_json(call.body).and_then(|value| normalize(path, policy, value));
                let value = value.and_then(|value| match path {
                    "autoTopicCreation" => {
                        let max = self.broker.settings.partitions_per_topic_max;
                        auto_topic_creation::normalize(value, max)
                    }
                    _ => Ok(value),
                });
                let value = match value {
                    Ok(names) if path == "replication" => {
                        self.ensure_clusters_exist(&names).await.map(|()| names)
                    }
                    value => value,
                };
                match value {
                    Ok(value) => self.set_policy(namespace, field, value).await,
                    Err(response) => response,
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
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let cluster = self.broker.settings.cluster.clone();
        let field = policy.field;
        let value = match method {
            "GET" => {
                let request = ResourceRequest::Policy { namespace, field };
                return Some(match self.broker.resources.request(request).await {
                    Ok(all) => json_or_empty(all.get(&cluster)),
                    Err(error) => resource_error(&error),
                });
            }
            "POST" => match parse_json(call.body).and_then(|value| normalize("", policy, value)) {
                Ok(value) => value,
                Err(response) => return Some(response),
            },
            "DELETE" => Value::Null,
            _ => return None,
        };
        let fields = match field == LEGACY_ALIAS.0 {
            true => vec![field, LEGACY_ALIAS.1],
            false => vec![field],
        };
        Some(
            self.set_policy_entry(namespace, &fields, cluster, value)
                .await,
        )
    }

    /// Sets one entry of map-valued policies. Null removes it.
    async fn set_policy_entry(
        &self,
        namespace: NamespaceName,
        fields: &[&'static str],
        key: String,
        value: Value,
    ) -> HttpResponse {
        let unenforced = fields.iter().copied();
        let unenforced =
            unenforced.filter(|field| !is_enforced(field) || self.has_no_effect(field, &value));
        let unenforced: Vec<&str> = unenforced.collect();
        let warning = match value.is_null() {
            true => None,
            false => warn_unenforced(&namespace, &unenforced),
        };
        let request = ResourceRequest::SetPolicyEntries {
            namespace,
            fields: fields.to_vec(),
            entries: Map::from_iter([(key, value)]),
        };
        self.update_resource(request).await.with_warning(warning)
    }

    /// `backlogQuotaType` selects whether backlog size or message age is limited.
    async fn set_backlog_quota(
        &self,
        namespace: NamespaceName,
        call: &AdminCall<'_>,
    ) -> HttpResponse {
        let kind = query_value(call.query, "backlogQuotaType");
        let kind = kind.unwrap_or_else(|| "destination_storage".to_owned());
        if !matches!(kind.as_str(), "destination_storage" | "message_age") {
            let text = format!(
                "invalid backlogQuotaType {kind}: expected destination_storage or message_age"
            );
            return HttpResponse::error(412, &text);
        }
        let value = match call.method.as_str() {
            "DELETE" => Ok(Value::Null),
            _ => parse_json(call.body).and_then(|value| normalize_quota(&namespace, value)),
        };
        match value {
            Ok(value) => {
                self.set_policy_entry(namespace, &["backlog_quota_map"], kind, value)
                    .await
            }
            Err(response) => response,
        }
    }

    async fn route_namespace_properties(
        &self,
        method: &str,
        namespace: NamespaceName,
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let field = "properties";
        let request = match method {
            "GET" => {
                return Some(
                    self.query_resource(ResourceRequest::Policy { namespace, field })
                        .await,
                );
            }
            "DELETE" => ResourceRequest::SetPolicy {
                namespace,
                field,
                value: Value::Null,
            },
            // Properties not in the request are kept, as in Pulsar.
            "PUT" | "POST" => match parse_json(call.body).and_then(parse_string_map) {
                Ok(entries) => ResourceRequest::SetPolicyEntries {
                    namespace,
                    fields: vec![field],
                    entries,
                },
                Err(response) => return Some(response),
            },
            _ => return None,
        };
        Some(self.update_resource(request).await)
    }

    async fn route_namespace_property(
        &self,
        method: &str,
        namespace: NamespaceName,
        key: &str,
        rest: &[&str],
    ) -> Option<HttpResponse> {
        let field = "properties";
        let key = match decode_segment(key) {
            Ok(key) => key,
            Err(response) => return Some(response),
        };
        let value = match (method, rest) {
            ("GET" | "DELETE", []) => {
                let request = ResourceRequest::Policy {
                    namespace: namespace.clone(),
                    field,
                };
                let before = match self.broker.resources.request(request).await {
                    Ok(all) => match all.get(&key).and_then(Value::as_str) {
                        Some(value) => HttpResponse::text(value.to_owned()),
                        None => return Some(HttpResponse::empty(200)),
                    },
                    Err(error) => return Some(resource_error(&error)),
                };
                if method == "GET" {
                    return Some(before);
                }
                // DELETE returns the previous value.
                let deleted = self
                    .set_policy_entry(namespace, &[field], key, Value::Null)
                    .await;
                return Some(match deleted.is_success() {
                    true => before,
                    false => deleted,
                });
            }
            ("PUT", [value]) => match decode_segment(value) {
                Ok(value) => Value::from(value),
                Err(response) => return Some(response),
            },
            _ => return None,
        };
        Some(self.set_policy_entry(namespace, &[field], key, value).await)
    }

    /// Stores a policy. If it is not enforced, warns in the response and in the log.
    async fn set_policy(
        &self,
        namespace: NamespaceName,
        field: &'static str,
        value: Value,
    ) -> HttpResponse {
        let is_unenforced =
            !value.is_null() && (!is_enforced(field) || self.has_no_effect(field, &value));
        let warning = is_unenforced
            .then(|| warn_unenforced(&namespace, &[field]))
            .flatten();
        let response = self
            .update_resource(ResourceRequest::SetPolicy {
                namespace,
                field,
                value,
            })
            .await;
        response.with_warning(warning)
    }

    /// Permissions are stored and returned but not enforced, because clients are not authenticated.
    pub(super) async fn permissions(
        &self,
        method: &str,
        namespace: NamespaceName,
        topic: Option<String>,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let role = rest.first().map(|role| decode_segment(role)).transpose();
        let role = match role {
            Ok(role) => role.unwrap_or_default(),
            Err(response) => return Some(response),
        };
        Some(match (method, rest) {
            ("GET", []) => {
                self.query_resource(ResourceRequest::Permissions { namespace, topic })
                    .await
            }
            ("GET", ["subscription"]) if topic.is_none() => {
                match self
                    .broker
                    .resources
                    .request(ResourceRequest::Policies { namespace })
                    .await
                {
                    Ok(policies) => {
                        HttpResponse::json(&policies["auth_policies"]["subscription_auth_roles"])
                    }
                    Err(error) => resource_error(&error),
                }
            }
            ("POST", [_]) => match parse_json(call.body) {
                Ok(actions) => {
                    let warning = warn_unenforced(&namespace, &["auth_policies"]);
                    let request = ResourceRequest::SetPermission {
                        namespace,
                        topic,
                        role,
                        actions,
                    };
                    self.update_resource(request).await.with_warning(warning)
                }
                Err(response) => response,
            },
            ("DELETE", [_]) => {
                let request = ResourceRequest::SetPermission {
                    namespace,
                    topic,
                    role,
                    actions: Value::Null,
                };
                self.update_resource(request).await
            }
            _ => return None,
        })
    }
}

/// An unset value produces an empty body, as in Pulsar.
pub(super) fn json_or_empty(value: Option<&Value>) -> HttpResponse {
    match value {
        None | Some(Value::Null) => HttpResponse::empty(200),
        Some(value) => HttpResponse::json(value),
    }
}

/// Parses a map of strings. Numbers and booleans are converted to strings, as in Pulsar.
pub(super) fn parse_string_map(value: Value) -> Result<Map<String, Value>, HttpResponse> {
    let invalid = |value: &Value| {
        HttpResponse::error(
            400,
            &format!("expected an object with string values, found {value}"),
        )
    };
    let Value::Object(mut fields) = value else {
        return Err(invalid(&value));
    };
    for value in fields.values_mut() {
        match value {
            Value::String(_) | Value::Null => {}
            Value::Number(_) | Value::Bool(_) => *value = Value::String(value.to_string()),
            _ => return Err(invalid(value)),
        }
    }
    Ok(fields)
}

/// Decodes a path segment, treating `+` literally.
fn decode_segment(segment: &str) -> Result<String, HttpResponse> {
    url_decode(&segment.replace('+', "%2B")).ok_or_else(|| {
        let text = format!("'{segment}' is not URL-encoded");
        HttpResponse::error(400, &text)
    })
}

/// Validates and normalizes a policy value using Pulsar's rules and error messages.
fn normalize(path: &str, policy: &Policy, value: Value) -> Result<Value, HttpResponse> {
    if value.is_null() {
        // An empty body does not remove the TTL.
        return match path {
            "messageTTL" => Err(HttpResponse::error(
                400,
                "the request body must be a number of seconds",
            )),
            _ => Ok(value),
        };
    }
    let value = policy
        .coerce(value)
        .map_err(|reason| HttpResponse::error(400, &reason))?;
    match policy.negative_error(&value, false) {
        Some(_) if path == "messageTTL" => {
            let text = "Invalid value for message TTL, message TTL must >= 0";
            Err(HttpResponse::error(412, text))
        }
        Some(text) => Err(HttpResponse::error(412, &text)),
        None => check(policy.field, &value).map(|()| value),
    }
}

/// The possible actions when a backlog quota is exceeded.
const QUOTA_POLICIES: [&str; 3] = [
    "producer_request_hold",
    "producer_exception",
    "consumer_backlog_eviction",
];

/// Validates a backlog quota and sets both `limitSize` and the legacy `limit`, as Pulsar does.
pub(super) fn normalize_quota(
    namespace: &NamespaceName,
    value: Value,
) -> Result<Value, HttpResponse> {
    let Value::Object(mut fields) = value else {
        return Err(HttpResponse::error(
            400,
            "a backlog quota must be a JSON object",
        ));
    };
    let policy = fields.get("policy").and_then(Value::as_str);
    if !policy.is_some_and(|policy| QUOTA_POLICIES.contains(&policy)) {
        let text = format!(
            "Set namespace[{namespace}] backlog quota failed because the data validation failed. the attribute policy \
             cannot be null"
        );
        return Err(HttpResponse::error(400, &text));
    }
    let size = fields.get("limitSize").or_else(|| fields.get("limit"));
    let size = limit(size, "bytes")?;
    let time = limit(fields.get("limitTime"), "seconds")?;
    fields.insert("limit".to_owned(), json!(size));
    fields.insert("limitSize".to_owned(), json!(size));
    fields.insert("limitTime".to_owned(), json!(time));
    Ok(Value::Object(fields))
}

/// Parses a quota limit, which defaults to 0.
fn limit(value: Option<&Value>, unit: &str) -> Result<i64, HttpResponse> {
    match value {
        None | Some(Value::Null) => Ok(0),
        // Expectation: the Go client's tests send the number as a string.
        Some(Value::String(text)) if text.parse::<i64>().is_ok() => Ok(text.parse().unwrap_or(0)),
        Some(limit) => limit.as_i64().ok_or_else(|| {
            let text = format!("a backlog quota limit must be a number of {unit}, found {limit}");
            HttpResponse::error(400, &text)
        }),
    }
}

pub(super) fn warn_unenforced(owner: impl Display, unenforced: &[&str]) -> Option<String> {
    if unenforced.is_empty() {
        return None;
    }
    let fields = unenforced.join(", ");
    tracing::warn!("stored policies for {owner} that are not enforced in this version: {fields}");
    Some(format!(
        "stored, but not enforced in this version: {fields}"
    ))
}
