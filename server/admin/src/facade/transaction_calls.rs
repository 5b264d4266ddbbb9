//! Takes the calls between transaction coordinators and topics to other brokers.
//!
//! Every limit is per topic or per broker, so one that does not respond delays no call to another.
//! The callers repeat what fails.

use super::BrokerFacade;
use super::topic_requests::{TopicCall, TopicReply, TopicRequest, not_ready};
use hulse_broker::handle::KeyedLimiter;
use hulse_broker::handle::{RemoteCall, RemoteCalls};
use hulse_events::transactions::{TxnReply, TxnRequest, TxnResult};
use hulse_events::{AdminOp, AdminResult, BrokerError, ErrorCode};
use hulse_model::{TopicName, paths};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Fewer than a broker's connections, so that a topic that hangs leaves some for the others.
const SENT_PER_TOPIC_MAX: usize = 4;
const WAITING_PER_TOPIC_MAX: usize = 10_000;

/// No caller waits longer than these.
const TIMEOUT: Duration = Duration::from_secs(10);
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

/// Keeps a request among the small bodies, which the HTTP server reads without a permit.
const IDS_PER_REQUEST: usize = 1000;

impl BrokerFacade {
    /// Runs until the shards have stopped.
    pub(super) async fn forward_calls(self, mut calls: RemoteCalls) {
        let limiters = [(); 2].map(|()| Arc::new(KeyedLimiter::new(SENT_PER_TOPIC_MAX)));
        while let Some(call) = calls.recv().await {
            let (limiter, time) = match call.request() {
                TxnRequest::StoreCommits { .. } => (&limiters[0], STORE_TIMEOUT),
                _ => (&limiters[1], TIMEOUT),
            };
            // A call that is dropped fails.
            if limiter.users(call.target().as_str()) < WAITING_PER_TOPIC_MAX {
                let forward = self.clone().forward_call(call, Arc::clone(limiter));
                tokio::spawn(timeout(time, forward));
            }
        }
    }

    async fn forward_call(self, call: RemoteCall, limiter: Arc<KeyedLimiter>) {
        let _permit = limiter.acquire(call.target().as_str()).await;
        // Boxed, so that a waiting call takes little memory.
        let result = Box::pin(self.send_in_parts(call.target(), call.request())).await;
        call.complete(result);
    }

    async fn send_in_parts(&self, target: &TopicName, request: &TxnRequest) -> TxnResult {
        let TxnRequest::StoreCommits { ids } = request else {
            return self.send_call(target, request.clone()).await;
        };
        for part in ids.chunks(IDS_PER_REQUEST) {
            let ids = part.to_vec();
            self.send_call(target, TxnRequest::StoreCommits { ids })
                .await?;
        }
        Ok(TxnReply::Done)
    }

    async fn send_call(&self, target: &TopicName, request: TxnRequest) -> TxnResult {
        let request = TopicRequest::Execute(AdminOp::Transaction(request));
        let error = match self.call_owner(TopicCall::new(target, request)).await {
            Ok(TopicReply::Result(AdminResult::Transaction(reply))) => return Ok(reply),
            Ok(other) => return Err(not_ready(format!("unexpected reply: {other:?}"))),
            Err(error) => error,
        };
        if !matches!(
            error.code,
            ErrorCode::TopicNotFound | ErrorCode::NotAllowedError
        ) {
            return Err(error);
        }
        // TopicNotFound makes a coordinator forget a commit, and a topic abort. So the topic's own
        // record decides, not a lookup, which also fails if the namespace has left this cluster.
        let code = match self.metadata_value(&paths::log(target)).await {
            Ok(None) => ErrorCode::TopicNotFound,
            _ => ErrorCode::ServiceNotReady,
        };
        Err(BrokerError::new(code, error.message))
    }
}
