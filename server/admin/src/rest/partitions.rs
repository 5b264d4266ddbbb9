//! Lists, creates, expands and deletes partitioned topics.

use super::prelude::*;
use crate::facade::PartitionedTopicMetadata;
use crate::http::json;
use hulse_events::transactions::COORDINATOR_TOPIC;
use hulse_model::{Domain, TopicName};
use hulse_resources::{TOPIC_EXISTS, topics};
use serde_json::{Value, json};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/{domain}/{tenant}/{namespace}")
        .route(GET, "/partitioned", OnNamespace(NamespaceOp::GetTopics), AnyBroker, list);
    routes.under(TOPIC)
        .route(GET, "/partitions", OnTopic(TopicOp::Lookup), AnyBroker, get)
        .route(PUT, "/partitions", OnNamespace(NamespaceOp::CreateTopic), ServingCluster, create)
        .route(POST, "/partitions", WritePolicy("PARTITION"), ServingCluster, expand)
        .route(POST, "/createMissedPartitions", OnNamespace(NamespaceOp::CreateTopic), ServingCluster, create_missed)
        .route(DELETE, "/partitions", OnNamespace(NamespaceOp::DeleteTopic), ServingCluster, delete);
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ListQuery {
    include_system_topic: Flag,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct GetQuery {
    check_allow_auto_creation: Flag,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ScopeQuery {
    create_local_topic_only: Flag,
    update_local_topic_only: Flag,
}

#[derive(Deserialize)]
struct PartitionsBody {
    partitions: i64,
    properties: Option<Properties>,
}

impl PartitionsBody {
    /// The body may also be the number alone.
    fn parse(body: Value) -> ApiResult<PartitionsBody> {
        match body.is_object() {
            true => json::convert(body, "request body"),
            false => Ok(PartitionsBody {
                partitions: json::convert(body, "number of partitions")?,
                properties: None,
            }),
        }
    }

    /// Saturates, so that the limits produce Pulsar's errors.
    fn count(&self) -> u32 {
        u32::try_from(self.partitions.max(0)).unwrap_or(u32::MAX)
    }
}

async fn list(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
    memory: ResponseMemory,
    Query(query): Query<ListQuery>,
) -> ApiResult<Json<Vec<String>>> {
    memory.reserve_for_topic_list().await?;
    let persistent = target.domain() == Some(Domain::Persistent);
    let mut names = broker
        .read_metadata(|view| topics::list_partitioned(view, &namespace, persistent))
        .await?;
    names.retain(|name| name != COORDINATOR_TOPIC || query.include_system_topic.is_true());
    Ok(Json(names))
}

async fn get(
    broker: BrokerFacade,
    Topic(topic): Topic,
    Query(query): Query<GetQuery>,
) -> ApiResult<Json<PartitionedTopicMetadata>> {
    let may_create = query.check_allow_auto_creation.is_true();
    let count = broker.partition_count(&topic, may_create).await? as usize;
    Ok(Json(broker.partitioned_metadata(&topic, count).await))
}

async fn create(
    broker: BrokerFacade,
    Topic(topic): Topic,
    Query(query): Query<ScopeQuery>,
    JsonBody(body): JsonBody<Value>,
) -> ApiResult<Empty> {
    let body = PartitionsBody::parse(body)?;
    super::topics::refuse_coordinators(&topic)?;
    super::topic_properties::refuse_shadow(body.properties.as_ref())?;
    // The metadata store does not know the non-persistent topics that are in use.
    if topic.domain() == Domain::NonPersistent {
        let in_use = broker.non_persistent_topics(topic.namespace()).await?;
        let mut in_use = in_use.iter().filter_map(|name| TopicName::parse(name).ok());
        if in_use.any(|other| other.base() == topic.as_str()) {
            return Err(ApiError::new(409, TOPIC_EXISTS));
        }
    }
    let (count, properties) = (body.count(), json!(body.properties));
    let limit = broker.current_settings().partitions_per_topic_max;
    // Apache Pulsar's replicator can open a producer on a partition before this call arrives.
    let adopts_partitions = query.create_local_topic_only.is_true();
    broker
        .change_metadata(|view| {
            topics::create_partitioned(view, &topic, count, limit, &properties, adopts_partitions)
        })
        .await?;
    if !query.create_local_topic_only.is_true() {
        broker.replicate_partitions(vec![topic]).await;
    }
    Ok(Empty::NoContent)
}

async fn expand(
    api: Api,
    Topic(topic): Topic,
    Query(query): Query<ScopeQuery>,
    JsonBody(body): JsonBody<Value>,
) -> ApiResult<Empty> {
    let count = PartitionsBody::parse(body)?.count();
    api.workflows.expand_partitions(&topic, count).await?;
    if !query.update_local_topic_only.is_true() {
        api.broker.replicate_partitions(vec![topic]).await;
    }
    Ok(Empty::NoContent)
}

async fn create_missed(api: Api, Topic(topic): Topic) -> ApiResult<Empty> {
    refuse_partition(&topic)?;
    api.workflows.create_missed_partitions(topic).await?;
    Ok(Empty::NoContent)
}

async fn delete(
    api: Api,
    Topic(topic): Topic,
    Query(query): Query<ForceQuery>,
) -> ApiResult<Empty> {
    refuse_partition(&topic)?;
    if topic.domain() == Domain::NonPersistent
        && api.broker.partition_count(&topic, false).await == Ok(0)
    {
        let text = format!(
            "{topic} is a non-partitioned topic. Instead of calling delete-partitioned-topic please call delete."
        );
        return Err(ApiError::new(409, text));
    }
    let force = query.force.is_true();
    api.workflows.delete_topic(&topic, true, force).await?;
    Ok(Empty::NoContent)
}
