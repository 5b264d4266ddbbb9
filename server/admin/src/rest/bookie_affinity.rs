//! The groups of bookies that hold a namespace's new ledgers.

use super::prelude::*;
use hulse_resources::placement;
use serde_json::json;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(NAMESPACE)
        .route(GET, "/persistence/bookieAffinity", Superuser, AnyBroker, get)
        .route(POST, "/persistence/bookieAffinity", Superuser, AnyBroker, set)
        .route(DELETE, "/persistence/bookieAffinity", Superuser, AnyBroker, remove);
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct BookieAffinityGroupData {
    bookkeeper_affinity_group_primary: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    bookkeeper_affinity_group_secondary: Option<String>,
}

async fn get(broker: BrokerFacade, Namespace(namespace): Namespace) -> ApiResult<Response> {
    let groups = broker.read_metadata(|view| placement::bookie_affinity(view, &namespace));
    Ok(match groups.await? {
        None => Empty::NoContent.into_response(),
        Some(groups) => Json(groups).into_response(),
    })
}

async fn set(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    JsonBody(groups): JsonBody<Option<BookieAffinityGroupData>>,
) -> ApiResult<Warned<Empty>> {
    let warning = (groups.is_some() && broker.cluster().is_none())
        .then(|| "stored, but a standalone broker has no bookies to choose from".to_owned());
    let groups = json!(groups);
    let update =
        broker.update_metadata(|view| placement::set_bookie_affinity(view, &namespace, &groups));
    Ok(Warned(update.await?, warning))
}

async fn remove(broker: BrokerFacade, namespace: Namespace) -> ApiResult<Warned<Empty>> {
    set(broker, namespace, JsonBody(None)).await
}
