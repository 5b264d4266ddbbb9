//! What a topic and its subscriptions hold of transactions.

use super::{Enabled, id_of, log_stats, millis};
use crate::rest::prelude::*;
use hulse_events::transaction_reports::{BufferStats, TxnQuery, TxnReport};
use hulse_events::transactions::{Outcome, coordinator_topic};
use hulse_model::Position;
use serde_json::{Value, json};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct StatsQuery {
    low_water_marks: Flag,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AckQuery {
    batch_index: Option<u32>,
}

/// The fields that Pulsar's buffer and pending ack stats share.
fn common_json(state: &str, open: u64, stats: &BufferStats, query: &StatsQuery) -> Value {
    let mut json = json!({
        "state": state,
        "ongoingTxnSize": open,
        "recoverStartTime": millis(stats.loaded_at),
        "recoverEndTime": millis(stats.recovered_at),
    });
    if query.low_water_marks.is_true() {
        // A topic asks the coordinators instead of keeping any.
        json["lowWaterMarks"] = json!({});
    }
    json
}

pub(super) async fn buffer(
    Enabled(broker): Enabled,
    Topic(topic): Topic,
    Query(query): Query<StatsQuery>,
) -> ApiResult<Json<Value>> {
    let stats = broker.stats(&topic).await?.stats;
    let state = stats
        .transactions
        .as_ref()
        .map_or("NoSnapshot", |_| "Ready");
    let buffer = stats.transactions.unwrap_or_default();
    let limit = buffer.oldest.as_ref().map(|(_, first, _)| first.before());
    let limit = limit.or(stats.last_position).unwrap_or(Position::EARLIEST);
    let mut json = common_json(state, buffer.open, &buffer, &query);
    json["maxReadPosition"] = limit.to_string().into();
    json["lastSnapshotTimestamps"] = millis(buffer.saved_at).into();
    json["totalAbortedTransactions"] = buffer.aborted.into();
    json["snapshotType"] = "Single".into();
    Ok(Json(json))
}

pub(super) async fn buffer_internals(
    Enabled(broker): Enabled,
    Topic(topic): Topic,
) -> ApiResult<Json<Value>> {
    let log = log_stats(&broker, &topic).await?;
    Ok(Json(
        json!({"snapshotType": "Single", "singleSnapshotSystemTopicInternalStats": log}),
    ))
}

pub(super) async fn in_buffer(
    Enabled(broker): Enabled,
    Topic(topic): Topic,
    target: Target,
) -> ApiResult<Json<Value>> {
    let id = id_of(&target)?;
    let first = broker
        .query_transactions(&topic, TxnQuery::FirstEntry(id))
        .await?;
    // A topic keeps the positions of aborted entries, but not their transactions.
    let outcome = match coordinator_topic(id.coordinator).filter(|_| first == TxnReport::Nothing) {
        Some(coordinator) => {
            broker
                .query_transactions(&coordinator, TxnQuery::Outcome(id))
                .await
        }
        None => Ok(TxnReport::Nothing),
    };
    let is_aborted = match outcome {
        Ok(TxnReport::Outcome(outcome)) => outcome != Outcome::Committed,
        Err(error) if !error.is_not_found() => return Err(error),
        _ => false,
    };
    Ok(Json(in_buffer_json(&first, is_aborted)))
}

pub(super) fn in_buffer_json(first: &TxnReport, is_aborted: bool) -> Value {
    match first {
        TxnReport::Position(at) => json!({"startPosition": at.to_string(), "aborted": is_aborted}),
        _ => json!({"aborted": is_aborted}),
    }
}

pub(super) async fn acks(
    Enabled(broker): Enabled,
    Topic(topic): Topic,
    Subscription(name): Subscription,
    Query(query): Query<StatsQuery>,
) -> ApiResult<Json<Value>> {
    let (state, open) = match broker
        .query_transactions(&topic, TxnQuery::Acknowledging(name))
        .await?
    {
        TxnReport::Count(count) => ("Ready", count as u64),
        _ => ("None", 0),
    };
    let buffer = broker.stats(&topic).await?.stats.transactions;
    Ok(Json(common_json(
        state,
        open,
        &buffer.unwrap_or_default(),
        &query,
    )))
}

pub(super) async fn ack_internals(
    Enabled(broker): Enabled,
    Topic(topic): Topic,
    Subscription(name): Subscription,
) -> ApiResult<Json<Value>> {
    // Fails if the subscription is missing.
    broker
        .query_transactions(&topic, TxnQuery::Acknowledging(name))
        .await?;
    let log = log_stats(&broker, &topic).await?;
    Ok(Json(json!({"pendingAckLogStats": log})))
}

pub(super) async fn in_acks(
    Enabled(broker): Enabled,
    Topic(topic): Topic,
    Subscription(name): Subscription,
    target: Target,
) -> ApiResult<Json<Value>> {
    let query = TxnQuery::CumulativeAck(name, id_of(&target)?);
    let ack = broker.query_transactions(&topic, query).await?;
    Ok(Json(in_acks_json(&ack)))
}

pub(super) fn in_acks_json(ack: &TxnReport) -> Value {
    match ack {
        TxnReport::Position(at) => json!({"cumulativeAckPosition": at.to_string()}),
        _ => json!({}),
    }
}

pub(super) async fn ack_state(
    Enabled(broker): Enabled,
    Topic(topic): Topic,
    Subscription(name): Subscription,
    Query(query): Query<AckQuery>,
    target: Target,
) -> ApiResult<Json<Value>> {
    let position = Position::new(target.number("ledgerId")?, target.number("entryId")?);
    let query = TxnQuery::Ack(name, position, query.batch_index);
    match broker.query_transactions(&topic, query).await? {
        TxnReport::Ack(state) => Ok(Json(json!({"state": state}))),
        other => Err(ApiError::new(500, format!("unexpected report: {other:?}"))),
    }
}
