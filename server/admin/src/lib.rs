//! The HTTP server: metrics, health check, topic lookup and Pulsar's admin REST API.
//!
//! Paths are matched undecoded, because topic names use Java's URL encoding (a space is `+`) and
//! must be decoded exactly once.

mod admin;
mod brokers;
mod connections;
mod limiter;
mod metrics;
mod migration;
mod namespaces;
mod policies;
mod response;
mod stats;
mod streaming_body;
mod topic_locks;
mod topics;

#[cfg(test)]
mod recovery_tests;

use hulse_broker::Budget;
use hulse_broker::handle::BrokerContext;
use hulse_broker::handle::BrokerHandle;
use hulse_broker::handle::BrokerStage;
use hulse_broker::handle::ShardClient;
use hulse_broker::handle::TopicAdminClient;
use limiter::RequestLimiter;
use metrics::MetricsManager;
use topic_locks::TopicLocks;

use admin::AdminCall;
use axum::Router;
use axum::body::{Bytes, HttpBody, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::Method;
use axum::http::request::Parts;
use connections::{ActiveRequests, HTTP_CONNECTIONS_MAX, HttpListener};
use hulse_shard::ShardRequest;
use response::HttpResponse;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use topics::TopicPath;

/// Request body size limit. Namespace policies are the largest bodies.
const BODY_BYTES_MAX: usize = 1024 * 1024;

/// Bodies up to this size need no permit.
const SMALL_BODY_BYTES: u32 = 64 * 1024;

/// Total memory for larger bodies. Further requests wait.
const LARGE_BODIES_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Upper bound on the memory of all request bodies.
pub(crate) const BODIES_BYTES_MAX: u64 =
    LARGE_BODIES_BYTES_MAX as u64 + HTTP_CONNECTIONS_MAX as u64 * SMALL_BODY_BYTES as u64;

/// How many messages may be returned concurrently.
const MESSAGES_MAX: usize = 2;

/// Limit on the uncompressed size of a returned message.
const MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Upper bound on the memory of all returned messages.
pub(crate) const MESSAGES_BYTES_MAX: u64 = (MESSAGES_MAX * MESSAGE_BYTES_MAX) as u64;

/// State shared by the HTTP handlers.
struct HttpApi {
    /// Settings, session registry and shard inboxes.
    pub broker: Arc<BrokerContext>,
    /// Sends requests to shards.
    pub shard_client: Arc<ShardClient>,
    /// Sends requests to topics.
    pub topic_admin: Arc<TopicAdminClient>,
    /// Locks on topics that are being deleted or expanded.
    pub topic_locks: TopicLocks,
    /// The advertised HTTP URL.
    pub web_url: String,
    /// The advertised HTTPS URL, if a proxy provides one.
    pub web_url_tls: Option<String>,
    /// State of the metrics endpoint.
    pub metrics: MetricsManager,
    /// Limits the memory of large request bodies.
    pub large_bodies: Arc<Semaphore>,
    /// Limits concurrent requests that return a message.
    pub message_limiter: RequestLimiter,
}

impl HttpApi {
    /// Creates the semaphore for `large_bodies`.
    pub fn new_body_limiter() -> Arc<Semaphore> {
        Arc::new(Semaphore::new(LARGE_BODIES_BYTES_MAX as usize))
    }

    /// Creates the limiter for `message_limiter`.
    pub fn new_message_limiter() -> RequestLimiter {
        RequestLimiter::new(MESSAGES_MAX, "reading messages")
    }
}

/// How long startup waits for interrupted topic operations to complete.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The memory budgets of the HTTP server.
pub const BUDGETS: [Budget; 2] = [
    Budget {
        description: "HTTP request bodies",
        bytes: BODIES_BYTES_MAX,
        key: None,
    },
    Budget {
        description: "messages returned over HTTP",
        bytes: MESSAGES_BYTES_MAX,
        key: None,
    },
];

/// Resumes interrupted admin operations, then serves HTTP in the background until the broker stops.
pub async fn start(broker: BrokerHandle, listener: TcpListener) {
    start_api(broker, listener).await;
}

async fn start_api(broker: BrokerHandle, listener: TcpListener) -> Arc<HttpApi> {
    let BrokerHandle {
        context,
        web_urls: (web_url, web_url_tls),
        stage,
    } = broker;
    let api = Arc::new(HttpApi {
        broker: Arc::clone(&context),
        shard_client: Arc::clone(&context.shard_client),
        topic_admin: TopicAdminClient::start(Arc::clone(&context)),
        topic_locks: TopicLocks::default(),
        web_url,
        web_url_tls,
        metrics: MetricsManager::default(),
        large_bodies: HttpApi::new_body_limiter(),
        message_limiter: HttpApi::new_message_limiter(),
    });
    let recovery = Arc::clone(&api);
    let recovery = tokio::spawn(async move { recovery.resume_interrupted_operations().await });
    // Recover first, or reconnecting clients could recreate a topic that is being deleted.
    // After the timeout, recovery continues in the background.
    drop(timeout(RECOVERY_TIMEOUT, recovery).await);
    tokio::spawn(serve(Arc::clone(&api), listener, stage));
    api
}

/// Serves HTTP until the broker stops.
async fn serve(api: Arc<HttpApi>, listener: TcpListener, mut stage: watch::Receiver<BrokerStage>) {
    let router = Router::new().fallback(handle_request).with_state(api);
    let router = router.into_make_service_with_connect_info::<ActiveRequests>();
    let served = axum::serve(HttpListener::new(listener), router)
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

/// Runs the handler in its own task, so that a client disconnect cannot cancel an operation such as
/// a deletion halfway.
async fn handle_request(
    State(api): State<Arc<HttpApi>>,
    ConnectInfo(active_requests): ConnectInfo<ActiveRequests>,
    request: Request,
) -> HttpResponse {
    let (head, body) = request.into_parts();
    let permit = match body.size_hint().upper() {
        Some(bytes) if bytes <= u64::from(SMALL_BODY_BYTES) => None,
        _ => {
            // Waiting for a permit must not count towards the idle timeout.
            let _guard = active_requests.begin();
            let limiter = Arc::clone(&api.large_bodies);
            limiter.acquire_many_owned(BODY_BYTES_MAX as u32).await.ok()
        }
    };
    let body = match to_bytes(body, BODY_BYTES_MAX).await {
        Ok(body) => body,
        Err(error) => {
            let text =
                format!("cannot read the request body (limit {BODY_BYTES_MAX} bytes): {error}");
            return HttpResponse::error(413, &text);
        }
    };
    let guard = active_requests.begin();
    let handler = tokio::spawn(async move {
        let _held = (guard, permit);
        route(&api, &head, &body).await
    });
    let failed = |error| HttpResponse::error(500, &format!("the request handler failed: {error}"));
    handler.await.unwrap_or_else(failed)
}

async fn route(api: &HttpApi, head: &Parts, body: &Bytes) -> HttpResponse {
    let path = head.uri.path().trim_matches('/').to_owned();
    let segments: Vec<&str> = path.split('/').collect();
    let query = head.uri.query().unwrap_or_default();
    let is_read = head.method == Method::GET || head.method == Method::HEAD;
    let listener = topics::requested_listener(query, &head.headers);
    if is_read && let Some(response) = api.route_get(&segments, query, &listener).await {
        return response;
    }
    if let ["admin", "v2", rest @ ..] = segments.as_slice() {
        let call = AdminCall {
            method: &head.method,
            query,
            body,
        };
        if let Some(response) = api.route_admin(rest, &call).await {
            return response;
        }
    }
    let (method, path) = (&head.method, head.uri.path());
    match is_read {
        true => HttpResponse::error(404, &format!("{path} is not served by this broker")),
        false => HttpResponse::error(
            501,
            &format!("{method} {path} is not served by this broker yet"),
        ),
    }
}

impl HttpApi {
    async fn route_get(
        &self,
        segments: &[&str],
        query: &str,
        listener: &str,
    ) -> Option<HttpResponse> {
        let response = match *segments {
            ["metrics"] => self.get_metrics().await,
            ["lookup", "v2", "topic", domain, tenant, namespace, topic] => {
                let path = TopicPath {
                    domain,
                    tenant,
                    namespace,
                    topic,
                };
                self.lookup(&path, listener).await
            }
            [
                "lookup",
                "v2",
                "topic",
                domain,
                tenant,
                namespace,
                topic,
                "bundle",
            ] => {
                let path = TopicPath {
                    domain,
                    tenant,
                    namespace,
                    topic,
                };
                match path.name() {
                    Ok(topic) => self.bundle_of(&topic).await,
                    Err(response) => response,
                }
            }
            [
                "admin",
                "v2",
                domain @ ("persistent" | "non-persistent"),
                tenant,
                namespace,
                topic,
                "partitions",
            ] => {
                let path = TopicPath {
                    domain,
                    tenant,
                    namespace,
                    topic,
                };
                self.partitions(&path, query).await
            }
            ["hulse", "why", domain, tenant, namespace, topic] => {
                let path = TopicPath {
                    domain,
                    tenant,
                    namespace,
                    topic,
                };
                self.why(&path, query).await
            }
            ["hulse", "lag", domain, tenant, namespace, topic] => {
                let path = TopicPath {
                    domain,
                    tenant,
                    namespace,
                    topic,
                };
                self.lag(&path, query).await
            }
            _ => return None,
        };
        Some(response)
    }

    /// Pings every shard and the journal, so that the check fails if any of them is stuck.
    async fn health(&self) -> HttpResponse {
        for (index, inbox) in self.broker.inboxes.iter().enumerate() {
            if self
                .shard_client
                .request(inbox, |id| ShardRequest::Ping { id })
                .await
                .is_none()
            {
                return HttpResponse::error(503, &format!("shard {index} did not respond"));
            }
        }
        match self.broker.ping_ledger_store().await {
            true => HttpResponse::text("ok".to_owned()),
            false => HttpResponse::error(
                503,
                "the journal did not respond; check whether the disk is stalled",
            ),
        }
    }
}
