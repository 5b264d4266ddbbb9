//! `GET /hulse/warnings[/TENANT/NAMESPACE | /DOMAIN/TENANT/NAMESPACE/TOPIC]`: the mistakes that all
//! brokers have seen. This is a Hulse extension.

use super::prelude::*;
use crate::warnings::{ListedWarning, Scope};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/warnings")
        .route(GET, "", Superuser, AnyBroker, warnings)
        // A role that may list a namespace's topics may also read each topic's stats.
        .route(GET, "/{tenant}/{namespace}", OnNamespace(NamespaceOp::GetTopics), AnyBroker, warnings)
        .route(GET, "/{topic-domain}/{tenant}/{namespace}/{topic}", OnTopic(TopicOp::GetStats), AnyBroker, warnings);
}

async fn warnings(
    broker: BrokerFacade,
    target: Target,
) -> ApiResult<Warned<Json<Vec<ListedWarning>>>> {
    let scope = match (target.topic(), target.namespace()) {
        (Some(topic), _) => Scope::Topic(topic.clone()),
        (None, Some(namespace)) => Scope::Namespace(namespace.to_string()),
        (None, None) => Scope::All,
    };
    let found = broker.warnings_of_all(&scope).await?;
    // A mistyped name must not look healthy. But a topic that is gone can have a warning that says why.
    if found.warnings.is_empty() {
        if let Some(topic) = target.topic() {
            broker.partition_count(topic, false).await?;
        } else if let Some(namespace) = target.namespace() {
            broker.bundles(namespace).await?;
        }
    }
    let missing = found.silent_brokers.join(", ");
    let notice = (!missing.is_empty()).then(|| format!("the warnings of {missing} are missing"));
    Ok(Warned(Json(found.warnings), notice))
}
