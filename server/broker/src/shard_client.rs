//! Request/response access to shards from async tasks.

use crate::threads::shard_inbox::ShardInbox;
use hulse_shard::ShardInput;
use hulse_shard::{ShardRequest, ShardResponse};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends requests to shards and matches responses to their callers.
#[derive(Default)]
pub struct ShardClient {
    pending: Mutex<PendingRequests>,
}

#[derive(Default)]
struct PendingRequests {
    last_id: u64,
    senders: BTreeMap<u64, oneshot::Sender<ShardResponse>>,
}

/// A request in a shard's inbox.
pub(crate) struct SentRequest {
    id: u64,
    receiver: oneshot::Receiver<ShardResponse>,
}

impl ShardClient {
    /// Sends a request to a shard and awaits the response. Returns `None` on timeout.
    pub async fn request(
        &self,
        inbox: &ShardInbox,
        make_request: impl FnOnce(u64) -> ShardRequest,
    ) -> Option<ShardResponse> {
        self.receive(self.send(inbox, make_request)).await
    }

    /// Queues a request. Pass the result to [`ShardClient::receive`].
    pub(crate) fn send(
        &self,
        inbox: &ShardInbox,
        make_request: impl FnOnce(u64) -> ShardRequest,
    ) -> SentRequest {
        let (sender, receiver) = oneshot::channel();
        let id = {
            let mut pending = self.lock();
            pending.last_id += 1;
            let id = pending.last_id;
            pending.senders.insert(id, sender);
            id
        };
        inbox.push([ShardInput::Request(make_request(id))]);
        SentRequest { id, receiver }
    }

    /// Awaits the response to a request. Returns `None` on timeout.
    pub(crate) async fn receive(&self, request: SentRequest) -> Option<ShardResponse> {
        let SentRequest { id, receiver } = request;
        let response = timeout(RESPONSE_TIMEOUT, receiver).await;
        self.lock().senders.remove(&id);
        response.ok()?.ok()
    }

    /// Completes the pending request that a response belongs to.
    pub fn handle_response(&self, response: ShardResponse) {
        let id = match &response {
            ShardResponse::Pong { id }
            | ShardResponse::Stats { id, .. }
            | ShardResponse::KnownTopics { id, .. }
            | ShardResponse::PublishLatency { id, .. }
            | ShardResponse::SchemaMetrics { id, .. }
            | ShardResponse::LoadedTopics { id, .. }
            | ShardResponse::Unloadable { id, .. }
            | ShardResponse::Topic { id, .. }
            | ShardResponse::NonPersistentTopics { id, .. }
            | ShardResponse::BundleLoad { id, .. }
            | ShardResponse::LeftoverState { id, .. }
            | ShardResponse::Unacked { id, .. } => *id,
        };
        if let Some(sender) = self.lock().senders.remove(&id) {
            // The caller may have stopped waiting.
            drop(sender.send(response));
        }
    }

    fn lock(&self) -> MutexGuard<'_, PendingRequests> {
        // Nothing that can panic runs under this lock.
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
