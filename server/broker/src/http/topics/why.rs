//! `GET /hulse/why/DOMAIN/TENANT/NAMESPACE/TOPIC[?subscription=NAME][&message=LEDGER:ENTRY[:PARTITION[:INDEX]]]`: what keeps messages from being
//! delivered, or producers from publishing. A page of our own; Pulsar has none like it.

use super::TopicPath;
use crate::http::HttpApi;
use crate::http::admin::query_value;
use crate::http::response::HttpResponse;
use hulse_events::{AdminOp, AdminResult, ErrorCode, Explanation};
use hulse_model::{Position, TopicName};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

/// Whoever asks why a topic does not open is not to wait as long as the topic does.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// A message as it is asked for.
#[derive(Clone, Copy)]
struct RequestedMessage {
    position: Position,
    partition: Option<u32>,
    /// Which one of a batch.
    index: Option<u32>,
}

impl HttpApi {
    pub(crate) async fn why(&self, path: &TopicPath<'_>, query: &str) -> HttpResponse {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(response) => return response,
        };
        let reasons = self.reasons(&topic, query).await;
        reasons.map_or_else(|response| response, |all| HttpResponse::json(&all))
    }

    async fn reasons(&self, topic: &TopicName, query: &str) -> Result<Vec<Value>, HttpResponse> {
        let subscription = query_value(query, "subscription");
        let message = query_value(query, "message");
        let message = message.as_deref().map(parse_message_id).transpose()?;
        let count = match timeout(
            METADATA_TIMEOUT,
            self.topic_admin.find(topic.clone(), false),
        )
        .await
        {
            Ok(Ok(count)) => count,
            Ok(Err(error)) if error.code == ErrorCode::TopicNotFound => {
                return Err(HttpResponse::from_topic_error(topic, &error));
            }
            // The topic itself says what it waits for.
            Ok(Err(_)) | Err(_) => 0,
        };
        let is_partitioned = count > 0;
        let (mut all, mut missing) = (Vec::new(), None);
        for part in select_partitions(topic, count, message)? {
            let op = AdminOp::Explain {
                subscription: subscription.clone(),
                message: message.map(|requested| (requested.position, requested.index)),
            };
            match self.execute(&part, op).await {
                Ok(AdminResult::Explanations(found)) => {
                    all.extend(
                        found
                            .iter()
                            .map(|explanation| explanation_json(&part, explanation)),
                    );
                }
                Ok(_) => {}
                // A reader has its subscription on some partitions only.
                Err(response) if is_partitioned && response.is_not_found() => {
                    missing = Some(response)
                }
                Err(response) => return Err(response),
            }
        }
        match missing.filter(|_| all.is_empty()) {
            Some(response) => Err(response),
            None => Ok(all),
        }
    }
}

/// Whom to ask: ledgers belong to one partition, so for a message that is the one that its id names.
fn select_partitions(
    topic: &TopicName,
    count: u32,
    message: Option<RequestedMessage>,
) -> Result<Vec<TopicName>, HttpResponse> {
    let indexes = match message {
        _ if count == 0 => return Ok(vec![topic.clone()]),
        None => 0..count,
        Some(requested) => match requested.partition.filter(|index| *index < count) {
            Some(index) => index..index + 1,
            None => {
                let text = format!(
                    "{topic} has {count} partitions: ask for a message as LEDGER:ENTRY:PARTITION, such as 3:17:0"
                );
                return Err(HttpResponse::error(400, &text));
            }
        },
    };
    Ok(indexes
        .filter_map(|index| topic.partition_name(index).ok())
        .collect())
}

fn explanation_json(topic: &TopicName, explanation: &Explanation) -> Value {
    json!({
        "topic": topic.to_string(),
        "about": explanation.about,
        "message": explanation.position.map(|position| position.to_string()),
        "reason": explanation.reason,
        "text": explanation.text,
    })
}

/// As people see ids: `ledger:entry`, and what clients append to that: `:partition`, and for one of a batch `:index`. C++ and Python
/// clients print them as `(ledger,entry,partition,index)`.
fn parse_message_id(text: &str) -> Result<RequestedMessage, HttpResponse> {
    let plain = text.trim_start_matches('(').trim_end_matches(')');
    let mut numbers = plain.split([':', ',']).map(str::parse::<i64>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(ledger)), Some(Ok(entry))) => {
            // -1: it has no partition, or is no batch.
            let mut next = || u32::try_from(numbers.next()?.ok()?).ok();
            Ok(RequestedMessage {
                position: Position::new(ledger, entry),
                partition: next(),
                index: next(),
            })
        }
        _ => {
            let text = format!("'{text}' is no message id; expected LEDGER:ENTRY, such as 3:17");
            Err(HttpResponse::error(400, &text))
        }
    }
}
