//! The driver's side of each partition's producer: receipts and send timeouts.

use super::{Reply, State};
use crate::message_id::Origin;
use crate::producer::{PendingSend, Registration, Reservation};
use crate::util::lock;
use crate::{Error, ErrorKind, Result};
use hulse_model::TopicName;
use hulse_model::{Instant, Position, ProducerId};
use hulse_pulsar_wire::client::{
    ClientError, ClientRequest, ConnectionId, CreateProducer, EncodedEntry, Handle, Stage,
};
use hulse_pulsar_wire::proto::ServerError;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A producer that the broker has accepted.
pub(crate) struct OpenedProducer {
    pub id: ProducerId,
    pub name: String,
    /// The highest sequence id that the broker has from a producer of this name.
    pub last_sequence_id: Option<u64>,
    /// Updated on each reconnect.
    pub registration: Arc<Mutex<Registration>>,
}

#[derive(Default)]
pub(super) struct Producers {
    slots: BTreeMap<ProducerId, Slot>,
    /// No send expires before this.
    next_deadline: Option<Instant>,
    /// The memory of expired sends, whose frames may still wait for that connection's socket.
    expired: Vec<(ConnectionId, Reservation)>,
}

struct Slot {
    topic: String,
    send_timeout: Option<Duration>,
    registration: Arc<Mutex<Registration>>,
    /// In the order of sending.
    pending: VecDeque<Pending>,
    opened: Option<Reply<OpenedProducer>>,
    closed: Option<Reply<()>>,
    failure: Option<Error>,
    has_warned: bool,
    /// Whether its creation waits while the backlog quota holds producers.
    waits_for_quota: bool,
    /// Why the broker has last refused to open it, while it is not open.
    rejection: Option<Error>,
}

struct Pending {
    token: u64,
    deadline: Option<Instant>,
    send: PendingSend,
}

impl Slot {
    fn fail_sends(&mut self, error: &Error) {
        for pending in self.pending.drain(..) {
            pending.send.complete(Err(error.clone()));
        }
    }

    fn fail(&mut self, error: Error) {
        self.fail_sends(&error);
        if let Some(opened) = self.opened.take() {
            opened.send(Err(error.clone()));
        }
        self.failure = Some(error);
    }
}

impl State {
    /// The topics and partitions of all producers and consumers, connected or not.
    pub fn used_topics(&self) -> Vec<TopicName> {
        let slots = self.producers.slots.values();
        let produced = slots.flat_map(|slot| TopicName::parse(&slot.topic));
        produced.chain(self.consumed_topics()).collect()
    }

    /// `close_producer` must follow, also after a failure.
    pub fn open_producer(
        &mut self,
        options: CreateProducer,
        send_timeout: Option<Duration>,
        waits_for_quota: bool,
        reply: Reply<OpenedProducer>,
    ) {
        let slot = Slot {
            topic: options.topic.clone(),
            send_timeout,
            registration: Arc::default(),
            pending: VecDeque::new(),
            opened: Some(reply),
            closed: None,
            failure: None,
            has_warned: false,
            waits_for_quota,
            rejection: None,
        };
        self.producers.slots.insert(options.producer_id, slot);
        (self.pool).request(self.now, ClientRequest::CreateProducer(options));
    }

    /// Whether the broker makes a producer wait, for exclusive access or for the backlog quota.
    pub fn is_producer_waiting(&self, id: ProducerId) -> bool {
        self.pool.producer(id).is_some_and(|it| it.is_waiting())
    }

    pub fn is_producer_open(&self, id: ProducerId) -> bool {
        (self.pool.producer(id)).is_some_and(|producer| producer.stage() == Stage::Open)
    }

    pub fn close_producer(&mut self, id: ProducerId, reply: Reply<()>) {
        let Some(slot) = self.producers.slots.get_mut(&id) else {
            return reply.send(Ok(()));
        };
        slot.closed = Some(reply);
        (self.pool).request(self.now, ClientRequest::CloseProducer(id));
    }

    /// Fails its sends when the client closes.
    pub fn fail_producer(&mut self, id: ProducerId, error: Error) {
        self.pool.abandon_sends(id);
        self.producers.fail(id, error);
    }

    pub(super) fn send(&mut self, producer_id: ProducerId, entry: EncodedEntry, send: PendingSend) {
        let token = self.next_token();
        let Some(slot) = self.producers.slots.get_mut(&producer_id) else {
            return send.complete(Err(Error::closed("producer")));
        };
        if let Some(error) = &slot.failure {
            return send.complete(Err(error.clone()));
        }
        if (send.cluster)
            .is_some_and(|it| it != self.pool.cluster_of(Handle::Producer(producer_id)))
        {
            let text = format!("{} is in another cluster than the transaction", slot.topic);
            return send.complete(Err(Error::new(ErrorKind::NotAllowed, text)));
        }
        if slot.pending.is_empty() && slot.rejection.is_some() {
            // The next attempt tells whether the message fails.
            self.pool.retry_soon(self.now, producer_id);
        }
        let deadline = slot.send_timeout.map(|it| self.now.instant.after(it));
        slot.pending.push_back(Pending {
            token,
            deadline,
            send,
        });
        let next = &mut self.producers.next_deadline;
        *next = Instant::earliest(&[*next, deadline]);
        let request = ClientRequest::SendEntry {
            producer_id,
            token,
            entry,
        };
        self.pool.request(self.now, request);
    }

    pub(super) fn handle_producer_created(&mut self, id: ProducerId, name: String, last: i64) {
        self.update_registration(id);
        if let Some(slot) = self.producers.slots.get_mut(&id)
            && let Some(opened) = slot.opened.take()
        {
            opened.send(Ok(OpenedProducer {
                id,
                name,
                last_sequence_id: last.try_into().ok(),
                registration: slot.registration.clone(),
            }));
        }
    }

    pub(super) fn update_registration(&mut self, id: ProducerId) {
        let Some(slot) = self.producers.slots.get_mut(&id) else {
            return;
        };
        (slot.has_warned, slot.rejection) = (false, None);
        if let Some(producer) = self.pool.producer(id) {
            *lock(&slot.registration) = Registration {
                max_message_size: producer.max_message_size() as usize,
                schema_version: producer.schema_version().cloned(),
                sequence_id_shift: producer.sequence_id_shift(),
            };
        }
    }

    /// Under the quota policy `producer_exception`, the waiting messages fail, and the producer goes on.
    pub(super) fn handle_producer_rejected(&mut self, id: ProducerId, error: ClientError) {
        self.producers.warn(id, |topic| {
            format!("cannot create a producer on {topic} now: {error}; trying again")
        });
        let Some(slot) = self.producers.slots.get_mut(&id) else {
            return;
        };
        let is_over_quota = error.code == Some(ServerError::ProducerBlockedQuotaExceededException);
        let error = slot.rejection.insert(Error::from_core(error)).clone();
        if is_over_quota {
            self.pool.abandon_sends(id);
            slot.fail_sends(&error);
        }
    }

    /// When a producer's oldest send expires, all its sends fail, so that none is resent without
    /// those before it.
    pub(super) fn expire_sends(&mut self) {
        let now = self.now.instant;
        if self.producers.next_deadline.is_none_or(|next| now < next) {
            return;
        }
        let mut next = None;
        for (id, slot) in &mut self.producers.slots {
            let deadline = slot.pending.front().and_then(|oldest| oldest.deadline);
            if deadline.is_none_or(|deadline| now < deadline) {
                next = Instant::earliest(&[next, deadline]);
                continue;
            }
            let (topic, timeout) = (&slot.topic, slot.send_timeout.unwrap_or_default());
            let cause = slot.rejection.as_ref().map(|it| format!(": {it}"));
            let cause = cause.unwrap_or_default();
            let text =
                format!("the broker did not confirm a message to {topic} in {timeout:?}{cause}");
            let connection = self.pool.abandon_sends(*id);
            let memory = slot.pending.iter_mut().map(|it| it.send.take_memory());
            (self.producers.expired).extend(memory.map(|memory| (connection, memory)));
            slot.fail_sends(&Error::new(ErrorKind::Timeout, text));
        }
        self.producers.next_deadline = next;
    }
}

impl Producers {
    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline
    }

    pub fn take_expired(&mut self) -> Vec<(ConnectionId, Reservation)> {
        std::mem::take(&mut self.expired)
    }

    pub fn complete(&mut self, id: ProducerId, token: u64, result: Result<(Position, Origin)>) {
        if let Some(slot) = self.slots.get_mut(&id)
            && let Some(index) = slot.pending.iter().position(|it| it.token == token)
            && let Some(pending) = slot.pending.remove(index)
        {
            if let Ok((_, origin)) = result {
                pending.send.set_origin(origin);
            }
            pending.send.complete(result.map(|(position, _)| position));
        }
    }

    pub fn set_blocked(&mut self, id: ProducerId, error: Error) {
        if let Some(slot) = self.slots.get_mut(&id) {
            slot.rejection = Some(error.clone());
            if slot.opened.is_some() && !slot.waits_for_quota {
                slot.has_warned = true;
                slot.fail(error);
            }
        }
    }

    /// Logs the first of consecutive rejections.
    pub fn warn(&mut self, id: ProducerId, text: impl FnOnce(&str) -> String) {
        if let Some(slot) = self.slots.get_mut(&id)
            && !std::mem::replace(&mut slot.has_warned, true)
        {
            tracing::warn!("{}", text(&slot.topic));
        }
    }

    pub fn fail(&mut self, id: ProducerId, error: Error) {
        if let Some(slot) = self.slots.get_mut(&id) {
            slot.fail(error);
        }
    }

    pub fn fail_all(&mut self, error: &Error) {
        for slot in self.slots.values_mut() {
            slot.fail(error.clone());
        }
    }

    pub fn remove(&mut self, id: ProducerId) {
        if let Some(mut slot) = self.slots.remove(&id) {
            slot.fail(Error::closed("producer"));
            slot.closed.into_iter().for_each(|it| it.send(Ok(())));
        }
    }
}
