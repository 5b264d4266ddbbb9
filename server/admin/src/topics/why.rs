//! `GET
//! /hulse/why/DOMAIN/TENANT/NAMESPACE/TOPIC[?subscription=NAME][&message=LEDGER:ENTRY[:PARTITION[:INDEX]]]`:
//! explains what blocks delivery or publishing. This is a Hulse extension.

use super::TopicPath;
use crate::HttpApi;
use crate::admin::query_value;
use crate::response::HttpResponse;
use hulse_events::{AdminOp, AdminResult, ErrorCode, Explanation};
use hulse_model::{Position, TopicName};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

/// Short, so that diagnosing a topic that is stuck loading does not get stuck too.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// The message id in the query.
#[derive(Clone, Copy)]
struct RequestedMessage {
    position: Position,
    partition: Option<u32>,
    /// The batch index.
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
            // The topic itself reports what it is waiting for.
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
                // A reader's subscription may exist on only some partitions.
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

/// The partitions to query. A ledger belongs to one partition, so a message id must identify its
/// partition.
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
                    "{topic} has {count} partitions: specify the message as \
                     LEDGER:ENTRY:PARTITION, such as 3:17:0"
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

/// Parses `ledger:entry[:partition[:index]]`, or `(ledger,entry,partition,index)` as printed by the
/// C++ and Python clients.
fn parse_message_id(text: &str) -> Result<RequestedMessage, HttpResponse> {
    let plain = text.trim_start_matches('(').trim_end_matches(')');
    let mut numbers = plain.split([':', ',']).map(str::parse::<i64>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(ledger)), Some(Ok(entry))) => {
            // -1 means not partitioned or not batched.
            let mut next = || u32::try_from(numbers.next()?.ok()?).ok();
            Ok(RequestedMessage {
                position: Position::new(ledger, entry),
                partition: next(),
                index: next(),
            })
        }
        _ => {
            let text = format!("'{text}' is not a message id; expected LEDGER:ENTRY, such as 3:17");
            Err(HttpResponse::error(400, &text))
        }
    }
}
