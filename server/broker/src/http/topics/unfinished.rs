//! What takes several changes, and may be interrupted between them: deleting a topic, and giving one more partitions. Each is
//! noted while it lasts, and finished at the next start.

use super::deletions::Stopped;
use crate::http::Pages;
use crate::http::answer::Answer;
use hulse_events::{RefusalCode, TopicTask};
use hulse_model::TopicName;
use hulse_resources::{No, Question};
use serde_json::Value;
use std::collections::BTreeMap;

impl Pages {
    /// Finishes what an earlier process began and could not finish.
    pub async fn finish_what_was_begun(&self) {
        for topic in self.noted().await.into_keys() {
            // A client may have come first.
            let Some(_claim) = self.claims.claim(&topic) else {
                continue;
            };
            // Or come and gone: then it is another topic, of which nothing is noted.
            let Some(noted) = self.noted().await.remove(&topic) else {
                continue;
            };
            let is_over = match noted.get("isMarked") {
                Some(Value::Bool(true)) => self.finish_deleting_partitioned(&topic).await,
                Some(Value::Bool(false)) => {
                    let partitions = noted.get("partitions").and_then(Value::as_u64);
                    let partitions = partitions.and_then(|count| u32::try_from(count).ok());
                    self.finish_growing(&topic, partitions.unwrap_or_default())
                        .await
                }
                _ => self.finish_deleting_plain(&topic).await,
            };
            // Otherwise the next start tries again.
            if is_over {
                self.forget_note(&topic).await;
            }
        }
    }

    /// What is noted now.
    async fn noted(&self) -> BTreeMap<TopicName, Value> {
        let noted = match self.house.clerk.ask(Question::Unfinished).await {
            Ok(Value::Array(noted)) => noted,
            Ok(_) => Vec::new(),
            Err(no) => {
                tracing::warn!("interrupted deletions are not finished: {no}");
                Vec::new()
            }
        };
        let named = |noted: Value| {
            let name = noted.get("topic").and_then(Value::as_str);
            let topic = name.and_then(|name| TopicName::parse(name).ok())?;
            Some((topic, noted))
        };
        noted.into_iter().filter_map(named).collect()
    }

    async fn finish_deleting_partitioned(&self, topic: &TopicName) -> bool {
        match self.delete_partitioned(topic, false).await {
            Ok(()) => tracing::info!("{topic}: its deletion was interrupted, and is finished now"),
            Err(Stopped::Halfway(_)) => {
                tracing::warn!(
                    "the deletion of {topic} is not finished; the next start tries again"
                );
                return false;
            }
            Err(Stopped::Untouched(_) | Stopped::Missing(_)) => {}
        }
        true
    }

    /// Perhaps it was to grow: who is on the first partition is to be on all.
    async fn finish_growing(&self, topic: &TopicName, partitions: u32) -> bool {
        let grown = self.grow_claimed(topic, partitions, 0).await.is_ok();
        if !grown {
            tracing::warn!(
                "{topic} does not have all partitions or subscriptions yet that it was to get; the next start tries again"
            );
        }
        grown
    }

    async fn finish_deleting_plain(&self, topic: &TopicName) -> bool {
        let problem = match self.finder.task(topic, TopicTask::Open).await {
            // Its log was not marked yet: nothing of it was deleted, and nothing will be.
            Ok(_) => return true,
            // To open a marked log is to finish its deletion.
            Err(refusal) if refusal.code == RefusalCode::TopicNotFound => {
                tracing::info!("{topic}: its deletion was interrupted, and is finished now");
                self.forget_belongings(topic).await.err()
            }
            Err(refusal) => Some(format!(
                "the deletion of {topic} is not finished: {}",
                refusal.message
            )),
        };
        problem.is_none_or(|problem| {
            tracing::warn!("{problem}");
            false
        })
    }

    /// Whether nothing was noted of the topic yet.
    pub(super) async fn note(&self, topic: &TopicName) -> Result<bool, No> {
        let topic = topic.clone();
        let noted = self.house.clerk.ask(Question::NoteUnfinished { topic });
        Ok(noted.await? == Value::Bool(true))
    }

    /// Nothing was begun. A note that was there before is of something else, which is not finished.
    pub(super) async fn forget_own_note(&self, topic: &TopicName, is_first: bool) {
        if is_first {
            self.forget_note(topic).await;
        }
    }

    /// What was noted is over.
    pub(super) async fn forget_note(&self, topic: &TopicName) {
        let topic = topic.clone();
        // A note that stays costs the next start one look at the topic.
        drop(
            self.house
                .clerk
                .ask(Question::ForgetUnfinished { topic })
                .await,
        );
    }
}

/// Somebody else deletes it, or gives it more partitions.
pub(super) fn is_changing(topic: &TopicName) -> Answer {
    let text = format!("Topic {topic} is being deleted, or gets more partitions; try again");
    Answer::refused(503, &text)
}
