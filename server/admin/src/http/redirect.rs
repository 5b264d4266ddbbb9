//! Redirects (307) to other brokers, with Pulsar's `authoritative` query parameter.

use super::connections::ActiveRequests;
use super::error::{ApiError, ApiResult};
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use hulse_broker::handle::Urls;
use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const PARAMETER: &str = "authoritative=";

fn parameters(uri: &Uri) -> impl Iterator<Item = &str> {
    let all = uri.query().unwrap_or_default().split('&');
    all.filter(|parameter| !parameter.is_empty())
}

/// Whether the request was redirected by the broker that chose this one as the owner.
pub fn is_authoritative(uri: &Uri) -> bool {
    let value = parameters(uri).find_map(|parameter| parameter.strip_prefix(PARAMETER));
    value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Whether the request asks to be forwarded to the owner instead. A web page cannot follow a
/// redirect to another origin with its credentials.
pub fn is_declined(headers: &HeaderMap) -> bool {
    let value = headers.get("x-hulse-forward");
    value.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}

/// Whether a request came over TLS.
#[derive(Clone, Copy)]
pub struct OverTls(bool);

impl OverTls {
    pub fn is_true(self) -> bool {
        self.0
    }

    pub fn of(extensions: &Extensions) -> OverTls {
        let connection = extensions.get::<ConnectInfo<ActiveRequests>>();
        OverTls(connection.is_some_and(|connection| connection.is_tls()))
    }
}

impl<S: Sync> FromRequestParts<S> for OverTls {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<OverTls, Infallible> {
        Ok(OverTls::of(&parts.extensions))
    }
}

/// Redirects to the same path and query below one of `urls`. A request never leaves TLS, because
/// the client would repeat its credentials in the clear.
pub fn to(urls: &Urls, over_tls: OverTls, uri: &Uri, authoritative: bool) -> ApiResult<Response> {
    let url = urls.select(over_tls.0).ok_or_else(|| {
        let scheme = if over_tls.0 { "HTTPS" } else { "HTTP" };
        ApiError::new(
            412,
            format!("the broker or cluster that serves this request has no {scheme} URL"),
        )
    })?;
    let others = parameters(uri).filter(|parameter| !parameter.starts_with(PARAMETER));
    let others: String = others.flat_map(|parameter| [parameter, "&"]).collect();
    // A cluster's hosts take turns, so that a client's next attempt can pass one that is down.
    static TURN: AtomicUsize = AtomicUsize::new(0);
    let urls = hulse_broker::handle::split_hosts(url);
    let url = &urls[TURN.fetch_add(usize::from(urls.len() > 1), Relaxed) % urls.len()];
    let location = format!("{url}{}?{others}{PARAMETER}{authoritative}", uri.path());
    Ok(Redirect::temporary(&location).into_response())
}
