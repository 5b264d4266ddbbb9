//! Offloads a topic's ledgers to tiered storage, and reports the progress.

use super::messages::MessageId;
use super::prelude::*;
use hulse_events::offload::OffloadStatus;
use hulse_events::{AdminOp, AdminResult};
use hulse_model::{Domain, Position, TopicName};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(TOPIC)
        .route(GET, "/offload", OnTopic(TopicOp::Offload), TopicOwner, status)
        .route(PUT, "/offload", OnTopic(TopicOp::Offload), TopicOwner, offload);
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OffloadProcessStatus {
    status: &'static str,
    last_error: String,
    first_unoffloaded_message: MessageId,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RequestedMessage {
    ledger_id: i64,
}

async fn offload(
    broker: BrokerFacade,
    Topic(topic): Topic,
    JsonBody(message): JsonBody<Option<RequestedMessage>>,
) -> ApiResult<Empty> {
    let message = message.ok_or_else(|| ApiError::new(400, "messageId is null"))?;
    require_log(&broker, &topic).await?;
    let before = Position::new(message.ledger_id, 0);
    match broker.execute(&topic, AdminOp::Offload { before }).await? {
        AdminResult::NotDone => Err(ApiError::new(409, "Offload already in progress")),
        _ => Ok(Empty::NoContent),
    }
}

async fn status(
    broker: BrokerFacade,
    Topic(topic): Topic,
) -> ApiResult<Json<OffloadProcessStatus>> {
    require_log(&broker, &topic).await?;
    let stats = broker.stats(&topic).await?.stats.offload.clone();
    let none = Position::new(-1, -1);
    let (status, last_error, first) = match stats.unwrap_or_default().status {
        OffloadStatus::NotRun => ("NOT_RUN", String::new(), none),
        OffloadStatus::Running => ("RUNNING", String::new(), none),
        OffloadStatus::Success(first) => ("SUCCESS", String::new(), first),
        OffloadStatus::Error(reason) => ("ERROR", reason, none),
    };
    Ok(Json(OffloadProcessStatus {
        status,
        last_error,
        first_unoffloaded_message: MessageId::new(first, None, None),
    }))
}

/// As in Pulsar, a topic without ledgers of its own counts as missing.
async fn require_log(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<()> {
    if topic.domain() != Domain::Persistent || broker.partition_count(topic, false).await? > 0 {
        return Err(ApiError::topic_not_found(topic));
    }
    Ok(())
}
