//! Which clusters a namespace belongs to. Clusters may share a configuration store, which has the
//! namespace's policies, grants and partitioned topics. But each sees only its own topics' logs, so what
//! looks empty or inactive here may be in use elsewhere.

use crate::facade::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_model::NamespaceName;
use std::collections::BTreeSet;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// No other cluster may have topics in it.
    Own,
    /// This cluster and others may.
    Shared,
    /// Only these other clusters may.
    Foreign(BTreeSet<String>),
}

impl BrokerFacade {
    pub(crate) async fn sharing(&self, namespace: &NamespaceName) -> ApiResult<Sharing> {
        let mut clusters = self.clusters_in(namespace, "replication_clusters").await?;
        // A standalone broker shares no store, and serves a namespace whichever clusters that lists.
        if self.cluster().is_none() {
            let is_replicated = clusters.len() > 1;
            return Ok(if is_replicated {
                Sharing::Shared
            } else {
                Sharing::Own
            });
        }
        clusters.extend(self.clusters_in(namespace, "allowed_clusters").await?);
        let has_own = clusters.remove(&self.current_settings().cluster);
        Ok(if clusters.is_empty() {
            Sharing::Own
        } else if has_own {
            Sharing::Shared
        } else {
            Sharing::Foreign(clusters)
        })
    }

    async fn clusters_in(
        &self,
        namespace: &NamespaceName,
        field: &'static str,
    ) -> ApiResult<BTreeSet<String>> {
        let clusters: Option<BTreeSet<String>> = self.namespace_policy(namespace, field).await?;
        Ok(clusters.unwrap_or_default())
    }
}

pub(super) fn belongs_to(namespace: &NamespaceName, clusters: &BTreeSet<String>) -> ApiError {
    let names = Vec::from_iter(clusters.iter().map(String::as_str)).join(", ");
    let text = format!("Namespace {namespace} belongs to the cluster {names}; delete it there");
    ApiError::new(412, text)
}
