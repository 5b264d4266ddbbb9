//! Intent records, and the completion of the operations that left one without a lease.

use super::deletion::DeleteError;
use super::{LeasedTopic, Workflows};
use crate::http::error::ApiResult;
use hulse_broker::handle::Changes;
use hulse_events::AdminOp;
use hulse_model::{TopicName, paths};
use hulse_resources::ResourceRequest;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a broker of a cluster leaves an operation alone that it could not complete. Its own
/// attempt releases a lease, which would otherwise start the next one at once.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The pause between listings of the intents while many leases change.
const LISTING_DELAY: Duration = Duration::from_millis(200);

/// An unfinished deletion or partition expansion.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Intent {
    topic: TopicName,
    /// Whether a partitioned topic is marked as deleted. `None` for a non-partitioned topic.
    is_marked: Option<bool>,
    partitions: Option<u32>,
    /// Whether the topic is deleted only if it has no partition.
    #[serde(default)]
    is_inactive: bool,
}

impl Workflows {
    /// Completes the operations that a previous process left unfinished.
    pub async fn resume_interrupted(&self) {
        self.resume_except(&mut BTreeMap::new()).await;
    }

    /// Completes unfinished operations now and whenever a lease disappears.
    pub async fn resume_continuously(&self) {
        let leases = match self.broker.watch_metadata(paths::TOPIC_LEASES) {
            Ok(leases) => leases,
            Err(error) => return tracing::error!("cannot resume topic deletions: {error}"),
        };
        let mut failed = BTreeMap::new();
        loop {
            failed.retain(|_, at: &mut Instant| at.elapsed() < RETRY_DELAY);
            self.resume_except(&mut failed).await;
            sleep(LISTING_DELAY).await;
            drop(timeout(RETRY_DELAY, leases.next(Changes::default())).await);
        }
    }

    /// Skips the topics in `failed`, and adds those that stay unfinished.
    async fn resume_except(&self, failed: &mut BTreeMap<TopicName, Instant>) {
        let intents = self.broker.metadata(ResourceRequest::Intents).await;
        let intents: Vec<Intent> = intents.unwrap_or_else(|error| {
            tracing::warn!("cannot resume interrupted topic deletions: {error}");
            Vec::new()
        });
        for Intent { topic, .. } in intents {
            if failed.contains_key(&topic) {
                continue;
            }
            // An admin request or another broker may be faster.
            let Ok(leased) = LeasedTopic::acquire(&self.broker, &topic).await else {
                continue;
            };
            match leased.resume().await {
                Ok(()) => leased.clear_intent().await,
                Err(failure) => {
                    tracing::warn!("{failure}; this will be retried");
                    failed.insert(topic, Instant::now());
                }
            }
            leased.release().await;
        }
    }
}

impl LeasedTopic {
    async fn resume(&self) -> Result<(), String> {
        let topic = &self.topic;
        // Read again under the lease: the operation may have completed, and the topic may have been
        // recreated.
        let intent = self
            .lease
            .metadata(ResourceRequest::Intent {
                topic: topic.clone(),
            })
            .await;
        let intent =
            intent.map_err(|error| format!("cannot read the intent of {topic}: {error}"))?;
        let Some(Intent {
            is_marked,
            is_inactive,
            partitions,
            ..
        }) = intent
        else {
            return Ok(());
        };
        let not_deleted = |error| format!("cannot complete the deletion of {topic}: {error}");
        match is_marked {
            // Completing a possible expansion gives all partitions the first one's subscriptions.
            Some(false) => {
                return self
                    .expand(partitions.unwrap_or_default(), 0)
                    .await
                    .map_err(|error| {
                        format!(
                            "cannot create all partitions and subscriptions of {topic}: {error}"
                        )
                    });
            }
            Some(true) if is_inactive => {
                return self.delete_unless_recreated().await.map_err(not_deleted);
            }
            Some(true) => match self.delete_partitioned(false).await {
                Ok(()) | Err(DeleteError::NotFound(_)) => {}
                // The topic is still marked, so its intent must stay.
                Err(DeleteError::NotStarted(error) | DeleteError::Incomplete(error)) => {
                    return Err(not_deleted(error));
                }
            },
            None => match self
                .broker
                .execute_leased(topic, AdminOp::Open, self.lease.path())
                .await
            {
                // The log was not yet marked as deleted, so the topic is intact and is kept.
                Ok(()) => return Ok(()),
                // Opening a log that is marked as deleted completes its deletion.
                Err(error) if error.is_not_found() => self.delete_policies_and_schemas().await?,
                Err(error) => return Err(not_deleted(error)),
            },
        }
        tracing::info!("completed the interrupted deletion of {topic}");
        Ok(())
    }

    /// Stores an intent record. Returns true if the topic had none.
    pub(super) async fn record_intent(&self) -> ApiResult<bool> {
        let topic = self.topic.clone();
        self.lease
            .metadata(ResourceRequest::RecordIntent { topic })
            .await
    }

    /// Clears the record of a completed operation.
    pub(super) async fn clear_intent(&self) {
        let topic = self.topic.clone();
        // A leftover record only costs one check by the recovery.
        drop(
            self.lease
                .update_metadata(ResourceRequest::ClearIntent { topic })
                .await,
        );
    }
}
