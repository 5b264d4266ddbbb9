//! Refuses to join a cluster whose data this broker could damage.
//!
//! Java brokers store cursors and topic policies in other formats. Each side would miss the other's
//! subscriptions and retention, and delete messages that are still needed.
//!
//! The first Hulse broker writes `/hulse/cluster`: `{"format": 1, "bookkeeperInstance": "..."}`.

use super::MetadataClient;
use super::initial::create_missing;
use hulse_metadata_store::{MetadataError, MetadataStore};
use hulse_model::paths;
use serde_json::{Value, json};
use std::sync::Arc;
use thiserror::Error;

const MARKER: &str = "/hulse/cluster";

/// The version of all formats that brokers share through the stores.
const FORMAT: u64 = 1;

/// The cursor that a Java broker creates in every namespace that it serves.
const JAVA_CURSOR: &str = "persistent/__change_events/__compaction";

const MIGRATE: &str = "Java and Hulse brokers store cursors and topic policies in different formats, \
    so sharing a cluster would lose messages; initialize a new cluster for Hulse (see docs/cluster.md)";

/// Why this broker must not join a cluster.
#[derive(Debug, Error)]
pub enum IncompatibleCluster {
    /// A Java broker is running.
    #[error("a Java broker is registered at {0}. {MIGRATE}")]
    JavaBroker(String),
    /// A Java broker has stored topics.
    #[error("a Java broker has written {0}. {MIGRATE}")]
    JavaTopic(String),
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
    /// The check could not be completed.
    #[error("cannot read the cluster's metadata: {0}")]
    Metadata(#[from] MetadataError),
}

/// Checks the cluster's metadata in `store` and BookKeeper's in `bookkeeper` at `ledgers_root`, and
/// marks a new cluster as Hulse's.
pub async fn check_cluster(
    store: Arc<dyn MetadataStore>,
    bookkeeper: Arc<dyn MetadataStore>,
    ledgers_root: &str,
) -> Result<(), IncompatibleCluster> {
    let metadata = MetadataClient::new(store);
    check_brokers(&metadata).await?;
    // List the topics before reading the marker: a Hulse broker writes them in the other order.
    let namespaces = metadata.descendants(paths::MANAGED_LEDGERS, 2).await?;
    let cursors: Vec<String> = (namespaces.iter())
        .map(|namespace| format!("{namespace}/{JAVA_CURSOR}"))
        .collect();
    for (path, cursor) in cursors.iter().zip(metadata.get_all(&cursors).await) {
        if cursor?.is_some() {
            return Err(IncompatibleCluster::JavaTopic(path.clone()));
        }
    }
    let instance = MetadataClient::new(bookkeeper)
        .get(&format!("{ledgers_root}/INSTANCEID"))
        .await?;
    let instance = json!(instance.map(|(id, _)| String::from_utf8_lossy(&id).into_owned()));
    if metadata.get(MARKER).await?.is_none() {
        let mut topics = metadata.descendants(paths::MANAGED_LEDGERS, 4).await?;
        if let Some(topic) = topics.pop()
            && metadata.get(MARKER).await?.is_none()
        {
            return Err(IncompatibleCluster::JavaTopic(topic));
        }
        let marker = json!({"format": FORMAT, "bookkeeperInstance": instance});
        create_missing(&metadata, vec![(MARKER.to_owned(), marker.to_string())]).await?;
    }
    let (marker, _) = metadata.get(MARKER).await?.unzip();
    check_marker(&marker.unwrap_or_default(), instance)
}

async fn check_brokers(metadata: &MetadataClient) -> Result<(), IncompatibleCluster> {
    let brokers = metadata.descendants("/loadbalance/brokers", 1).await?;
    for (path, report) in brokers.iter().zip(metadata.get_all(&brokers).await) {
        if report?.is_some_and(|report| parse(&report)["implementation"] != "hulse") {
            return Err(IncompatibleCluster::JavaBroker(path.clone()));
        }
    }
    Ok(())
}

fn check_marker(bytes: &[u8], found: Value) -> Result<(), IncompatibleCluster> {
    let marker = parse(bytes);
    if marker["format"] != FORMAT {
        return Err(IncompatibleCluster::Format(marker.to_string()));
    }
    let expected = marker["bookkeeperInstance"].clone();
    if expected != found {
        return Err(IncompatibleCluster::BookKeeperInstance { expected, found });
    }
    Ok(())
}

fn parse(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_store::TestStore;

    const TOPIC: &str = "/managed-ledgers/t/n/persistent/orders";

    async fn check(store: &Arc<TestStore>) -> String {
        let result = check_cluster(store.clone(), store.clone(), "/ledgers").await;
        result.map_or_else(|error| error.to_string(), |()| "ok".to_owned())
    }

    #[tokio::test]
    async fn only_a_java_registration_is_refused() {
        let (store, _) = TestStore::start();
        store.write(
            "/loadbalance/brokers/a:1",
            Some(r#"{"implementation":"hulse"}"#),
        );
        assert_eq!(check(&store).await, "ok");
        store.write(
            "/loadbalance/brokers/b:1",
            Some(r#"{"brokerVersionString":"4.0.8"}"#),
        );
        assert!(
            check(&store)
                .await
                .contains("registered at /loadbalance/brokers/b:1")
        );
    }

    #[tokio::test]
    async fn topics_from_before_the_first_hulse_broker_are_refused() {
        let (store, metadata) = TestStore::start();
        store.write(TOPIC, Some(""));
        assert!(check(&store).await.contains(TOPIC));
        assert_eq!(metadata.get(MARKER).await, Ok(None));
    }

    #[tokio::test]
    async fn later_topics_are_refused_only_if_a_java_broker_served_the_namespace() {
        let (store, _) = TestStore::start();
        assert_eq!(check(&store).await, "ok");
        store.write(TOPIC, Some(""));
        assert_eq!(check(&store).await, "ok");
        store.write(&format!("/managed-ledgers/t/n/{JAVA_CURSOR}"), Some(""));
        assert!(check(&store).await.contains("a Java broker has written"));
    }

    #[tokio::test]
    async fn another_bookkeeper_instance_or_a_newer_format_is_refused() {
        let (store, _) = TestStore::start();
        store.write("/ledgers/INSTANCEID", Some("one"));
        assert_eq!(check(&store).await, "ok");
        store.write("/ledgers/INSTANCEID", Some("two"));
        assert!(
            check(&store)
                .await
                .contains("check bookkeeperMetadataServiceUri")
        );
        store.write(MARKER, Some(r#"{"format":2,"bookkeeperInstance":"two"}"#));
        assert!(check(&store).await.contains("upgrade it"));
    }

    #[tokio::test]
    async fn unreadable_metadata_is_refused() {
        let (store, _) = TestStore::start();
        store.set_unreadable(&["/managed-ledgers"]);
        assert!(check(&store).await.contains("cannot read"));
    }
}
