//! Lists a namespace's bundles and unloads their topics.

use super::prelude::*;
use hulse_events::AdminOp;
use hulse_model::Domain;
use serde_json::Value;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(NAMESPACE)
        .route(GET, "/bundles", OnNamespace(NamespaceOp::GetBundle), AnyBroker, list)
        .route(PUT, "/unload", Superuser, AnyBroker, unload)
        .route(PUT, "/{bundle}/unload", Superuser, BundleOwner, unload);
}

async fn list(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
) -> ApiResult<JsonOrEmpty<Value>> {
    let bundles = broker.namespace_policy(&namespace, "bundles").await;
    bundles.map(JsonOrEmpty)
}

/// Unloads the persistent topics of a namespace, or of one of its bundles.
async fn unload(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Empty> {
    let bundles = broker.bundles(&namespace).await?;
    let range = target.bundle().map(|name| bundles.find(&namespace, name));
    let range = range.transpose()?;
    for topic in broker.loaded_topics().await? {
        if topic.domain() == Domain::Persistent
            && *topic.namespace() == namespace
            && range.is_none_or(|range| range.contains_topic(topic.as_str()))
        {
            // The topic may only have been looked up, or may just have been deleted.
            broker.execute_if_exists(&topic, AdminOp::Unload).await?;
        }
    }
    Ok(Empty::NoContent)
}
