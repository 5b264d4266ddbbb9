//! The Prometheus endpoint.

use super::prelude::*;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/metrics")
        .route(GET, "", Public, AnyBroker, scrape);
}

async fn scrape(api: Api) -> ApiResult<Response> {
    let text = api.metrics.scrape(&api.broker).await?;
    let content_type = [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    Ok((content_type, Body::new(text)).into_response())
}
