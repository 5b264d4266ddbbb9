//! Requests that other brokers of the cluster forward to this one. Not a public API.

use super::prelude::*;
use crate::facade::{Answer, FORWARDED_PATH, Forwarded};
use axum::body::Bytes;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under(FORWARDED_PATH)
        .route(POST, "", Superuser, AnyBroker, answer);
}

async fn answer(broker: BrokerFacade, body: Bytes) -> ApiResult<Json<Answer>> {
    if broker.cluster().is_none() {
        return Err(ApiError::new(404, "this broker is not part of a cluster"));
    }
    let invalid = |error| ApiError::new(400, format!("invalid forwarded request: {error}"));
    let request: Forwarded = serde_json::from_slice(&body).map_err(invalid)?;
    Ok(Json(broker.answer(request).await))
}
