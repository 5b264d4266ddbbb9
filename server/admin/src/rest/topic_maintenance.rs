//! Unloads, terminates, trims and truncates topics.

use super::messages::MessageId;
use super::prelude::*;
use super::topic_properties::NOT_PERSISTENT;
use hulse_events::{AdminOp, AdminResult};
use hulse_model::TopicName;
use std::collections::BTreeMap;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(TOPIC)
        .route(PUT, "/unload", OnTopic(TopicOp::Unload), TopicOwner, unload)
        .route(POST, "/terminate", OnTopic(TopicOp::Terminate), TopicOwner, terminate)
        .route(POST, "/terminate/partitions", OnTopic(TopicOp::Terminate), ServingCluster, terminate_partitions)
        .route(POST, "/trim", OnTopic(TopicOp::TrimTopic), TopicOwner, trim)
        .route(DELETE, "/truncate", TenantAdmin, TopicOwner, truncate);
}

async fn unload(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<Empty> {
    broker
        .execute_on_partitions(&topic, AdminOp::Unload)
        .await?;
    Ok(Empty::NoContent)
}

async fn terminate(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<Json<MessageId>> {
    require_persistent(&topic, 406, NOT_PERSISTENT)?;
    if hulse_resources::is_system_topic(topic.local()) {
        let reason = "Termination of a system topic is not allowed";
        return Err(ApiError::new(405, reason));
    }
    let reason = "Termination of a partitioned topic is not allowed";
    broker.require_non_partitioned(&topic, reason).await?;
    terminate_one(&broker, &topic).await.map(Json)
}

async fn terminate_partitions(
    broker: BrokerFacade,
    Topic(topic): Topic,
) -> ApiResult<Json<BTreeMap<usize, MessageId>>> {
    let partitions = match broker.partitions(&topic).await {
        Ok(partitions) if partitions.is_partitioned => partitions,
        Err(error) if !error.is_missing_topic() => return Err(error),
        // A missing topic is reported as not partitioned.
        _ => {
            let reason = "Termination of a non-partitioned topic is not allowed using \
                          partitioned-terminate, please use terminate commands";
            return Err(ApiError::new(405, reason));
        }
    };
    let mut last_ids = BTreeMap::new();
    let terminated = broker
        .each(&partitions.names, |partition| {
            terminate_one(&broker, partition)
        })
        .await;
    for (index, last) in terminated.into_iter().enumerate() {
        let last = partitions.unless_deleted(last)?;
        last_ids.extend(last.map(|last| (index, last)));
    }
    Ok(Json(last_ids))
}

/// The returned id has no partition index even for a partition, as in Pulsar.
async fn terminate_one(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<MessageId> {
    match broker.execute(topic, AdminOp::Terminate).await? {
        AdminResult::Position(last) => Ok(MessageId::new(last, None, None)),
        _ => Err(ApiError::new(
            500,
            "the topic did not return its last position",
        )),
    }
}

/// Immediately deletes consumed ledgers that retention does not keep.
async fn trim(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<Empty> {
    require_persistent(&topic, 405, "Trim on a non-persistent topic is not allowed")?;
    let op = AdminOp::Trim {
        ignore_retention: false,
    };
    match broker.execute_on_partitions(&topic, op).await {
        // Here Pulsar reports a missing namespace as a missing topic.
        Err(error) if error.is_not_found() => Err(ApiError::topic_not_found(&topic)),
        result => result.and(Ok(Empty::Ok)),
    }
}

/// Clears every subscription's backlog and deletes all ledgers before the current one.
async fn truncate(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<Empty> {
    require_persistent(&topic, 412, "unsupport truncate")?;
    broker.check_not_held(&topic).await?;
    let partitions = broker.partitions(&topic).await?;
    for result in broker
        .each(&partitions.names, |partition| {
            truncate_one(&broker, partition)
        })
        .await
    {
        partitions.unless_deleted(result)?;
    }
    Ok(Empty::NoContent)
}

async fn truncate_one(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<AdminResult> {
    broker.clear_backlog(topic, None).await?;
    let op = AdminOp::Trim {
        ignore_retention: true,
    };
    broker.execute(topic, op).await
}
