//! Redirects (307) to other brokers, with Pulsar's `authoritative` query parameter.

use axum::http::Uri;
use axum::response::{IntoResponse, Redirect, Response};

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

/// Redirects to the same path and query below `url`.
pub fn to(url: &str, uri: &Uri, authoritative: bool) -> Response {
    let others = parameters(uri).filter(|parameter| !parameter.starts_with(PARAMETER));
    let others: String = others.flat_map(|parameter| [parameter, "&"]).collect();
    // A cluster's service URL may end with a slash, or list several hosts.
    let url = url.split(',').next().unwrap_or(url).trim_end_matches('/');
    let location = format!("{url}{}?{others}{PARAMETER}{authoritative}", uri.path());
    Redirect::temporary(&location).into_response()
}
