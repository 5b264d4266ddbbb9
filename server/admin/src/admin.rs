//! Routes `/admin/v2` requests. Handles clusters, tenants and topic creation, and delegates the
//! rest to sibling modules.

use super::HttpApi;
use super::response::HttpResponse;
use super::topics::TopicPath;
use super::topics::properties;
use axum::http::Method;
use hulse_events::AdminOp;
use hulse_model::name::url_decode;
use hulse_model::{Domain, NamespaceName, TopicName};
use hulse_resources::{ResourceError, ResourceErrorKind, ResourceRequest};
use hulse_topic::{is_broker_property, validate_topic_properties};
use serde_json::{Value, json};

/// The method, query and body of an admin request.
pub(crate) struct AdminCall<'a> {
    pub method: &'a Method,
    pub query: &'a str,
    pub body: &'a [u8],
}

impl HttpApi {
    /// Routes an admin request. Returns `None` if no path and method match.
    pub(super) async fn route_admin(
        &self,
        segments: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let method = call.method.as_str();
        let method = if method == "HEAD" { "GET" } else { method };
        Some(match (method, segments) {
            ("GET", ["clusters"]) => self.query_resource(ResourceRequest::Clusters).await,
            ("GET", ["clusters", cluster]) => {
                let cluster = (*cluster).to_owned();
                self.query_resource(ResourceRequest::Cluster { cluster })
                    .await
            }
            ("PUT" | "POST", ["clusters", cluster]) => self.put_cluster(cluster, call).await,
            (_, ["clusters", cluster, "migrate"]) => {
                return self.route_migration(method, cluster, call).await;
            }
            ("GET", ["clusters", cluster, resource]) => {
                return self.route_cluster(cluster, resource).await;
            }
            ("DELETE", ["clusters", cluster]) => {
                let cluster = (*cluster).to_owned();
                self.update_resource(ResourceRequest::DeleteCluster { cluster })
                    .await
            }
            ("GET", ["tenants"]) => self.query_resource(ResourceRequest::Tenants).await,
            ("GET", ["tenants", tenant]) => {
                let tenant = (*tenant).to_owned();
                self.query_resource(ResourceRequest::Tenant { tenant })
                    .await
            }
            ("PUT" | "POST", ["tenants", tenant]) => self.put_tenant(tenant, call).await,
            ("DELETE", ["tenants", _]) if is_forced(call) => {
                HttpResponse::error(405, "Broker doesn't allow forced deletion of tenants")
            }
            ("DELETE", ["tenants", tenant]) => {
                let tenant = (*tenant).to_owned();
                self.update_resource(ResourceRequest::DeleteTenant { tenant })
                    .await
            }
            ("GET", ["namespaces", tenant]) => {
                let tenant = (*tenant).to_owned();
                self.query_resource(ResourceRequest::Namespaces { tenant })
                    .await
            }
            ("GET", ["broker-stats", "topics" | "destinations"]) => self.all_topic_stats().await,
            (_, ["brokers", rest @ ..]) => return self.route_brokers(method, rest).await,
            (_, ["schemas", tenant, namespace, topic, rest @ ..]) => {
                let domain = "persistent";
                let path = TopicPath {
                    domain,
                    tenant,
                    namespace,
                    topic,
                };
                return self.route_schemas(method, &path, rest, call).await;
            }
            (_, ["namespaces", tenant, namespace, rest @ ..]) => {
                return self
                    .route_namespace(method, tenant, namespace, rest, call)
                    .await;
            }
            (
                "GET",
                [
                    domain @ ("persistent" | "non-persistent"),
                    tenant,
                    namespace,
                ],
            ) => {
                let listed = self.list_topics(domain, tenant, namespace, call.query);
                listed.await.unwrap_or_else(|response| response)
            }
            (
                "GET",
                [
                    domain @ ("persistent" | "non-persistent"),
                    tenant,
                    namespace,
                    "partitioned",
                ],
            ) => match parse_namespace(tenant, namespace) {
                Ok(namespace) => {
                    let persistent = *domain == "persistent";
                    self.query_resource(ResourceRequest::PartitionedTopics {
                        namespace,
                        persistent,
                    })
                    .await
                }
                Err(response) => response,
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
                return self.route_topic(method, &path, rest, call).await;
            }
            _ => return None,
        })
    }

    async fn put_cluster(&self, cluster: &str, call: &AdminCall<'_>) -> HttpResponse {
        let data = match parse_json(call.body) {
            Ok(data) => data,
            Err(response) => return response,
        };
        if data.is_null() {
            return HttpResponse::error(400, "cluster data is required");
        }
        let put = ResourceRequest::PutCluster {
            cluster: cluster.to_owned(),
            data,
            must_be_new: call.method == Method::PUT,
        };
        match self.broker.resources.request(put).await {
            // Pulsar returns 200 here instead of the usual 204.
            Ok(_) => HttpResponse::empty(200),
            Err(error) => resource_error(&error),
        }
    }

    /// Cluster peers, failure domains and isolation policies. The latter two cannot be created here
    /// and are always empty.
    async fn route_cluster(&self, cluster: &str, resource: &str) -> Option<HttpResponse> {
        let request = ResourceRequest::Cluster {
            cluster: cluster.to_owned(),
        };
        Some(
            match (resource, self.broker.resources.request(request).await) {
                ("failureDomains", _) => HttpResponse::json(&json!({})),
                ("peers", Ok(data)) => match data.get("peerClusterNames") {
                    Some(peers) if !peers.is_null() => HttpResponse::json(peers),
                    _ => HttpResponse::empty(200),
                },
                ("namespaceIsolationPolicies", Ok(_)) => {
                    let text =
                        format!("NamespaceIsolationPolicies for cluster {cluster} does not exist");
                    HttpResponse::error(404, &text)
                }
                ("namespaceIsolationPolicies", Err(error))
                    if error.kind == ResourceErrorKind::NotFound =>
                {
                    HttpResponse::error(404, &format!("Cluster {cluster} does not exist."))
                }
                ("peers" | "namespaceIsolationPolicies", Err(error)) => resource_error(&error),
                _ => return None,
            },
        )
    }

    async fn put_tenant(&self, tenant: &str, call: &AdminCall<'_>) -> HttpResponse {
        match parse_json(call.body) {
            Ok(info) => {
                self.update_resource(ResourceRequest::PutTenant {
                    tenant: tenant.to_owned(),
                    info,
                    must_be_new: call.method == Method::PUT,
                })
                .await
            }
            Err(response) => response,
        }
    }

    async fn route_topic(
        &self,
        method: &str,
        path: &TopicPath<'_>,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(response) => return Some(response),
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
            _ => return self.route_topic_operation(method, &topic, rest, call).await,
        }
        let request = match (method, rest) {
            ("PUT", []) => return Some(self.create_topic(topic, call).await),
            _ => {
                let (partitions, properties) = match parse_partitions(call.body) {
                    Ok(partitions) => partitions,
                    Err(response) => return Some(response),
                };
                let max = self.broker.settings.partitions_per_topic_max;
                match method {
                    "PUT" => ResourceRequest::CreatePartitioned {
                        topic,
                        partitions,
                        limit: max,
                        properties,
                    },
                    _ => return Some(self.expand_partitions(topic, partitions).await),
                }
            }
        };
        Some(self.update_resource(request).await)
    }

    /// Creates a non-partitioned topic with the properties in the body.
    async fn create_topic(&self, topic: TopicName, call: &AdminCall<'_>) -> HttpResponse {
        let mut changes = match parse_json(call.body).and_then(|body| properties::pairs(&body)) {
            Ok(changes) => changes,
            Err(response) => return response,
        };
        changes.retain(|(key, _)| !is_broker_property(key));
        if let Err(text) = validate_topic_properties(&changes) {
            return HttpResponse::error(412, &text);
        }
        let request = ResourceRequest::CreateTopic {
            topic: topic.clone(),
        };
        let created = self.update_resource(request).await;
        if topic.domain() == Domain::NonPersistent && created.is_success() {
            // A non-persistent topic exists only in its shard's memory.
            let created_in_shard = self
                .topic_admin
                .execute(&topic, AdminOp::CreateNonPersistent)
                .await;
            return created_in_shard.map_or_else(
                |error| HttpResponse::from_topic_error(&topic, &error),
                |_| created,
            );
        }
        if changes.is_empty() || !created.is_success() {
            return created;
        }
        let changed = self.update_topic_properties(&topic, changes).await;
        changed.unwrap_or_else(|response| response)
    }

    /// Runs a request and returns the result as JSON. Null becomes an empty body, as in Pulsar.
    pub(super) async fn query_resource(&self, request: ResourceRequest) -> HttpResponse {
        match self.broker.resources.request(request).await {
            Ok(Value::Null) => HttpResponse::empty(200),
            Ok(value) => HttpResponse::json(&value),
            Err(error) => resource_error(&error),
        }
    }

    /// Runs a request and returns 204 on success.
    pub(super) async fn update_resource(&self, request: ResourceRequest) -> HttpResponse {
        match self.broker.resources.request(request).await {
            Ok(_) => HttpResponse::empty(204),
            Err(error) => resource_error(&error),
        }
    }
}

pub(super) fn parse_namespace(
    tenant: &str,
    namespace: &str,
) -> Result<NamespaceName, HttpResponse> {
    NamespaceName::new(tenant, namespace)
        .map_err(|_| HttpResponse::error(412, "Namespace name is not valid"))
}

/// Parses a JSON body. An empty body is null.
pub(super) fn parse_json(body: &[u8]) -> Result<Value, HttpResponse> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Ok(Value::Null);
    }
    serde_json::from_slice(body).map_err(|error| {
        HttpResponse::error(400, &format!("the request body is not valid JSON: {error}"))
    })
}

pub(super) fn is_forced(call: &AdminCall<'_>) -> bool {
    is_true(call.query, "force")
}

/// Whether a boolean query parameter is true. Expectation: Python sends `True`.
pub(super) fn is_true(query: &str, key: &str) -> bool {
    query_value(query, key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The decoded value of a query parameter.
pub(super) fn query_value(query: &str, key: &str) -> Option<String> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(name, _)| *name == key)?;
    url_decode(value)
}

/// A number, or `{"partitions": number, "properties": {}}`.
fn parse_partitions(body: &[u8]) -> Result<(u32, Value), HttpResponse> {
    let body = parse_json(body)?;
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
        None => Err(HttpResponse::error(
            400,
            &format!("invalid number of partitions: {body}"),
        )),
    }
}

pub(super) fn resource_error(error: &ResourceError) -> HttpResponse {
    let status = match error.kind {
        ResourceErrorKind::Forbidden => 403,
        ResourceErrorKind::NotFound => 404,
        ResourceErrorKind::NotAcceptable => 406,
        ResourceErrorKind::Conflict => 409,
        ResourceErrorKind::Precondition => 412,
        ResourceErrorKind::Unprocessable => 422,
        ResourceErrorKind::Storage => 500,
    };
    HttpResponse::error(status, &error.message)
}
