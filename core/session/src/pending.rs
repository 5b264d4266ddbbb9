//! Requests that wait for a topic's answer, under tickets of our own.
//!
//! Letters carry the ticket where they speak of a request id: clients choose theirs as they like, and some
//! use one twice at a time (pulsar-flex starts at 0 with every producer and consumer).

use crate::listeners::ServiceAddress;
use hulse_model::{ConsumerId, ProducerId, RequestId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of a request in letters.
pub(crate) type OpId = u64;

/// Who waits for what. `request_id` is the client's.
#[derive(Debug, Clone)]
pub(crate) enum PendingRequest {
    Partitions {
        request_id: RequestId,
        topic: TopicName,
    },
    /// `address`: of the listener that was asked for.
    Lookup {
        request_id: RequestId,
        address: Arc<ServiceAddress>,
    },
    /// `known_hash`: of the list that the client has.
    Topics {
        request_id: Option<RequestId>,
        known_hash: Option<String>,
    },
    /// `known_hash`: of the list that the client has.
    Watch {
        request_id: RequestId,
        watcher_id: u64,
        known_hash: Option<String>,
    },
    /// `told`: it was let in and waits for exclusive access.
    Producer {
        request_id: RequestId,
        producer_id: ProducerId,
        is_queued: bool,
    },
    CloseProducer {
        producer_id: ProducerId,
        notification: CloseNotification,
    },
    Consumer {
        request_id: RequestId,
        consumer_id: ConsumerId,
    },
    CloseConsumer {
        consumer_id: ConsumerId,
        notification: CloseNotification,
    },
    /// GET_SCHEMA. `topic`: as the client wrote it.
    Schema {
        request_id: RequestId,
        topic: String,
        schema_topic: TopicName,
    },
    CreateSchema {
        request_id: RequestId,
    },
    Ack {
        request_id: RequestId,
        consumer_id: ConsumerId,
    },
    /// `incarnation`: of the consumer that goes with its subscription.
    Unsubscribe {
        request_id: RequestId,
        consumer_id: ConsumerId,
        incarnation: u64,
    },
    Seek {
        request_id: RequestId,
    },
    LastMessageId {
        request_id: RequestId,
        partition: Option<u32>,
    },
    ConsumerStats {
        request_id: RequestId,
    },
}

impl PendingRequest {
    /// Whether the answer may be as large as a frame.
    pub fn has_large_response(&self) -> bool {
        matches!(
            self,
            PendingRequest::Topics { .. }
                | PendingRequest::Watch { .. }
                | PendingRequest::Schema { .. }
        )
    }
}

/// What the client hears when a producer or consumer has left its topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CloseNotification {
    /// SUCCESS to its CLOSE.
    Success(RequestId),
    /// Nothing: it has its answer already.
    Nothing,
    /// CLOSE from our side.
    Close,
}

#[derive(Debug, Default)]
pub(crate) struct PendingRequests {
    last_op_id: OpId,
    open: BTreeMap<OpId, PendingRequest>,
}

impl PendingRequests {
    pub fn add(&mut self, request: PendingRequest) -> OpId {
        self.last_op_id += 1;
        self.open.insert(self.last_op_id, request);
        self.last_op_id
    }

    /// The waiter, which goes on waiting.
    pub fn get(&self, op_id: OpId) -> Option<&PendingRequest> {
        self.open.get(&op_id)
    }

    /// The waiter, which waits no more.
    pub fn take(&mut self, op_id: OpId) -> Option<PendingRequest> {
        self.open.remove(&op_id)
    }

    /// The waiter, which goes on waiting for a second answer; `None` if it had its first one.
    pub fn mark_queued(&mut self, op_id: OpId) -> Option<PendingRequest> {
        match self.open.get_mut(&op_id)? {
            request @ PendingRequest::Producer {
                is_queued: false, ..
            } => {
                let first = request.clone();
                if let PendingRequest::Producer { is_queued, .. } = request {
                    *is_queued = true;
                }
                Some(first)
            }
            _ => None,
        }
    }

    pub fn len(&self) -> usize {
        self.open.len()
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}
