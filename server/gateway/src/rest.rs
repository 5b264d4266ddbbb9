//! REST produce. A request is checked whole before any of its messages is sent.

mod schema;

use crate::connections::CallerClient;
use crate::json::{NewMessage, positive};
use crate::producer::Answer;
use crate::{Caller, Gateway, Refusal};
use futures_util::future::try_join_all;
use hulse_client::gateway::{self, Draft, ProducerOptions};
use hulse_client::schema::SchemaInfo;
use hulse_client::{ErrorKind, Producer};
use hulse_model::TopicName;
use hulse_model::hash::java_string_hash;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The most messages in a request.
const MESSAGES_MAX: usize = 10_000;

/// How long a request waits for the others with its `producerName`, and how often it tries.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const BUSY_DELAY: Duration = Duration::from_millis(20);

/// Pulsar's `ProducerMessages`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object with messages")]
struct Request<'a> {
    #[serde(borrow)]
    messages: Vec<NewMessage<'a>>,
    producer_name: Option<String>,
    schema_version: Option<i64>,
    key_schema: Option<String>,
    value_schema: Option<String>,
}

/// The answer to a request: Pulsar's `ProducerAcks`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Published {
    message_publish_results: Vec<Answer>,
    schema_version: i64,
}

impl Gateway {
    /// Publishes the messages of a request to some of `partitions`, of which there must be one.
    pub async fn publish(
        self: &Arc<Self>,
        caller: Caller,
        partitions: &[TopicName],
        body: &[u8],
    ) -> Result<Published, Refusal> {
        let request: Request<'_> = serde_json::from_slice(body)
            .map_err(|error| Refusal::invalid(format!("invalid request body: {error}")))?;
        if request.messages.len() > MESSAGES_MAX {
            return Err(Refusal::new(
                413,
                format!("a request may have {MESSAGES_MAX} messages"),
            ));
        }
        let client = CallerClient::connect(self, caller).await?;
        let schema = match request.schema_version.filter(|it| *it != -1) {
            Some(version) => gateway::schema(&client, partitions[0].as_str(), version).await?,
            None => schema::parse(
                request.key_schema.as_deref(),
                request.value_schema.as_deref(),
            )
            .map_err(Refusal::invalid)?,
        };
        let drafts = self
            .drafts(&request.messages, &schema)
            .map_err(Refusal::invalid)?;
        let routes = (u64::from(self.next_turn())..)
            .zip(&drafts)
            .map(|(turn, draft)| {
                let key = draft
                    .metadata
                    .partition_key
                    .as_deref()
                    .map(java_string_hash);
                // A repeated message must reach the partition that knows its sequence id.
                let number = key
                    .map(u64::from)
                    .or(draft.metadata.sequence_id)
                    .unwrap_or(turn);
                &partitions[(number % partitions.len() as u64) as usize]
            });
        let routes = Vec::from_iter(routes);
        let name = request.producer_name.as_deref().filter(|it| !it.is_empty());
        let published = async {
            let producers =
                open_all(&client, routes.iter().copied().collect(), name, &schema).await?;
            let sends = (routes.iter().zip(drafts))
                .map(|(topic, draft)| gateway::send(&producers[topic], draft));
            let mut answers = Vec::new();
            for receipt in Vec::from_iter(sends) {
                let result = async { receipt?.await }.await;
                answers.push(Answer {
                    message_id: result.as_ref().ok().map(ToString::to_string),
                    error_code: if result.is_ok() { 0 } else { 2 },
                    error_msg: result.err().map(|it| it.to_string()),
                    ..Answer::default()
                });
            }
            Ok(Published {
                message_publish_results: answers,
                schema_version: producers
                    .values()
                    .find_map(gateway::schema_version)
                    .unwrap_or(0),
            })
        };
        let published = published.await;
        client.close().await;
        published
    }

    fn drafts(
        &self,
        messages: &[NewMessage<'_>],
        schema: &SchemaInfo,
    ) -> Result<Vec<Draft>, String> {
        let now = self.broker.now().wall;
        let drafts = messages.iter().enumerate().map(|(index, message)| {
            let locate = |cause| format!("message {index}: {cause}");
            let mut draft = message
                .to_draft(Default::default(), || now)
                .map_err(locate)?;
            draft.metadata.sequence_id =
                positive("sequenceId", &message.sequence_id).map_err(locate)?;
            Ok(draft)
        });
        let mut drafts = drafts.collect::<Result<Vec<_>, String>>()?;
        schema::encode(schema, messages, &mut drafts)?;
        Ok(drafts)
    }
}

async fn open_all<'a>(
    client: &CallerClient,
    topics: BTreeSet<&'a TopicName>,
    name: Option<&str>,
    schema: &SchemaInfo,
) -> Result<BTreeMap<&'a TopicName, Producer>, Refusal> {
    let options = ProducerOptions {
        fails_when_blocked: true,
        ..ProducerOptions::default()
    };
    let builder = |topic: &TopicName| {
        options
            .producer(client, topic.as_str(), Some(schema))
            .batching(None)
    };
    let Some(name) = name else {
        let opening = Vec::from_iter(topics.iter().map(|topic| builder(topic).create()));
        return Ok(topics
            .into_iter()
            .zip(try_join_all(opening).await?)
            .collect());
    };
    // One after another, so that two requests never wait for each other.
    let (started, mut producers) = (Instant::now(), BTreeMap::new());
    for topic in topics {
        while !producers.contains_key(topic) {
            match builder(topic).name(name).create().await {
                Err(error)
                    if error.kind() == ErrorKind::Busy && started.elapsed() < BUSY_TIMEOUT =>
                {
                    sleep(BUSY_DELAY).await
                }
                created => drop(producers.insert(topic, created?)),
            }
        }
    }
    Ok(producers)
}
