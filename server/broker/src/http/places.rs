//! Places for those who ask for much memory: not too many at a time, and the others wait a little.

use super::answer::Answer;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// How long one more waits for a place.
const WAIT: Duration = Duration::from_secs(10);

/// So many.
pub struct Places {
    room: Arc<Semaphore>,
    most: usize,
    /// What those who have one do.
    doing: &'static str,
}

/// Free again when it is dropped.
pub type Place = OwnedSemaphorePermit;

impl Places {
    /// `doing`: what they do who have one, for those who get none.
    pub fn new(most: usize, doing: &'static str) -> Places {
        let room = Arc::new(Semaphore::new(most));
        Places { room, most, doing }
    }

    /// A place, to be kept until the answer is read; 503 if there is none for a while.
    pub(super) async fn enter(&self) -> Result<Place, Answer> {
        match timeout(WAIT, Arc::clone(&self.room).acquire_owned()).await {
            Ok(Ok(place)) => Ok(place),
            _ => {
                let text = format!("{} others are {}, slowly: try again", self.most, self.doing);
                Err(Answer::refused(503, &text))
            }
        }
    }
}
