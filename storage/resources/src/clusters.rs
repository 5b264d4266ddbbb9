//! Cluster records, which tell replicators and redirects where the other clusters are.

use crate::paths::{CLUSTERS, cluster as path_of, cluster_policies, is_valid_name};
use crate::placement;
use crate::policies::put_field;
use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject};
use bytes::Bytes;
use hulse_metadata_store::{Condition, Expect};
use serde_json::{Value, json};

/// The names of all clusters.
pub fn list(view: &mut View) -> Result<Vec<String>, Halt> {
    view.children(CLUSTERS)
}

/// A cluster's `ClusterData`.
pub fn get(view: &mut View, cluster: &str) -> Result<Value, Halt> {
    match node_of(view, cluster)? {
        Some((data, _)) => Ok(with_defaults(data)),
        None => reject(ResourceErrorKind::NotFound, "Cluster does not exist"),
    }
}

/// Adds the defaults that Pulsar returns for unset fields.
fn with_defaults(data: Value) -> Value {
    let mut merged = json!({
        "brokerClientTlsEnabled": false,
        "tlsAllowInsecureConnection": false,
        "brokerClientTlsEnabledWithKeyStore": false,
    });
    if let (Value::Object(merged), Value::Object(data)) = (&mut merged, data) {
        merged.extend(data);
    }
    merged
}

/// Creates or updates a cluster.
pub fn put(
    view: &mut View,
    cluster: &str,
    data: &Value,
    must_be_new: bool,
) -> Result<Outcome, Halt> {
    if !is_valid_name(cluster) {
        return reject(ResourceErrorKind::Precondition, "Cluster name is not valid");
    }
    if !data.is_object() {
        return reject(
            ResourceErrorKind::Precondition,
            "ClusterData is not an object",
        );
    }
    let path = path_of(cluster);
    let value = Bytes::from(data.to_string());
    match (view.node(&path)?, must_be_new) {
        (Some(_), true) => reject(ResourceErrorKind::Conflict, "Cluster already exists"),
        (None, false) => reject(ResourceErrorKind::NotFound, "Cluster does not exist"),
        (Some((_, version)), false) => change(vec![Write::update(path, version, value)]),
        (None, true) => change(vec![Write::new(path, value)]),
    }
}

/// Sets the peers of a cluster, which must exist; `None` removes the list.
pub fn set_peers(
    view: &mut View,
    cluster: &str,
    peers: Option<&[String]>,
) -> Result<Outcome, Halt> {
    let mut unique: Vec<&str> = Vec::new();
    for peer in peers.into_iter().flatten() {
        if peer.eq_ignore_ascii_case(cluster) {
            let text = format!("{cluster} itself can't be part of peer-list");
            return reject(ResourceErrorKind::Precondition, text);
        }
        if node_of(view, peer)?.is_none() {
            let text = format!("Peer cluster {peer} does not exist");
            return reject(ResourceErrorKind::Precondition, text);
        }
        if !unique.contains(&peer.as_str()) {
            unique.push(peer);
        }
    }
    let Some((mut data, version)) = node_of(view, cluster)? else {
        return reject(ResourceErrorKind::NotFound, "Cluster does not exist");
    };
    put_field(&mut data, "peerClusterNames", peers.map(|_| unique).into());
    let value = Bytes::from(data.to_string());
    change(vec![Write::update(path_of(cluster), version, value)])
}

/// Whether the cluster has migrated, and where to.
pub fn migration(view: &mut View, cluster: &str) -> Result<Value, Halt> {
    if node_of(view, cluster)?.is_some()
        && let Some((policies, _)) = view.json(&cluster_policies(cluster))?
    {
        return Ok(policies);
    }
    // Pulsar returns the same error for an existing cluster without policies.
    reject(ResourceErrorKind::NotFound, "Cluster does not exist")
}

/// Sets a cluster's migration state (`ClusterPolicies`).
pub fn set_migration(view: &mut View, cluster: &str, policies: &Value) -> Result<Outcome, Halt> {
    if node_of(view, cluster)?.is_none() {
        return reject(ResourceErrorKind::NotFound, "Cluster does not exist");
    }
    let path = cluster_policies(cluster);
    let value = Bytes::from(policies.to_string());
    change(vec![match view.node(&path)? {
        Some((_, version)) => Write::update(path, version, value),
        None => Write::new(path, value),
    }])
}

/// Deletes a cluster that no tenant may use.
pub fn delete(view: &mut View, cluster: &str) -> Result<Outcome, Halt> {
    let path = path_of(cluster);
    let node = match is_valid_name(cluster) {
        true => view.node(&path)?,
        false => None,
    };
    let Some((_, version)) = node else {
        return reject(ResourceErrorKind::NotFound, "Cluster does not exist");
    };
    for tenant in view.children(crate::paths::POLICIES)? {
        let info = view.json(&crate::paths::tenant(&tenant))?;
        let uses = info.is_some_and(|(info, _)| {
            let allowed = info.get("allowedClusters").and_then(Value::as_array);
            allowed.is_some_and(|names| names.iter().any(|name| name == cluster))
        });
        if uses {
            return reject(
                ResourceErrorKind::Precondition,
                format!("Cluster not empty: tenant {tenant} may use it"),
            );
        }
    }
    let mut children = placement::nodes_of_cluster(view, cluster)?;
    children.push(cluster_policies(cluster));
    let (mut writes, mut last) = (Vec::new(), Write::delete(path, version));
    for child in children {
        if let Some((_, version)) = view.node(&child)? {
            // The condition also makes a remote store delete the child first.
            let is_deleted = Condition::Key(child.clone(), Expect::Absent);
            last.only_if.push(is_deleted);
            writes.push(Write::delete(child, version));
        }
    }
    writes.push(last);
    change(writes)
}

pub(crate) fn node_of(view: &mut View, cluster: &str) -> Result<Option<(Value, i64)>, Halt> {
    match is_valid_name(cluster) {
        true => view.json(&path_of(cluster)),
        false => Ok(None),
    }
}
