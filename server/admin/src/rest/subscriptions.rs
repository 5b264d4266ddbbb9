//! Lists, creates and deletes subscriptions, and sets their properties. An operation on a
//! partitioned topic applies to all its partitions.

use super::prelude::*;
use super::redrive_access::authorize_if_redrive;
use super::subscription_cursors::ResetCursorData;
use hulse_entry_filter::{Filter, PROPERTY};
use hulse_events::{AdminOp, AdminResult, ErrorCode, SeekTarget};
use hulse_model::{Position, TopicName};
use hulse_shard::DetailedTopicStats;
use std::collections::{BTreeMap, BTreeSet};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(TOPIC)
        .route(GET, "/subscriptions", OnTopic(TopicOp::GetSubscriptions), TopicOwner, list);
    routes.under(&format!("{TOPIC}/subscription/{{subName}}"))
        .route(PUT, "", OnTopic(TopicOp::Subscribe), TopicOwner, create)
        .route(DELETE, "", OnTopic(TopicOp::Unsubscribe), TopicOwner, delete)
        .route(GET, "/properties", OnTopic(TopicOp::Consume), TopicOwner, properties)
        .route(PUT, "/properties", OnTopic(TopicOp::Subscribe), TopicOwner, set_properties)
        .route(GET, "/replicatedSubscriptionStatus", OnTopic(TopicOp::GetReplicatedSubscriptionStatus), TopicOwner, replicated)
        .route(POST, "/replicatedSubscriptionStatus", OnTopic(TopicOp::SetReplicatedSubscriptionStatus), TopicOwner, set_replicated);
}

/// The warning for marking a subscription as replicated on a broker that would ignore it.
fn replication_warning(broker: &BrokerFacade, is_replicated: bool) -> Option<String> {
    let is_enabled = broker.settings().topics.replicated_subscriptions.is_enabled;
    let text = "stored, but not enforced: enableReplicatedSubscriptions is false";
    (is_replicated && !is_enabled).then(|| text.to_owned())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CreateQuery {
    replicated: Flag,
}

/// A subscription's settings on one partition.
struct PartitionSubscription {
    partition: TopicName,
    properties: Vec<(String, String)>,
    is_replicated: bool,
}

async fn list(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<Json<BTreeSet<String>>> {
    let partitions = broker.partitions(&topic).await?;
    let mut names = BTreeSet::new();
    let add = |_: &TopicName, found: Box<DetailedTopicStats>| {
        let subscriptions = found.stats.subscriptions.into_iter();
        let listed = subscriptions.filter(|one| one.role().is_listed());
        names.extend(listed.map(|one| one.name));
        Ok(())
    };
    broker.visit_stats(&partitions, add).await?;
    Ok(Json(names))
}

async fn create(
    broker: BrokerFacade,
    caller: Caller,
    Topic(topic): Topic,
    Subscription(subscription): Subscription,
    Query(query): Query<CreateQuery>,
    body: ResetCursorData,
) -> ApiResult<Warned<Empty>> {
    let reason = "Create subscription on non-persistent topic can only be done through client";
    require_persistent(&topic, 400, reason)?;
    let start = match body.has_position() {
        true => body.position()?,
        false => Position::LATEST,
    };
    let is_replicated = query.replicated.is_true();
    let mut properties = validate_properties(body.properties)?;
    caller.authorize_dead_letter_policy(&topic, &subscription, &mut properties)?;
    let op = AdminOp::Subscribe {
        subscription,
        start: SeekTarget::Id(start, None),
        properties,
        is_replicated,
    };
    let change = broker.begin_subscription_change(&topic).await?;
    let partitions = match broker.partition_count(&topic, true).await {
        Ok(0) => vec![topic.clone()],
        Ok(count) => topic.partitions(count).collect(),
        Err(error) if error.is_missing_topic() => {
            let reason = "Topic does not exist and cannot be auto-created";
            return Err(ApiError::new(412, reason));
        }
        Err(error) => return Err(error),
    };
    // A failure on one partition does not stop the others.
    let results = broker
        .each(&partitions, |partition| {
            broker.execute(partition, op.clone())
        })
        .await;
    let results: ApiResult<Vec<AdminResult>> = results.into_iter().collect();
    let results =
        results.map_err(
            |error| match error.reason().starts_with("Exceed the maximum number") {
                true => error.with_status(409),
                false => error,
            },
        )?;
    if !results.contains(&AdminResult::Done) {
        return Err(ApiError::new(409, "Subscription already exists for topic"));
    }
    change.finish(op).await?;
    let warning = replication_warning(&broker, is_replicated);
    Ok(Warned(Empty::NoContent, warning))
}

async fn delete(
    broker: BrokerFacade,
    caller: Caller,
    Topic(topic): Topic,
    Subscription(subscription): Subscription,
    Query(query): Query<ForceQuery>,
) -> ApiResult<Empty> {
    authorize_if_redrive(&broker, &caller, &topic, &subscription).await?;
    let force = query.force.is_true();
    let change = broker.begin_subscription_change(&topic).await?;
    let partitions = broker.partitions(&topic).await?;
    let op = (broker.unsubscription(&partitions.names, subscription.clone(), force)).await?;
    let (mut is_deleted, mut is_missing, mut first_error) = (false, false, None);
    // Continue after a partition fails or lacks the subscription, or the remaining ones could
    // never be deleted.
    let unsubscribe = |partition| broker.execute(partition, op.clone());
    for result in broker.each(&partitions.names, unsubscribe).await {
        match partitions.unless_deleted(result) {
            Ok(done) => is_deleted |= done.is_some(),
            Err(error)
                if partitions.is_partitioned && error.has_code(ErrorCode::SubscriptionNotFound) =>
            {
                is_missing = true;
            }
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    if let Some(error) = first_error {
        return Err(error);
    }
    // `op` may be forced because there were no consumers, which need not hold any more.
    let repetition = AdminOp::Unsubscribe {
        subscription,
        force,
    };
    change.finish(repetition).await?;
    if is_missing || !is_deleted {
        return Err(ApiError::new(404, "Subscription not found"));
    }
    Ok(Empty::NoContent)
}

async fn properties(
    broker: BrokerFacade,
    PersistentTopic(topic): PersistentTopic,
    Subscription(name): Subscription,
) -> ApiResult<Json<Properties>> {
    let all = by_partition(&broker, &topic, name).await?;
    Ok(Json(all.flat_map(|found| found.properties).collect()))
}

async fn set_properties(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(name): Subscription,
    PropertiesBody(properties): PropertiesBody<Option<Properties>>,
) -> ApiResult<Empty> {
    let mut properties = validate_properties(properties)?;
    caller.authorize_dead_letter_policy(&topic, &name, &mut properties)?;
    let op = AdminOp::SetProperties {
        subscription: name,
        properties,
    };
    broker.change_subscriptions(&topic, op).await?;
    Ok(Empty::NoContent)
}

async fn replicated(
    broker: BrokerFacade,
    PersistentTopic(topic): PersistentTopic,
    Subscription(name): Subscription,
) -> ApiResult<Json<BTreeMap<TopicName, bool>>> {
    let all = by_partition(&broker, &topic, name).await?;
    let all = all.map(|found| (found.partition, found.is_replicated));
    Ok(Json(all.collect()))
}

async fn set_replicated(
    broker: BrokerFacade,
    caller: Caller,
    PersistentTopic(topic): PersistentTopic,
    Subscription(name): Subscription,
    JsonBody(is_replicated): JsonBody<bool>,
) -> ApiResult<Warned<Empty>> {
    authorize_if_redrive(&broker, &caller, &topic, &name).await?;
    let op = AdminOp::SetReplicated {
        subscription: name,
        is_replicated,
    };
    broker.change_subscriptions(&topic, op).await?;
    Ok(Warned(
        Empty::NoContent,
        replication_warning(&broker, is_replicated),
    ))
}

/// Reads a subscription from the topic or from each of its partitions.
async fn by_partition(
    broker: &BrokerFacade,
    topic: &TopicName,
    subscription: String,
) -> ApiResult<impl Iterator<Item = PartitionSubscription>> {
    let op = AdminOp::Properties { subscription };
    let results = broker.execute_on_partitions(topic, op).await?.into_iter();
    Ok(results.filter_map(|(partition, result)| match result {
        AdminResult::Properties {
            properties,
            is_replicated,
        } => Some(PartitionSubscription {
            partition,
            properties,
            is_replicated,
        }),
        _ => None,
    }))
}

/// Validates the filter expression, if there is one.
fn validate_properties(properties: Option<Properties>) -> ApiResult<Vec<(String, String)>> {
    let properties = properties.unwrap_or_default();
    if let Some(text) = properties.get(PROPERTY).filter(|text| !text.is_empty()) {
        Filter::parse(text).map_err(|error| ApiError::new(412, format!("{PROPERTY}: {error}")))?;
    }
    Ok(properties.into_iter().collect())
}
