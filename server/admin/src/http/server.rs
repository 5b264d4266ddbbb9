//! Serves the router behind the request log and authentication.

use super::authentication::authenticate;
use super::connections::{ActiveRequests, HttpConnection, HttpListener};
use super::request_log::{RequestLog, log_request};
use super::shares::{CONNECTION_BUFFER_BYTES, connections_max};
use super::transport::Transport;
use crate::facade::BrokerFacade;
use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_request};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use hulse_broker::handle::{BrokerStage, Port};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use std::pin::pin;
use tokio::sync::watch;

/// Serves HTTP until the broker stops.
pub async fn serve(
    router: MethodRouter,
    broker: BrokerFacade,
    ports: Vec<Port>,
    stage: watch::Receiver<BrokerStage>,
) {
    let connections_max = connections_max(&broker.settings().http);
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
        .layer(from_fn(close_if_slot_is_wanted));
    let mut listener = HttpListener::new(ports, connections_max, authenticates);
    loop {
        let connection = tokio::select! {
            biased;
            () = stopped(stage.clone()) => return,
            connection = listener.accept() => connection,
        };
        tokio::spawn(serve_connection(connection, service.clone(), stage.clone()));
    }
}

async fn stopped(mut stage: watch::Receiver<BrokerStage>) {
    // Without a sender, the broker has stopped too.
    _ = stage.wait_for(|stage| *stage == BrokerStage::Stopped).await;
}

/// `axum::serve` would let each connection buffer 400 kB of headers.
async fn serve_connection(
    connection: HttpConnection<Transport>,
    router: Router,
    stage: watch::Receiver<BrokerStage>,
) {
    let (requests, router) = (
        connection.active_requests(),
        TowerToHyperService::new(router),
    );
    let service = service_fn(move |mut request: Request<Incoming>| {
        request
            .extensions_mut()
            .insert(ConnectInfo(requests.clone()));
        router.call(request)
    });
    let served = http1::Builder::new()
        .max_buf_size(CONNECTION_BUFFER_BYTES)
        .serve_connection(TokioIo::new(connection), service)
        .with_upgrades();
    let mut served = pin!(served);
    // An error concerns only this client, and hyper has answered it if it could.
    tokio::select! {
        biased;
        _ = &mut served => {}
        () = stopped(stage) => {
            served.as_mut().graceful_shutdown();
            _ = served.await;
        }
    }
}

/// A client whose connection is never idle learns in this way that it must make room.
async fn close_if_slot_is_wanted(
    ConnectInfo(connection): ConnectInfo<ActiveRequests>,
    request: Request,
    next: Next,
) -> Response {
    let mut response = next.run(request).await;
    if connection.is_slot_wanted() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
    }
    response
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
