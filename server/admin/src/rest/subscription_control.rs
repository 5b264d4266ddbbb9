//! Pauses a subscription, and skips or releases its messages. These are Hulse extensions.

use super::messages::batch_size;
use super::prelude::*;
use super::redrive_access::authorize_if_redrive;
use hulse_events::{AdminOp, Control, EntrySelector};
use hulse_model::{MessageId, Position, TopicName};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/control/{topic-domain}/{tenant}/{namespace}/{topic}/subscription/{subName}")
        .route(POST, "/pause", OnTopic(TopicOp::ResetCursor), TopicOwner, pause::<true>)
        .route(POST, "/resume", OnTopic(TopicOp::ResetCursor), TopicOwner, pause::<false>)
        .route(POST, "/skip", OnTopic(TopicOp::Skip), TopicOwner, skip)
        .route(POST, "/release", OnTopic(TopicOp::ResetCursor), TopicOwner, release);
}

/// A misspelt `message` must not release all.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MessageQuery {
    message: Option<String>,
    /// A redirect adds it.
    #[serde(rename = "authoritative")]
    _authoritative: Option<bool>,
}

async fn pause<const IS_PAUSED: bool>(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
) -> ApiResult<Empty> {
    authorize_if_redrive(&broker, &caller, &topic, &subscription).await?;
    let op = AdminOp::Control {
        subscription,
        control: Control::Pause(IS_PAUSED),
    };
    broker.change_subscriptions(&topic, op).await?;
    Ok(Empty::NoContent)
}

async fn find(
    broker: &BrokerFacade,
    topic: &TopicName,
    id: &str,
) -> ApiResult<(TopicName, MessageId)> {
    let invalid = |text| ApiError::new(400, text);
    let id = MessageId::parse(id).map_err(invalid)?;
    let count = broker.partition_count(topic, false).await?;
    Ok((id.partition_of(topic, count).map_err(invalid)?, id))
}

async fn skip(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    Query(query): Query<MessageQuery>,
) -> ApiResult<Empty> {
    authorize_if_redrive(&broker, &caller, &topic, &subscription).await?;
    let id = query
        .message
        .ok_or_else(|| ApiError::new(400, "name the message to skip: ?message=LEDGER:ENTRY"))?;
    let (
        partition,
        MessageId {
            position, index, ..
        },
    ) = find(&broker, &topic, &id).await?;
    if MessageId::omits_index(&id) {
        require_single_message(&broker, &partition, position).await?;
    }
    let mut in_batch = None;
    if let Some(index) = index {
        let entry = broker.read(&partition, EntrySelector::At(position)).await?;
        in_batch = entry
            .as_ref()
            .map(|entry| (index, batch_size(entry).unwrap_or(1)));
    }
    if let Some((index, size)) = in_batch.filter(|(index, size)| index >= size) {
        return Err(ApiError::new(
            404,
            format!(
                "Entry {position} has no message with the index {index}: its batch size is {size}"
            ),
        ));
    }
    let control = Control::Skip(position, in_batch);
    broker
        .execute(
            &partition,
            AdminOp::Control {
                subscription,
                control,
            },
        )
        .await?;
    Ok(Empty::NoContent)
}

/// Refuses an id that may stand for any one message of a batch.
async fn require_single_message(
    broker: &BrokerFacade,
    partition: &TopicName,
    position: Position,
) -> ApiResult<()> {
    let id = format!("{position}:{}", partition.partition().map_or(-1, i64::from));
    let entry = broker.read(partition, EntrySelector::At(position)).await;
    let entry = entry.map_err(|error| {
        let reason = error.reason();
        let text = format!("{reason}; to skip the entry with all its messages, name {id}:-1");
        ApiError::new(error.status(), text)
    })?;
    match entry.as_ref().and_then(batch_size) {
        Some(size) if size > 1 => Err(ApiError::new(
            400,
            format!(
                "Entry {position} is a batch of {size} messages, and the id has no batch index: name {id}:INDEX for one of them, or {id}:-1 for all"
            ),
        )),
        _ => Ok(()),
    }
}

async fn release(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    Query(query): Query<MessageQuery>,
) -> ApiResult<Empty> {
    authorize_if_redrive(&broker, &caller, &topic, &subscription).await?;
    let op = |position| AdminOp::Control {
        subscription,
        control: Control::Release(position),
    };
    match query.message {
        Some(id) => {
            let (partition, id) = find(&broker, &topic, &id).await?;
            drop(broker.execute(&partition, op(Some(id.position))).await?);
        }
        None => drop(broker.execute_on_partitions(&topic, op(None)).await?),
    }
    Ok(Empty::NoContent)
}
