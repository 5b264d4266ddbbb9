//! Lists, describes and adds coordinators.

use super::{CoordinatorQuery, Enabled, log_stats, millis};
use crate::rest::prelude::*;
use hulse_model::TopicName;
use serde_json::{Map, Value, json};

pub(super) async fn list(Enabled(broker): Enabled) -> ApiResult<Json<Vec<Value>>> {
    let all = broker.coordinators(None).await?;
    broker
        .try_each(&all, |partition| locate(&broker, partition))
        .await
        .map(Json)
}

async fn locate(broker: &BrokerFacade, partition: &TopicName) -> ApiResult<Value> {
    let (_, owner) = broker.stats_and_owner(partition).await?;
    let found = broker.find_broker(&owner).await?;
    let (plain, tls) = match &found {
        Some(found) => (found.binary_url.as_deref(), found.binary_url_tls.as_deref()),
        None if owner == broker.id() => broker.service_urls("")?,
        None => return Err(moving(partition)),
    };
    Ok(json!({"id": partition.partition(), "brokerServiceUrl": plain.or(tls)}))
}

pub(super) async fn stats(
    Enabled(broker): Enabled,
    Query(query): Query<CoordinatorQuery>,
) -> ApiResult<Json<Value>> {
    let all = broker.coordinators(query.coordinator_id).await?;
    let mut all = broker
        .try_each(&all, |partition| stats_of(&broker, partition))
        .await?;
    Ok(Json(match query.coordinator_id {
        Some(_) => all.remove(0).1,
        None => Map::from_iter(all).into(),
    }))
}

async fn stats_of(broker: &BrokerFacade, partition: &TopicName) -> ApiResult<(String, Value)> {
    let stats = broker.stats(partition).await?.stats.coordinator;
    let stats = stats.ok_or_else(|| moving(partition))?;
    let json = json!({
        "state": "Ready",
        "leastSigBits": stats.next_sequence.cast_signed() - 1,
        "lowWaterMark": stats.first_unfinished.saturating_sub(1),
        "ongoingTxnSize": stats.open,
        "recoverStartTime": millis(stats.loaded_at),
        "recoverEndTime": millis(stats.loaded_at),
    });
    Ok((stats.id.to_string(), json))
}

fn moving(partition: &TopicName) -> ApiError {
    ApiError::new(503, format!("{partition} is being moved; try again"))
}

pub(super) async fn internal_stats(
    Enabled(broker): Enabled,
    target: Target,
) -> ApiResult<Json<Value>> {
    let partition = broker.coordinator(target.number("coordinatorId")?).await?;
    let log = log_stats(&broker, &partition).await?;
    Ok(Json(json!({"transactionLogStats": log})))
}

pub(super) async fn scale(
    Enabled(broker): Enabled,
    api: Api,
    JsonBody(count): JsonBody<i64>,
) -> ApiResult<Empty> {
    let (topic, count) = (
        BrokerFacade::coordinator_topic()?,
        u32::try_from(count.max(0)).unwrap_or(u32::MAX),
    );
    let current = broker.partition_count(&topic, false).await?;
    if count <= current {
        let text =
            format!("There are {current} transaction coordinators, and their number can only grow");
        return Err(ApiError::new(406, text));
    }
    api.workflows.expand_partitions(&topic, count).await?;
    Ok(Empty::NoContent)
}
