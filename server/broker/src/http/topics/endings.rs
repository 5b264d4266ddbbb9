//! Pages that end the growth of a topic, or take away what it holds.

use crate::http::Pages;
use crate::http::answer::Answer;
use hulse_events::{Refusal, RefusalCode, TaskResult, TopicTask};
use hulse_model::{Domain, Position, TopicName};
use serde_json::{Map, Value, json};

const NOT_PARTITIONED: &str = "Termination of a non-partitioned topic is not allowed using partitioned-terminate, please \
                               use terminate commands";

impl Pages {
    /// The answer to a path below a topic; `None`: it is none of these.
    pub(super) async fn ending_page(
        &self,
        method: &str,
        topic: &TopicName,
        rest: &[&str],
    ) -> Option<Answer> {
        let is_kept = topic.domain() == Domain::Persistent;
        let result = match (method, rest) {
            ("POST", ["terminate"]) if !is_kept => Err(Answer::refused(
                406,
                "Need to provide a persistent topic name",
            )),
            ("POST", ["trim"]) if !is_kept => {
                let no = "Trim on a non-persistent topic is not allowed";
                Err(Answer::refused(405, no))
            }
            ("DELETE", ["truncate"]) if !is_kept => Err(Answer::refused(412, "unsupport truncate")),
            ("POST", ["terminate"]) => self.terminate(topic).await,
            ("POST", ["terminate", "partitions"]) => self.terminate_partitions(topic).await,
            ("POST", ["trim"]) => self.trim(topic).await,
            ("DELETE", ["truncate"]) => self.truncate(topic).await,
            _ => return None,
        };
        Some(result.unwrap_or_else(|answer| answer))
    }

    async fn terminate(&self, topic: &TopicName) -> Result<Answer, Answer> {
        if hulse_resources::is_system_topic(topic.local()) {
            let no = "Termination of a system topic is not allowed";
            return Err(Answer::refused(405, no));
        }
        let no = "Termination of a partitioned topic is not allowed";
        self.expect_one(topic, no).await?;
        match self.task(topic, TopicTask::Terminate).await? {
            TaskResult::Position(last) => Ok(Answer::json(&end_json(last))),
            _ => Err(Answer::refused(500, "the topic does not say where it ends")),
        }
    }

    async fn terminate_partitions(&self, topic: &TopicName) -> Result<Answer, Answer> {
        let not_partitioned = || Answer::refused(405, NOT_PARTITIONED);
        let parts = match self.finder.find(topic.clone(), false).await {
            Ok(count) if topic.partition().is_none() => topic.partitions(count),
            // One that is not there has no partitions either.
            Ok(_) => return Err(not_partitioned()),
            Err(no) if no.is_missing_topic() => return Err(not_partitioned()),
            Err(no) => return Err(Answer::of_topic(topic, &no)),
        };
        let parts: Vec<TopicName> = parts.collect();
        if parts.is_empty() {
            return Err(not_partitioned());
        }
        let mut ends = Map::new();
        for (index, part) in parts.into_iter().enumerate() {
            match self.task(&part, TopicTask::Terminate).await {
                Ok(TaskResult::Position(last)) => {
                    ends.insert(index.to_string(), end_json(last));
                }
                // Somebody has deleted this partition alone.
                Err(no) if no.is_not_found() => {}
                Err(no) => return Err(no),
                Ok(_) => {}
            }
        }
        Ok(Answer::json(&ends))
    }

    /// What nobody needs and retention does not keep goes now instead of soon.
    async fn trim(&self, topic: &TopicName) -> Result<Answer, Answer> {
        let task = TopicTask::Trim { regardless: false };
        let all = self.all_of(topic).await;
        let all = all.map_err(|no| trim_refused(topic, &no))?;
        let has_parts = all.len() > 1;
        for part in all {
            match self.finder.task(&part, task.clone()).await {
                Err(no) if !(has_parts && no.is_missing_topic()) => {
                    return Err(trim_refused(&part, &no));
                }
                Ok(_) | Err(_) => {}
            }
        }
        Ok(Answer::nothing(200))
    }

    /// All subscriptions go to the end, and everything before the ledger that takes entries is deleted.
    async fn truncate(&self, topic: &TopicName) -> Result<Answer, Answer> {
        let all = self.all_of(topic).await;
        let all = all.map_err(|no| Answer::of_topic(topic, &no))?;
        let has_parts = all.len() > 1;
        let mut refused = None;
        for part in all {
            match self.truncate_one(&part).await {
                // Somebody has deleted this partition alone.
                Err(no) if has_parts && no.is_not_found() => {}
                Err(no) => refused = refused.or(Some(no)),
                Ok(_) => {}
            }
        }
        refused.map_or(Ok(Answer::nothing(204)), Err)
    }

    async fn truncate_one(&self, topic: &TopicName) -> Result<TaskResult, Answer> {
        self.skip_all(topic, None).await?;
        let task = TopicTask::Trim { regardless: true };
        self.task(topic, task).await
    }

    /// The topic, or its partitions.
    async fn all_of(&self, topic: &TopicName) -> Result<Vec<TopicName>, Refusal> {
        Ok(match self.finder.find(topic.clone(), false).await? {
            0 => vec![topic.clone()],
            count => topic.partitions(count).collect(),
        })
    }
}

/// Of partitions too without their number, as Pulsar has it.
fn end_json(last: Position) -> Value {
    json!({
        "ledgerId": last.ledger,
        "entryId": last.entry,
        "partitionIndex": -1,
        "batchIndex": -1,
        "batchSize": 0,
    })
}

/// Pulsar does not say here that it is the namespace that is missing.
fn trim_refused(topic: &TopicName, refusal: &Refusal) -> Answer {
    match refusal.code {
        RefusalCode::TopicNotFound => Answer::refused(404, &format!("Topic {topic} not found")),
        _ => Answer::of_topic(topic, refusal),
    }
}
