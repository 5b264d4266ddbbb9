//! Creates the partitioned topic of the transaction coordinators.

use super::initial::{create_missing, namespace, tenant};
use hulse_events::transactions::COORDINATOR_TOPIC;
use hulse_metadata_store::{Expect, MetadataClient, MetadataError};
use hulse_model::{TopicName, paths};
use serde_json::{Map, Value, json};

/// Of a namespace that is created here.
const BUNDLES: u32 = 16;

fn topic() -> TopicName {
    TopicName::parse(COORDINATOR_TOPIC).expect("Invariant: the name is valid")
}

/// Creates what is missing of the topic, its namespace and its tenant.
pub async fn create(
    metadata: &MetadataClient,
    cluster: &str,
    count: u32,
) -> Result<(), MetadataError> {
    let topic = topic();
    for (path, value) in [
        (paths::tenant(topic.namespace().tenant()), tenant(cluster)),
        (
            paths::policies(topic.namespace()),
            namespace(cluster, BUNDLES),
        ),
        (paths::partitioned(&topic), json!({"partitions": count})),
    ] {
        // A broker must start while a shared configuration store takes no writes.
        if metadata.get(&path).await?.is_none() {
            create_missing(metadata, vec![(path, value.to_string())]).await?;
        }
    }
    Ok(())
}

/// Like [`create`], but also raises a lower count.
pub async fn grow_to(
    metadata: &MetadataClient,
    cluster: &str,
    count: u32,
) -> Result<(), MetadataError> {
    create(metadata, cluster, count).await?;
    let path = paths::partitioned(&topic());
    let invalid = || MetadataError::Io(path.clone(), "expected a JSON object".to_owned());
    let (bytes, stat) = metadata.get(&path).await?.ok_or_else(invalid)?;
    let mut record: Map<String, Value> = serde_json::from_slice(&bytes).map_err(|_| invalid())?;
    let before = record.insert("partitions".to_owned(), count.into());
    if before.and_then(|before| before.as_u64()) >= Some(count.into()) {
        return Ok(());
    }
    metadata
        .write_or_fail(
            &path,
            Value::from(record).to_string().into(),
            Expect::Version(stat.version),
        )
        .await
}
