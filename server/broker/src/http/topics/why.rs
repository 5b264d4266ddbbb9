//! `GET /hulse/why/DOMAIN/TENANT/NAMESPACE/TOPIC[?subscription=NAME][&message=LEDGER:ENTRY[:PARTITION[:INDEX]]]`: what keeps messages from being
//! delivered, or producers from publishing. A page of our own; Pulsar has none like it.

use super::TopicPath;
use crate::http::Pages;
use crate::http::admin::query_value;
use crate::http::answer::Answer;
use hulse_events::{RefusalCode, TaskResult, TopicTask, Why};
use hulse_model::{Position, TopicName};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

/// Whoever asks why a topic does not open is not to wait as long as the topic does.
const METADATA_WAIT: Duration = Duration::from_secs(2);

/// A message as it is asked for.
#[derive(Clone, Copy)]
struct Asked {
    position: Position,
    partition: Option<u32>,
    /// Which one of a batch.
    index: Option<u32>,
}

impl Pages {
    pub(crate) async fn why(&self, path: &TopicPath<'_>, query: &str) -> Answer {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(answer) => return answer,
        };
        let reasons = self.reasons(&topic, query).await;
        reasons.map_or_else(|answer| answer, |all| Answer::json(&all))
    }

    async fn reasons(&self, topic: &TopicName, query: &str) -> Result<Vec<Value>, Answer> {
        let subscription = query_value(query, "subscription");
        let message = query_value(query, "message");
        let message = message.as_deref().map(message_of).transpose()?;
        let count = match timeout(METADATA_WAIT, self.finder.find(topic.clone(), false)).await {
            Ok(Ok(count)) => count,
            Ok(Err(no)) if no.code == RefusalCode::TopicNotFound => {
                return Err(Answer::of_topic(topic, &no));
            }
            // The topic itself says what it waits for.
            Ok(Err(_)) | Err(_) => 0,
        };
        let has_parts = count > 0;
        let (mut all, mut missing) = (Vec::new(), None);
        for part in parts_meant(topic, count, message)? {
            let task = TopicTask::Explain {
                subscription: subscription.clone(),
                message: message.map(|asked| (asked.position, asked.index)),
            };
            match self.task(&part, task).await {
                Ok(TaskResult::Why(found)) => {
                    all.extend(found.iter().map(|why| json_of(&part, why)));
                }
                Ok(_) => {}
                // A reader has its subscription on some partitions only.
                Err(answer) if has_parts && answer.is_not_found() => missing = Some(answer),
                Err(answer) => return Err(answer),
            }
        }
        match missing.filter(|_| all.is_empty()) {
            Some(answer) => Err(answer),
            None => Ok(all),
        }
    }
}

/// Whom to ask: ledgers belong to one partition, so for a message that is the one that its id names.
fn parts_meant(
    topic: &TopicName,
    count: u32,
    message: Option<Asked>,
) -> Result<Vec<TopicName>, Answer> {
    let indexes = match message {
        _ if count == 0 => return Ok(vec![topic.clone()]),
        None => 0..count,
        Some(asked) => match asked.partition.filter(|index| *index < count) {
            Some(index) => index..index + 1,
            None => {
                let text = format!(
                    "{topic} has {count} partitions: ask for a message as LEDGER:ENTRY:PARTITION, such as 3:17:0"
                );
                return Err(Answer::refused(400, &text));
            }
        },
    };
    Ok(indexes
        .filter_map(|index| topic.partition_name(index).ok())
        .collect())
}

fn json_of(topic: &TopicName, why: &Why) -> Value {
    json!({
        "topic": topic.to_string(),
        "about": why.about,
        "message": why.position.map(|position| position.to_string()),
        "reason": why.reason,
        "text": why.text,
    })
}

/// As people see ids: `ledger:entry`, and what clients append to that: `:partition`, and for one of a batch `:index`. C++ and Python
/// clients print them as `(ledger,entry,partition,index)`.
fn message_of(text: &str) -> Result<Asked, Answer> {
    let plain = text.trim_start_matches('(').trim_end_matches(')');
    let mut numbers = plain.split([':', ',']).map(str::parse::<i64>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(ledger)), Some(Ok(entry))) => {
            // -1: it has no partition, or is no batch.
            let mut next = || u32::try_from(numbers.next()?.ok()?).ok();
            Ok(Asked {
                position: Position::new(ledger, entry),
                partition: next(),
                index: next(),
            })
        }
        _ => {
            let text = format!("'{text}' is no message id; expected LEDGER:ENTRY, such as 3:17");
            Err(Answer::refused(400, &text))
        }
    }
}
