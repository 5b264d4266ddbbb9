//! The HTTP door: the metrics page, health, and of Pulsar's admin surface what clients need for a lookup.
//!
//! Paths are matched as they came, since topic names in them are encoded by Java's rules (a space is `+`) and are
//! decoded exactly once.

mod admin;
mod answer;
mod brokers;
mod claims;
mod metrics;
mod migration;
mod namespaces;
mod pieces;
mod places;
mod policies;
mod stats;
mod topics;
mod visitors;

use crate::asks::Asks;
use crate::connection::Stage;
use crate::finder::Finder;
use crate::house::House;
use crate::threads::journal::JournalDoor;
pub use claims::Claims;
pub use metrics::MetricsRoom;
use places::Places;

use admin::Call;
use answer::Answer;
use axum::Router;
use axum::body::{Bytes, HttpBody, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::Method;
use axum::http::request::Parts;
use hulse_shard::ShardAsk;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout;
use topics::TopicPath;
use visitors::{VISITORS_MAX, Visitors, Wishes};

/// How long a page waits for a disk.
const DISK_WAIT: Duration = Duration::from_secs(10);

/// Longest body that is read, bytes: policies of a namespace are the largest.
const BODY_BYTES_MAX: usize = 1024 * 1024;

/// Most are shorter than that, and need no share of ...
const SMALL_BODY_BYTES: u32 = 64 * 1024;

/// ... what there is for larger ones; who brings another waits.
const LARGE_BODIES_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Bodies of all requests at a time, bytes.
pub(crate) const BODIES_BYTES_MAX: u64 =
    LARGE_BODIES_BYTES_MAX as u64 + VISITORS_MAX as u64 * SMALL_BODY_BYTES as u64;

/// Messages that are shown at a time, ...
const MESSAGES_MAX: usize = 2;

/// ... and what one may have without its compression, bytes.
const MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// What they take together, bytes.
pub(crate) const MESSAGES_BYTES_MAX: u64 = (MESSAGES_MAX * MESSAGE_BYTES_MAX) as u64;

/// What pages can ask.
pub struct Pages {
    /// Settings, registry, desks.
    pub house: Arc<House>,
    /// Questions to shards.
    pub asks: Arc<Asks>,
    /// Questions to topics.
    pub finder: Arc<Finder>,
    /// Topics that are being deleted or get more partitions.
    pub claims: Claims,
    /// For the health page.
    pub journal: JournalDoor,
    /// Where clients find these pages.
    pub web_url: String,
    /// The same under TLS, if a proxy offers it.
    pub web_url_tls: Option<String>,
    /// For the metrics page.
    pub metrics: MetricsRoom,
    /// For bodies that are not small.
    pub large_bodies: Arc<Semaphore>,
    /// For those who look at messages.
    pub shown: Places,
}

impl Pages {
    /// Room for bodies that are not small.
    pub fn room_for_bodies() -> Arc<Semaphore> {
        Arc::new(Semaphore::new(LARGE_BODIES_BYTES_MAX as usize))
    }

    /// Room for messages that somebody looks at.
    pub fn room_for_messages() -> Places {
        Places::new(MESSAGES_MAX, "looking at messages")
    }
}

/// Serves until the process leaves.
pub async fn serve(pages: Arc<Pages>, listener: TcpListener, mut stage: watch::Receiver<Stage>) {
    let router = Router::new().fallback(page).with_state(pages);
    let router = router.into_make_service_with_connect_info::<Wishes>();
    let served = axum::serve(Visitors::of(listener), router)
        .with_graceful_shutdown(async move {
            let _ = stage.wait_for(|stage| *stage == Stage::Gone).await;
        })
        .await;
    if let Err(error) = served {
        tracing::error!("the HTTP door closed: {error}; the binary protocol is served on");
    }
}

/// What was begun is finished, also if who asked hangs up: half a deletion helps nobody.
async fn page(
    State(pages): State<Arc<Pages>>,
    ConnectInfo(wishes): ConnectInfo<Wishes>,
    request: Request,
) -> Answer {
    let (head, body) = request.into_parts();
    let share = match body.size_hint().upper() {
        Some(bytes) if bytes <= u64::from(SMALL_BODY_BYTES) => None,
        _ => {
            // It waits for us, and is not silent.
            let _wish = wishes.begin();
            let room = Arc::clone(&pages.large_bodies);
            room.acquire_many_owned(BODY_BYTES_MAX as u32).await.ok()
        }
    };
    let body = match to_bytes(body, BODY_BYTES_MAX).await {
        Ok(body) => body,
        Err(error) => {
            let text = format!("the body cannot be read (at most {BODY_BYTES_MAX} bytes): {error}");
            return Answer::refused(413, &text);
        }
    };
    let wish = wishes.begin();
    let answered = tokio::spawn(async move {
        let _held = (wish, share);
        answer(&pages, &head, &body).await
    });
    let failed = |error| Answer::refused(500, &format!("this page could not be made: {error}"));
    answered.await.unwrap_or_else(failed)
}

async fn answer(pages: &Pages, head: &Parts, body: &Bytes) -> Answer {
    let path = head.uri.path().trim_matches('/').to_owned();
    let segments: Vec<&str> = path.split('/').collect();
    let query = head.uri.query().unwrap_or_default();
    let is_reading = head.method == Method::GET || head.method == Method::HEAD;
    let listener = topics::listener_asked_for(query, &head.headers);
    if is_reading && let Some(answer) = pages.get(&segments, query, &listener).await {
        return answer;
    }
    if let ["admin", "v2", rest @ ..] = segments.as_slice() {
        let call = Call {
            method: &head.method,
            query,
            body,
        };
        if let Some(answer) = pages.admin(rest, &call).await {
            return answer;
        }
    }
    let (method, path) = (&head.method, head.uri.path());
    match is_reading {
        true => Answer::refused(404, &format!("{path} is not served by this broker")),
        false => Answer::refused(
            501,
            &format!("{method} {path} is not served by this broker yet"),
        ),
    }
}

impl Pages {
    async fn get(&self, segments: &[&str], query: &str, listener: &str) -> Option<Answer> {
        let answer = match *segments {
            ["metrics"] => self.metrics_page().await,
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
                    Err(answer) => answer,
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
        Some(answer)
    }

    /// A round trip through every desk and through the journal: whoever hangs, hangs here.
    async fn health(&self) -> Answer {
        for (number, desk) in self.house.desks.iter().enumerate() {
            if self
                .asks
                .ask(desk, |id| ShardAsk::Ping { id })
                .await
                .is_none()
            {
                return Answer::refused(503, &format!("desk {number} does not answer"));
            }
        }
        let (sender, receiver) = oneshot::channel();
        self.journal.ping(sender);
        match timeout(DISK_WAIT, receiver).await {
            Ok(Ok(())) => Answer::text("ok".to_owned()),
            _ => Answer::refused(503, "the journal does not answer: is the disk stuck?"),
        }
    }
}
