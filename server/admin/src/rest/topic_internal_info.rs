//! The stored metadata of a topic's ledgers and cursors. Creation and modification times are not
//! tracked and are omitted.

use super::prelude::*;
use crate::http::partitions_json::PartitionsJson;
use hulse_model::name::url_encode;
use hulse_shard::DetailedTopicStats;
use serde_json::Map;
use std::collections::BTreeMap;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(TOPIC)
        .route(GET, "/internal-info", OnTopic(TopicOp::GetStats), TopicOwner, internal_info);
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ManagedLedgerInfo {
    version: i64,
    ledgers: Vec<LedgerInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    terminated_position: Option<PositionInfo>,
    /// By URL-encoded subscription name.
    cursors: BTreeMap<String, CursorInfo>,
}

/// An open ledger has no stored size.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LedgerInfo {
    ledger_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    entries: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    is_offloaded: bool,
    /// Hulse only. Pulsar has it in the stored list but does not report it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    bookkeeper_deleted: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CursorInfo {
    cursors_ledger_id: i64,
    mark_delete: PositionInfo,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PositionInfo {
    ledger_id: i64,
    entry_id: i64,
}

async fn internal_info(
    broker: BrokerFacade,
    memory: ResponseMemory,
    PersistentTopic(topic): PersistentTopic,
) -> ApiResult<Response> {
    let partitions = broker.partitions(&topic).await?;
    if !partitions.is_partitioned {
        return Ok(Json(describe(&*broker.stats(&topic).await?)).into_response());
    }
    memory
        .reserve_for_partitions(partitions.names.len())
        .await?;
    let mut json = PartitionsJson::new(&memory);
    broker
        .visit_stats(&partitions, |name, stats| json.add(name, &describe(&stats)))
        .await?;
    json.into_response(Map::from_iter([("version".to_owned(), 0.into())]))
}

fn describe(DetailedTopicStats { stats, log, .. }: &DetailedTopicStats) -> ManagedLedgerInfo {
    let position = |position: hulse_model::Position| PositionInfo {
        ledger_id: position.ledger,
        entry_id: position.entry,
    };
    let ledgers = log.ledgers.iter().map(|ledger| LedgerInfo {
        ledger_id: ledger.ledger,
        entries: (!ledger.is_open).then_some(ledger.entries),
        size: (!ledger.is_open).then_some(ledger.bytes),
        is_offloaded: ledger.is_offloaded,
        bookkeeper_deleted: ledger.is_local_deleted,
    });
    let durable = stats.subscriptions.iter().filter(|one| one.is_durable);
    let cursors = durable.map(|one| {
        let ledger = log
            .cursor_ledgers
            .iter()
            .find(|(name, _)| *name == one.name);
        let info = CursorInfo {
            cursors_ledger_id: ledger.map_or(-1, |(_, ledger)| *ledger),
            mark_delete: position(one.persisted_mark_delete),
        };
        (url_encode(&one.name), info)
    });
    ManagedLedgerInfo {
        version: log.version,
        ledgers: ledgers.collect(),
        terminated_position: log.terminated.map(position),
        cursors: cursors.collect(),
    }
}
