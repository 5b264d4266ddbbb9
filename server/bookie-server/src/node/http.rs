//! Metrics and health checks, at the paths of BookKeeper's HTTP server. No request changes anything.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::Status;
use crate::Handle;

const CONNECTIONS_MAX: usize = 64;
/// A connection serves one request within this time.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";

pub(super) async fn serve(listener: TcpListener, handle: Handle, status: Arc<Status>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let (handle, status) = (handle.clone(), Arc::clone(&status));
        let service = service_fn(move |request| {
            let (handle, status) = (handle.clone(), Arc::clone(&status));
            async move {
                let path = request.uri().path();
                let (code, content_type, body) = match *request.method() {
                    Method::GET | Method::HEAD => answer(path, &handle, &status).await,
                    _ => (StatusCode::METHOD_NOT_ALLOWED, TEXT, "use GET\n".to_owned()),
                };
                let response = Response::builder().status(code);
                let response = response.header(CONTENT_TYPE, content_type).body(body);
                Ok::<_, Infallible>(response.expect("Invariant: the header is valid"))
            }
        });
        let connection = http1::Builder::new()
            .keep_alive(false)
            .serve_connection(TokioIo::new(socket), service);
        connections.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, connection));
    }
}

async fn answer(
    path: &str,
    handle: &Handle,
    status: &Status,
) -> (StatusCode, &'static str, String) {
    let unavailable = |text: &str| (StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{text}\n"));
    let (content_type, body) = match path.trim_end_matches('/') {
        "/metrics" => ("text/plain; version=0.0.4", metrics(handle, status)),
        "/api/v1/bookie/is_ready" if !status.is_registered.load(Ordering::Relaxed) => {
            return unavailable("the bookie is not registered");
        }
        // A disruption budget must not count a bookie that lacks its copies.
        "/api/v1/bookie/is_ready" if status.ledgers_to_rebuild.load(Ordering::Relaxed) > 0 => {
            return unavailable("the bookie is rebuilding");
        }
        "/heartbeat" | "/api/v1/bookie/is_ready" => match handle.ping().await {
            true => (TEXT, "OK\n".to_owned()),
            false => return unavailable("the journal does not respond"),
        },
        "/api/v1/bookie/state" => {
            let running = handle.ping().await;
            let state = json!({
                "running": running,
                "readOnly": handle.read_only().borrow().is_some(),
                "shuttingDown": false,
            });
            (JSON, state.to_string())
        }
        "/api/v1/bookie/info" => {
            let space = handle.disk_space();
            let info = json!({"freeSpace": space.free_bytes, "totalSpace": space.total_bytes});
            (JSON, info.to_string())
        }
        _ => return (StatusCode::NOT_FOUND, TEXT, "not found\n".to_owned()),
    };
    (StatusCode::OK, content_type, body)
}

fn metrics(handle: &Handle, status: &Status) -> String {
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let is_registered = status.is_registered.load(Ordering::Relaxed).into();
    let own = [
        ("hulse_bookie_registered", is_registered),
        (
            "hulse_expiring_credentials",
            load(&status.expiring_certificates),
        ),
        (
            "hulse_bookie_collected_ledgers_total",
            load(&status.collected_ledgers),
        ),
        ("hulse_bookie_scrubs_total", load(&status.scrubs)),
        (
            "hulse_bookie_scrubbed_bytes_total",
            load(&status.scrubbed_bytes),
        ),
        ("hulse_bookie_gc_failures_total", load(&status.gc_failures)),
        (
            "hulse_bookie_ledgers_to_rebuild",
            load(&status.ledgers_to_rebuild),
        ),
    ];
    let mut text = handle.metrics_text();
    for (name, value) in own.into_iter().chain(status.recovery.metrics()) {
        let kind = match name.ends_with("_total") {
            true => "counter",
            false => "gauge",
        };
        text.push_str(&format!("# TYPE {name} {kind}\n{name} {value}\n"));
    }
    text
}
