//! Pauses a subscription, skips or releases its messages, and returns its dead letters. These are Hulse
//! extensions.

use super::messages::batch_size;
use super::prelude::*;
use hulse_events::dead_letter::{
    DEAD_LETTER_TOPIC, REDRIVE_SUBSCRIPTION, REDRIVE_TOPIC, RedriveRequest,
    default_dead_letter_topic, redrive_cursor,
};
use hulse_events::{AdminOp, AdminResult, Control, CursorRole, EntrySelector};
use hulse_model::{Domain, MessageId, Position, TopicName};
use std::collections::{BTreeMap, BTreeSet};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/control/{topic-domain}/{tenant}/{namespace}/{topic}/subscription/{subName}")
        .route(POST, "/pause", OnTopic(TopicOp::ResetCursor), TopicOwner, pause::<true>)
        .route(POST, "/resume", OnTopic(TopicOp::ResetCursor), TopicOwner, pause::<false>)
        .route(POST, "/skip", OnTopic(TopicOp::Skip), TopicOwner, skip)
        .route(POST, "/release", OnTopic(TopicOp::ResetCursor), TopicOwner, release)
        .route(POST, "/redrive", OnTopic(TopicOp::ResetCursor), TopicOwner, redrive);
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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RedriveQuery {
    from: Option<String>,
    /// A redirect adds it.
    #[serde(rename = "authoritative")]
    _authoritative: Option<bool>,
}

/// Where a redrive's progress shows: in the statistics of this subscription.
#[derive(Serialize)]
struct Redrive {
    topic: TopicName,
    subscription: String,
}

async fn pause<const IS_PAUSED: bool>(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
) -> ApiResult<Empty> {
    if !IS_PAUSED {
        authorize_if_redrive(&broker, &caller, &topic, &subscription).await?;
    }
    let control = Control::Pause(IS_PAUSED);
    broker
        .execute_on_partitions(
            &topic,
            AdminOp::Control {
                subscription,
                control,
            },
        )
        .await?;
    Ok(Empty::NoContent)
}

/// Resetting or resuming the cursor of a redrive publishes dead letters, so it needs the same permissions
/// as starting one.
pub(super) async fn authorize_if_redrive(
    broker: &BrokerFacade,
    caller: &Caller,
    topic: &TopicName,
    subscription: &str,
) -> ApiResult<()> {
    if CursorRole::of(subscription) != CursorRole::Redrive {
        return Ok(());
    }
    let op = AdminOp::Properties {
        subscription: subscription.to_owned(),
    };
    for (partition, result) in broker.execute_on_partitions(topic, op).await? {
        let AdminResult::Properties { properties, .. } = result else {
            return Err(ApiError::new(404, "Subscription not found"));
        };
        let properties = BTreeMap::from_iter(properties);
        // Without these, it is an application's subscription from before the name was reserved.
        if let Some(target) = properties.get(REDRIVE_TOPIC)
            && let Some(name) = properties.get(REDRIVE_SUBSCRIPTION)
            && let Ok(target) = TopicName::parse(target)
        {
            caller.authorize_redrive(&partition, &target, name)?;
        }
    }
    Ok(())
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
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    Query(query): Query<MessageQuery>,
) -> ApiResult<Empty> {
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
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    Query(query): Query<MessageQuery>,
) -> ApiResult<Empty> {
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

async fn redrive(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    Query(query): Query<RedriveQuery>,
) -> ApiResult<Json<Redrive>> {
    if topic.partition().is_some() {
        return Err(ApiError::new(
            400,
            format!("A redrive applies to all partitions: name {}", topic.base()),
        ));
    }
    // This also fails without the subscription, which would get nothing.
    let op = AdminOp::Properties {
        subscription: subscription.clone(),
    };
    let named = broker
        .execute_on_partitions(&topic, op)
        .await?
        .into_iter()
        .filter_map(|(_, result)| match result {
            AdminResult::Properties { properties, .. } => {
                properties.into_iter().find(|it| it.0 == DEAD_LETTER_TOPIC)
            }
            _ => None,
        });
    let named = BTreeSet::from_iter(named.map(|it| it.1));
    let from = match query.from.as_ref().or(named.first()) {
        Some(_) if query.from.is_none() && named.len() > 1 => {
            return Err(ApiError::new(
                400,
                "The partitions have different dead-letter topics: name one",
            ));
        }
        Some(name) => TopicName::parse(name),
        None => default_dead_letter_topic(&topic, &subscription),
    };
    let from =
        from.map_err(|error| ApiError::new(400, format!("The dead-letter topic: {error}")))?;
    if from.domain() != Domain::Persistent || from.base() == topic.base() {
        return Err(ApiError::new(
            400,
            format!("{from} cannot be the dead-letter topic of {topic}"),
        ));
    }
    let role = caller.authorize_redrive(&from, &topic, &subscription)?;
    let cursor = redrive_cursor(&topic, &subscription);
    let op = AdminOp::Redrive(Box::new(RedriveRequest {
        topic,
        subscription,
        role,
        longer_names: Vec::new(),
    }));
    broker.execute_on_partitions(&from, op).await?;
    Ok(Json(Redrive {
        topic: from,
        subscription: cursor,
    }))
}
