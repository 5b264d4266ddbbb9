//! Refuses to join a cluster whose data this broker could damage.
//!
//! Java brokers store cursors and topic policies in other formats. Each side would miss the other's
//! subscriptions and retention, and delete messages that are still needed.
//!
//! The first Hulse broker of an initialized cluster writes `/hulse/cluster`: `{"format": 1,
//! "bookkeeperInstance": "...", "cluster": "..."}`. Older markers lack the name, and their instance
//! is null if the broker came before BookKeeper's metadata.

use hulse_metadata_store::{Expect, MetadataClient, MetadataError, MetadataStore};
use hulse_model::paths;
use hulse_resources::takeover::Phase;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use thiserror::Error;

pub(super) const MARKER: &str = paths::CLUSTER_MARKER;

/// The version of all formats that brokers share through the stores.
const FORMAT: u64 = 1;

/// The cursor that a Java broker creates in every namespace that it serves.
const JAVA_CURSOR: &str = "persistent/__change_events/__compaction";

const MIGRATE: &str = "Java and Hulse brokers store cursors and topic policies in different formats, \
    so sharing a cluster would lose messages; stop the Java brokers and run 'hulse takeover run' (see docs/operate/takeover.md)";

/// Why this broker must not join a cluster.
#[derive(Debug, Error)]
pub enum IncompatibleCluster {
    /// The initialization has not ended yet.
    #[error("{0}, or run 'hulse initialize-cluster-metadata'")]
    Uninitialized(String),
    /// The store holds the topics and brokers of a cluster with another name.
    #[error(
        "the metadata store belongs to the cluster {0} ({MARKER}), and two clusters would overwrite \
         each other's topics: check the cluster's name, or give each cluster its own path, as in \
         zk:HOST:PORT/NAME or etcd:http://HOST:PORT/NAME"
    )]
    OtherCluster(Value),
    /// A Java broker is running.
    #[error("a Java broker is registered at {0}. {MIGRATE}")]
    JavaBroker(String),
    /// A Java broker has stored topics.
    #[error("a Java broker has written {0}. {MIGRATE}")]
    JavaTopic(String),
    /// The data is not, or not wholly, in Hulse's formats.
    #[error("{0} (see docs/operate/takeover.md)")]
    Takeover(String),
    /// A later version of Hulse has changed the stored formats.
    #[error("{MARKER} holds {0}, but this version of Hulse supports format {FORMAT}: upgrade it")]
    Format(String),
    /// The topics' ledgers are in another BookKeeper cluster.
    #[error(
        "this cluster's ledgers are in the BookKeeper instance {expected}, but the broker is \
         connected to {found}: check bookkeeperMetadataServiceUri"
    )]
    BookKeeperInstance {
        /// The instance id that the first broker recorded.
        expected: Value,
        /// The instance id of the configured BookKeeper cluster.
        found: Value,
    },
    /// No instance was recorded, so ledgers may exist in another one.
    #[error(
        "{MARKER} names no BookKeeper instance, but the cluster has topics or running brokers. If \
         its ledgers are in the instance {0}, set bookkeeperInstance in that key to it; otherwise \
         check bookkeeperMetadataServiceUri"
    )]
    UnknownInstance(Value),
    /// The check could not be completed.
    #[error("cannot read or write the cluster's metadata: {0}")]
    Metadata(#[from] MetadataError),
}

/// Checks the cluster's metadata in `store` and BookKeeper's in `bookkeeper` at `ledgers_root`, and
/// marks a new cluster as Hulse's. Writes nothing before both are initialized.
pub async fn check_cluster(
    store: Arc<dyn MetadataStore>,
    bookkeeper: Arc<dyn MetadataStore>,
    ledgers_root: &str,
    cluster: &str,
) -> Result<(), IncompatibleCluster> {
    let metadata = MetadataClient::new(store);
    check_name(&metadata, cluster).await?;
    if metadata.get(&paths::cluster(cluster)).await?.is_none() {
        return Err(IncompatibleCluster::Uninitialized(format!(
            "the metadata store has no cluster named {cluster:?}: check clusterName and \
             metadataStoreUrl"
        )));
    }
    let instance = instance(&MetadataClient::new(bookkeeper), ledgers_root).await?;
    check_brokers(&metadata).await?;
    // After a conflict, another broker was first.
    loop {
        let marked = async {
            let is_taken_over = check_takeover(&metadata).await?;
            if !is_taken_over {
                check_topics(&metadata).await?;
            }
            mark(&metadata, cluster, &instance, is_taken_over).await
        };
        match marked.await {
            Err(IncompatibleCluster::Metadata(MetadataError::BadVersion(..))) => {}
            result => return result,
        }
    }
}

/// Call before reading the marker: a Hulse broker writes topics after it.
async fn check_topics(metadata: &MetadataClient) -> Result<(), IncompatibleCluster> {
    let namespaces = metadata.descendants(paths::MANAGED_LEDGERS, 2).await?;
    let cursors: Vec<String> = (namespaces.iter())
        .map(|namespace| format!("{namespace}/{JAVA_CURSOR}"))
        .collect();
    for (path, cursor) in cursors.iter().zip(metadata.get_each(&cursors).await) {
        if cursor?.is_some() {
            return Err(IncompatibleCluster::JavaTopic(path.clone()));
        }
    }
    Ok(())
}

/// Whether the cluster was taken over. Fails unless that is complete. The first broker ends the time for an undo.
async fn check_takeover(metadata: &MetadataClient) -> Result<bool, IncompatibleCluster> {
    let Some((value, stat)) = metadata.get(paths::TAKEOVER).await? else {
        return Ok(false);
    };
    let phase = Phase::decode(&value).map_err(IncompatibleCluster::Takeover)?;
    if phase != Phase::Converted {
        phase
            .check_serving()
            .map_err(IncompatibleCluster::Takeover)?;
        return Ok(true);
    }
    let mut state = parse(&value);
    state["phase"] = json!(Phase::Held);
    metadata
        .write_or_fail(
            paths::TAKEOVER,
            state.to_string().into(),
            Expect::Version(stat.version),
        )
        .await?;
    Ok(true)
}

/// Fails if the brokers of another cluster use this store.
pub(super) async fn check_name(
    metadata: &MetadataClient,
    cluster: &str,
) -> Result<(), IncompatibleCluster> {
    let (marker, _) = metadata.get(MARKER).await?.unzip();
    check_marked_name(&parse(&marker.unwrap_or_default()), cluster)
}

/// A text that the brokers of a cluster share with no others, and that tells nothing about it.
pub(crate) async fn cluster_id(
    metadata: &MetadataClient,
    cluster: &str,
) -> Result<String, MetadataError> {
    let (marker, _) = metadata.get(MARKER).await?.unzip();
    let instance = parse(&marker.unwrap_or_default())
        .get("bookkeeperInstance")
        .cloned();
    let hash = Sha256::digest(json!([instance, cluster]).to_string());
    let digits = hash.iter().take(8).map(|byte| format!("{byte:02x}"));
    Ok(format!("cluster-{}", String::from_iter(digits)))
}

fn check_marked_name(marker: &Value, cluster: &str) -> Result<(), IncompatibleCluster> {
    match marker.get("cluster") {
        Some(name) if name != cluster => Err(IncompatibleCluster::OtherCluster(name.clone())),
        _ => Ok(()),
    }
}

/// BookKeeper's instance id. Null for a cluster whose bookies have joined without one.
async fn instance(bookkeeper: &MetadataClient, root: &str) -> Result<Value, IncompatibleCluster> {
    // Cookies first: the id is written before them, if at all.
    let cookies = bookkeeper
        .descendants(&format!("{root}/cookies"), 1)
        .await?;
    match bookkeeper.get(&format!("{root}/INSTANCEID")).await? {
        Some((id, _)) => Ok(json!(String::from_utf8_lossy(&id))),
        None if !cookies.is_empty() => Ok(Value::Null),
        None => Err(IncompatibleCluster::Uninitialized(format!(
            "BookKeeper's metadata store has no {root}/INSTANCEID: check \
             bookkeeperMetadataServiceUri"
        ))),
    }
}

/// Creates or completes the marker, unless it contradicts this broker.
async fn mark(
    metadata: &MetadataClient,
    cluster: &str,
    instance: &Value,
    is_taken_over: bool,
) -> Result<(), IncompatibleCluster> {
    let stored = metadata.get(MARKER).await?;
    let (old, expect) = match &stored {
        Some((bytes, stat)) => (parse(bytes), Expect::Version(stat.version)),
        None => (json!({"format": FORMAT}), Expect::Absent),
    };
    if old["format"] != FORMAT {
        return Err(IncompatibleCluster::Format(old.to_string()));
    }
    check_marked_name(&old, cluster)?;
    let refusal = match &old["bookkeeperInstance"] {
        _ if stored.is_none() && is_taken_over => None,
        _ if stored.is_none() => {
            let mut topics = metadata.descendants(paths::MANAGED_LEDGERS, 4).await?;
            topics.pop().map(IncompatibleCluster::JavaTopic)
        }
        expected if expected == instance => None,
        Value::Null => {
            let refusal = IncompatibleCluster::UnknownInstance(instance.clone());
            may_have_ledgers(metadata).await?.then_some(refusal)
        }
        expected => Some(IncompatibleCluster::BookKeeperInstance {
            expected: expected.clone(),
            found: instance.clone(),
        }),
    };
    if let Some(refusal) = refusal {
        // What was found may be the work of a broker that has marked the cluster meanwhile.
        return Err(match metadata.get(MARKER).await? == stored {
            true => refusal,
            false => MetadataError::BadVersion(MARKER.to_owned(), "no change".to_owned()).into(),
        });
    }
    let mut new = old.clone();
    (new["bookkeeperInstance"], new["cluster"]) = (instance.clone(), cluster.into());
    if new != old {
        metadata
            .write_or_fail(MARKER, new.to_string().into(), expect)
            .await?;
    }
    Ok(())
}

/// Whether a broker runs, or a topic or schema exists. Brokers come first, as they create the others.
async fn may_have_ledgers(metadata: &MetadataClient) -> Result<bool, MetadataError> {
    for (root, depth) in [
        (paths::cluster::BROKERS, 1),
        (paths::MANAGED_LEDGERS, 4),
        ("/schemas", 3),
    ] {
        if !metadata.descendants(root, depth).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn check_brokers(metadata: &MetadataClient) -> Result<(), IncompatibleCluster> {
    let brokers = metadata.descendants("/loadbalance/brokers", 1).await?;
    for (path, report) in brokers.iter().zip(metadata.get_each(&brokers).await) {
        if report?.is_some_and(|report| parse(&report)["implementation"] != "hulse") {
            return Err(IncompatibleCluster::JavaBroker(path.clone()));
        }
    }
    Ok(())
}

fn parse(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_default()
}

#[cfg(test)]
mod tests;
