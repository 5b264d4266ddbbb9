//! Serves the router: reads each request body within the memory budget before its handler runs.

use super::authentication::authenticate;
use super::caller::principal_of;
use super::connections::{ActiveRequests, HTTP_CONNECTIONS_MAX, HttpListener};
use super::error::{ApiError, ApiResult};
use super::limiter::RoleLimiter;
use super::request_log::{RequestLog, log_request};
use super::{json, origin};
use crate::facade::{BrokerFacade, FORWARDED_PATH};
use axum::Router;
use axum::body::{HttpBody, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::Uri;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::MethodRouter;
use hulse_broker::handle::{BrokerStage, Port};
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};

/// Request body size limit. Namespace policies are the largest bodies.
const BODY_BYTES_MAX: usize = 1024 * 1024;

/// Bodies up to this size need no permit.
const SMALL_BODY_BYTES: u32 = 64 * 1024;

/// Total memory for larger bodies. Further requests wait.
const LARGE_BODIES_BYTES_MAX: u32 = 8 * 1024 * 1024;

/// The larger bodies that one role may be sending, so that it cannot hold all of that memory. Its
/// permissions are not checked yet, and it may be the anonymous role.
const LARGE_BODIES_OF_ROLE_MAX: usize = 2;

/// Total memory for bodies once they are parsed as JSON. Further requests wait.
const PARSED_BODIES_BYTES_MAX: u32 = 8 * 1024 * 1024;

/// Limit for one parsed body. Below the total, so that it does not wait for every other request.
const PARSED_BODY_BYTES_MAX: usize = 6 * 1024 * 1024;

/// Upper bound on the memory of all request bodies.
pub const BODIES_BYTES_MAX: u64 = (LARGE_BODIES_BYTES_MAX + PARSED_BODIES_BYTES_MAX) as u64
    + HTTP_CONNECTIONS_MAX as u64 * SMALL_BODY_BYTES as u64;

/// The unused memory for request bodies, in bytes.
#[derive(Clone)]
struct BodyMemory {
    senders: Arc<RoleLimiter>,
    large: Arc<Semaphore>,
    parsed: Arc<Semaphore>,
}

/// Serves HTTP until the broker stops.
pub async fn serve(
    router: MethodRouter,
    broker: BrokerFacade,
    ports: Vec<Port>,
    mut stage: watch::Receiver<BrokerStage>,
) {
    let authenticates = broker.authenticator().is_some();
    let senders = RoleLimiter::new(LARGE_BODIES_OF_ROLE_MAX, "sending a body as this role");
    let memory = BodyMemory {
        senders: Arc::new(senders),
        large: Arc::new(Semaphore::new(LARGE_BODIES_BYTES_MAX as usize)),
        parsed: Arc::new(Semaphore::new(PARSED_BODIES_BYTES_MAX as usize)),
    };
    let service = Router::new()
        .fallback_service(router)
        .layer(from_fn_with_state(memory, read_body))
        .layer(from_fn_with_state(broker.clone(), authenticate))
        .layer(from_fn_with_state(RequestLog::new(broker), log_request))
        .into_make_service_with_connect_info::<ActiveRequests>();
    let served = axum::serve(HttpListener::new(ports, authenticates), service)
        .with_graceful_shutdown(async move {
            let _ = stage.wait_for(|stage| *stage == BrokerStage::Stopped).await;
        })
        .await;
    if let Err(error) = served {
        tracing::error!(
            "HTTP server stopped: {error}. The binary protocol listener is still running"
        );
    }
}

async fn read_body(
    State(memory): State<BodyMemory>,
    ConnectInfo(active_requests): ConnectInfo<ActiveRequests>,
    request: Request,
    next: Next,
) -> ApiResult<Response> {
    let (mut head, body) = request.into_parts();
    let mut turn = None;
    let permit = match body.size_hint().upper() {
        Some(bytes) if bytes <= u64::from(SMALL_BODY_BYTES) => None,
        _ => {
            // Waiting for a permit must not count towards the idle timeout.
            let _guard = active_requests.begin();
            if let Some(role) = principal_of(&head.extensions).role() {
                turn = Some(memory.senders.of(role).acquire().await?);
            }
            let permit = memory.large.acquire_many_owned(BODY_BYTES_MAX as u32);
            permit.await.ok()
        }
    };
    let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|error| {
        let text = format!("cannot read the request body (limit {BODY_BYTES_MAX} bytes): {error}");
        ApiError::new(413, text)
    })?;
    drop(turn);
    origin::check(&head.method, &head.headers)?;
    head.uri = trim_slashes(head.uri);
    let guard = active_requests.begin();
    let parsed_bytes = match head.uri.path() {
        // Only a superuser's is parsed, and not into a tree.
        FORWARDED_PATH => 0,
        _ => json::parsed_bytes(&body),
    };
    if parsed_bytes > PARSED_BODY_BYTES_MAX {
        let text = format!(
            "the request body has too many JSON values: parsing it would take {parsed_bytes} bytes \
             (limit {PARSED_BODY_BYTES_MAX})"
        );
        return Err(ApiError::new(400, text));
    }
    let parsed_permit = match parsed_bytes {
        0 => None,
        bytes => memory.parsed.acquire_many_owned(bytes as u32).await.ok(),
    };
    let _held = (guard, permit, parsed_permit);
    Ok(next.run(Request::from_parts(head, body.into())).await)
}

/// Expectation: Prometheus scrapes `/metrics/`, and tools append paths to URLs that end in `/`.
fn trim_slashes(uri: Uri) -> Uri {
    let path = uri.path().trim_matches('/');
    if path.len() + 1 == uri.path().len() {
        return uri;
    }
    let query = uri.query().unwrap_or_default();
    format!("/{path}?{query}").parse().unwrap_or(uri)
}
