//! The HTTP door: the metrics page, health, and of Pulsar's admin surface what clients need for a lookup.
//!
//! Paths are matched as they came, since topic names in them are encoded by Java's rules (a space is `+`) and are
//! decoded exactly once.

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

use crate::connection::BrokerStage;
use crate::context::BrokerContext;
use crate::shard_client::ShardClient;
use crate::threads::journal::JournalHandle;
use crate::topic_admin_client::TopicAdminClient;
use limiter::RequestLimiter;
pub use metrics::MetricsManager;
pub use topic_locks::TopicLocks;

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
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout;
use topics::TopicPath;

/// How long a page waits for a disk.
const JOURNAL_PING_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest body that is read, bytes: policies of a namespace are the largest.
const BODY_BYTES_MAX: usize = 1024 * 1024;

/// Most are shorter than that, and need no share of ...
const SMALL_BODY_BYTES: u32 = 64 * 1024;

/// ... what there is for larger ones; who brings another waits.
const LARGE_BODIES_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Bodies of all requests at a time, bytes.
pub(crate) const BODIES_BYTES_MAX: u64 =
    LARGE_BODIES_BYTES_MAX as u64 + HTTP_CONNECTIONS_MAX as u64 * SMALL_BODY_BYTES as u64;

/// Messages that are shown at a time, ...
const MESSAGES_MAX: usize = 2;

/// ... and what one may have without its compression, bytes.
const MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// What they take together, bytes.
pub(crate) const MESSAGES_BYTES_MAX: u64 = (MESSAGES_MAX * MESSAGE_BYTES_MAX) as u64;

/// What pages can ask.
pub struct HttpApi {
    /// Settings, registry, desks.
    pub broker: Arc<BrokerContext>,
    /// Questions to shards.
    pub shard_client: Arc<ShardClient>,
    /// Questions to topics.
    pub topic_admin: Arc<TopicAdminClient>,
    /// Topics that are being deleted or get more partitions.
    pub topic_locks: TopicLocks,
    /// For the health page.
    pub journal: JournalHandle,
    /// Where clients find these pages.
    pub web_url: String,
    /// The same under TLS, if a proxy offers it.
    pub web_url_tls: Option<String>,
    /// For the metrics page.
    pub metrics: MetricsManager,
    /// For bodies that are not small.
    pub large_bodies: Arc<Semaphore>,
    /// For those who look at messages.
    pub message_limiter: RequestLimiter,
}

impl HttpApi {
    /// Room for bodies that are not small.
    pub fn new_body_limiter() -> Arc<Semaphore> {
        Arc::new(Semaphore::new(LARGE_BODIES_BYTES_MAX as usize))
    }

    /// Room for messages that somebody looks at.
    pub fn new_message_limiter() -> RequestLimiter {
        RequestLimiter::new(MESSAGES_MAX, "looking at messages")
    }
}

/// Serves until the process leaves.
pub async fn serve(
    api: Arc<HttpApi>,
    listener: TcpListener,
    mut stage: watch::Receiver<BrokerStage>,
) {
    let router = Router::new().fallback(handle_request).with_state(api);
    let router = router.into_make_service_with_connect_info::<ActiveRequests>();
    let served = axum::serve(HttpListener::new(listener), router)
        .with_graceful_shutdown(async move {
            let _ = stage.wait_for(|stage| *stage == BrokerStage::Stopped).await;
        })
        .await;
    if let Err(error) = served {
        tracing::error!("the HTTP door closed: {error}; the binary protocol is served on");
    }
}

/// What was begun is finished, also if who asked hangs up: half a deletion helps nobody.
async fn handle_request(
    State(api): State<Arc<HttpApi>>,
    ConnectInfo(active_requests): ConnectInfo<ActiveRequests>,
    request: Request,
) -> HttpResponse {
    let (head, body) = request.into_parts();
    let permit = match body.size_hint().upper() {
        Some(bytes) if bytes <= u64::from(SMALL_BODY_BYTES) => None,
        _ => {
            // It waits for us, and is not silent.
            let _guard = active_requests.begin();
            let limiter = Arc::clone(&api.large_bodies);
            limiter.acquire_many_owned(BODY_BYTES_MAX as u32).await.ok()
        }
    };
    let body = match to_bytes(body, BODY_BYTES_MAX).await {
        Ok(body) => body,
        Err(error) => {
            let text = format!("the body cannot be read (at most {BODY_BYTES_MAX} bytes): {error}");
            return HttpResponse::error(413, &text);
        }
    };
    let guard = active_requests.begin();
    let handler = tokio::spawn(async move {
        let _held = (guard, permit);
        route(&api, &head, &body).await
    });
    let failed = |error| HttpResponse::error(500, &format!("this page could not be made: {error}"));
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

    /// A round trip through every desk and through the journal: whoever hangs, hangs here.
    async fn health(&self) -> HttpResponse {
        for (index, inbox) in self.broker.inboxes.iter().enumerate() {
            if self
                .shard_client
                .request(inbox, |id| ShardRequest::Ping { id })
                .await
                .is_none()
            {
                return HttpResponse::error(503, &format!("desk {index} does not answer"));
            }
        }
        let (sender, receiver) = oneshot::channel();
        self.journal.ping(sender);
        match timeout(JOURNAL_PING_TIMEOUT, receiver).await {
            Ok(Ok(())) => HttpResponse::text("ok".to_owned()),
            _ => HttpResponse::error(503, "the journal does not answer: is the disk stuck?"),
        }
    }
}
