//! Places for those who ask for much memory: not too many at a time, and the others wait a little.

use super::response::HttpResponse;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// How long one more waits for a place.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);

/// So many.
pub struct RequestLimiter {
    permits: Arc<Semaphore>,
    max: usize,
    /// What those who have one do.
    activity: &'static str,
}

/// Free again when it is dropped.
pub type RequestPermit = OwnedSemaphorePermit;

impl RequestLimiter {
    /// `doing`: what they do who have one, for those who get none.
    pub fn new(max: usize, activity: &'static str) -> RequestLimiter {
        let permits = Arc::new(Semaphore::new(max));
        RequestLimiter {
            permits,
            max,
            activity,
        }
    }

    /// A place, to be kept until the answer is read; 503 if there is none for a while.
    pub(super) async fn acquire(&self) -> Result<RequestPermit, HttpResponse> {
        match timeout(ACQUIRE_TIMEOUT, Arc::clone(&self.permits).acquire_owned()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => {
                let text = format!(
                    "{} others are {}, slowly: try again",
                    self.max, self.activity
                );
                Err(HttpResponse::error(503, &text))
            }
        }
    }
}
