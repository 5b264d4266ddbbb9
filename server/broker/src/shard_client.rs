//! Questions that pages have to shards, and their answers on the way back.

use crate::threads::shard_inbox::ShardInbox;
use hulse_shard::ShardInput;
use hulse_shard::{ShardRequest, ShardResponse};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// How long a page waits for a desk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Who waits for which answer.
#[derive(Default)]
pub struct ShardClient {
    pending: Mutex<PendingRequests>,
}

#[derive(Default)]
struct PendingRequests {
    last_id: u64,
    senders: BTreeMap<u64, oneshot::Sender<ShardResponse>>,
}

impl ShardClient {
    /// Asks a shard and waits for the answer; `None` if it does not come in time.
    pub async fn request(
        &self,
        inbox: &ShardInbox,
        make_request: impl FnOnce(u64) -> ShardRequest,
    ) -> Option<ShardResponse> {
        let (sender, receiver) = oneshot::channel();
        let id = {
            let mut pending = self.lock();
            pending.last_id += 1;
            let id = pending.last_id;
            pending.senders.insert(id, sender);
            id
        };
        inbox.push([ShardInput::Request(make_request(id))]);
        let response = timeout(RESPONSE_TIMEOUT, receiver).await;
        self.lock().senders.remove(&id);
        response.ok()?.ok()
    }

    /// Hands an answer to whoever waits for it.
    pub fn handle_response(&self, response: ShardResponse) {
        let id = match &response {
            ShardResponse::Pong { id }
            | ShardResponse::Stats { id, .. }
            | ShardResponse::KnownTopics { id, .. }
            | ShardResponse::LoadedTopics { id, .. }
            | ShardResponse::Topic { id, .. }
            | ShardResponse::NonPersistentTopics { id, .. }
            | ShardResponse::Unacked { id, .. } => *id,
        };
        if let Some(sender) = self.lock().senders.remove(&id) {
            // A page that waits no more needs no answer.
            drop(sender.send(response));
        }
    }

    fn lock(&self) -> MutexGuard<'_, PendingRequests> {
        // Nothing that can panic runs under this lock.
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
