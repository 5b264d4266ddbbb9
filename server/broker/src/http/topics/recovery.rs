//! What takes several changes, and may be interrupted between them: deleting a topic, and giving one more partitions. Each is
//! noted while it lasts, and finished at the next start.

use super::deletions::DeleteError;
use crate::http::HttpApi;
use crate::http::response::HttpResponse;
use hulse_events::{AdminOp, ErrorCode};
use hulse_model::TopicName;
use hulse_resources::{ResourceError, ResourceRequest};
use serde_json::Value;
use std::collections::BTreeMap;

impl HttpApi {
    /// Finishes what an earlier process began and could not finish.
    pub async fn resume_interrupted_operations(&self) {
        for topic in self.list_intents().await.into_keys() {
            // A client may have come first.
            let Some(_guard) = self.topic_locks.try_acquire(&topic) else {
                continue;
            };
            // Or come and gone: then it is another topic, of which nothing is noted.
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

    /// What is noted now.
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
                tracing::warn!("interrupted deletions are not finished: {error}");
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
            Ok(()) => tracing::info!("{topic}: its deletion was interrupted, and is finished now"),
            Err(DeleteError::Incomplete(_)) => {
                tracing::warn!(
                    "the deletion of {topic} is not finished; the next start tries again"
                );
                return false;
            }
            Err(DeleteError::NotStarted(_) | DeleteError::NotFound(_)) => {}
        }
        true
    }

    /// Perhaps it was to grow: who is on the first partition is to be on all.
    async fn finish_expansion(&self, topic: &TopicName, partitions: u32) -> bool {
        let expanded = self
            .expand_partitions_locked(topic, partitions, 0)
            .await
            .is_ok();
        if !expanded {
            tracing::warn!(
                "{topic} does not have all partitions or subscriptions yet that it was to get; the next start tries again"
            );
        }
        expanded
    }

    async fn finish_deleting_non_partitioned(&self, topic: &TopicName) -> bool {
        let failure = match self.topic_admin.execute(topic, AdminOp::Open).await {
            // Its log was not marked yet: nothing of it was deleted, and nothing will be.
            Ok(_) => return true,
            // To open a marked log is to finish its deletion.
            Err(error) if error.code == ErrorCode::TopicNotFound => {
                tracing::info!("{topic}: its deletion was interrupted, and is finished now");
                self.delete_policies_and_schemas(topic).await.err()
            }
            Err(error) => Some(format!(
                "the deletion of {topic} is not finished: {}",
                error.message
            )),
        };
        failure.is_none_or(|failure| {
            tracing::warn!("{failure}");
            false
        })
    }

    /// Whether nothing was noted of the topic yet.
    pub(super) async fn record_intent(&self, topic: &TopicName) -> Result<bool, ResourceError> {
        let topic = topic.clone();
        let intent = self
            .broker
            .resources
            .request(ResourceRequest::RecordIntent { topic });
        Ok(intent.await? == Value::Bool(true))
    }

    /// Nothing was begun. A note that was there before is of something else, which is not finished.
    pub(super) async fn clear_own_intent(&self, topic: &TopicName, is_first: bool) {
        if is_first {
            self.clear_intent(topic).await;
        }
    }

    /// What was noted is over.
    pub(super) async fn clear_intent(&self, topic: &TopicName) {
        let topic = topic.clone();
        // A note that stays costs the next start one look at the topic.
        drop(
            self.broker
                .resources
                .request(ResourceRequest::ClearIntent { topic })
                .await,
        );
    }
}

/// Somebody else deletes it, or gives it more partitions.
pub(super) fn topic_busy_error(topic: &TopicName) -> HttpResponse {
    let text = format!("Topic {topic} is being deleted, or gets more partitions; try again");
    HttpResponse::error(503, &text)
}
