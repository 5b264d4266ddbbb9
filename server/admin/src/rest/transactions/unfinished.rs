//! Describes and aborts unfinished transactions.

use super::participants::{in_acks_json, in_buffer_json};
use super::{CoordinatorQuery, WithCoordinators, id_of};
use crate::rest::prelude::*;
use hulse_events::transaction_reports::{TxnQuery, TxnReport, UnfinishedTxn};
use hulse_events::transactions::{Outcome, Participant, TxnId};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Positions that take longer are left out: an admin may be asking because a topic hangs.
const POSITIONS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn one(
    WithCoordinators(broker): WithCoordinators,
    target: Target,
) -> ApiResult<Json<Value>> {
    let id = id_of(&target)?;
    let found = find(&broker, Some(id.coordinator), TxnQuery::Unfinished(id)).await?;
    let missing = || {
        ApiError::new(
            404,
            format!("Transaction {id} was not found, or has finished"),
        )
    };
    found.into_values().next().map(Json).ok_or_else(missing)
}

pub(super) async fn slow(
    WithCoordinators(broker): WithCoordinators,
    target: Target,
    Query(query): Query<CoordinatorQuery>,
) -> ApiResult<Json<Map<String, Value>>> {
    let older = TxnQuery::OlderThan(target.number("timeout")?);
    find(&broker, query.coordinator_id, older).await.map(Json)
}

pub(super) async fn abort(
    WithCoordinators(broker): WithCoordinators,
    target: Target,
) -> ApiResult<Empty> {
    broker.abort_transaction(id_of(&target)?).await?;
    Ok(Empty::NoContent)
}

/// Pulsar's `TransactionMetadata`, by id.
async fn find(
    broker: &BrokerFacade,
    coordinator: Option<u64>,
    query: TxnQuery,
) -> ApiResult<Map<String, Value>> {
    let partitions = broker.coordinators(coordinator).await?;
    let ask = |partition| broker.query_transactions(partition, query.clone());
    let reports = broker.try_each(&partitions, ask).await?;
    let (mut all, deadline) = (Map::new(), Instant::now() + POSITIONS_TIMEOUT);
    for report in reports {
        let TxnReport::Unfinished(list) = report else {
            continue;
        };
        for found in list {
            let ask = |participant| position_in(broker, participant, found.id, deadline);
            let positions = broker.each(&found.participants, ask).await;
            all.insert(found.id.to_string(), to_json(&found, &positions));
        }
    }
    Ok(all)
}

async fn position_in(
    broker: &BrokerFacade,
    (topic, subscription): &Participant,
    id: TxnId,
    deadline: Instant,
) -> TxnReport {
    let query = match subscription {
        Some(name) => TxnQuery::CumulativeAck(name.clone(), id),
        None => TxnQuery::FirstEntry(id),
    };
    if Instant::now() < deadline
        && let Ok(Ok(report)) = timeout_at(deadline, broker.query_transactions(topic, query)).await
    {
        return report;
    }
    TxnReport::Nothing
}

fn to_json(found: &UnfinishedTxn, positions: &[TxnReport]) -> Value {
    let (status, is_aborted) = match found.outcome {
        None => ("OPEN", false),
        Some(Outcome::Committed) => ("COMMITTING", false),
        Some(Outcome::Aborted | Outcome::TimedOut) => ("ABORTING", true),
    };
    let mut json = json!({
        "txnId": found.id.to_string(),
        "status": status,
        "openTimestamp": found.info.opened_at.0,
        // A duration, as in Pulsar.
        "timeoutAt": found.info.timeout_ms,
        "producedPartitions": {},
        "ackedPartitions": {},
    });
    if let Some(owner) = &found.info.owner {
        json["owner"] = json!(owner);
    }
    let short_names = BTreeMap::from_iter(
        found
            .short_names
            .iter()
            .map(|(topic, name)| (topic, &**name)),
    );
    for ((topic, subscription), position) in found.participants.iter().zip(positions) {
        let topic = short_names.get(topic).copied().unwrap_or(topic.as_str());
        match subscription {
            Some(name) => json["ackedPartitions"][topic][name] = in_acks_json(position),
            None => json["producedPartitions"][topic] = in_buffer_json(position, is_aborted),
        }
    }
    json
}
