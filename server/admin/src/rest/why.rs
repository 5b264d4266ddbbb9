//! `GET
//! /hulse/why/DOMAIN/TENANT/NAMESPACE/TOPIC[?subscription=NAME][&message=LEDGER:ENTRY[:PARTITION[:INDEX]]]`:
//! explains what blocks delivery or publishing. This is a Hulse extension.

use super::prelude::*;
use hulse_events::{AdminOp, AdminResult, Explanation};
use hulse_model::{MessageId, TopicName};
use std::time::Duration;
use tokio::time::timeout;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/why/{topic-domain}/{tenant}/{namespace}/{topic}")
        .route(GET, "", OnTopic(TopicOp::GetStats), TopicOwner, why);
}

/// Short, so that diagnosing a topic that is stuck loading does not get stuck too.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
struct WhyQuery {
    subscription: Option<String>,
    message: Option<String>,
}

#[derive(Serialize)]
struct Reason {
    about: String,
    message: Option<String>,
    reason: String,
    text: String,
    topic: TopicName,
}

async fn why(
    broker: BrokerFacade,
    memory: ResponseMemory,
    Topic(topic): Topic,
    Query(query): Query<WhyQuery>,
) -> ApiResult<Json<Vec<Reason>>> {
    let invalid = |text| ApiError::new(400, text);
    let message = (query.message.as_deref().map(MessageId::parse).transpose()).map_err(invalid)?;
    let count = match timeout(METADATA_TIMEOUT, broker.partition_count(&topic, false)).await {
        Ok(Ok(count)) => count,
        Ok(Err(error)) if error.is_not_found() => return Err(error),
        // The topic itself reports what it is waiting for.
        Ok(Err(_)) | Err(_) => 0,
    };
    let (mut all, mut missing) = (Vec::new(), None);
    let partitions = match message {
        Some(id) => vec![id.partition_of(&topic, count).map_err(invalid)?],
        None if count == 0 => vec![topic.clone()],
        None => topic.partitions(count).collect(),
    };
    memory.reserve_for_partitions(partitions.len()).await?;
    let op = AdminOp::Explain {
        subscription: query.subscription,
        message: message.map(|requested| (requested.position, requested.index)),
    };
    // A trial ledger costs metadata writes, which a console that polls must not cause.
    let problems = timeout(METADATA_TIMEOUT, broker.storage_problems(false)).await;
    let doubts_stores = !problems.is_ok_and(|all| all.is_empty());
    let results = broker
        .each(&partitions, |partition| {
            explain(&broker, partition, op.clone(), doubts_stores)
        })
        .await;
    for (partition, result) in partitions.iter().zip(results) {
        match result {
            Ok(found) => {
                all.extend(found.into_iter().map(|explanation| Reason {
                    about: explanation.about,
                    message: explanation.position.map(|position| position.to_string()),
                    reason: explanation.reason,
                    text: explanation.text,
                    topic: partition.clone(),
                }));
            }
            // A reader's subscription may exist on only some partitions.
            Err(error) if count > 0 && error.is_not_found() => missing = Some(error),
            Err(error) => return Err(error),
        }
    }
    missing
        .filter(|_| all.is_empty())
        .map_or(Ok(Json(all)), Err)
}

/// Explains one partition. With `doubts_stores` it then tries to create a ledger, because a topic
/// notices a fault of the stores only when it writes.
pub(super) async fn explain(
    broker: &BrokerFacade,
    partition: &TopicName,
    op: AdminOp,
    doubts_stores: bool,
) -> ApiResult<Vec<Explanation>> {
    let is_about_message = matches!(
        op,
        AdminOp::Explain {
            message: Some(_),
            ..
        }
    );
    let AdminResult::Explanations(mut all) = broker.execute(partition, op).await? else {
        return Ok(Vec::new());
    };
    let is_not_open = |it: &Explanation| it.about == "topic" || it.reason == "opening";
    if !doubts_stores || is_about_message || all.iter().any(is_not_open) {
        return Ok(all);
    }
    match timeout(
        METADATA_TIMEOUT,
        broker.execute(partition, AdminOp::CheckWrites),
    )
    .await
    {
        Ok(Ok(AdminResult::Explanations(found))) => all.extend(found),
        // The topic is non-persistent, or its owner is too old to know the operation.
        Ok(_) => {}
        Err(_) => all.push(Explanation {
            about: "topic".to_owned(),
            position: None,
            reason: "no-new-ledger".to_owned(),
            text: format!(
                "no ledger can be created: the metadata store has not responded for {} s",
                METADATA_TIMEOUT.as_secs()
            ),
        }),
    }
    Ok(all)
}
