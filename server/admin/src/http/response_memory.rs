//! The memory that a request holds for building its response, and until that is sent.
//!
//! It has three parts, so that peeks that wait for a bookie delay no report, and neither refuses a finished response.

use super::error::{ApiError, ApiResult};
use super::fair_share::{Account, FairShare, Grant};
use super::route::ResponseFuture;
use crate::Api;
use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::Response;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The most that a request reserves for a message.
pub const MESSAGE_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// An estimate of what a report keeps for each partition, and the most that it reserves.
const BYTES_PER_PARTITION: u64 = 8 * 1024;
const REPORT_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// What a list of topics reserves while it is built. Its length is not known before.
const TOPIC_LIST_BYTES: u64 = 4 * 1024 * 1024;

/// A response up to this size counts as part of its connection's buffer.
const SMALL_RESPONSE_BYTES: u64 = 16 * 1024;

/// The memory for all responses.
pub struct ResponseBudget {
    messages: Arc<FairShare>,
    reports: Arc<FairShare>,
    unsent: Arc<FairShare>,
}

/// One request's part of that. Clones share it.
#[derive(Clone)]
pub struct ResponseMemory {
    budget: Arc<ResponseBudget>,
    account: Account,
    /// What the handler has reserved for its work.
    reservation: Arc<Mutex<Option<Grant>>>,
}

/// Marks a response whose body is produced while it is sent, and accounts for its own memory.
#[derive(Clone, Copy)]
pub struct Streamed;

/// A body's bytes, which keep their memory reserved until hyper has written them.
struct ReservedBytes {
    bytes: Bytes,
    _grant: Grant,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl ResponseBudget {
    pub fn new(bytes: u64) -> ResponseBudget {
        let (messages, reports, unsent) = (bytes / 2, bytes / 6, bytes / 3);
        ResponseBudget {
            messages: FairShare::new(
                messages,
                MESSAGE_BYTES_MAX,
                "the memory for reading messages (hulse.httpResponseMemoryMb)",
            ),
            reports: FairShare::new(
                reports,
                REPORT_BYTES_MAX,
                "the memory for reports over partitions and lists of topics (hulse.httpResponseMemoryMb)",
            ),
            unsent: FairShare::new(
                unsent,
                unsent / 8,
                "the memory for unsent responses (hulse.httpResponseMemoryMb)",
            ),
        }
    }
}

impl ResponseMemory {
    pub fn new(budget: &Arc<ResponseBudget>, account: Account) -> ResponseMemory {
        ResponseMemory {
            budget: Arc::clone(budget),
            account,
            reservation: Arc::default(),
        }
    }

    /// Waits for the memory to read and decompress one entry at a time.
    pub async fn reserve_for_messages(&self) -> ApiResult<()> {
        self.reserve(&self.budget.messages, MESSAGE_BYTES_MAX).await
    }

    /// Waits for the memory to collect a report from this many partitions.
    pub async fn reserve_for_partitions(&self, count: usize) -> ApiResult<()> {
        let bytes = BYTES_PER_PARTITION.saturating_mul(count as u64);
        self.reserve(&self.budget.reports, bytes.min(REPORT_BYTES_MAX))
            .await
    }

    /// Waits for the memory to list the topics of a namespace.
    pub async fn reserve_for_topic_list(&self) -> ApiResult<()> {
        self.reserve(&self.budget.reports, TOPIC_LIST_BYTES).await
    }

    async fn reserve(&self, resource: &Arc<FairShare>, bytes: u64) -> ApiResult<()> {
        // A request that waited while holding an earlier reservation could wait for itself.
        *self.reservation() = None;
        let grant = resource.acquire(&self.account, bytes).await?;
        *self.reservation() = Some(grant);
        Ok(())
    }

    /// An empty grant for a [`Streamed`] response, which resizes it to what it holds.
    pub fn grant_for_stream(&self) -> Grant {
        self.budget.unsent.empty_grant(&self.account)
    }

    /// Builds a response that changes nothing, and holds its memory until it is sent.
    ///
    /// Nothing would account for a response that waits for that memory, so it is dropped and built again.
    pub async fn build_within_share(
        self,
        build: impl Fn() -> ResponseFuture,
    ) -> ApiResult<Response> {
        let mut response = build().await;
        let size = response.body().size_hint().exact().unwrap_or(0);
        if size <= SMALL_RESPONSE_BYTES || response.extensions().get::<Streamed>().is_some() {
            return Ok(response);
        }
        // A larger response must not be refused for good. An account can hold only one of them.
        let size = size.min(self.budget.unsent.unreserved() / 2);
        let grant = match self.budget.unsent.try_acquire(&self.account, size) {
            Some(grant) => grant,
            None => {
                drop(response);
                *self.reservation() = None;
                let grant = self.budget.unsent.acquire(&self.account, size).await?;
                response = build().await;
                grant
            }
        };
        let (head, body) = response.into_parts();
        let bytes = to_bytes(body, usize::MAX).await;
        let bytes = bytes.map_err(|error| ApiError::new(500, error.to_string()))?;
        let reserved = Bytes::from_owner(ReservedBytes {
            bytes,
            _grant: grant,
        });
        Ok(Response::from_parts(head, Body::from(reserved)))
    }

    fn reservation(&self) -> MutexGuard<'_, Option<Grant>> {
        self.reservation
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl FromRequestParts<Api> for ResponseMemory {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Api) -> ApiResult<ResponseMemory> {
        let memory = parts.extensions.get().cloned();
        memory.ok_or_else(|| ApiError::new(500, "the request has not passed the router"))
    }
}
