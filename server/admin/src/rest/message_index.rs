//! Finds a message by the index in its broker entry metadata (PIP-415).

use super::messages::MessageId;
use super::prelude::*;
use hulse_events::EntrySelector;
use hulse_managed_ledger::LedgerDetails;
use hulse_model::number::whole;
use hulse_model::{Position, TopicName};
use hulse_pulsar_wire::entry::broker_entry_metadata;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(TOPIC)
        .route(GET, "/getMessageIdByIndex", OnTopic(TopicOp::PeekMessages), TopicOwner, find);
}

#[derive(Deserialize)]
struct IndexQuery {
    index: Option<String>,
}

async fn find(
    api: Api,
    memory: ResponseMemory,
    PersistentTopic(topic): PersistentTopic,
    Query(query): Query<IndexQuery>,
) -> ApiResult<Json<MessageId>> {
    let broker = &api.broker;
    if !broker.settings().entry_metadata.has_index {
        let text = "GetMessageIDByIndex is not allowed when broker entry metadata is disabled";
        return Err(ApiError::new(412, text));
    }
    let index = query.index.as_deref().unwrap_or("0");
    let index = whole(index)
        .ok_or_else(|| ApiError::new(404, format!("Invalid message index: {index}")))?;
    let reason = "GetMessageIDByIndex is not allowed on partitioned-topic";
    broker.require_non_partitioned(&topic, reason).await?;
    memory.reserve_for_messages().await?;
    let position = search(broker, &topic, index).await?;
    let position = position
        .ok_or_else(|| ApiError::new(404, format!("Message not found for index {index}")))?;
    Ok(Json(MessageId::new(position, topic.partition(), None)))
}

/// The entry with the message, or `EARLIEST` if that has been deleted.
async fn search(
    broker: &BrokerFacade,
    topic: &TopicName,
    index: u64,
) -> ApiResult<Option<Position>> {
    // The indexes of an entry's messages, if it exists and has any.
    let indexes_at = async |position| {
        let entry = broker.read(topic, EntrySelector::At(position)).await?;
        ApiResult::Ok(entry.and_then(|entry| {
            let end = broker_entry_metadata(&entry.body).index?.saturating_add(1);
            Some(end.saturating_sub(super::messages::batch_size(&entry).unwrap_or(1).into())..end)
        }))
    };
    let mut ledgers = broker.stats(topic).await?.log.ledgers;
    let (mut found, mut low, mut high) = (None, 0, ledgers.iter().map(|it| it.entries).sum());
    while low < high {
        let middle = u64::midpoint(low, high);
        let Some((ledger, entry)) = locate(&mut ledgers, middle) else {
            break;
        };
        let position = Position::new(ledger.ledger, entry.cast_signed());
        match indexes_at(position).await? {
            Some(indexes) if indexes.contains(&index) => return Ok(Some(position)),
            Some(indexes) if index < indexes.start => {
                (found, high) = (Some(Position::EARLIEST), middle)
            }
            Some(_) => low = middle + 1,
            // The whole ledger is deleted, or was written without indexes.
            None => {
                let (start, count) = (middle - entry, std::mem::take(&mut ledger.entries));
                (low, high) = (low.min(start), high.saturating_sub(count).max(start));
            }
        }
    }
    Ok(found)
}

/// The ledger and entry id of the `n`th entry, from 0.
fn locate(ledgers: &mut [LedgerDetails], mut n: u64) -> Option<(&mut LedgerDetails, u64)> {
    for ledger in ledgers {
        match n.checked_sub(ledger.entries) {
            Some(rest) => n = rest,
            None => return Some((ledger, n)),
        }
    }
    None
}
