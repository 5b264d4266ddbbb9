//! Lists topics, and creates and deletes non-partitioned ones.

use super::prelude::*;
use super::topic_properties::{change_properties, refuse_shadow, to_changes};
use hulse_events::transactions::COORDINATOR_TOPIC;
use hulse_model::bundle::topic_hash;
use hulse_model::{BundleRange, Domain, TopicName};
use hulse_resources::{TOPIC_EXISTS, is_coordinator, topics};
use hulse_topic::{is_broker_property, validate_topic_properties};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/{domain}/{tenant}/{namespace}")
        .route(GET, "", OnNamespace(NamespaceOp::GetTopics), AnyBroker, list);
    routes.under(TOPIC)
        .route(PUT, "", OnNamespace(NamespaceOp::CreateTopic), TopicOwner, create)
        .route(DELETE, "", OnNamespace(NamespaceOp::DeleteTopic), TopicOwner, delete);
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ListQuery {
    bundle: String,
    include_system_topic: Flag,
}

async fn list(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
    memory: ResponseMemory,
    Query(query): Query<ListQuery>,
) -> ApiResult<Json<Vec<String>>> {
    memory.reserve_for_topic_list().await?;
    let with_system = query.include_system_topic.is_true();
    let mut names = match target.domain() {
        Some(Domain::NonPersistent) => {
            // For the error of a missing namespace.
            broker.namespace_policies(&namespace).await?;
            broker.non_persistent_topics(&namespace).await?
        }
        _ => broker.persistent_topics(&namespace, with_system).await?,
    };
    // As in Pulsar, this list does not have them even among the system topics.
    names.retain(|name| !is_coordinator(name));
    if !query.bundle.is_empty() {
        // An unknown bundle matches nothing, as in Pulsar.
        let bundles = broker.bundles(&namespace).await?;
        let wanted = BundleRange::parse(&query.bundle);
        let range = bundles.ranges().find(|range| Some(*range) == wanted);
        names.retain(|name| range.is_some_and(|range| range.contains(topic_hash(name))));
    }
    Ok(Json(names))
}

async fn create(
    broker: BrokerFacade,
    Topic(topic): Topic,
    PropertiesBody(properties): PropertiesBody<Option<Properties>>,
) -> ApiResult<Empty> {
    refuse_coordinators(&topic)?;
    refuse_shadow(properties.as_ref())?;
    let mut changes = to_changes(properties);
    changes.retain(|(key, _)| !is_broker_property(key));
    validate_topic_properties(&changes).map_err(|reason| ApiError::new(412, reason))?;
    let is_persistent = topic.domain() == Domain::Persistent;
    // The metadata store does not know the non-persistent topics that only clients created.
    if !is_persistent && topic.partition().is_none() {
        match broker.partition_count(&topic, false).await {
            Ok(_) => return Err(ApiError::new(409, TOPIC_EXISTS)),
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
    }
    broker
        .change_metadata(|view| topics::create(view, &topic))
        .await?;
    if !is_persistent {
        return Ok(Empty::NoContent);
    }
    change_properties(&broker, topic, changes).await
}

/// Only brokers and `initialize-cluster-metadata` create the coordinators' topic.
pub(super) fn refuse_coordinators(topic: &TopicName) -> ApiResult<()> {
    match topic.base() {
        COORDINATOR_TOPIC => Err(ApiError::new(
            400,
            "Cannot create topic in system topic format!",
        )),
        _ => Ok(()),
    }
}

async fn delete(
    api: Api,
    Topic(topic): Topic,
    Query(query): Query<ForceQuery>,
) -> ApiResult<Empty> {
    let force = query.force.is_true();
    api.workflows.delete_topic(&topic, false, force).await?;
    Ok(Empty::NoContent)
}
