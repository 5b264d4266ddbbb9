//! Initializes the metadata store with the keys and JSON of a new standalone Pulsar.
//!
//! Each key is written only if absent, which completes an interrupted first start and preserves
//! later changes.

use crate::BrokerSettings;
use crate::addresses::Urls;
use bytes::Bytes;
use hulse_metadata_store::{
    Expect, KeyKind, MetadataClient, MetadataError, MetadataReply, MetadataRequest,
};
use hulse_model::{Bundles, paths};
use hulse_util::credentials::Credentials;
use serde_json::{Value, json};

/// Pulsar's `defaultNumberOfNamespaceBundles`.
const DEFAULT_BUNDLES: u32 = 4;

/// The service URLs of this cluster.
pub struct ClusterUrls {
    /// The HTTP and HTTPS URLs.
    pub web: Urls,
    /// The binary protocol's URLs.
    pub binary: Urls,
}

/// The namespaces of a new cluster, with their tenants.
pub(super) const DEFAULT_NAMESPACES: [(&str, &str); 2] =
    [("public", "default"), ("pulsar", "system")];

/// Whether nothing is to be created, which is logged.
///
/// Expectation: Pulsar creates these keys through its admin API, which denies that to the anonymous
/// role. The Python client's set-up then creates them itself, with its grants.
pub fn is_left_to_superuser(settings: &BrokerSettings) -> bool {
    let (own, authorization) = (&settings.authentication, &settings.authorization);
    let is_denied = authorization.is_enabled
        && !own.anonymous_role.is_empty()
        && !authorization.superuser_roles.contains(&own.anonymous_role)
        && Credentials::from_plugin(&own.broker_client_plugin, "").is_ok_and(|it| it.is_none());
    if is_denied {
        tracing::warn!(
            "as in Pulsar, the cluster's record and public/default are not created while \
             anonymousUserRole is no superuser and brokerClientAuthenticationPlugin is not set: \
             if they are missing, create them as a superuser"
        );
    }
    is_denied
}

/// Creates the cluster, default tenants and default namespaces if they are missing.
pub async fn initialize(
    metadata: &MetadataClient,
    cluster: &str,
    urls: &ClusterUrls,
) -> Result<(), MetadataError> {
    let mut cluster_data = json!({"brokerClientTlsEnabled": false});
    for (field, url) in [
        ("serviceUrl", &urls.web.plain),
        ("serviceUrlTls", &urls.web.tls),
        ("brokerServiceUrl", &urls.binary.plain),
        ("brokerServiceUrlTls", &urls.binary.tls),
    ] {
        if let Some(url) = url {
            cluster_data[field] = json!(url);
        }
    }
    let mut keys = vec![(paths::cluster(cluster), cluster_data.to_string())];
    for (tenant_name, namespace_name) in DEFAULT_NAMESPACES {
        let path = paths::tenant(tenant_name);
        let namespace_path = format!("{path}/{namespace_name}");
        keys.extend([
            (path, tenant(cluster).to_string()),
            (
                namespace_path,
                namespace(cluster, DEFAULT_BUNDLES).to_string(),
            ),
        ]);
    }
    create_missing(metadata, keys).await
}

/// Writes each of the paths and values, in order, unless the key exists.
pub(super) async fn create_missing(
    metadata: &MetadataClient,
    keys: Vec<(String, String)>,
) -> Result<(), MetadataError> {
    let requests = keys
        .into_iter()
        .enumerate()
        .map(|(op_id, (path, value))| MetadataRequest::Put {
            op_id: op_id as u64,
            path,
            value: Bytes::from(value),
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

pub(super) fn tenant(cluster: &str) -> Value {
    json!({"adminRoles": [], "allowedClusters": [cluster]})
}

/// The fields that Pulsar itself always writes; a reader takes defaults for the rest.
pub(super) fn namespace(cluster: &str, bundles: u32) -> Value {
    json!({
        "auth_policies": {
            "namespace_auth": {}, "destination_auth": {}, "subscription_auth_roles": {}
        },
        "replication_clusters": [cluster],
        "bundles": Bundles::equal(bundles),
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

#[cfg(test)]
mod tests;
