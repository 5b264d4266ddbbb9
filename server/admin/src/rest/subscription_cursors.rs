//! Moves a subscription's cursor: skip, clear backlog, expire and reset.

use super::messages::batch_size;
use super::prelude::*;
use super::redrive_access::authorize_if_redrive;
use crate::http::json;
use axum::extract::{FromRequest, Request};
use hulse_events::{AdminOp, AdminResult, CursorRole, EntrySelector, Expiry, SeekTarget};
use hulse_model::{AckSet, Position, TopicName};
use serde_json::Value;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_expire = OnTopic(TopicOp::ExpireMessages);
    routes.under(TOPIC)
        .route(POST, "/all_subscription/expireMessages/{expireTimeInSeconds}", may_expire, TopicOwner, expire_all);
    routes.under(&format!("{TOPIC}/subscription/{{subName}}"))
        .route(POST, "/skip/{numMessages}", OnTopic(TopicOp::Skip), TopicOwner, skip)
        .route(POST, "/skip_all", OnTopic(TopicOp::Skip), TopicOwner, skip_all)
        .route(POST, "/expireMessages", may_expire, TopicOwner, expire_to_position)
        .route(POST, "/expireMessages/{expireTimeInSeconds}", may_expire, TopicOwner, expire_by_age)
        .route(POST, "/resetcursor", OnTopic(TopicOp::ResetCursor), TopicOwner, reset_to_position)
        .route(POST, "/resetcursor/{timestamp}", OnTopic(TopicOp::ResetCursor), TopicOwner, reset_to_time);
}

/// Pulsar's `ResetCursorData`. As a body it may also be `"earliest"` or `"latest"`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ResetCursorData {
    ledger_id: Option<i64>,
    entry_id: Option<i64>,
    batch_index: Option<i64>,
    excluded: Option<bool>,
    pub properties: Option<Properties>,
}

impl FromRequest<Api> for ResetCursorData {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> ApiResult<ResetCursorData> {
        let JsonBody::<Value>(body) = JsonBody::from_request(request, api).await?;
        let position = match body.as_str() {
            Some("earliest") => Position::EARLIEST,
            Some("latest") => Position::LATEST,
            Some(_) => return Err(invalid_position()),
            None => return json::convert(body, "position").map(Option::unwrap_or_default),
        };
        Ok(ResetCursorData {
            ledger_id: Some(position.ledger),
            entry_id: Some(position.entry),
            ..ResetCursorData::default()
        })
    }
}

impl ResetCursorData {
    pub fn has_position(&self) -> bool {
        self.ledger_id.is_some() || self.entry_id.is_some()
    }

    pub fn position(&self) -> ApiResult<Position> {
        let (ledger, entry) = self
            .ledger_id
            .zip(self.entry_id)
            .ok_or_else(invalid_position)?;
        Ok(Position::new(ledger, entry))
    }

    /// A negative index means the whole entry.
    fn batch_index(&self) -> Option<u32> {
        let index = self.batch_index.filter(|index| *index >= 0);
        index.map(|index| u32::try_from(index).unwrap_or(u32::MAX))
    }

    fn is_excluded(&self) -> bool {
        self.excluded.unwrap_or_default()
    }
}

fn invalid_position() -> ApiError {
    ApiError::new(
        400,
        "the request body must be a position: {\"ledgerId\": number, \"entryId\": number}, \
         \"earliest\" or \"latest\"",
    )
}

async fn skip(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    target: Target,
) -> ApiResult<Empty> {
    authorize_if_redrive(&broker, &caller, &topic, &subscription).await?;
    let op = AdminOp::Skip {
        subscription,
        entries: Some(target.number("numMessages")?),
    };
    let reason = "Skip messages on a partitioned topic is not allowed";
    broker.require_non_partitioned(&topic, reason).await?;
    broker.execute(&topic, op).await?;
    Ok(Empty::NoContent)
}

async fn skip_all(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(name): Subscription,
) -> ApiResult<Empty> {
    authorize_if_redrive(&broker, &caller, &topic, &name).await?;
    let op = AdminOp::Skip {
        subscription: name,
        entries: None,
    };
    broker.execute_on_partitions(&topic, op).await?;
    Ok(Empty::NoContent)
}

/// A failure on one partition does not stop the others.
async fn expire_by_age(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(name): Subscription,
    target: Target,
) -> ApiResult<Empty> {
    authorize_if_redrive(&broker, &caller, &topic, &name).await?;
    let seconds = target.number("expireTimeInSeconds")?;
    let partitions = broker.partitions(&topic).await?;
    let mut result = Ok(None);
    let expire = |partition| expire(&broker, partition, &name, seconds);
    let expired = broker.each(&partitions.names, expire).await;
    for (partition, expired) in partitions.names.iter().zip(expired) {
        let expired = expired.map_err(|error| error.for_parent_of(partition, &topic));
        result = result.and(partitions.unless_deleted(expired));
    }
    result.and(Ok(Empty::NoContent))
}

/// A failure on one subscription does not stop the others.
async fn expire_all(
    broker: BrokerFacade,
    PersistentTopic(topic): PersistentTopic,
    target: Target,
) -> ApiResult<Empty> {
    let seconds = target.number("expireTimeInSeconds")?;
    let partitions = broker.partitions(&topic).await?;
    let mut durable = Vec::new();
    for (partition, all) in broker
        .map_stats(&partitions, |found| found.stats.subscriptions)
        .await?
    {
        let all = all.into_iter().filter(|found| {
            found.is_durable && CursorRole::of(&found.name).is_cleared_with_topic()
        });
        durable.extend(all.map(|found| (partition.clone(), found.name)));
    }
    let results = broker
        .each(&durable, |(partition, name)| {
            expire(&broker, partition, name, seconds)
        })
        .await;
    results.into_iter().collect::<ApiResult<()>>()?;
    Ok(Empty::NoContent)
}

async fn expire(
    broker: &BrokerFacade,
    topic: &TopicName,
    name: &str,
    seconds: u64,
) -> ApiResult<()> {
    let op = AdminOp::Expire {
        subscription: name.to_owned(),
        until: Expiry::OlderThanSeconds(seconds),
    };
    if broker.execute(topic, op).await? == AdminResult::NotDone {
        let text = format!(
            "Expire message by timestamp not issued on topic {topic} for subscription {name} due to ongoing message expiration \
             not finished or subscription almost catch  up. If it's performed on a partitioned topic operation might \
             succeeded on other partitions, please check stats of individual partition."
        );
        return Err(ApiError::new(409, text));
    }
    Ok(())
}

async fn expire_to_position(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(name): Subscription,
    body: ResetCursorData,
) -> ApiResult<Empty> {
    authorize_if_redrive(&broker, &caller, &topic, &name).await?;
    let reason = "Expire message at position is not supported for partitioned-topic";
    broker.require_non_partitioned(&topic, reason).await?;
    let position = body.position()?;
    let is_whole = match body.batch_index() {
        // The entry expires only if no later message of its batch remains.
        Some(index) => {
            let next = batch_seek_target(&broker, &topic, position, index, !body.is_excluded());
            !matches!(next.await?, SeekTarget::Id(at, _) if at == position)
        }
        None => !body.is_excluded(),
    };
    let op = AdminOp::Expire {
        subscription: name.clone(),
        until: Expiry::To(match is_whole {
            true => position,
            false => position.before(),
        }),
    };
    if broker.execute(&topic, op).await? == AdminResult::NotDone {
        let text = format!(
            "Expire message by position not issued on topic {topic} for subscription {name} due to ongoing message \
             expiration not finished or invalid message position provided."
        );
        return Err(ApiError::new(409, text));
    }
    Ok(Empty::NoContent)
}

async fn reset_to_time(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(name): Subscription,
    target: Target,
) -> ApiResult<Empty> {
    let time: i64 = target.number("timestamp")?;
    authorize_if_redrive(&broker, &caller, &topic, &name).await?;
    let op = AdminOp::Seek {
        subscription: name,
        // Clamp negative timestamps to the epoch.
        target: SeekTarget::Time(u64::try_from(time).unwrap_or(0)),
    };
    broker.execute_on_partitions(&topic, op).await?;
    Ok(Empty::NoContent)
}

async fn reset_to_position(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(subscription): Subscription,
    body: ResetCursorData,
) -> ApiResult<Empty> {
    let reason = "Reset-cursor at position is not allowed for partitioned-topic";
    broker.require_non_partitioned(&topic, reason).await?;
    authorize_if_redrive(&broker, &caller, &topic, &subscription).await?;
    let (position, is_excluded) = (body.position()?, body.is_excluded());
    let target = match body.batch_index() {
        Some(index) => batch_seek_target(&broker, &topic, position, index, is_excluded).await?,
        None if is_excluded && position.entry != i64::MAX => SeekTarget::Id(position.after(), None),
        None => SeekTarget::Id(position, None),
    };
    let op = AdminOp::Seek {
        subscription,
        target,
    };
    broker.execute(&topic, op).await?;
    Ok(Empty::NoContent)
}

/// The seek target for a batch index. The index is ignored if the entry is missing or is not a
/// batch.
async fn batch_seek_target(
    broker: &BrokerFacade,
    topic: &TopicName,
    position: Position,
    index: u32,
    is_excluded: bool,
) -> ApiResult<SeekTarget> {
    let entry = broker.read(topic, EntrySelector::At(position)).await?;
    let first = index.saturating_add(u32::from(is_excluded));
    Ok(match entry.as_ref().and_then(batch_size) {
        None if is_excluded => SeekTarget::Id(position.after(), None),
        Some(size) if first >= size => SeekTarget::Id(position.after(), None),
        Some(size) if first > 0 => {
            let mut remaining = AckSet::full(size);
            (0..first).for_each(|index| remaining.clear(index));
            SeekTarget::Id(position, Some(remaining))
        }
        _ => SeekTarget::Id(position, None),
    })
}
