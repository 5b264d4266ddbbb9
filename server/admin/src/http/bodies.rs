//! Reads request bodies within a memory budget, of which callers with fewer permissions can hold
//! only a part.

use super::caller::principal_of;
use super::connections::{ActiveRequests, RequestGuard};
use super::error::{ApiError, ApiResult};
use super::limiter::{RequestLimiter, RequestPermit, RoleLimiter};
use super::{json, origin};
use axum::body::HttpBody;
use axum::extract::{ConnectInfo, Request};
use futures_util::TryStreamExt;
use hulse_session::Principal;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Request body size limit. Namespace policies are the largest bodies.
const BODY_BYTES_MAX: usize = 1024 * 1024;

/// Bodies up to this size need no permit.
pub const SMALL_BODY_BYTES: u64 = 64 * 1024;

/// Total memory for larger bodies. Further requests wait.
const LARGE_BODIES_BYTES_MAX: u32 = 8 * 1024 * 1024;

/// The larger bodies of all callers but superusers.
const ORDINARY_LARGE_BODIES_MAX: usize = 6;

/// Those among them that are [`Standing::Unproven`].
const UNPROVEN_LARGE_BODIES_MAX: usize = 2;

/// The larger bodies that one role may be sending.
const LARGE_BODIES_OF_ROLE_MAX: usize = 2;

/// Total memory for bodies once they are parsed as JSON. Further requests wait.
const PARSED_BODIES_BYTES_MAX: u32 = 8 * 1024 * 1024;

/// Limit for one parsed body. Below the total, so that it does not wait for every other request.
const PARSED_BODY_BYTES_MAX: usize = 6 * 1024 * 1024;

/// Upper bound on the memory of all request bodies, other than the small ones.
pub const LARGE_AND_PARSED_BYTES_MAX: u64 =
    (LARGE_BODIES_BYTES_MAX + PARSED_BODIES_BYTES_MAX) as u64;

/// What is known about a caller's permissions before the body is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// Other brokers are superusers too.
    Superuser,
    /// It has the permission that the route requires.
    Permitted,
    /// Any role could have come this far.
    Unproven,
}

/// The unused memory for request bodies.
pub struct Bodies {
    senders: RoleLimiter,
    unproven: RequestLimiter,
    ordinary: Arc<Semaphore>,
    large: Arc<Semaphore>,
    parsed: Arc<Semaphore>,
}

/// What a request holds until its handler returns.
pub type Held = (Option<RequestGuard>, Vec<RequestPermit>);

impl Default for Bodies {
    fn default() -> Bodies {
        Bodies {
            senders: RoleLimiter::new(LARGE_BODIES_OF_ROLE_MAX, "sending a body as this role"),
            unproven: RequestLimiter::new(UNPROVEN_LARGE_BODIES_MAX, "sending a large body"),
            ordinary: Arc::new(Semaphore::new(ORDINARY_LARGE_BODIES_MAX)),
            large: Arc::new(Semaphore::new(
                LARGE_BODIES_BYTES_MAX as usize / BODY_BYTES_MAX,
            )),
            parsed: Arc::new(Semaphore::new(PARSED_BODIES_BYTES_MAX as usize)),
        }
    }
}

impl Bodies {
    /// Returns the request with its body in memory. `standing` matters only for a large one.
    pub async fn read(&self, request: Request, standing: Standing) -> ApiResult<(Request, Held)> {
        let (head, body) = request.into_parts();
        let connection = head.extensions.get::<ConnectInfo<ActiveRequests>>();
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        let (mut chunks, mut body) = (body.into_data_stream(), Vec::new());
        let (mut turn, mut permits) = (None, Vec::new());
        while let Some(chunk) = chunks.try_next().await.map_err(unreadable)? {
            let length = body.len() + chunk.len();
            if length > BODY_BYTES_MAX {
                return Err(unreadable("length limit exceeded"));
            }
            if permits.is_empty() && length.max(announced) > SMALL_BODY_BYTES as usize {
                // Waiting for a permit must not count towards the idle timeout.
                let _guard = connection.map(|it| it.begin());
                if let Some(sender) = sender(principal_of(&head.extensions)) {
                    turn = Some(self.senders.of(&sender).acquire().await?);
                }
                permits = self.admit_large(standing).await?;
            }
            // Both limits are powers of two, so the capacity stays within them.
            body.reserve_exact(length.next_power_of_two() - body.len());
            body.extend_from_slice(&chunk);
        }
        drop(turn);
        origin::check(&head.method, &head.headers)?;
        let guard = connection.map(|it| it.begin());
        let parsed_bytes = match head.uri.path() {
            // Only a superuser's is parsed, and not into a tree.
            crate::facade::FORWARDED_PATH => 0,
            // REST produce builds no tree either, and has limits of its own.
            path if path.starts_with("/topics/") => {
                json::parsed_bytes(&body).min(PARSED_BODY_BYTES_MAX)
            }
            _ => json::parsed_bytes(&body),
        };
        if parsed_bytes > PARSED_BODY_BYTES_MAX {
            let text = format!(
                "the request body has too many JSON values: parsing it would take {parsed_bytes} bytes \
                 (limit {PARSED_BODY_BYTES_MAX})"
            );
            return Err(ApiError::new(400, text));
        }
        if parsed_bytes > 0 {
            let permit = Arc::clone(&self.parsed).acquire_many_owned(parsed_bytes as u32);
            permits.extend(permit.await);
        }
        Ok((Request::from_parts(head, body.into()), (guard, permits)))
    }

    /// The narrowest share goes first, so that a request that waits for it holds no wider one.
    async fn admit_large(&self, standing: Standing) -> ApiResult<Vec<RequestPermit>> {
        let mut permits = Vec::new();
        if standing == Standing::Unproven {
            permits.push(self.unproven.acquire().await?);
        }
        if standing != Standing::Superuser {
            permits.extend(Arc::clone(&self.ordinary).acquire_owned().await);
        }
        permits.extend(Arc::clone(&self.large).acquire_owned().await);
        Ok(permits)
    }
}

/// The clients of a proxy do not share their turns, and no role can take another's by naming it.
pub fn sender(principal: Principal) -> Option<String> {
    match principal {
        Principal::Proxied { proxy, original } if proxy != original => {
            Some(format!("{proxy}\n{original}"))
        }
        other => other.role().map(str::to_owned),
    }
}

fn unreadable(cause: impl std::fmt::Display) -> ApiError {
    let text = format!("cannot read the request body (limit {BODY_BYTES_MAX} bytes): {cause}");
    ApiError::new(413, text)
}
