//! The shards' calls to transaction coordinators and topics on other brokers. The admin API sends
//! them, because it has the connections.

use crate::threads::shard_inbox::ShardInbox;
use hulse_events::transactions::{TxnCall, TxnRequest, TxnResult};
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::TopicName;
use hulse_shard::ShardInput;
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;

/// The calls of all shards.
pub type RemoteCalls = UnboundedReceiver<RemoteCall>;

/// One call. Its shard gets exactly one result: an error, if it is dropped without one.
pub struct RemoteCall {
    call: TxnCall,
    inbox: Arc<ShardInbox>,
    result: Option<TxnResult>,
}

impl RemoteCall {
    pub(crate) fn new(call: TxnCall, inbox: Arc<ShardInbox>) -> RemoteCall {
        RemoteCall {
            call,
            inbox,
            result: None,
        }
    }

    /// The recipient.
    pub fn target(&self) -> &TopicName {
        &self.call.target
    }

    /// The request.
    pub fn request(&self) -> &TxnRequest {
        &self.call.request
    }

    /// Returns the result to the shard.
    pub fn complete(mut self, result: TxnResult) {
        self.result = Some(result);
    }
}

impl Drop for RemoteCall {
    fn drop(&mut self) {
        let result = self.result.take().unwrap_or_else(|| {
            let text = format!("the broker of {} did not respond", self.call.target);
            Err(BrokerError::new(ErrorCode::ServiceNotReady, text))
        });
        self.inbox
            .push([ShardInput::CallResult(self.call.op_id, result)]);
    }
}
