//! Endpoints that create and delete namespaces and list their topics.

pub(crate) mod bundles;
mod subscriptions;

use super::HttpApi;
use super::admin::{
    AdminCall, is_forced, is_true, parse_json, parse_namespace, query_value, resource_error,
};
use super::policies::warn_unenforced;
use super::response::HttpResponse;
use hulse_model::NamespaceName;
use hulse_resources::enforced::is_enforced;
use hulse_resources::{ResourceRequest, is_default};
use serde_json::Value;

/// Pulsar's `defaultNumberOfNamespaceBundles`.
const DEFAULT_BUNDLES: u32 = 4;

impl HttpApi {
    /// Routes a path under a namespace. Returns `None` if nothing matches.
    pub(super) async fn route_namespace(
        &self,
        method: &str,
        tenant: &str,
        namespace: &str,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let namespace = match parse_namespace(tenant, namespace) {
            Ok(namespace) => namespace,
            Err(response) => return Some(response),
        };
        Some(match (method, rest) {
            ("GET", []) => {
                self.query_resource(ResourceRequest::Policies { namespace })
                    .await
            }
            ("PUT", []) => {
                let created = self.create_namespace(namespace, call).await;
                created.unwrap_or_else(|response| response)
            }
            ("DELETE", []) if is_forced(call) => {
                HttpResponse::error(405, "Broker doesn't allow forced deletion of namespaces")
            }
            ("DELETE", []) => self.delete_namespace(namespace).await,
            ("GET", ["topics"]) => {
                let mode = query_value(call.query, "mode").unwrap_or_default();
                let listed = match mode.to_ascii_uppercase().as_str() {
                    "NON_PERSISTENT" => self.non_persistent_topics(&namespace).await,
                    "ALL" => self.all_topics(&namespace, call.query).await,
                    _ => self.persistent_topics(&namespace, call.query).await,
                };
                listed.map_or_else(|response| response, |names| HttpResponse::json(&names))
            }
            ("PUT", ["unload"]) => self.unload_namespace(&namespace, None).await,
            ("PUT", [bundle, "unload"]) => self.unload_namespace(&namespace, Some(bundle)).await,
            (_, ["permissions", rest @ ..]) => {
                return self.permissions(method, namespace, None, rest, call).await;
            }
            ("POST", ["migration"]) => self.migrate_namespace(namespace, call).await,
            (_, path) => match self
                .route_namespace_subscriptions(method, &namespace, path)
                .await
            {
                Some(response) => response,
                None => {
                    return self
                        .route_namespace_policy(method, namespace, path, call)
                        .await;
                }
            },
        })
    }

    async fn create_namespace(
        &self,
        namespace: NamespaceName,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let policies = self.normalize_initial_policies(&namespace, parse_json(call.body)?)?;
        // Expectation: pulsar-admin sends every policy, including those with default values.
        let given = policies.as_object().into_iter().flatten();
        let unenforced =
            given.filter(|(field, value)| !is_enforced(field) && !is_default(field, value));
        let unenforced: Vec<&str> = unenforced.map(|(field, _)| field.as_str()).collect();
        let warning = warn_unenforced(&namespace, &unenforced);
        let response = self
            .update_resource(ResourceRequest::CreateNamespace {
                namespace,
                policies: Some(policies.clone()),
                default_cluster: self.broker.settings.cluster.clone(),
                bundles: DEFAULT_BUNDLES,
            })
            .await;
        Ok(response.with_warning(warning))
    }

    /// Non-persistent topics in use also make a namespace non-empty.
    async fn delete_namespace(&self, namespace: NamespaceName) -> HttpResponse {
        match self.non_persistent_topics(&namespace).await {
            Ok(topics) if topics.is_empty() => {
                self.update_resource(ResourceRequest::DeleteNamespace { namespace })
                    .await
            }
            Ok(_) => HttpResponse::error(409, "Cannot delete non empty namespace"),
            Err(response) => response,
        }
    }

    /// Lists the topics of one domain, filtered by the optional `bundle` query parameter.
    pub(super) async fn list_topics(
        &self,
        domain: &str,
        tenant: &str,
        namespace: &str,
        query: &str,
    ) -> Result<HttpResponse, HttpResponse> {
        let namespace = parse_namespace(tenant, namespace)?;
        let names = match domain {
            "non-persistent" => self.non_persistent_topics(&namespace).await?,
            _ => self.persistent_topics(&namespace, query).await?,
        };
        let bundle = query_value(query, "bundle").filter(|bundle| !bundle.is_empty());
        Ok(HttpResponse::json(&match bundle {
            Some(bundle) => self.topics_in_bundle(&namespace, &bundle, names).await?,
            None => names,
        }))
    }

    /// The non-persistent topics that are in use.
    async fn non_persistent_topics(
        &self,
        namespace: &NamespaceName,
    ) -> Result<Vec<String>, HttpResponse> {
        let names = self.broker.non_persistent_topics(namespace).await;
        names.ok_or_else(|| HttpResponse::error(503, "a shard did not respond in time"))
    }

    /// Lists the topics in the metadata store.
    pub(super) async fn persistent_topics(
        &self,
        namespace: &NamespaceName,
        query: &str,
    ) -> Result<Vec<String>, HttpResponse> {
        let request = ResourceRequest::Topics {
            namespace: namespace.clone(),
            with_system_topics: is_true(query, "includeSystemTopic"),
            must_exist: true,
        };
        let names = self.broker.resources.request(request).await;
        let names = names.map_err(|error| resource_error(&error))?;
        let names = names.as_array().into_iter().flatten();
        Ok(names.filter_map(Value::as_str).map(str::to_owned).collect())
    }

    async fn all_topics(
        &self,
        namespace: &NamespaceName,
        query: &str,
    ) -> Result<Vec<String>, HttpResponse> {
        let mut names = self.non_persistent_topics(namespace).await?;
        names.extend(self.persistent_topics(namespace, query).await?);
        names.sort();
        Ok(names)
    }
}
