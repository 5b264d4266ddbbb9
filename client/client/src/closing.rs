//! Lets a producer or consumer wait for one that it replaces. A dropped one closes in the background,
//! and until then the broker would refuse another with the same name or exclusive access.

use crate::driver::Reply;
use crate::util::lock;
use crate::{Client, Error, Result};
use futures_util::future::join_all;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// How long a start goes on although its caller has stopped waiting.
const START_GRACE: Duration = Duration::from_secs(2);

/// Those that were dropped, by name.
#[derive(Clone, Default)]
pub(crate) struct Closing(Arc<Mutex<Vec<(String, Closed)>>>);

/// Its channel closes with the task of a producer or consumer.
type Closed = watch::Receiver<()>;

/// Held by the handles of a producer or consumer that excludes others.
pub(crate) struct Claim {
    closing: Closing,
    name: String,
    closed: Closed,
}

/// Held by its task.
pub(crate) struct Claimed {
    earlier: Vec<Closed>,
    patience: Duration,
    _closed: watch::Sender<()>,
}

impl Client {
    pub(crate) fn claim(&self, name: String, is_exclusive: bool) -> (Option<Arc<Claim>>, Claimed) {
        let (closing, (sender, closed)) = (self.closing().clone(), watch::channel(()));
        let mut all = lock(&closing.0);
        all.retain(|(_, it)| it.has_changed().is_ok());
        let earlier = all.iter().filter(|(other, _)| *other == name);
        let claimed = Claimed {
            earlier: earlier.map(|(_, it)| it.clone()).collect(),
            patience: self.operation_timeout() / 2,
            _closed: sender,
        };
        drop(all);
        let claim = is_exclusive.then(|| {
            Arc::new(Claim {
                closing,
                name,
                closed,
            })
        });
        (claim, claimed)
    }

    /// Waits for `started`, and holds `keep_open` until then or for [`START_GRACE`], even if the call is
    /// dropped. Apache Pulsar confirms a close that arrives during the start at once, but still refuses a
    /// successor until the start has ended.
    pub(crate) async fn finish_start(
        &self,
        started: impl Future<Output = Option<Result<()>>> + Send + 'static,
        keep_open: Option<impl Send + 'static>,
    ) -> Result<()> {
        let (reply, result) = Reply::new();
        self.spawn(async move {
            let mut started = pin!(started);
            let in_time = tokio::time::timeout(START_GRACE, &mut started).await;
            drop(keep_open);
            let outcome = match in_time {
                Ok(outcome) => outcome,
                Err(_) => started.await,
            };
            if let Some(outcome) = outcome {
                reply.send(outcome);
            }
        });
        result.await.unwrap_or_else(|| Err(Error::closed("client")))
    }
}

impl Claimed {
    pub async fn wait_for_earlier(&self) {
        let earlier = self.earlier.iter().cloned();
        let closed = join_all(earlier.map(async |mut it| it.changed().await));
        // After that, the broker decides.
        let _ = tokio::time::timeout(self.patience, closed).await;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        lock(&self.closing.0).push((std::mem::take(&mut self.name), self.closed.clone()));
    }
}
