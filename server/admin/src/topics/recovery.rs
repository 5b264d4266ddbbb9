//! Crash recovery for topic deletion and partition expansion. Each stores an intent record while it
//! runs, so that the next start can complete it.

use super::deletions::DeleteError;
use crate::HttpApi;
use crate::response::HttpResponse;
use hulse_events::{AdminOp, ErrorCode};
use hulse_model::TopicName;
use hulse_resources::{ResourceError, ResourceRequest};
use serde_json::Value;
use std::collections::BTreeMap;

impl HttpApi {
    /// Completes the operations that a previous process left unfinished.
    pub async fn resume_interrupted_operations(&self) {
        for topic in self.list_intents().await.into_keys() {
            // An admin request may already be working on this topic.
            let Some(_guard) = self.topic_locks.try_acquire(&topic) else {
                continue;
            };
            // Re-read under the lock: a request may have completed the operation, and the topic may
            // have been recreated.
            let Some(intent) = self.list_intents().await.remove(&topic) else {
                continue;
            };
            let is_complete = match intent.get("isMarked") {
                Some(Value::Bool(true)) => self.finish_deleting_partitioned(&topic).await,
                Some(Value::Bool(false)) => {
                    let partitions = intent.get("partitions").and_then(Value::as_u64);
                    let partitions = partitions.and_then(|count| u32::try_from(count).ok());
                    self.finish_expansion(&topic, partitions.unwrap_or_default())
                        .await
                }
                _ => self.finish_deleting_non_partitioned(&topic).await,
            };
            // Otherwise the next start tries again.
            if is_complete {
                self.clear_intent(&topic).await;
            }
        }
    }

    async fn list_intents(&self) -> BTreeMap<TopicName, Value> {
        let recorded = match self
            .broker
            .resources
            .request(ResourceRequest::Intents)
            .await
        {
            Ok(Value::Array(recorded)) => recorded,
            Ok(_) => Vec::new(),
            Err(error) => {
                tracing::warn!("cannot resume interrupted topic deletions: {error}");
                Vec::new()
            }
        };
        let with_topic = |recorded: Value| {
            let name = recorded.get("topic").and_then(Value::as_str);
            let topic = name.and_then(|name| TopicName::parse(name).ok())?;
            Some((topic, recorded))
        };
        recorded.into_iter().filter_map(with_topic).collect()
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
        let failure = match self.topic_admin.execute(topic, AdminOp::Open).await {
            // The log was not yet marked as deleted, so the topic is intact and is kept.
            Ok(_) => return true,
            // Opening a log that is marked as deleted completes its deletion.
            Err(error) if error.code == ErrorCode::TopicNotFound => {
                tracing::info!("completed the interrupted deletion of {topic}");
                self.delete_policies_and_schemas(topic).await.err()
            }
            Err(error) => Some(format!(
                "cannot complete the deletion of {topic}: {}",
                error.message
            )),
        };
        failure.is_none_or(|failure| {
            tracing::warn!("{failure}");
            false
        })
    }

    /// Stores an intent record. Returns true if the topic had none.
    pub(super) async fn record_intent(&self, topic: &TopicName) -> Result<bool, ResourceError> {
        let topic = topic.clone();
        let intent = self
            .broker
            .resources
            .request(ResourceRequest::RecordIntent { topic });
        Ok(intent.await? == Value::Bool(true))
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
        // A leftover record only costs one check at the next start.
        drop(
            self.broker
                .resources
                .request(ResourceRequest::ClearIntent { topic })
                .await,
        );
    }
}

/// The response while another request is deleting or expanding the topic.
pub(super) fn topic_busy_error(topic: &TopicName) -> HttpResponse {
    let text =
        format!("Topic {topic} is being deleted or its partitions are being updated; try again");
    HttpResponse::error(503, &text)
}
