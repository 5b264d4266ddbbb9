//! REST produce. A request is checked whole before any of its messages is sent.

mod schema;

use crate::connections::CallerClient;
use crate::json::{Bounded, NewMessage, Scalar, number};
use crate::producer::Answer;
use crate::{Caller, Gateway, Refusal};
use futures_util::future::{join_all, try_join_all};
use hulse_client::gateway::{self, Draft, ProducerOptions};
use hulse_client::schema::SchemaInfo;
use hulse_client::{ErrorKind, MessageId, Producer, Receipt};
use hulse_model::TopicName;
use hulse_model::hash::java_string_hash;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The most messages in a request.
const MESSAGES_MAX: usize = 10_000;

/// The memory of the producers that a request has open at one time. Each sends the schema.
const PRODUCERS_BYTES_MAX: usize = 4 * 1024 * 1024;
const PRODUCER_BYTES: usize = 16 * 1024;

/// Ends the `producerName` of the messages that must not take a sequence id of that name.
const UNNUMBERED_SUFFIX: &str = "-unnumbered";

/// How long a request waits for the others with its `producerName`, and how often it tries.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const BUSY_DELAY: Duration = Duration::from_millis(20);

/// Pulsar's `ProducerMessages`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object with messages")]
struct Request<'a> {
    #[serde(borrow)]
    messages: Bounded<NewMessage<'a>, MESSAGES_MAX>,
    producer_name: Option<String>,
    schema_version: Option<Scalar<'a>>,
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

/// Where a request's messages go.
pub struct Destination<'a> {
    /// At least one.
    pub partitions: &'a [TopicName],
    /// Whether the topic drops a message whose sequence id it has seen.
    pub deduplicates: bool,
}

/// A message with its place in the request.
struct Routed<'a> {
    index: usize,
    topic: &'a TopicName,
    name: Option<&'a str>,
    draft: Draft,
}

impl Gateway {
    /// Publishes the messages of a request.
    pub async fn publish(
        self: &Arc<Self>,
        caller: Caller,
        Destination {
            partitions,
            deduplicates,
        }: Destination<'_>,
        body: &[u8],
    ) -> Result<Published, Refusal> {
        let request: Request<'_> = serde_json::from_slice(body).map_err(|error| {
            match error
                .to_string()
                .starts_with(&format!("the array may have {MESSAGES_MAX} "))
            {
                true => Refusal::new(413, format!("a request may have {MESSAGES_MAX} messages")),
                false => Refusal::invalid(format!("invalid request body: {error}")),
            }
        })?;
        let version = number::<i64>("schemaVersion", &request.schema_version);
        let version = version.map_err(Refusal::invalid)?;
        let client = CallerClient::connect(self, caller).await?;
        let schema = match version.filter(|it| *it != -1) {
            Some(version) => gateway::schema(&client, partitions[0].as_str(), version).await?,
            None => schema::parse(
                request.key_schema.as_deref(),
                request.value_schema.as_deref(),
            )
            .map_err(Refusal::invalid)?,
        };
        let drafts = self
            .drafts(request.messages.0, &schema)
            .map_err(Refusal::invalid)?;
        let name = request.producer_name.as_deref().filter(|it| !it.is_empty());
        let unnumbered = name
            .filter(|_| deduplicates)
            .map(|it| format!("{it}{UNNUMBERED_SUFFIX}"));
        let first_turn = u64::from(self.next_turn());
        let messages = drafts.into_iter().enumerate().map(|(index, draft)| {
            let (key, id) = (
                draft.metadata.partition_key.as_deref(),
                draft.metadata.sequence_id,
            );
            // A repeated message must reach the partition that knows its sequence id.
            let number = key.map(|it| java_string_hash(it).into()).or(id);
            let number = number.unwrap_or(first_turn + index as u64);
            let topic = &partitions[(number % partitions.len() as u64) as usize];
            let name = unnumbered.as_deref().filter(|_| id.is_none()).or(name);
            Routed {
                index,
                topic,
                name,
                draft,
            }
        });
        let published = send_all(&client, messages.collect(), &schema).await;
        client.close().await;
        published
    }

    fn drafts(
        &self,
        messages: Vec<NewMessage<'_>>,
        schema: &SchemaInfo,
    ) -> Result<Vec<Draft>, String> {
        let now = self.broker.now().wall;
        let is_zero =
            |it: &NewMessage<'_>| number("sequenceId", &it.sequence_id) == Ok(Some(0_i64));
        let are_all_zero = messages.len() > 1 && messages.iter().all(is_zero);
        let drafts = messages.iter().enumerate().map(|(index, message)| {
            let locate = |cause| format!("message {index}: {cause}");
            let mut draft = message
                .to_draft(Default::default(), || now)
                .map_err(locate)?;
            let id = number::<i64>("sequenceId", &message.sequence_id).map_err(locate)?;
            // Expectation: clients that set no id write 0 for it.
            let is_unset = is_zero(message) && (are_all_zero || message.is_from_java());
            draft.metadata.sequence_id = id.and_then(|it| it.try_into().ok()).filter(|_| !is_unset);
            Ok(draft)
        });
        let mut drafts = drafts.collect::<Result<Vec<_>, String>>()?;
        schema::encode(schema, &messages, &mut drafts)?;
        Ok(drafts)
    }
}

/// Takes some partitions at a time. Only a refusal for the first of them fails the request as a whole.
async fn send_all(
    client: &CallerClient,
    mut messages: Vec<Routed<'_>>,
    schema: &SchemaInfo,
) -> Result<Published, Refusal> {
    let properties = schema
        .properties()
        .iter()
        .map(|(key, value)| key.len() + value.len() + 100);
    let producer_bytes = PRODUCER_BYTES
        + schema.name().len()
        + schema.definition().len()
        + properties.sum::<usize>();
    let topics = Vec::from_iter(BTreeSet::from_iter(messages.iter().map(|it| it.topic)));
    let (mut answers, mut version) = (BTreeMap::new(), None);
    for group in topics.chunks((PRODUCERS_BYTES_MAX / producer_bytes).max(1)) {
        let group =
            Vec::from_iter(messages.extract_if(.., |it| group.binary_search(&it.topic).is_ok()));
        let producers = match open_all(
            client,
            group.iter().map(|it| (it.topic, it.name)).collect(),
            schema,
        )
        .await
        {
            Ok(producers) => producers,
            Err(refusal) if answers.is_empty() => return Err(refusal),
            Err(refusal) => {
                let unsent = group.iter().chain(&messages);
                answers.extend(unsent.map(|it| (it.index, answer(Err(refusal.reason.clone())))));
                break;
            }
        };
        let (mut receipts, mut names) = (Vec::new(), BTreeMap::new());
        for Routed {
            index,
            topic,
            name,
            draft,
        } in group
        {
            // The messages of two producers keep their order only so.
            if names.insert(topic, name).is_some_and(|last| last != name) {
                settle(&mut receipts, &mut answers).await;
            }
            receipts.push((index, gateway::send(&producers[&(topic, name)], draft)));
        }
        settle(&mut receipts, &mut answers).await;
        version = version.or(producers.values().find_map(gateway::schema_version));
        // The receipts have reported every failure.
        join_all(producers.values().map(Producer::close)).await;
    }
    Ok(Published {
        message_publish_results: answers.into_values().collect(),
        schema_version: version.unwrap_or(0),
    })
}

async fn settle(
    receipts: &mut Vec<(usize, hulse_client::Result<Receipt>)>,
    answers: &mut BTreeMap<usize, Answer>,
) {
    for (index, receipt) in receipts.drain(..) {
        let result = async { receipt?.await }.await;
        answers.insert(index, answer(result.map_err(|it| it.to_string())));
    }
}

fn answer(result: Result<MessageId, String>) -> Answer {
    Answer {
        message_id: result.as_ref().ok().map(ToString::to_string),
        error_code: if result.is_ok() { 0 } else { 2 },
        error_msg: result.err(),
        ..Answer::default()
    }
}

/// A partition and a producer name.
type Key<'a> = (&'a TopicName, Option<&'a str>);

async fn open_all<'a>(
    client: &CallerClient,
    keys: BTreeSet<Key<'a>>,
    schema: &SchemaInfo,
) -> Result<BTreeMap<Key<'a>, Producer>, Refusal> {
    let options = ProducerOptions {
        fails_when_blocked: true,
        ..ProducerOptions::default()
    };
    let builder = |topic: &TopicName| {
        options
            .producer(client, topic.as_str(), Some(schema))
            .batching(None)
    };
    if keys.iter().all(|(_, name)| name.is_none()) {
        let opening = Vec::from_iter(keys.iter().map(|(topic, _)| builder(topic).create()));
        return Ok(keys.into_iter().zip(try_join_all(opening).await?).collect());
    }
    // One after another, so that two requests never wait for each other.
    let (started, mut producers) = (Instant::now(), BTreeMap::new());
    for key @ (topic, name) in keys {
        while !producers.contains_key(&key) {
            match builder(topic).name(name.unwrap_or_default()).create().await {
                Err(error)
                    if error.kind() == ErrorKind::Busy && started.elapsed() < BUSY_TIMEOUT =>
                {
                    sleep(BUSY_DELAY).await
                }
                created => drop(producers.insert(key, created?)),
            }
        }
    }
    Ok(producers)
}
