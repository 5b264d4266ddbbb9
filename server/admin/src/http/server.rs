//! Serves the router behind the request log and authentication.

use super::authentication::authenticate;
use super::connections::{ActiveRequests, HttpListener};
use super::request_log::{RequestLog, log_request};
use crate::facade::BrokerFacade;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state, map_request};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use hulse_broker::handle::{BrokerStage, Port};
use tokio::sync::watch;

/// Serves HTTP until the broker stops.
pub async fn serve(
    router: MethodRouter,
    broker: BrokerFacade,
    ports: Vec<Port>,
    mut stage: watch::Receiver<BrokerStage>,
) {
    let authenticates = broker.authenticator().is_some();
    let service = Router::new()
        .fallback_service(router)
        .layer(map_request(trim_path))
        .layer(from_fn_with_state(broker.clone(), authenticate))
        .layer(from_fn_with_state(
            RequestLog::new(broker.clone()),
            log_request,
        ))
        .layer(from_fn_with_state(broker, describe))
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

/// Answers `OPTIONS /` as the binary ports do, to anybody.
async fn describe(State(broker): State<BrokerFacade>, request: Request, next: Next) -> Response {
    match request.method() == Method::OPTIONS && request.uri().path() == "/" {
        true => (StatusCode::NO_CONTENT, broker.description()).into_response(),
        false => next.run(request).await,
    }
}

async fn trim_path(mut request: Request) -> Request {
    *request.uri_mut() = trim_slashes(request.uri().clone());
    request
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
