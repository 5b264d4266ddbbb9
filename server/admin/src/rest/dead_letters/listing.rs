//! Reads dead letters, to tell where each came from.

use super::shares::{Share, Survey};
use super::source::DeadLetterTopics;
use crate::Api;
use crate::http::error::{ApiError, ApiResult};
use crate::http::response_memory::ResponseMemory;
use crate::rest::messages::MESSAGE_BYTES_MAX;
use hulse_console::Page;
use hulse_events::{EntrySelector, StoredEntry};
use hulse_model::{MessageId, TopicName};
use hulse_pulsar_wire::dead_letter::Origin;
use hulse_pulsar_wire::entry::EntryHeaders;
use serde::Serialize;

/// Expectation: older libraries record the original id only under the second name.
const ORIGIN_ID_PROPERTIES: [&str; 2] = ["ORIGIN_MESSAGE_ID", "ORIGIN_MESSAGE_IDY_TIME"];

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    topics: Vec<TopicName>,
    waiting: u64,
    oldest_age_millis: Option<u64>,
    is_partial: bool,
    messages: Vec<DeadLetter>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DeadLetter {
    topic: TopicName,
    message_id: String,
    ledger_id: i64,
    entry_id: i64,
    batch_index: Option<u32>,
    moved_at_millis: u64,
    origin_message_id: Option<String>,
    attempts: Option<u32>,
    last_consumer: Option<String>,
}

impl Listing {
    pub async fn read(
        api: &Api,
        memory: &ResponseMemory,
        topics: &DeadLetterTopics,
        survey: &Survey,
        shares: &[Share],
    ) -> ApiResult<Listing> {
        let mut messages = Vec::new();
        for share in shares {
            memory.reserve_for_messages().await?;
            for of_entry in share.listed.chunk_by(|one, next| one.0 == next.0) {
                let selector = EntrySelector::At(of_entry[0].0);
                // It may have been deleted meanwhile.
                let Some(entry) = api.broker.read(&share.partition, selector).await? else {
                    continue;
                };
                let topic = share.partition.clone();
                let indexes = Vec::from_iter(of_entry.iter().map(|(_, index)| *index));
                // Decompression can be slow.
                let task = tokio::task::spawn_blocking(move || describe(&topic, &entry, &indexes));
                let failed = |error| ApiError::new(500, format!("cannot read the entry: {error}"));
                messages.extend(task.await.map_err(failed)?);
            }
        }
        let now_ms = api.broker.now().wall.0;
        Ok(Listing {
            topics: topics.names(),
            waiting: survey.waiting(),
            oldest_age_millis: survey.oldest_ms().map(|ms| now_ms.saturating_sub(ms)),
            is_partial: survey.is_partial(),
            messages,
        })
    }
}

/// The messages of an entry that have these batch indexes.
fn describe(topic: &TopicName, entry: &StoredEntry, indexes: &[Option<u32>]) -> Vec<DeadLetter> {
    let headers = EntryHeaders::parse(&entry.body).ok();
    let origin = headers.and_then(|headers| Origin::of(headers.metadata));
    let mut page = Page::new(MESSAGE_BYTES_MAX);
    page.add(entry.position.to_string(), &entry.body);
    let described = page.into_entries().pop().unwrap_or_default();
    let mut all = Vec::new();
    for &index in indexes {
        let id = MessageId {
            position: entry.position,
            partition: topic.partition(),
            index,
        };
        // A client's own dead letter has only its properties.
        let properties = &described["messages"][index.unwrap_or(0) as usize]["properties"];
        let mut names = ORIGIN_ID_PROPERTIES.into_iter();
        let claimed_id = names.find_map(|name| properties[name].as_str());
        let recorded_id = origin.as_ref().map(|origin| origin.message_id.as_str());
        all.push(DeadLetter {
            topic: topic.clone(),
            message_id: id.to_string(),
            ledger_id: entry.position.ledger,
            entry_id: entry.position.entry,
            batch_index: index,
            moved_at_millis: described["publishTime"].as_u64().unwrap_or(0),
            origin_message_id: recorded_id.or(claimed_id).map(str::to_owned),
            attempts: origin.as_ref().map(|origin| origin.attempts),
            last_consumer: origin.as_ref().and_then(|it| it.last_consumer.clone()),
        });
    }
    all
}
