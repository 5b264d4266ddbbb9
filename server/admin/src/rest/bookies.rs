//! The bookies of a cluster and their racks, over which ensembles spread.

use super::prelude::*;
use hulse_resources::placement;
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/bookies")
        .route(GET, "/all", Superuser, AnyBroker, list)
        .route(GET, "/racks-info", Superuser, AnyBroker, racks)
        .route(GET, "/racks-info/{bookie}", Superuser, AnyBroker, get_rack)
        .route(POST, "/racks-info/{bookie}", Superuser, AnyBroker, set_rack)
        .route(DELETE, "/racks-info/{bookie}", Superuser, AnyBroker, delete_rack);
}

/// Pulsar's `BookieInfo`.
#[derive(Deserialize, Serialize)]
struct BookieInfo {
    #[serde(skip_serializing_if = "Option::is_none")]
    rack: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hostname: Option<String>,
}

/// By group and bookie.
type Racks = BTreeMap<String, BTreeMap<String, BookieInfo>>;

#[derive(Deserialize)]
struct GroupQuery {
    group: Option<String>,
}

async fn list(broker: BrokerFacade) -> ApiResult<Json<Value>> {
    let ids = broker.bookie_ids().await?;
    let bookies: Vec<Value> = ids.iter().map(|id| json!({"bookieId": id})).collect();
    Ok(Json(json!({ "bookies": bookies })))
}

async fn racks(broker: BrokerFacade) -> ApiResult<Json<Racks>> {
    decode_stored(broker.read_metadata(placement::racks).await?).map(Json)
}

async fn get_rack(broker: BrokerFacade, target: Target) -> ApiResult<Json<BookieInfo>> {
    let bookie = target.parameter("bookie");
    let Json(mut racks) = racks(broker).await?;
    let info = racks.values_mut().find_map(|group| group.remove(bookie));
    info.map(Json).ok_or_else(|| not_found(bookie))
}

async fn set_rack(
    broker: BrokerFacade,
    target: Target,
    Query(query): Query<GroupQuery>,
    JsonBody(info): JsonBody<BookieInfo>,
) -> ApiResult<Empty> {
    let missing = || ApiError::new(412, "Bookie 'group' parameters is missing");
    let group = query.group.ok_or_else(missing)?;
    let rack = info.rack.as_deref().unwrap_or_default();
    if rack.trim_matches('/').contains('/') {
        let text = "Bookie 'rack' parameter is invalid: '/' is allowed only at its start and end, \
                    because region-aware placement is not implemented";
        return Err(ApiError::new(412, text));
    }
    let (bookie, rack) = (target.parameter("bookie"), (group, json!(info)));
    broker
        .change_metadata(|view| placement::set_rack(view, bookie, Some(&rack)))
        .await?;
    Ok(Empty::NoContent)
}

async fn delete_rack(broker: BrokerFacade, target: Target) -> ApiResult<Empty> {
    let bookie = target.parameter("bookie");
    let existed = broker
        .change_metadata(|view| placement::set_rack(view, bookie, None))
        .await?;
    existed
        .then_some(Empty::NoContent)
        .ok_or_else(|| not_found(bookie))
}

fn not_found(bookie: &str) -> ApiError {
    let text = format!("Bookie rack placement configuration not found: {bookie}");
    ApiError::new(404, text)
}
