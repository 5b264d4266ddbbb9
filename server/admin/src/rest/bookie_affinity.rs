//! The groups of bookies that hold a namespace's new ledgers.

use super::prelude::*;
use hulse_resources::PlacementRequest;
use serde_json::{Value, json};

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
    let request = PlacementRequest::BookieAffinity { namespace };
    Ok(match broker.metadata(request.into()).await? {
        Value::Null => Empty::NoContent.into_response(),
        groups => Json(groups).into_response(),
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
    let request = PlacementRequest::SetBookieAffinity { namespace, groups };
    Ok(Warned(
        broker.update_metadata(request.into()).await?,
        warning,
    ))
}

async fn remove(broker: BrokerFacade, namespace: Namespace) -> ApiResult<Warned<Empty>> {
    set(broker, namespace, JsonBody(None)).await
}
