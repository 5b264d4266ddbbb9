//! Concurrency limits for memory-intensive requests.

use super::error::{ApiError, ApiResult};
use std::sync::Arc;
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
