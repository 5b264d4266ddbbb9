//! Protection against cross-site request forgery. Any web page can make a browser send a POST to a
//! port on the user's machine or network, but the browser then names the page in `Origin`.

use super::error::{ApiError, ApiResult};
use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, Method};

/// Refuses a state change that comes from another origin. Requests without `Origin` do not come
/// from a web page and are allowed.
pub fn check(method: &Method, headers: &HeaderMap) -> ApiResult<()> {
    let Some(origin) = foreign_origin(headers).filter(|_| !method.is_safe()) else {
        return Ok(());
    };
    let reason = format!("a web page from another Origin ({origin}) may not change this broker");
    Err(ApiError::new(403, reason))
}

/// Browsers let any page open a WebSocket, and read from it.
pub fn check_websocket(headers: &HeaderMap, allowed: &[String]) -> ApiResult<()> {
    let is_allowed = |origin: &str| {
        allowed
            .iter()
            .any(|it| it == "*" || it.eq_ignore_ascii_case(origin))
    };
    let Some(origin) = foreign_origin(headers).filter(|it| !is_allowed(it)) else {
        return Ok(());
    };
    let reason = format!("the Origin {origin} is not in hulse.webSocketAllowedOrigins");
    Err(ApiError::new(403, reason))
}

fn foreign_origin(headers: &HeaderMap) -> Option<String> {
    let origin = String::from_utf8_lossy(headers.get(ORIGIN)?.as_bytes());
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    // Behind a proxy, these tell that the page and the API share an origin. A page cannot set them.
    let proxy_hosts = text("x-forwarded-host").unwrap_or_default().split(',');
    let is_same_origin = text("sec-fetch-site") == Some("same-origin");
    let mut hosts = proxy_hosts.map(str::trim).chain(text(HOST.as_str()));
    let origin_host = origin.split_once("://").map(|(_, host)| host);
    let origin_host = origin_host.filter(|host| !host.is_empty());
    let is_own = origin_host.is_some_and(|ours| hosts.any(|host| host.eq_ignore_ascii_case(ours)));
    (!is_same_origin && !is_own).then(|| origin.into_owned())
}
