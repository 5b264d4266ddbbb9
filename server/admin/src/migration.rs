//! Endpoints that mark a cluster or namespace as migrated to another cluster.

use super::HttpApi;
use super::admin::{AdminCall, is_true, parse_json, resource_error};
use super::response::HttpResponse;
use hulse_model::NamespaceName;
use hulse_resources::ResourceRequest;
use serde_json::{Map, Value, json};

/// The fields of Pulsar's `ClusterUrl`. Clients are redirected to the last two.
const URL_FIELDS: [&str; 4] = [
    "serviceUrl",
    "serviceUrlTls",
    "brokerServiceUrl",
    "brokerServiceUrlTls",
];

impl HttpApi {
    pub(super) async fn route_migration(
        &self,
        method: &str,
        cluster: &str,
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let cluster = cluster.to_owned();
        Some(match method {
            "GET" => {
                self.query_resource(ResourceRequest::Migration { cluster })
                    .await
            }
            "POST" => match parse_cluster_policies(call) {
                Ok(policies) => {
                    let request = ResourceRequest::SetMigration { cluster, policies };
                    match self.broker.resources.request(request).await {
                        Ok(_) => HttpResponse::empty(200),
                        Err(error) => resource_error(&error),
                    }
                }
                Err(response) => response,
            },
            _ => return None,
        })
    }

    /// Sets `migrated`. Pulsar stores it in the namespace's local policies but returns it with the
    /// other policies.
    pub(super) async fn migrate_namespace(
        &self,
        namespace: NamespaceName,
        call: &AdminCall<'_>,
    ) -> HttpResponse {
        match parse_json(call.body) {
            Ok(value @ Value::Bool(_)) => {
                let field = "migrated";
                let request = ResourceRequest::SetPolicy {
                    namespace,
                    field,
                    value,
                };
                self.update_resource(request).await
            }
            Ok(_) => HttpResponse::error(400, "the body must be true or false"),
            Err(response) => response,
        }
    }
}

/// Builds Pulsar's `ClusterPolicies`. Unlike Pulsar, rejects a migration without a broker URL,
/// which would strand clients.
fn parse_cluster_policies(call: &AdminCall<'_>) -> Result<Value, HttpResponse> {
    let is_migrated = is_true(call.query, "migrated");
    let given = parse_json(call.body)?;
    let mut urls = Map::new();
    for name in URL_FIELDS {
        match given.get(name) {
            Some(Value::String(url)) => drop(urls.insert(name.to_owned(), json!(url))),
            None | Some(Value::Null) => {}
            Some(other) => {
                return Err(HttpResponse::error(
                    400,
                    &format!("{name} is not a URL: {other}"),
                ));
            }
        }
    }
    let is_set = |name: &str| urls.get(name).is_some_and(|url| url != "");
    if is_migrated
        && !["brokerServiceUrl", "brokerServiceUrlTls"]
            .into_iter()
            .any(is_set)
    {
        return Err(HttpResponse::error(400, "Cluster url must not be empty"));
    }
    Ok(json!({"migrated": is_migrated, "migratedClusterUrl": urls}))
}
