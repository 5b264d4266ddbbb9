//! Guards the subscription of a dead-letter topic that records what a redrive has returned.

use super::prelude::*;
use hulse_events::dead_letter::{REDRIVE_SUBSCRIPTION, REDRIVE_TOPIC};
use hulse_events::{AdminOp, AdminResult, CursorRole};
use hulse_model::TopicName;
use std::collections::BTreeMap;

/// Changing the cursor of a redrive publishes, withholds or discards the dead letters of another
/// topic's subscription, so it needs the same permissions as starting one.
pub(super) async fn authorize_if_redrive(
    broker: &BrokerFacade,
    caller: &Caller,
    topic: &TopicName,
    subscription: &str,
) -> ApiResult<()> {
    if CursorRole::of(subscription) != CursorRole::Redrive {
        return Ok(());
    }
    let partitions = broker.partitions(topic).await?.names;
    authorize_on_each(broker, caller, &partitions, subscription).await
}

/// The same for those of several topics or partitions that have the subscription.
pub(super) async fn authorize_on_each(
    broker: &BrokerFacade,
    caller: &Caller,
    topics: &[TopicName],
    subscription: &str,
) -> ApiResult<()> {
    if CursorRole::of(subscription) != CursorRole::Redrive {
        return Ok(());
    }
    let op = AdminOp::Properties {
        subscription: subscription.to_owned(),
    };
    let read = |topic| broker.execute(topic, op.clone());
    for (topic, result) in topics.iter().zip(broker.each(topics, read).await) {
        let properties = match result {
            Ok(AdminResult::Properties { properties, .. }) => BTreeMap::from_iter(properties),
            Ok(_) => return Err(ApiError::new(404, "Subscription not found")),
            // The operation itself decides what a missing subscription means.
            Err(error) if error.is_not_found() => continue,
            Err(error) => return Err(error),
        };
        // Without these, it is an application's subscription from before the name was reserved.
        if let Some(target) = properties.get(REDRIVE_TOPIC)
            && let Some(name) = properties.get(REDRIVE_SUBSCRIPTION)
            && let Ok(target) = TopicName::parse(target)
        {
            caller.authorize_redrive(topic, &target, name)?;
        }
    }
    Ok(())
}
