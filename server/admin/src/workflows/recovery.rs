//! Intent records, and the completion at startup of the operations that left one.

use super::Workflows;
use super::deletion::DeleteError;
use crate::http::error::ApiResult;
use hulse_events::AdminOp;
use hulse_model::TopicName;
use hulse_resources::ResourceRequest;
use serde::Deserialize;

/// An unfinished deletion or partition expansion.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Intent {
    topic: TopicName,
    /// Whether a partitioned topic is marked as deleted. `None` for a non-partitioned topic.
    is_marked: Option<bool>,
    partitions: Option<u32>,
}

impl Workflows {
    /// Completes the operations that a previous process left unfinished.
    pub async fn resume_interrupted(&self) {
        for Intent { topic, .. } in self.list_intents().await {
            // An admin request may already be working on this topic.
            let Ok(_guard) = self.locks.try_acquire(&topic) else {
                continue;
            };
            // Re-read under the lock: a request may have completed the operation, and the topic may
            // have been recreated.
            let intents = self.list_intents().await;
            let Some(intent) = intents.iter().find(|intent| intent.topic == topic) else {
                continue;
            };
            let is_complete = match intent.is_marked {
                Some(true) => self.finish_deleting_partitioned(&topic).await,
                Some(false) => {
                    let partitions = intent.partitions.unwrap_or_default();
                    self.finish_expansion(&topic, partitions).await
                }
                None => self.finish_deleting_non_partitioned(&topic).await,
            };
            // Otherwise the next start tries again.
            if is_complete {
                self.clear_intent(&topic).await;
            }
        }
    }

    async fn list_intents(&self) -> Vec<Intent> {
        let intents = self.broker.metadata(ResourceRequest::Intents).await;
        intents.unwrap_or_else(|error| {
            tracing::warn!("cannot resume interrupted topic deletions: {error}");
            Vec::new()
        })
    }

    async fn finish_deleting_partitioned(&self, topic: &TopicName) -> bool {
        match self.delete_partitioned(topic, false).await {
            Ok(()) => tracing::info!("completed the interrupted deletion of {topic}"),
            Err(DeleteError::Incomplete(_)) => {
                tracing::warn!(
                    "cannot complete the deletion of {topic}; it will be retried at the next start"
                );
                return false;
            }
            Err(DeleteError::NotStarted(_) | DeleteError::NotFound(_)) => {}
        }
        true
    }

    /// Resumes a possible expansion, so that all partitions have the first partition's
    /// subscriptions.
    async fn finish_expansion(&self, topic: &TopicName, partitions: u32) -> bool {
        let expanded = self
            .expand_partitions_locked(topic, partitions, 0)
            .await
            .is_ok();
        if !expanded {
            tracing::warn!(
                "cannot create all partitions and subscriptions of {topic}; this will be retried \
                 at the next start"
            );
        }
        expanded
    }

    async fn finish_deleting_non_partitioned(&self, topic: &TopicName) -> bool {
        let failure = match self.broker.execute(topic, AdminOp::Open).await {
            // The log was not yet marked as deleted, so the topic is intact and is kept.
            Ok(_) => return true,
            // Opening a log that is marked as deleted completes its deletion.
            Err(error) if error.is_not_found() => {
                tracing::info!("completed the interrupted deletion of {topic}");
                self.delete_policies_and_schemas(topic).await.err()
            }
            Err(error) => Some(format!("cannot complete the deletion of {topic}: {error}")),
        };
        failure.is_none_or(|failure| {
            tracing::warn!("{failure}");
            false
        })
    }

    /// Stores an intent record. Returns true if the topic had none.
    pub(super) async fn record_intent(&self, topic: &TopicName) -> ApiResult<bool> {
        let topic = topic.clone();
        let request = ResourceRequest::RecordIntent { topic };
        self.broker.metadata(request).await
    }

    /// Clears the record of an operation that did not start. A pre-existing record belongs to
    /// another unfinished operation and is kept.
    pub(super) async fn clear_own_intent(&self, topic: &TopicName, is_first: bool) {
        if is_first {
            self.clear_intent(topic).await;
        }
    }

    /// Clears the record of a completed operation.
    pub(super) async fn clear_intent(&self, topic: &TopicName) {
        let topic = topic.clone();
        let request = ResourceRequest::ClearIntent { topic };
        // A leftover record only costs one check at the next start.
        drop(self.broker.update_metadata(request).await);
    }
}
