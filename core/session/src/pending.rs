//! Requests waiting for a topic's response, keyed by a session-assigned `OpId`.
//!
//! Commands and events carry the `OpId` as their `request_id`. Client request ids are not unique:
//! pulsar-flex starts at 0 for every producer and consumer.

use crate::listeners::ServiceAddress;
use hulse_model::{ConsumerId, ProducerId, RequestId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Identifies a request in topic commands and events.
pub(crate) type OpId = u64;

/// A pending request. `request_id` is the client's.
#[derive(Debug, Clone)]
pub(crate) enum PendingRequest {
    Partitions {
        request_id: RequestId,
        topic: TopicName,
    },
    Segments {
        id: crate::commands::scalable_topics::WatchId,
        topic: TopicName,
        is_first: bool,
    },
    /// `address` belongs to the requested listener.
    Lookup {
        request_id: RequestId,
        address: Arc<ServiceAddress>,
    },
    /// `known_hash` is the hash of the client's current list.
    Topics {
        request_id: Option<RequestId>,
        known_hash: Option<String>,
    },
    /// `known_hash` is the hash of the client's current list.
    Watch {
        request_id: RequestId,
        watcher_id: u64,
        known_hash: Option<String>,
    },
    /// `is_queued`: the client has been told that the producer waits for exclusive access.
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
    /// `incarnation` identifies the consumer to remove with the subscription.
    Unsubscribe {
        request_id: RequestId,
        consumer_id: ConsumerId,
        incarnation: u64,
    },
    /// `closed` is a consumer whose CLOSE_CONSUMER waits for the response.
    Seek {
        request_id: RequestId,
        closed: Option<ConsumerId>,
    },
    LastMessageId {
        request_id: RequestId,
        partition: Option<u32>,
    },
    ConsumerStats {
        request_id: RequestId,
    },
    Transaction(crate::commands::transactions::PendingTransaction),
}

impl PendingRequest {
    /// Whether the response can fill a frame.
    pub fn has_large_response(&self) -> bool {
        matches!(
            self,
            PendingRequest::Topics { .. }
                | PendingRequest::Segments { is_first: true, .. }
                | PendingRequest::Watch { .. }
                | PendingRequest::Schema { .. }
        )
    }
}

/// What to send the client once a producer or consumer is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CloseNotification {
    /// SUCCESS for the client's close command.
    Success(RequestId),
    /// The client already has its response.
    Nothing,
    /// A broker-initiated close command.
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

    pub fn get(&self, op_id: OpId) -> Option<&PendingRequest> {
        self.open.get(&op_id)
    }

    pub fn get_mut(&mut self, op_id: OpId) -> Option<&mut PendingRequest> {
        self.open.get_mut(&op_id)
    }

    pub fn take(&mut self, op_id: OpId) -> Option<PendingRequest> {
        self.open.remove(&op_id)
    }

    /// Marks a PRODUCER request as queued and returns it. It stays pending for its second response.
    /// `None` if it was already queued.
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

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}
