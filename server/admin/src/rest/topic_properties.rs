//! A topic's user-defined properties. A partitioned topic stores them in its partitioned topic
//! metadata.

use super::prelude::*;
use hulse_events::{AdminOp, AdminResult};
use hulse_model::TopicName;
use hulse_resources::partitioned;
use serde_json::Value;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(TOPIC)
        .route(GET, "/properties", OnTopic(TopicOp::GetMetadata), TopicOwner, get)
        .route(PUT, "/properties", OnTopic(TopicOp::UpdateMetadata), TopicOwner, update)
        .route(DELETE, "/properties", OnTopic(TopicOp::DeleteMetadata), TopicOwner, remove);
}

pub(super) const NOT_PERSISTENT: &str = "Need to provide a persistent topic name";

/// Properties to set, or to remove (`None`).
type Changes = Vec<(String, Option<String>)>;

#[derive(Deserialize)]
struct RemoveQuery {
    key: Option<String>,
}

async fn get(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<JsonOrEmpty<Value>> {
    require_persistent(&topic, 406, NOT_PERSISTENT)?;
    if broker.partition_count(&topic, false).await? > 0 {
        let stored = broker.read_metadata(|view| partitioned::properties(view, &topic));
        return Ok(JsonOrEmpty(stored.await?.map(Value::from)));
    }
    match broker.execute(&topic, AdminOp::TopicProperties).await? {
        AdminResult::Properties { properties, .. } => {
            Ok(JsonOrEmpty(Some(properties.into_iter().collect())))
        }
        _ => Err(ApiError::new(
            500,
            "the topic did not return its properties",
        )),
    }
}

async fn update(
    broker: BrokerFacade,
    Topic(topic): Topic,
    PropertiesBody(properties): PropertiesBody<Option<Properties>>,
) -> ApiResult<Empty> {
    require_persistent(&topic, 406, NOT_PERSISTENT)?;
    refuse_shadow(properties.as_ref())?;
    change_properties(&broker, topic, to_changes(properties)).await
}

async fn remove(
    broker: BrokerFacade,
    Topic(topic): Topic,
    Query(query): Query<RemoveQuery>,
) -> ApiResult<Empty> {
    require_persistent(&topic, 406, NOT_PERSISTENT)?;
    let missing = || ApiError::new(412, "specify the property with ?key=");
    let key = query.key.ok_or_else(missing)?;
    change_properties(&broker, topic, vec![(key, None)]).await
}

/// Pulsar makes a topic with this property a view of another.
pub(super) fn refuse_shadow(properties: Option<&Properties>) -> ApiResult<()> {
    match properties.is_some_and(|it| it.contains_key("PULSAR.SHADOW_SOURCE")) {
        true => Err(ApiError::shadow_topics()),
        false => Ok(()),
    }
}

pub(super) fn to_changes(properties: Option<Properties>) -> Changes {
    let properties = properties.into_iter().flatten();
    properties.map(|(key, value)| (key, Some(value))).collect()
}

pub(super) async fn change_properties(
    broker: &BrokerFacade,
    topic: TopicName,
    changes: Changes,
) -> ApiResult<Empty> {
    if changes.is_empty() {
        return Ok(Empty::NoContent);
    }
    if broker.partition_count(&topic, false).await? > 0 {
        return broker
            .update_metadata(|view| partitioned::change_properties(view, &topic, &changes))
            .await;
    }
    let op = AdminOp::ChangeTopicProperties { changes };
    broker.execute(&topic, op).await?;
    Ok(Empty::NoContent)
}
