//! The admin surface over the directory: clusters, tenants, topics by name; what the others of these files serve is handed on.

use super::Pages;
use super::answer::Answer;
use super::topics::TopicPath;
use super::topics::properties;
use axum::http::Method;
use hulse_events::TopicTask;
use hulse_model::name::url_decode;
use hulse_model::{Domain, NamespaceName, TopicName};
use hulse_resources::{No, Question, Why};
use hulse_topic::{expect_properties, is_told_by_broker};
use serde_json::{Value, json};

/// A request that may change something.
pub(crate) struct Call<'a> {
    pub method: &'a Method,
    pub query: &'a str,
    pub body: &'a [u8],
}

impl Pages {
    /// The answer to a path of the admin surface; `None`: it is none of these, or the method is not its own.
    pub(super) async fn admin(&self, segments: &[&str], call: &Call<'_>) -> Option<Answer> {
        let method = call.method.as_str();
        let method = if method == "HEAD" { "GET" } else { method };
        Some(match (method, segments) {
            ("GET", ["clusters"]) => self.told(Question::Clusters).await,
            ("GET", ["clusters", cluster]) => {
                let cluster = (*cluster).to_owned();
                self.told(Question::Cluster { cluster }).await
            }
            ("PUT" | "POST", ["clusters", cluster]) => self.put_cluster(cluster, call).await,
            (_, ["clusters", cluster, "migrate"]) => {
                return self.migration_page(method, cluster, call).await;
            }
            ("GET", ["clusters", cluster, what]) => return self.cluster_page(cluster, what).await,
            ("DELETE", ["clusters", cluster]) => {
                let cluster = (*cluster).to_owned();
                self.done(Question::DeleteCluster { cluster }).await
            }
            ("GET", ["tenants"]) => self.told(Question::Tenants).await,
            ("GET", ["tenants", tenant]) => {
                let tenant = (*tenant).to_owned();
                self.told(Question::Tenant { tenant }).await
            }
            ("PUT" | "POST", ["tenants", tenant]) => self.put_tenant(tenant, call).await,
            ("DELETE", ["tenants", _]) if is_forced(call) => {
                Answer::refused(405, "Broker doesn't allow forced deletion of tenants")
            }
            ("DELETE", ["tenants", tenant]) => {
                let tenant = (*tenant).to_owned();
                self.done(Question::DeleteTenant { tenant }).await
            }
            ("GET", ["namespaces", tenant]) => {
                let tenant = (*tenant).to_owned();
                self.told(Question::Namespaces { tenant }).await
            }
            ("GET", ["broker-stats", "topics" | "destinations"]) => self.stats_of_all().await,
            (_, ["brokers", rest @ ..]) => return self.broker_page(method, rest).await,
            (_, ["schemas", tenant, namespace, topic, rest @ ..]) => {
                let domain = "persistent";
                let path = TopicPath {
                    domain,
                    tenant,
                    namespace,
                    topic,
                };
                return self.schema_page(method, &path, rest, call).await;
            }
            (_, ["namespaces", tenant, namespace, rest @ ..]) => {
                return self.namespace(method, tenant, namespace, rest, call).await;
            }
            (
                "GET",
                [
                    domain @ ("persistent" | "non-persistent"),
                    tenant,
                    namespace,
                ],
            ) => {
                let listed = self.topics_in(domain, tenant, namespace, call.query);
                listed.await.unwrap_or_else(|answer| answer)
            }
            (
                "GET",
                [
                    domain @ ("persistent" | "non-persistent"),
                    tenant,
                    namespace,
                    "partitioned",
                ],
            ) => match name_of(tenant, namespace) {
                Ok(namespace) => {
                    let persistent = *domain == "persistent";
                    self.told(Question::PartitionedTopics {
                        namespace,
                        persistent,
                    })
                    .await
                }
                Err(answer) => answer,
            },
            (
                _,
                [
                    domain @ ("persistent" | "non-persistent"),
                    tenant,
                    namespace,
                    topic,
                    rest @ ..,
                ],
            ) => {
                let path = TopicPath {
                    domain,
                    tenant,
                    namespace,
                    topic,
                };
                return self.topic(method, &path, rest, call).await;
            }
            _ => return None,
        })
    }

    async fn put_cluster(&self, cluster: &str, call: &Call<'_>) -> Answer {
        let data = match json_of(call.body) {
            Ok(data) => data,
            Err(answer) => return answer,
        };
        if data.is_null() {
            return Answer::refused(400, "cluster data is required");
        }
        let put = Question::PutCluster {
            cluster: cluster.to_owned(),
            data,
            must_be_new: call.method == Method::PUT,
        };
        match self.house.clerk.ask(put).await {
            // Pulsar says 200 here, and 204 everywhere else.
            Ok(_) => Answer::nothing(200),
            Err(no) => refused(&no),
        }
    }

    /// What Pulsar keeps of a cluster beside its urls; nothing of it is made here, so there is none.
    async fn cluster_page(&self, cluster: &str, what: &str) -> Option<Answer> {
        let question = Question::Cluster {
            cluster: cluster.to_owned(),
        };
        Some(match (what, self.house.clerk.ask(question).await) {
            ("failureDomains", _) => Answer::json(&json!({})),
            ("peers", Ok(data)) => match data.get("peerClusterNames") {
                Some(peers) if !peers.is_null() => Answer::json(peers),
                _ => Answer::nothing(200),
            },
            ("namespaceIsolationPolicies", Ok(_)) => {
                let text =
                    format!("NamespaceIsolationPolicies for cluster {cluster} does not exist");
                Answer::refused(404, &text)
            }
            ("namespaceIsolationPolicies", Err(no)) if no.why == Why::NotFound => {
                Answer::refused(404, &format!("Cluster {cluster} does not exist."))
            }
            ("peers" | "namespaceIsolationPolicies", Err(no)) => refused(&no),
            _ => return None,
        })
    }

    async fn put_tenant(&self, tenant: &str, call: &Call<'_>) -> Answer {
        match json_of(call.body) {
            Ok(info) => {
                self.done(Question::PutTenant {
                    tenant: tenant.to_owned(),
                    info,
                    must_be_new: call.method == Method::PUT,
                })
                .await
            }
            Err(answer) => answer,
        }
    }

    async fn topic(
        &self,
        method: &str,
        path: &TopicPath<'_>,
        rest: &[&str],
        call: &Call<'_>,
    ) -> Option<Answer> {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(answer) => return Some(answer),
        };
        if let ["permissions", rest @ ..] = rest {
            let namespace = topic.namespace().clone();
            let topic = Some(topic.to_string());
            return self.permissions(method, namespace, topic, rest, call).await;
        }
        match (method, rest) {
            ("PUT", []) | ("PUT" | "POST", ["partitions"]) => {}
            ("DELETE", [] | ["partitions"]) => {
                return Some(self.delete_topic(topic, !rest.is_empty(), call).await);
            }
            _ => return self.topic_page(method, &topic, rest, call).await,
        }
        let question = match (method, rest) {
            ("PUT", []) => return Some(self.create_topic(topic, call).await),
            _ => {
                let (partitions, properties) = match partitions_of(call.body) {
                    Ok(partitions) => partitions,
                    Err(answer) => return Some(answer),
                };
                let most = self.house.settings.partitions_per_topic_max;
                match method {
                    "PUT" => Question::CreatePartitioned {
                        topic,
                        partitions,
                        most,
                        properties,
                    },
                    _ => return Some(self.grow(topic, partitions).await),
                }
            }
        };
        Some(self.done(question).await)
    }

    /// Makes a topic without partitions, with these properties.
    async fn create_topic(&self, topic: TopicName, call: &Call<'_>) -> Answer {
        let mut changes = match json_of(call.body).and_then(|body| properties::pairs(&body)) {
            Ok(changes) => changes,
            Err(answer) => return answer,
        };
        changes.retain(|(key, _)| !is_told_by_broker(key));
        if let Err(text) = expect_properties(&changes) {
            return Answer::refused(412, &text);
        }
        let question = Question::CreateTopic {
            topic: topic.clone(),
        };
        let made = self.done(question).await;
        if topic.domain() == Domain::NonPersistent && made.is_done() {
            // Nothing is stored of it: it is there as long as its desk remembers it.
            let made_there = self.finder.task(&topic, TopicTask::Make).await;
            return made_there.map_or_else(|no| Answer::of_topic(&topic, &no), |_| made);
        }
        if changes.is_empty() || !made.is_done() {
            return made;
        }
        let changed = self.change_properties_of_topic(&topic, changes).await;
        changed.unwrap_or_else(|answer| answer)
    }

    /// The answer as JSON. Nothing to say is said with an empty body, as Pulsar does.
    pub(super) async fn told(&self, question: Question) -> Answer {
        match self.house.clerk.ask(question).await {
            Ok(Value::Null) => Answer::nothing(200),
            Ok(value) => Answer::json(&value),
            Err(no) => refused(&no),
        }
    }

    /// 204 when it is done.
    pub(super) async fn done(&self, question: Question) -> Answer {
        match self.house.clerk.ask(question).await {
            Ok(_) => Answer::nothing(204),
            Err(no) => refused(&no),
        }
    }
}

pub(super) fn name_of(tenant: &str, namespace: &str) -> Result<NamespaceName, Answer> {
    NamespaceName::new(tenant, namespace)
        .map_err(|_| Answer::refused(412, "Namespace name is not valid"))
}

/// A body as JSON; none is null.
pub(super) fn json_of(body: &[u8]) -> Result<Value, Answer> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Ok(Value::Null);
    }
    serde_json::from_slice(body)
        .map_err(|error| Answer::refused(400, &format!("the body is not JSON: {error}")))
}

pub(super) fn is_forced(call: &Call<'_>) -> bool {
    is_true(call.query, "force")
}

/// Whether a switch of a query is on. Expectation: Python writes `True`.
pub(super) fn is_true(query: &str, key: &str) -> bool {
    query_value(query, key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The value of a key of a query.
pub(super) fn query_value(query: &str, key: &str) -> Option<String> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(name, _)| *name == key)?;
    url_decode(value)
}

/// A number, or `{"partitions": number, "properties": {}}`.
fn partitions_of(body: &[u8]) -> Result<(u32, Value), Answer> {
    let body = json_of(body)?;
    let (number, properties) = match &body {
        Value::Object(fields) => (
            fields.get("partitions").cloned().unwrap_or_default(),
            fields.get("properties").cloned().unwrap_or(json!({})),
        ),
        number => (number.clone(), json!({})),
    };
    match number.as_i64() {
        Some(number) if number <= 0 => Ok((0, properties)),
        Some(number) => Ok((u32::try_from(number).unwrap_or(u32::MAX), properties)),
        None => Err(Answer::refused(
            400,
            &format!("the body is no number of partitions: {body}"),
        )),
    }
}

pub(super) fn refused(no: &No) -> Answer {
    let status = match no.why {
        Why::Forbidden => 403,
        Why::NotFound => 404,
        Why::NotAcceptable => 406,
        Why::Conflict => 409,
        Why::Precondition => 412,
        Why::Unprocessable => 422,
        Why::Storage => 500,
    };
    Answer::refused(status, &no.text)
}
