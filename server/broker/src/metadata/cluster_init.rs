//! Initializes the metadata of a new cluster with the keys that Apache Pulsar's
//! `initialize-cluster-metadata` writes for brokers and bookies. Running it again changes nothing.

use super::MetadataClient;
use super::initial::{DEFAULT_NAMESPACES, create_missing, namespace, tenant};
use hulse_metadata_store::{
    Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore,
};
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
    /// The instance id of a new BookKeeper cluster. `None` if BookKeeper's metadata is elsewhere.
    pub bookkeeper_instance: Option<String>,
}

/// Creates what is missing of BookKeeper's metadata, the cluster, and the default tenants and
/// namespaces. If those belong to other clusters already, this cluster is added to them.
pub async fn initialize_cluster(
    store: Arc<dyn MetadataStore>,
    cluster: &NewCluster,
) -> Result<(), MetadataError> {
    let metadata = MetadataClient::new(store);
    if let Some(instance) = &cluster.bookkeeper_instance {
        format_bookkeeper(&metadata, instance).await?;
    }
    let name = cluster.name.as_str();
    let keys = vec![
        ("/bookies".to_owned(), "{}".to_owned()),
        (paths::cluster(name), cluster.data.to_string()),
    ];
    create_missing(&metadata, keys).await?;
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
            add_to_list(&metadata, path, list, name).await?;
        }
    }
    Ok(())
}

/// Writes the layout last. Its presence marks a formatted cluster, whose instance id (or lack of
/// one) is in the bookies' cookies and must not change.
async fn format_bookkeeper(metadata: &MetadataClient, instance: &str) -> Result<(), MetadataError> {
    let path = |name: &str| format!("{}{name}", ledgers::ROOT);
    if metadata.get(&path("/LAYOUT")).await?.is_some() {
        return Ok(());
    }
    for (name, value) in [
        ("", ""),
        ("/available", ""),
        ("/available/readonly", ""),
        ("/INSTANCEID", instance),
        ("/LAYOUT", LAYOUT),
    ] {
        create_missing(metadata, vec![(path(name), value.to_owned())]).await?;
    }
    Ok(())
}

/// Adds a cluster to a list in a JSON node.
async fn add_to_list(
    metadata: &MetadataClient,
    path: String,
    list: &str,
    cluster: &str,
) -> Result<(), MetadataError> {
    let stored = metadata.get(&path).await?;
    let invalid = || MetadataError::Io(path.clone(), format!("expected JSON with a list {list}"));
    let (bytes, stat) = stored.ok_or_else(invalid)?;
    let mut value: Value = serde_json::from_slice(&bytes).map_err(|_| invalid())?;
    let clusters = value.get_mut(list).and_then(Value::as_array_mut);
    let clusters = clusters.ok_or_else(invalid)?;
    if clusters.iter().any(|name| name == cluster) {
        return Ok(());
    }
    clusters.push(cluster.into());
    let put = MetadataRequest::Put {
        op_id: 0,
        path,
        value: value.to_string().into(),
        expect: Expect::Version(stat.version),
        kind: KeyKind::Persistent,
    };
    match metadata.execute(vec![put]).await?.remove(0) {
        MetadataReply::Put { result, .. } => result.map(drop),
        other => unreachable!("{other:?} in reply to a Put"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_store::TestStore;
    use serde_json::json;

    fn cluster(name: &str) -> NewCluster {
        NewCluster {
            name: name.to_owned(),
            data: json!({"serviceUrl": "http://h:8080"}),
            bundles: Some(3),
            bookkeeper_instance: Some(format!("instance of {name}")),
        }
    }

    #[tokio::test]
    async fn a_second_cluster_joins_the_default_namespaces_and_keeps_bookkeepers_instance() {
        let (store, metadata) = TestStore::start();
        for name in ["a", "b", "a"] {
            initialize_cluster(store.clone(), &cluster(name))
                .await
                .unwrap();
        }
        let get = async |path| metadata.get(path).await.unwrap().unwrap().0;
        let json = async |path| serde_json::from_slice::<Value>(&get(path).await).unwrap();
        assert_eq!(get("/ledgers/INSTANCEID").await, "instance of a");
        assert_eq!(
            json("/admin/policies/public").await["allowedClusters"],
            json!(["a", "b"])
        );
        let policies = json("/admin/policies/public/default").await;
        assert_eq!(policies["replication_clusters"], json!(["a", "b"]));
        assert_eq!(policies["bundles"]["numBundles"], 3);
        assert_eq!(
            json("/admin/policies/pulsar/system").await["bundles"]["numBundles"],
            16
        );
    }
}
