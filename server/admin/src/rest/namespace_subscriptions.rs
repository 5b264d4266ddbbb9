//! Clear-backlog and unsubscribe for all topics of a namespace or bundle. A failure on one topic
//! does not stop the others.

use super::prelude::*;
use super::redrive_access::authorize_on_each;
use hulse_events::AdminOp;
use hulse_model::bundle::Bundle;
use hulse_model::{NamespaceName, TopicName};
use std::collections::BTreeSet;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_clear = OnNamespace(NamespaceOp::ClearBacklog);
    let may_unsubscribe = OnNamespace(NamespaceOp::Unsubscribe);
    routes.under(NAMESPACE)
        .route(POST, "/clearBacklog", may_clear, AnyBroker, clear_backlog)
        .route(POST, "/clearBacklog/{subscription}", may_clear, AnyBroker, clear_backlog)
        .route(POST, "/unsubscribe/{subscription}", may_unsubscribe, AnyBroker, unsubscribe)
        .route(POST, "/{bundle}/clearBacklog", may_clear, BundleOwner, clear_backlog)
        .route(POST, "/{bundle}/clearBacklog/{subscription}", may_clear, BundleOwner, clear_backlog)
        .route(POST, "/{bundle}/unsubscribe/{subscription}", may_unsubscribe, BundleOwner, unsubscribe);
}

async fn clear_backlog(
    broker: BrokerFacade,
    caller: Caller,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Empty> {
    let bundle = bundle_of(&broker, &namespace, &target).await?;
    let topics = topics(&broker, &namespace, bundle.as_ref()).await?;
    if let Some(subscription) = target.subscription() {
        authorize_on_each(&broker, &caller, &topics, subscription).await?;
    }
    let clear = |topic| broker.clear_backlog(topic, target.subscription());
    let results = broker.each(&topics, clear).await;
    results.into_iter().collect::<ApiResult<()>>()?;
    Ok(Empty::NoContent)
}

async fn unsubscribe(
    broker: BrokerFacade,
    caller: Caller,
    Namespace(namespace): Namespace,
    Subscription(subscription): Subscription,
    target: Target,
) -> ApiResult<Empty> {
    // Any partitioned topic of the namespace can get a new partition in the bundle.
    let partitioned = partitioned_among(&topics(&broker, &namespace, None).await?);
    let begin = |topic| broker.begin_subscription_change(topic);
    let changes = broker.try_each(&partitioned, begin).await?;
    let bundle = bundle_of(&broker, &namespace, &target).await?;
    let topics = topics(&broker, &namespace, bundle.as_ref()).await?;
    authorize_on_each(&broker, &caller, &topics, &subscription).await?;
    let op = (broker.unsubscription(&topics, subscription.clone(), false)).await?;
    let unsubscribe = |topic| broker.execute_if_exists(topic, op.clone());
    let results = broker.each(&topics, unsubscribe).await;
    results.into_iter().collect::<ApiResult<()>>()?;
    let repetition = AdminOp::Unsubscribe {
        subscription,
        force: false,
    };
    let results = broker.each(&changes, |change| {
        change.finish_on(repetition.clone(), |partition| {
            is_in(bundle.as_ref(), partition)
        })
    });
    results.await.into_iter().collect::<ApiResult<()>>()?;
    Ok(Empty::NoContent)
}

/// The topics that have a partition in the list, once each.
fn partitioned_among(topics: &[TopicName]) -> Vec<TopicName> {
    let partitions = topics.iter().filter(|topic| topic.partition().is_some());
    let names = BTreeSet::from_iter(partitions.map(TopicName::base));
    Vec::from_iter(names.iter().filter_map(|name| TopicName::parse(name).ok()))
}

/// `None` stands for the whole namespace.
async fn bundle_of(
    broker: &BrokerFacade,
    namespace: &NamespaceName,
    target: &Target,
) -> ApiResult<Option<Bundle>> {
    match target.bundle() {
        Some(name) => Ok(Some(broker.bundle(namespace, name).await?)),
        None => Ok(None),
    }
}

fn is_in(bundle: Option<&Bundle>, topic: &TopicName) -> bool {
    bundle.is_none_or(|bundle| bundle.contains(topic))
}

async fn topics(
    broker: &BrokerFacade,
    namespace: &NamespaceName,
    bundle: Option<&Bundle>,
) -> ApiResult<Vec<TopicName>> {
    let names = broker.persistent_topics(namespace, false).await?;
    let topics = names.iter().filter_map(|name| TopicName::parse(name).ok());
    Ok(topics.filter(|topic| is_in(bundle, topic)).collect())
}
