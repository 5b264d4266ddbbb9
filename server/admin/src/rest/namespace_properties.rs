//! A namespace's user-defined properties.

use super::namespace_policies::set_entries;
use super::prelude::*;
use hulse_resources::policies;
use serde_json::Value;
use std::collections::BTreeMap;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(NAMESPACE)
        .route(GET, "/properties", TenantAdmin, AnyBroker, get_all)
        .route(PUT, "/properties", TenantAdmin, AnyBroker, update)
        .route(DELETE, "/properties", TenantAdmin, AnyBroker, clear)
        .route(GET, "/property/{key}", TenantAdmin, AnyBroker, get)
        .route(PUT, "/property/{key}/{value}", TenantAdmin, AnyBroker, set)
        .route(DELETE, "/property/{key}", TenantAdmin, AnyBroker, remove);
}

const FIELD: &str = "properties";

/// In a request, null removes a property.
type NamespaceProperties = BTreeMap<String, Option<String>>;

async fn get_all(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
) -> ApiResult<Json<NamespaceProperties>> {
    broker.namespace_policy(&namespace, FIELD).await.map(Json)
}

/// Properties not in the request are kept, as in Pulsar.
async fn update(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    PropertiesBody(changes): PropertiesBody<NamespaceProperties>,
) -> ApiResult<Empty> {
    let entries = changes.into_iter().map(|(key, value)| (key, value.into()));
    let entries = entries.collect();
    broker
        .update_metadata(|view| policies::set_entries(view, &namespace, &[FIELD], &entries))
        .await
}

async fn clear(broker: BrokerFacade, Namespace(namespace): Namespace) -> ApiResult<Empty> {
    broker
        .update_metadata(|view| policies::set(view, &namespace, FIELD, &Value::Null))
        .await
}

async fn get(broker: BrokerFacade, namespace: Namespace, target: Target) -> ApiResult<Response> {
    let Json(mut all) = get_all(broker, namespace).await?;
    Ok(text_or_empty(all.remove(target.parameter("key")).flatten()))
}

async fn set(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Warned<Empty>> {
    let (key, value) = (target.parameter("key"), target.parameter("value"));
    set_entries(&broker, namespace, &[FIELD], key, value.into()).await
}

/// Returns the previous value.
async fn remove(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Response> {
    let key = target.parameter("key");
    let mut all: NamespaceProperties = broker.namespace_policy(&namespace, FIELD).await?;
    let previous = all.remove(key).flatten();
    if previous.is_some() {
        set_entries(&broker, namespace, &[FIELD], key, Value::Null).await?;
    }
    Ok(text_or_empty(previous))
}

fn text_or_empty(value: Option<String>) -> Response {
    value.map_or_else(|| Empty::Ok.into_response(), String::into_response)
}
