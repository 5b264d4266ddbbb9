//! Authenticates each request before its body is read, and attaches the `Principal`.

use super::connections::ActiveRequests;
use super::error::{ApiError, ApiResult};
use crate::facade::BrokerFacade;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use axum::middleware::Next;
use axum::response::Response;
use hulse_auth::HttpCredentials;
use hulse_model::WallTime;
use hulse_session::Principal;
use hulse_util::credentials::METHOD_HEADER;

/// The header in which a proxy names its client.
const ORIGINAL_PRINCIPAL: &str = "X-Original-Principal";

/// When a request's credentials expire.
#[derive(Clone)]
pub struct Expiry(pub Option<WallTime>);

pub async fn authenticate(
    State(broker): State<BrokerFacade>,
    ConnectInfo(connection): ConnectInfo<ActiveRequests>,
    request: Request,
    next: Next,
) -> ApiResult<Response> {
    let is_public = match request.uri().path().trim_matches('/') {
        "status.html" => true,
        "" => request.method().is_safe(),
        "metrics" => !broker.settings().authentication.authenticate_metrics,
        // The console's files are the same for every broker, and include the sign-in page.
        path => request.method().is_safe() && path.split('/').next() == Some("ui"),
    };
    let Some(authenticator) = broker.authenticator() else {
        connection.mark_authenticated();
        return Ok(next.run(request).await);
    };
    if is_public {
        // No public route reads a body, and waiting for one would hold memory that others need.
        return Ok(next.run(request.map(|_| Body::empty())).await);
    }
    let (mut head, body) = request.into_parts();
    let credentials = HttpCredentials {
        method: single(&head.headers, METHOD_HEADER)?,
        authorization: single(&head.headers, AUTHORIZATION.as_str())?,
        query: head.uri.query(),
        certificate_name: connection.certificate_name(),
    };
    let (role, expires_at_ms) = match authenticator.authenticate_http(credentials).await {
        Ok(identity) => (identity.role, identity.expires_at_ms),
        Err(reason) => {
            return Err(ApiError::new(
                401,
                format!("Authentication required: {reason}"),
            ));
        }
    };
    connection.mark_authenticated();
    let principal = match single(&head.headers, ORIGINAL_PRINCIPAL)? {
        None | Some([]) => Principal::Role(role),
        Some(original) => Principal::Proxied {
            proxy: role,
            original: String::from_utf8_lossy(original).into_owned(),
        },
    };
    head.extensions.insert(principal);
    head.extensions.insert(Expiry(expires_at_ms.map(WallTime)));
    Ok(next.run(Request::from_parts(head, body)).await)
}

/// A header with differing values is refused, because one may be a client's and the other its
/// proxy's.
fn single<'a>(headers: &'a HeaderMap, name: &str) -> ApiResult<Option<&'a [u8]>> {
    let mut values = headers.get_all(name).into_iter();
    let first = values.next();
    if values.any(|other| Some(other) != first) {
        return Err(ApiError::new(
            401,
            format!("the header {name} has several values"),
        ));
    }
    Ok(first.map(|value| value.as_bytes()))
}
