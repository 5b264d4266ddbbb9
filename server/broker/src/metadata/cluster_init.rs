//! Initializes the metadata of a new cluster with the keys that Apache Pulsar's
//! `initialize-cluster-metadata` writes for brokers and bookies. Running it again changes nothing.

use super::compatibility::{IncompatibleCluster, MARKER, check_name};
use super::initial::{DEFAULT_NAMESPACES, create_missing, namespace, tenant};
use hulse_metadata_store::{Expect, MetadataClient, MetadataError, MetadataStore};
use hulse_model::paths::{self, ledgers};
use serde_json::Value;
use std::sync::Arc;

/// The number of bundles of the default namespaces.
const DEFAULT_BUNDLES: u32 = 16;

/// BookKeeper's layout version and ledger manager.
const LAYOUT: &str = "2\norg.apache.bookkeeper.meta.HierarchicalLedgerManagerFactory:1";

/// The description of a new cluster.
pub struct NewCluster {
    /// The cluster's name.
    pub name: String,
    /// Pulsar's `ClusterData`.
    pub data: Value,
    /// The number of bundles of `public/default`, if not the default.
    pub bundles: Option<u32>,
    /// The least number of transaction coordinators. `None` leaves it to the brokers.
    pub coordinators: Option<u32>,
    /// The instance id of a new BookKeeper cluster. `None` if BookKeeper's metadata is elsewhere.
    pub bookkeeper_instance: Option<String>,
}

/// Creates what is missing of BookKeeper's metadata, the cluster, and the default tenants and
/// namespaces. If those belong to other clusters already, this cluster is added to them.
pub async fn initialize_cluster(
    store: Arc<dyn MetadataStore>,
    cluster: &NewCluster,
) -> Result<(), IncompatibleCluster> {
    let metadata = MetadataClient::new(Arc::clone(&store));
    check_name(&metadata, &cluster.name).await?;
    if let Some(instance) = &cluster.bookkeeper_instance {
        initialize_bookkeeper(store, ledgers::ROOT, instance).await?;
    }
    let name = cluster.name.as_str();
    create_missing(
        &metadata,
        vec![(ledgers::RACKS.to_owned(), "{}".to_owned())],
    )
    .await?;
    for (tenant_name, namespace_name) in DEFAULT_NAMESPACES {
        let bundles = cluster.bundles.filter(|_| tenant_name == "public");
        let policies = namespace(name, bundles.unwrap_or(DEFAULT_BUNDLES));
        let tenant_path = paths::tenant(tenant_name);
        let namespace_path = format!("{tenant_path}/{namespace_name}");
        for (path, value, list) in [
            (tenant_path, tenant(name), "allowedClusters"),
            (namespace_path, policies, "replication_clusters"),
        ] {
            create_missing(&metadata, vec![(path.clone(), value.to_string())]).await?;
            // Repeated if another cluster is added at the same time.
            loop {
                match add_to_list(&metadata, &path, list, name).await {
                    Err(MetadataError::BadVersion(..)) => {}
                    result => break result?,
                }
            }
        }
    }
    if let Some(count) = cluster.coordinators {
        super::coordinators::grow_to(&metadata, name, count).await?;
    }
    // Last, because brokers wait for it.
    let record = (paths::cluster(name), cluster.data.to_string());
    Ok(create_missing(&metadata, vec![record]).await?)
}

/// Whether a broker has ever started on this store, which proves that it was fully initialized.
pub async fn has_had_broker(store: Arc<dyn MetadataStore>) -> Result<bool, MetadataError> {
    Ok(MetadataClient::new(store).get(MARKER).await?.is_some())
}

/// Creates what is missing of BookKeeper's metadata below `root`.
///
/// Leaves a cluster alone once it has bookies: its instance id, or the lack of one, is in their
/// cookies. Writes the id last, because brokers and bookies wait for it.
pub async fn initialize_bookkeeper(
    store: Arc<dyn MetadataStore>,
    root: &str,
    instance: &str,
) -> Result<(), MetadataError> {
    let metadata = MetadataClient::new(store);
    let path = |name: &str| format!("{root}{name}");
    if !metadata.descendants(&path("/cookies"), 1).await?.is_empty() {
        return Ok(());
    }
    for (name, value) in [
        ("", ""),
        ("/available", ""),
        ("/available/readonly", ""),
        ("/LAYOUT", LAYOUT),
        ("/INSTANCEID", instance),
    ] {
        create_missing(&metadata, vec![(path(name), value.to_owned())]).await?;
    }
    Ok(())
}

/// Adds a cluster to a list in a JSON node.
async fn add_to_list(
    metadata: &MetadataClient,
    path: &str,
    list: &str,
    cluster: &str,
) -> Result<(), MetadataError> {
    let stored = metadata.get(path).await?;
    let invalid =
        || MetadataError::Io(path.to_owned(), format!("expected JSON with a list {list}"));
    let (bytes, stat) = stored.ok_or_else(invalid)?;
    let mut value: Value = serde_json::from_slice(&bytes).map_err(|_| invalid())?;
    let clusters = value.get_mut(list).and_then(Value::as_array_mut);
    let clusters = clusters.ok_or_else(invalid)?;
    if clusters.iter().any(|name| name == cluster) {
        return Ok(());
    }
    clusters.push(cluster.into());
    let (value, expect) = (value.to_string().into(), Expect::Version(stat.version));
    metadata.write_or_fail(path, value, expect).await
}

#[cfg(test)]
mod tests;
