//! Reads and changes clusters, tenants, namespaces, policies and topic records.

use super::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use crate::http::response::Empty;
use hulse_broker::handle::ChangeFeed;
use hulse_broker::{BrokerSettings, dynamic_configuration};
use hulse_model::{Bundles, NamespaceName, TopicName};
use hulse_resources::{
    Handler, Outcome, ResourceOp, Response, namespaces, partitioned, policies, tenants,
    topic_policies, topics,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::sync::Arc;

/// Pulsar's `PartitionedTopicMetadata`.
#[derive(Serialize)]
pub struct PartitionedTopicMetadata {
    deleted: bool,
    partitions: usize,
    #[serde(skip_serializing_if = "Map::is_empty")]
    properties: Map<String, Value>,
}

/// Gives stored JSON the type that its route returns.
pub fn decode_stored<T: DeserializeOwned>(stored: impl Into<Value>) -> ApiResult<T> {
    serde_json::from_value(stored.into())
        .map_err(|error| ApiError::new(500, format!("the stored metadata is invalid: {error}")))
}

impl BrokerFacade {
    /// Reads resources: `broker.read_metadata(|view| tenants::get(view, name))`.
    pub async fn read_metadata<T: Response>(&self, handler: impl Handler<T>) -> ApiResult<T> {
        let operation = ResourceOp::read(handler);
        Ok(self.0.context.resources.run(operation).await?)
    }

    /// Changes resources, and returns the handler's response.
    pub async fn change_metadata<T: Response>(
        &self,
        handler: impl Handler<Outcome<T>>,
    ) -> ApiResult<T> {
        let operation = ResourceOp::change(handler);
        Ok(self.0.context.resources.run(operation).await?)
    }

    /// Like `change_metadata`, for a route that responds without content.
    pub async fn update_metadata(&self, handler: impl Handler<Outcome>) -> ApiResult<Empty> {
        self.change_metadata(handler).await?;
        Ok(Empty::NoContent)
    }

    /// Includes bookies that are down. The embedded bookie has no id and is not listed.
    pub async fn bookie_ids(&self) -> ApiResult<Vec<String>> {
        match &self.0.bookies {
            Some(list) => (list.ids().await).map_err(|error| ApiError::new(503, error.to_string())),
            None => Ok(Vec::new()),
        }
    }

    /// The value of a metadata key.
    pub async fn metadata_value(&self, path: &str) -> ApiResult<Option<bytes::Bytes>> {
        let value = self.0.context.resources.value(path).await;
        value.map_err(|reason| ApiError::new(503, reason))
    }

    /// The names and values of a metadata key's children.
    pub async fn metadata_children(&self, parent: &str) -> ApiResult<Vec<(String, bytes::Bytes)>> {
        let children = self.0.context.resources.children(parent).await;
        children.map_err(|reason| ApiError::new(503, reason))
    }

    /// Writes an ephemeral metadata key, or deletes it.
    pub async fn set_ephemeral(&self, path: String, value: Option<bytes::Bytes>) -> ApiResult<()> {
        let result = self.0.context.resources.set_ephemeral(path, value).await;
        result.map_err(|reason| ApiError::new(503, reason))
    }

    /// Reports the changes at and below a metadata path.
    pub fn watch_metadata(&self, prefix: &str) -> ApiResult<Arc<ChangeFeed>> {
        let feed = self.0.context.resources.watch(prefix);
        feed.map_err(|error| ApiError::new(500, error.to_string()))
    }

    /// The settings with the dynamic configuration applied.
    pub async fn runtime_settings(&self) -> ApiResult<BrokerSettings> {
        let stored = self
            .read_metadata(hulse_resources::dynamic_configuration::get)
            .await?;
        Ok(dynamic_configuration::apply(self.settings(), &stored).0)
    }

    /// The namespaces of a tenant.
    pub async fn namespaces(&self, tenant: String) -> ApiResult<Vec<NamespaceName>> {
        let names = self
            .read_metadata(|view| namespaces::list(view, &tenant))
            .await?;
        Ok(names
            .iter()
            .flat_map(|name| NamespaceName::parse(name))
            .collect())
    }

    /// The namespaces of all tenants. A tenant that is deleted meanwhile has none.
    pub async fn all_namespaces(&self) -> ApiResult<Vec<NamespaceName>> {
        let mut all = Vec::new();
        for tenant in self.read_metadata(tenants::list).await? {
            match self.namespaces(tenant).await {
                Err(error) if error.is_not_found() => {}
                names => all.extend(names?),
            }
        }
        Ok(all)
    }

    /// All policies of a namespace.
    pub async fn namespace_policies(&self, namespace: &NamespaceName) -> ApiResult<Value> {
        self.read_metadata(|view| policies::get_all(view, namespace))
            .await
    }

    /// One field of a namespace's policies.
    pub async fn namespace_policy<T: DeserializeOwned>(
        &self,
        namespace: &NamespaceName,
        field: &'static str,
    ) -> ApiResult<T> {
        let stored = self.read_metadata(|view| policies::get(view, namespace, field));
        decode_stored(stored.await?)
    }

    /// A topic's own policies by scope, or null if it has none.
    pub async fn topic_policies(&self, topic: &TopicName) -> ApiResult<Value> {
        self.read_metadata(|view| topic_policies::get(view, topic))
            .await
    }

    /// The bundles of a namespace.
    pub async fn bundles(&self, namespace: &NamespaceName) -> ApiResult<Bundles> {
        match self.namespace_policy(namespace, "bundles").await {
            Ok(bundles) => Ok(Option::unwrap_or_default(bundles)),
            Err(error) if error.is_not_found() => Err(ApiError::namespace_not_found()),
            Err(error) => Err(error),
        }
    }

    /// A namespace's partitioned topics in one domain.
    pub async fn partitioned_topics(
        &self,
        namespace: &NamespaceName,
        persistent: bool,
    ) -> ApiResult<Vec<TopicName>> {
        let names =
            self.read_metadata(|view| topics::list_partitioned(view, namespace, persistent));
        decode_stored(names.await?)
    }

    /// The names of a namespace's persistent topics and partitions, sorted.
    pub async fn persistent_topics(
        &self,
        namespace: &NamespaceName,
        with_system_topics: bool,
    ) -> ApiResult<Vec<String>> {
        self.read_metadata(|view| topics::list(view, namespace, with_system_topics, true))
            .await
    }

    /// The names of a namespace's non-persistent topics that were created explicitly or are in use
    /// on any broker, sorted.
    pub async fn non_persistent_topics(&self, namespace: &NamespaceName) -> ApiResult<Vec<String>> {
        let mut names = match self.cluster() {
            Some(cluster) => self.non_persistent_in_cluster(cluster, namespace).await?,
            None => self.local_non_persistent_topics(namespace).await?,
        };
        let created = self.read_metadata(|view| topics::list_non_persistent(view, namespace));
        names.extend(created.await?);
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// The partition count of a topic together with its properties.
    pub async fn partitioned_metadata(
        &self,
        topic: &TopicName,
        partitions: usize,
    ) -> PartitionedTopicMetadata {
        let mut properties = Map::new();
        if partitions > 0 {
            let stored = self
                .read_metadata(|view| partitioned::properties(view, topic))
                .await;
            properties = stored.ok().flatten().unwrap_or_default();
        }
        PartitionedTopicMetadata {
            deleted: false,
            partitions,
            properties,
        }
    }
}
