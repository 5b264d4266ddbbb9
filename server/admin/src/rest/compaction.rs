//! Starts a topic's compaction and reports its status.

use super::prelude::*;
use hulse_events::{AdminOp, AdminResult};
use hulse_topic::CompactionStatus;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(TOPIC)
        .route(GET, "/compaction", OnTopic(TopicOp::Compact), TopicOwner, status)
        .route(PUT, "/compaction", OnTopic(TopicOp::Compact), TopicOwner, compact);
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LongRunningProcessStatus {
    last_error: String,
    status: &'static str,
}

/// As in Pulsar, a partitioned topic has no status of its own.
async fn status(
    broker: BrokerFacade,
    PersistentTopic(topic): PersistentTopic,
) -> ApiResult<Json<LongRunningProcessStatus>> {
    if broker.partition_count(&topic, false).await? > 0 {
        return Err(ApiError::topic_not_found(&topic));
    }
    let stats = broker.stats(&topic).await?.stats.compaction;
    let (status, last_error) = match stats.unwrap_or_default().status {
        CompactionStatus::NotRun => ("NOT_RUN", String::new()),
        CompactionStatus::Running => ("RUNNING", String::new()),
        CompactionStatus::Succeeded => ("SUCCESS", String::new()),
        CompactionStatus::Failed(reason) => ("ERROR", reason),
    };
    Ok(Json(LongRunningProcessStatus { last_error, status }))
}

async fn compact(
    broker: BrokerFacade,
    PersistentTopic(topic): PersistentTopic,
) -> ApiResult<Empty> {
    let started = broker
        .change_subscriptions(&topic, AdminOp::Compact)
        .await?;
    match started.iter().any(|(_, one)| *one == AdminResult::NotDone) {
        true => Err(ApiError::new(409, "Compaction already in progress")),
        false => Ok(Empty::NoContent),
    }
}
