//! Topic stats, internal stats and backlog size.

use super::prelude::*;
use super::subscription_cursors::ResetCursorData;
use crate::facade::Partitions;
use crate::http::partitions_json::PartitionsJson;
use crate::stats::bytes_after;
use crate::stats::internal::InternalStatsJson;
use crate::stats::partitioned::AggregatedStats;
use crate::stats::topic_stats::TopicStatsJson;
use hulse_model::{Domain, Position, TopicName};
use hulse_topic::SubscriptionStats;
use serde_json::{Map, json};
use std::time::Duration;
use tokio::time::timeout;

const READ_TIMEOUT: Duration = Duration::from_secs(1);

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_read = OnTopic(TopicOp::GetStats);
    routes.under(TOPIC)
        .route(GET, "/stats", may_read, TopicOwner, stats)
        .route(GET, "/internalStats", may_read, TopicOwner, internal_stats)
        .route(GET, "/partitioned-stats", may_read, ServingCluster, partitioned_stats)
        .route(GET, "/partitioned-internalStats", may_read, ServingCluster, partitioned_internal_stats)
        .route(PUT, "/backlogSize", OnTopic(TopicOp::GetBacklogSize), TopicOwner, backlog_size);
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatsQuery {
    get_earliest_time_in_backlog: Flag,
    subscription_backlog_size: Option<Flag>,
    exclude_publishers: Flag,
    exclude_consumers: Flag,
    per_partition: Option<Flag>,
}

async fn stats(
    broker: BrokerFacade,
    Topic(topic): Topic,
    Query(query): Query<StatsQuery>,
) -> ApiResult<Json<TopicStatsJson>> {
    stats_of(&broker, &topic, &query).await.map(Json)
}

async fn internal_stats(
    broker: BrokerFacade,
    Topic(topic): Topic,
) -> ApiResult<Json<InternalStatsJson>> {
    let snapshot = broker.stats(&topic).await?;
    Ok(Json(InternalStatsJson::new(&snapshot, topic.domain())))
}

async fn partitioned_stats(
    broker: BrokerFacade,
    memory: ResponseMemory,
    Topic(topic): Topic,
    Query(query): Query<StatsQuery>,
) -> ApiResult<Response> {
    refuse_partition(&topic)?;
    let partitions = require_partitioned(&broker, &topic).await?;
    let count = partitions.names.len();
    memory.reserve_for_partitions(count).await?;
    let mut sum = AggregatedStats::default();
    let mut per_partition = PartitionsJson::new(&memory);
    let read = |name| stats_of(&broker, name, &query);
    let add = |name: &TopicName, stats: TopicStatsJson| {
        let stats = json!(stats);
        sum.add(&stats);
        if query.per_partition.is_none_or(Flag::is_true) {
            per_partition.add(name, &stats)?;
        }
        Ok(())
    };
    partitions.visit(read, add).await?;
    let metadata = broker.partitioned_metadata(&topic, count).await;
    per_partition.into_response(sum.into_fields(json!(metadata)))
}

async fn partitioned_internal_stats(
    broker: BrokerFacade,
    memory: ResponseMemory,
    Topic(topic): Topic,
) -> ApiResult<Response> {
    let partitions = require_partitioned(&broker, &topic).await?;
    let count = partitions.names.len();
    memory.reserve_for_partitions(count).await?;
    let mut per_partition = PartitionsJson::new(&memory);
    broker
        .visit_stats(&partitions, |name, stats| {
            per_partition.add(name, &InternalStatsJson::new(&stats, topic.domain()))
        })
        .await?;
    let metadata = broker.partitioned_metadata(&topic, count).await;
    per_partition.into_response(Map::from_iter([("metadata".to_owned(), json!(metadata))]))
}

async fn backlog_size(
    broker: BrokerFacade,
    PersistentTopic(topic): PersistentTopic,
    body: ResetCursorData,
) -> ApiResult<Json<u64>> {
    let reason = "backlogSize is not allowed on a partitioned topic; specify a partition";
    broker.require_non_partitioned(&topic, reason).await?;
    let position = body.position()?;
    let snapshot = broker.stats(&topic).await?;
    Ok(Json(bytes_after(&snapshot.log, position)))
}

async fn require_partitioned(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<Partitions> {
    match broker.partitions(topic).await {
        Ok(partitions) if partitions.is_partitioned => Ok(partitions),
        Err(error) if !error.is_missing_topic() => Err(error),
        _ => Err(ApiError::new(
            404,
            format!("Partitioned Topic {topic} not found"),
        )),
    }
}

async fn stats_of(
    broker: &BrokerFacade,
    topic: &TopicName,
    query: &StatsQuery,
) -> ApiResult<TopicStatsJson> {
    let (snapshot, owner) = broker.stats_and_owner(topic).await?;
    let mut json = TopicStatsJson::new(&snapshot, topic.domain(), broker.now().wall, &owner);
    if topic.domain() == Domain::Persistent && query.get_earliest_time_in_backlog.is_true() {
        for subscription in &snapshot.stats.subscriptions {
            let time = earliest_publish_time(broker, topic, subscription).await?;
            json.set_earliest_publish_time(&subscription.name, time);
        }
    }
    if topic.domain() == Domain::Persistent
        && !query.subscription_backlog_size.is_none_or(Flag::is_true)
    {
        json.exclude_backlog_sizes();
    }
    // After a crash or an upgrade, only the last entry has the time. Statistics must not depend on it.
    let last = snapshot.log.ledgers.iter().rfind(|it| it.entries > 0);
    if let Some(last) = last.filter(|_| snapshot.log.last_stored_ms == 0)
        && let position = Position::new(last.ledger, last.entries.cast_signed() - 1)
        && let Ok(Ok(Some(time))) =
            timeout(READ_TIMEOUT, broker.publish_time(topic, position)).await
    {
        json.set_last_publish_time(time);
    }
    if query.exclude_publishers.is_true() {
        json.exclude_publishers();
    }
    if query.exclude_consumers.is_true() {
        json.exclude_consumers();
    }
    Ok(json)
}

/// The publish time of a subscription's oldest unacknowledged message, or -1 if it has no backlog.
async fn earliest_publish_time(
    broker: &BrokerFacade,
    topic: &TopicName,
    subscription: &SubscriptionStats,
) -> ApiResult<i64> {
    let time = match subscription.lag.oldest_entry() {
        None => return Ok(-1),
        Some((_, Some(time))) => Some(time),
        Some((position, None)) => broker.publish_time(topic, position).await?,
    };
    // Report 0 if the entry can no longer be read.
    Ok(time.map_or(0, |time| i64::try_from(time).unwrap_or(i64::MAX)))
}
