//! Reads single messages and finds message ids.

mod entry;

pub(super) use entry::batch_size;

use super::prelude::*;
use crate::http::{header_case, response_memory};
use hulse_events::transaction_reports::EntryState;
use hulse_events::{AdminOp, AdminResult, EntrySelector, StoredEntry};
use hulse_model::number::whole;
use hulse_model::{Position, TopicName};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_peek = OnTopic(TopicOp::PeekMessages);
    routes.under(TOPIC)
        .route(GET, "/subscription/{subName}/position/{messagePosition}", may_peek, TopicOwner, peek)
        .route(GET, "/examinemessage", may_peek, TopicOwner, examine)
        .route(GET, "/ledger/{ledgerId}/entry/{entryId}", may_peek, TopicOwner, get_by_id)
        .route(GET, "/messageid/{timestamp}", may_peek, TopicOwner, find_by_time)
        .route(GET, "/lastMessageId", may_peek, TopicOwner, last_message_id);
}

/// Limit on the uncompressed size of a returned message.
pub(super) const MESSAGE_BYTES_MAX: usize = response_memory::MESSAGE_BYTES_MAX as usize;

/// Pulsar's `MessageIdImpl`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct MessageId {
    batch_index: i64,
    batch_size: u32,
    entry_id: i64,
    ledger_id: i64,
    partition_index: i64,
}

impl MessageId {
    pub fn new(position: Position, partition: Option<u32>, batch_index: Option<u32>) -> MessageId {
        MessageId {
            batch_index: batch_index.map_or(-1, i64::from),
            batch_size: 0,
            entry_id: position.entry,
            ledger_id: position.ledger,
            partition_index: partition.map_or(-1, i64::from),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ExamineQuery {
    initial_position: Option<String>,
    message_position: Option<String>,
}

#[derive(Deserialize)]
struct EntryQuery {
    /// `true` asks for the stored bytes. This is a Hulse extension.
    raw: Option<String>,
}

async fn peek(
    api: Api,
    memory: ResponseMemory,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    target: Target,
) -> ApiResult<Response> {
    let n = target.number("messagePosition")?;
    let reason = "Peek messages on a partitioned topic is not allowed";
    api.broker.require_non_partitioned(&topic, reason).await?;
    let message = read(
        &api,
        &memory,
        &topic,
        EntrySelector::Unacked { subscription, n },
    )
    .await?;
    message.ok_or_else(|| ApiError::new(404, "Message not found"))
}

async fn examine(
    api: Api,
    memory: ResponseMemory,
    PersistentTopic(topic): PersistentTopic,
    Query(query): Query<ExamineQuery>,
) -> ApiResult<Response> {
    let reason = "Examine messages on a partitioned topic is not allowed, please try examine \
                  message on specific topic partition";
    api.broker.require_non_partitioned(&topic, reason).await?;
    let n = query.message_position.map_or(Some(1), |n| whole::<i64>(&n));
    let n =
        n.ok_or_else(|| ApiError::new(400, "invalid messagePosition: it must be an integer"))?;
    let n = n.max(1).unsigned_abs();
    let selector = match query.initial_position.as_deref() {
        Some("earliest") => EntrySelector::FromFirst(n),
        _ => EntrySelector::FromLast(n),
    };
    if api.broker.stats(&topic).await?.details.entries == 0 {
        let reason = "Could not examine messages due to the total message is zero";
        return Err(ApiError::new(412, reason));
    }
    read(&api, &memory, &topic, selector).await?.ok_or_else(|| {
        let text = format!("messagePosition is out of range: {topic} has fewer than {n} messages");
        ApiError::new(412, text)
    })
}

async fn get_by_id(
    api: Api,
    memory: ResponseMemory,
    PersistentTopic(topic): PersistentTopic,
    Query(query): Query<EntryQuery>,
    target: Target,
) -> ApiResult<Response> {
    let position = Position::new(target.number("ledgerId")?, target.number("entryId")?);
    let reason = "GetMessageById is not allowed on partitioned-topic";
    api.broker.require_non_partitioned(&topic, reason).await?;
    let at = EntrySelector::At(position);
    let message = if query.raw.as_deref() == Some("true") {
        memory.reserve_for_messages().await?;
        let stored = read_with_state(&api, &topic, at).await?;
        stored.map(|(stored, state)| entry::raw(stored, state))
    } else {
        read(&api, &memory, &topic, at).await?
    };
    message.ok_or_else(|| ApiError::new(404, "Message id not found"))
}

async fn find_by_time(
    broker: BrokerFacade,
    PersistentTopic(topic): PersistentTopic,
    target: Target,
) -> ApiResult<Json<MessageId>> {
    let time_ms = target.number::<i64>("timestamp")?.max(0).unsigned_abs();
    let reason = "Get message ID by timestamp on a partitioned topic is not allowed, please try do \
                  it on specific topic partition";
    broker.require_non_partitioned(&topic, reason).await?;
    match broker
        .execute(&topic, AdminOp::FindTime { time_ms })
        .await?
    {
        AdminResult::Position(found) => Ok(Json(MessageId::new(found, topic.partition(), None))),
        _ => Err(ApiError::new(404, "Message not found")),
    }
}

async fn last_message_id(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<Json<MessageId>> {
    let reason = "GetLastMessageId on a non-persistent topic is not allowed";
    require_persistent(&topic, 405, reason)?;
    let last = broker.last_message(&topic).await?;
    let id = MessageId::new(last.position, topic.partition(), last.batch_index);
    Ok(Json(id))
}

/// Reads an entry within the memory budget and renders it on the blocking pool, since decompression
/// can be slow.
async fn read(
    api: &Api,
    memory: &ResponseMemory,
    topic: &TopicName,
    at: EntrySelector,
) -> ApiResult<Option<Response>> {
    memory.reserve_for_messages().await?;
    let Some((entry, state)) = read_with_state(api, topic, at).await? else {
        return Ok(None);
    };
    let rendered = tokio::task::spawn_blocking(move || entry::render(&entry, state)).await;
    let failed = |error| ApiError::new(500, format!("cannot render the entry: {error}"));
    let (mut response, names) = rendered.map_err(failed)??;
    *response.extensions_mut() = header_case::extensions(names).await;
    Ok(Some(response))
}

async fn read_with_state(
    api: &Api,
    topic: &TopicName,
    at: EntrySelector,
) -> ApiResult<Option<(StoredEntry, EntryState)>> {
    let Some(entry) = api.broker.read(topic, at).await? else {
        return Ok(None);
    };
    let state = api.broker.entry_state(topic, entry.position).await?;
    Ok(state.map(|state| (entry, state)))
}
