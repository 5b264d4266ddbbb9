//! Initializes the metadata store with the keys and JSON of a new standalone Pulsar.
//!
//! Each key is written only if absent, which completes an interrupted first start and preserves
//! later changes.

use super::MetadataClient;
use bytes::Bytes;
use hulse_metadata_store::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest};
use hulse_model::paths;
use serde_json::{Value, json};

/// Pulsar's `defaultNumberOfNamespaceBundles`.
const DEFAULT_BUNDLES: u64 = 4;

/// The service URLs of this cluster.
pub struct ClusterUrls {
    /// `http://host:port`.
    pub web: String,
    /// `pulsar://host:port`.
    pub binary: String,
}

/// Creates the cluster, default tenants and default namespaces if they are missing.
pub async fn initialize(
    metadata: &MetadataClient,
    cluster: &str,
    urls: &ClusterUrls,
) -> Result<(), MetadataError> {
    let cluster_data = json!({
        "serviceUrl": urls.web, "brokerServiceUrl": urls.binary, "brokerClientTlsEnabled": false
    });
    let mut keys = vec![(paths::cluster(cluster), cluster_data)];
    for (tenant_name, namespace_name) in [("public", "default"), ("pulsar", "system")] {
        let path = paths::tenant(tenant_name);
        let namespace_path = format!("{path}/{namespace_name}");
        keys.extend([
            (path, tenant(cluster)),
            (namespace_path, namespace(cluster)),
        ]);
    }
    let requests = keys
        .into_iter()
        .enumerate()
        .map(|(op_id, (path, value))| MetadataRequest::Put {
            op_id: op_id as u64,
            path,
            value: Bytes::from(value.to_string()),
            expect: Expect::Absent,
            kind: KeyKind::Persistent,
        })
        .collect();
    for reply in metadata.execute(requests).await? {
        match reply {
            MetadataReply::Put {
                result: Err(MetadataError::BadVersion(..)),
                ..
            } => {}
            MetadataReply::Put {
                result: Err(error), ..
            } => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn tenant(cluster: &str) -> Value {
    json!({"adminRoles": [], "allowedClusters": [cluster]})
}

/// The fields that Pulsar itself always writes; a reader takes defaults for the rest.
fn namespace(cluster: &str) -> Value {
    json!({
        "auth_policies": {
            "namespace_auth": {}, "destination_auth": {}, "subscription_auth_roles": {}
        },
        "replication_clusters": [cluster],
        "bundles": {"boundaries": boundaries(), "numBundles": DEFAULT_BUNDLES},
        "backlog_quota_map": {},
        "clusterDispatchRate": {}, "topicDispatchRate": {}, "subscriptionDispatchRate": {},
        "replicatorDispatchRate": {}, "clusterSubscribeRate": {}, "publishMaxMessageRate": {},
        "latency_stats_sample_rate": {},
        "deleted": false,
        "encryption_required": false,
        "subscription_auth_mode": "None",
        "offload_threshold": -1,
        "offload_threshold_in_seconds": -1,
        "schema_auto_update_compatibility_strategy": null,
        "schema_compatibility_strategy": "UNDEFINED",
        "is_allow_auto_update_schema": true,
        "schema_validation_enforced": false,
        "subscription_types_enabled": [],
        "properties": {}
    })
}

/// The 32-bit hash range cut into equal bundles, as Pulsar writes it.
fn boundaries() -> Vec<String> {
    let step = (1_u64 << 32) / DEFAULT_BUNDLES;
    (0..=DEFAULT_BUNDLES)
        .map(|bundle| format!("0x{:08x}", (bundle * step).min(0xffff_ffff)))
        .collect()
}
