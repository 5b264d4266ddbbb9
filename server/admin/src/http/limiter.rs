//! Concurrency limits for memory-intensive requests.

use super::error::{ApiError, ApiResult};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);

/// A semaphore with an acquire timeout.
#[derive(Clone)]
pub struct RequestLimiter {
    permits: Arc<Semaphore>,
    max: usize,
    activity: &'static str,
}

/// Released on drop.
pub type RequestPermit = OwnedSemaphorePermit;

impl RequestLimiter {
    /// Admits `max` requests at a time. `activity` describes them in the error message.
    pub fn new(max: usize, activity: &'static str) -> RequestLimiter {
        let permits = Arc::new(Semaphore::new(max));
        RequestLimiter {
            permits,
            max,
            activity,
        }
    }

    /// Acquires a permit to hold until the response is sent. Returns 503 on timeout.
    pub async fn acquire(&self) -> ApiResult<RequestPermit> {
        match timeout(ACQUIRE_TIMEOUT, Arc::clone(&self.permits).acquire_owned()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => {
                let text = format!(
                    "{} other requests are still {}; try again",
                    self.max, self.activity
                );
                Err(ApiError::new(503, text))
            }
        }
    }
}

/// A [`RequestLimiter`] for each role that has requests in progress.
pub struct RoleLimiter {
    limiters: Mutex<BTreeMap<String, RequestLimiter>>,
    max: usize,
    activity: &'static str,
}

impl RoleLimiter {
    /// Admits `max` requests of each role at a time.
    pub fn new(max: usize, activity: &'static str) -> RoleLimiter {
        RoleLimiter {
            limiters: Mutex::default(),
            max,
            activity,
        }
    }

    pub fn of(&self, role: &str) -> RequestLimiter {
        let mut limiters = self.limiters.lock().unwrap_or_else(PoisonError::into_inner);
        limiters.retain(|_, limiter| Arc::strong_count(&limiter.permits) > 1);
        let new = || RequestLimiter::new(self.max, self.activity);
        limiters.entry(role.to_owned()).or_insert_with(new).clone()
    }
}
