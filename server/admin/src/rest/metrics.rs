//! The Prometheus endpoint.

use super::prelude::*;
use crate::http::fair_share::Account;
use crate::http::response_memory::Streamed;
use crate::metrics::gzip::{self, GzipText};
use axum::Extension;
use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use std::net::SocketAddr;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/metrics")
        .route(GET, "", ReadMetrics, AnyBroker, scrape);
}

async fn scrape(
    api: Api,
    caller: hulse_gateway::Caller,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let account = account_of(caller.peer);
    let grant = api.shares.scrapes.acquire(&account, 1).await?;
    let text = api.metrics.scrape(&api.broker, grant).await;
    let common = [
        (CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8"),
        (VARY, "Accept-Encoding"),
    ];
    let mut accepted = headers.get_all(ACCEPT_ENCODING).into_iter();
    if accepted.any(|value| value.to_str().is_ok_and(gzip::is_accepted)) {
        let body = Body::new(GzipText::new(text));
        return Ok((common, [(CONTENT_ENCODING, "gzip")], body).into_response());
    }
    Ok((common, Extension(Streamed), Body::new(text)).into_response())
}

/// Scrapes often need no credentials, and name no tenant. So each host has a share of its own.
pub(crate) fn account_of(peer: SocketAddr) -> Account {
    Account {
        name: peer.ip().to_canonical().to_string(),
        may_use_reserve: false,
    }
}
