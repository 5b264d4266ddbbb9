//! Requests awaiting a response from the broker.

use hulse_model::{ConsumerId, Instant, ProducerId, RequestId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A producer or a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Handle {
    /// A producer.
    Producer(ProducerId),
    /// A consumer.
    Consumer(ConsumerId),
}

/// The kind and subject of a pending request, which tell who handles its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// PARTITIONED_METADATA or LOOKUP.
    Lookup(Handle),
    /// PRODUCER or SUBSCRIBE.
    Open(Handle),
    /// A final CLOSE_PRODUCER or CLOSE_CONSUMER.
    Close(Handle),
    /// A CLOSE_PRODUCER sent in order to reopen the producer. If it times out, the connection must
    /// be closed.
    Reopen(ProducerId),
    /// An ACK with a receipt. It may outlive its consumer.
    Ack {
        /// The consumer.
        consumer_id: ConsumerId,
        /// The token for `AckConfirmed`.
        token: u64,
    },
    /// A [`Pool::call`](crate::client::Pool::call), with the token for `Response`.
    Call(u64),
}

#[derive(Debug, Default)]
pub(crate) struct PendingRequests {
    last_id: RequestId,
    /// Ordered by request id, which is also deadline order.
    pending: BTreeMap<RequestId, (Instant, Request)>,
}

impl PendingRequests {
    pub fn add(&mut self, request: Request, now: Instant, timeout: Duration) -> RequestId {
        self.last_id += 1;
        self.pending
            .insert(self.last_id, (now.after(timeout), request));
        self.last_id
    }

    pub fn get(&self, id: RequestId) -> Option<Request> {
        self.pending.get(&id).map(|(_, request)| *request)
    }

    pub fn take(&mut self, id: RequestId) -> Option<Request> {
        self.pending.remove(&id).map(|(_, request)| request)
    }

    pub fn insert_without_deadline(&mut self, id: RequestId, request: Request) {
        self.pending.insert(id, (Instant(u64::MAX), request));
    }

    /// Moves every deadline by `delay`, but none beyond `latest`.
    pub fn postpone(&mut self, delay: Duration, latest: Instant) {
        for (deadline, _) in self.pending.values_mut() {
            if *deadline < latest {
                *deadline = deadline.after(delay).min(latest);
            }
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.pending
            .values()
            .map(|(deadline, _)| *deadline)
            .find(|deadline| *deadline != Instant(u64::MAX))
    }

    pub fn take_expired(&mut self, now: Instant) -> Vec<(RequestId, Request)> {
        let expired = self
            .pending
            .iter()
            .filter(|(_, (deadline, _))| *deadline <= now);
        let expired: Vec<_> = expired.map(|(id, (_, request))| (*id, *request)).collect();
        for (id, _) in &expired {
            self.pending.remove(id);
        }
        expired
    }

    /// Removes all requests, after a disconnect.
    pub fn take_all(&mut self) -> impl Iterator<Item = Request> + use<> {
        std::mem::take(&mut self.pending)
            .into_values()
            .map(|(_, request)| request)
    }
}
