//! The producers and consumers of one connection, by client-assigned id.

use crate::delivered_entry::ChunkedDeliveryId;
use crate::pending::OpId;
use hulse_collections::SmallQueue;
use hulse_model::{ConsumerId, Domain, Instant, ProducerId, TopicName};
use hulse_pulsar_wire::broker_command::BrokerCommand;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The most closes that a connection keeps for repeating. Beyond that, it forgets the lowest ids.
const EARLY_CLOSES_MAX: usize = 10_000;

/// The registration state of a producer or consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandleState {
    /// Waiting for the topic to add it.
    Pending(OpId),
    /// Added to the topic.
    Ready,
    /// Waiting for the topic to remove it.
    Closing(OpId),
}

#[derive(Debug)]
pub(crate) struct Producer {
    pub topic: TopicName,
    /// The name confirmed by the topic; empty until then.
    pub name: String,
    /// The topic epoch of its exclusive access.
    pub topic_epoch: Option<u64>,
    pub schema_version: Option<i64>,
    pub state: HandleState,
    /// The topic removed the producer and dropped a SEND. `CloseProducer` will follow.
    pub is_detached: bool,
    /// The size of the metadata that the topic keeps for it.
    pub metadata_bytes: usize,
    /// Messages dropped by the session and not yet reported to the topic.
    pub unreported_drops: u64,
    /// Pending SENDs, oldest first.
    pub sends: SmallQueue<PendingSend>,
}

/// A SEND whose response has not been sent.
#[derive(Debug)]
pub(crate) enum PendingSend {
    /// Forwarded to the topic.
    InFlight { bytes: u64, is_chunk: bool },
    /// Rejected or dropped by the session. The response waits for all earlier ones.
    LocalResponse { response: Box<BrokerCommand> },
}

#[derive(Debug)]
pub(crate) struct Consumer {
    pub topic: TopicName,
    pub subscription: String,
    pub state: HandleState,
    /// The size of the metadata that the topic keeps for it.
    pub metadata_bytes: usize,
    /// Distinguishes successive consumers with the same id.
    pub incarnation: u64,
    /// The delivery of its latest chunked message, if the session replaces uuids.
    pub chunked_delivery: Option<ChunkedDeliveryId>,
    /// Its last SEEK, which may have ended.
    pub seek: Option<crate::pending::OpId>,
    /// Its FLOW has shown that the client knows of the SUCCESS.
    pub has_sent_flow: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Producers {
    open: BTreeMap<ProducerId, Producer>,
    /// Total over all open producers.
    pub metadata_bytes: usize,
    /// In-flight SENDs of open producers on non-persistent topics.
    pub non_persistent_sends: usize,
    /// Sizes of the in-flight SENDs of removed producers.
    orphans: BTreeMap<ProducerId, VecDeque<u64>>,
    /// Producers closed by the broker, and until when their late SENDs are silently dropped.
    recently_closed: BTreeMap<ProducerId, Instant>,
}

impl Producers {
    pub fn get(&self, id: ProducerId) -> Option<&Producer> {
        self.open.get(&id)
    }

    pub fn get_mut(&mut self, id: ProducerId) -> Option<&mut Producer> {
        self.open.get_mut(&id)
    }

    pub fn len(&self) -> usize {
        self.open.len()
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        self.open.iter().map(|(id, producer)| (*id, producer))
    }

    /// Adds a producer, possibly replacing a closing one. Returns the latter's discarded responses,
    /// like `remove`.
    pub fn insert(&mut self, id: ProducerId, producer: Producer) -> u64 {
        self.metadata_bytes += producer.metadata_bytes;
        let old = self.open.insert(id, producer);
        old.map_or(0, |old| self.orphan(id, old))
    }

    /// Removes a producer. Returns the number of queued local responses discarded.
    pub fn remove(&mut self, id: ProducerId) -> u64 {
        self.open
            .remove(&id)
            .map_or(0, |producer| self.orphan(id, producer))
    }

    fn orphan(&mut self, id: ProducerId, producer: Producer) -> u64 {
        self.metadata_bytes -= producer.metadata_bytes;
        let mut discarded = 0;
        let is_non_persistent = producer.topic.domain() == Domain::NonPersistent;
        for send in producer.sends {
            match send {
                PendingSend::InFlight { bytes, .. } => {
                    self.non_persistent_sends -= usize::from(is_non_persistent);
                    self.orphans.entry(id).or_default().push_back(bytes)
                }
                PendingSend::LocalResponse { .. } => discarded += 1,
            }
        }
        discarded
    }

    /// Completes the oldest in-flight SEND of an open producer, and returns the producer and the size. A local
    /// response is never at the front of the queue.
    pub fn complete_oldest(&mut self, id: ProducerId) -> Option<(&mut Producer, u64)> {
        let producer = self.open.get_mut(&id)?;
        let Some(&PendingSend::InFlight { bytes, .. }) = producer.sends.front() else {
            return None;
        };
        producer.sends.pop_front();
        self.non_persistent_sends -= usize::from(producer.topic.domain() == Domain::NonPersistent);
        Some((producer, bytes))
    }

    /// Completes the oldest in-flight SEND of a removed producer and returns its size.
    pub fn complete_orphan(&mut self, id: ProducerId) -> Option<u64> {
        let sizes = self.orphans.get_mut(&id)?;
        let bytes = sizes.pop_front();
        if sizes.is_empty() {
            self.orphans.remove(&id);
        }
        bytes
    }

    pub fn has_orphans(&self, id: ProducerId) -> bool {
        self.orphans.contains_key(&id)
    }

    pub fn closed_by_topic(&mut self, id: ProducerId, grace_until: Instant) {
        self.recently_closed.insert(id, grace_until);
    }

    pub fn is_recently_closed(&self, id: ProducerId, now: Instant) -> bool {
        self.recently_closed
            .get(&id)
            .is_some_and(|until| now < *until)
    }

    pub fn expire_recently_closed(&mut self, now: Instant) {
        self.recently_closed.retain(|_, until| now < *until);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Consumers {
    open: BTreeMap<ConsumerId, Consumer>,
    /// Total over all open consumers.
    pub metadata_bytes: usize,
    incarnations: u64,
    /// Consumers that the broker has closed so early that the client may have missed it.
    early_closes: BTreeSet<ConsumerId>,
}

impl Consumers {
    pub fn get(&self, id: ConsumerId) -> Option<&Consumer> {
        self.open.get(&id)
    }

    /// Returns the consumer if it is ready.
    pub fn ready(&self, id: ConsumerId) -> Option<&Consumer> {
        self.get(id)
            .filter(|consumer| consumer.state == HandleState::Ready)
    }

    pub fn get_mut(&mut self, id: ConsumerId) -> Option<&mut Consumer> {
        self.open.get_mut(&id)
    }

    pub fn len(&self) -> usize {
        self.open.len()
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (ConsumerId, &Consumer)> {
        self.open.iter().map(|(id, consumer)| (*id, consumer))
    }

    pub fn insert(
        &mut self,
        id: ConsumerId,
        topic: TopicName,
        subscription: String,
        metadata_bytes: usize,
        op_id: OpId,
    ) {
        self.remove(id);
        self.early_closes.remove(&id);
        self.incarnations += 1;
        self.metadata_bytes += metadata_bytes;
        self.open.insert(
            id,
            Consumer {
                topic,
                subscription,
                state: HandleState::Pending(op_id),
                metadata_bytes,
                incarnation: self.incarnations,
                chunked_delivery: None,
                seek: None,
                has_sent_flow: false,
            },
        );
    }

    pub fn remove(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.open.remove(&id) {
            self.metadata_bytes -= consumer.metadata_bytes;
        }
    }

    pub fn note_flow(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.open.get_mut(&id)
            && !matches!(consumer.state, HandleState::Pending(_))
        {
            consumer.has_sent_flow = true;
        }
    }

    pub fn note_early_close(&mut self, id: ConsumerId) {
        self.early_closes.insert(id);
        if self.early_closes.len() > EARLY_CLOSES_MAX {
            self.early_closes.pop_first();
        }
    }

    /// Whether this consumer was closed early. Each close is reported once.
    pub fn take_early_close(&mut self, id: ConsumerId) -> bool {
        self.early_closes.remove(&id)
    }
}

#[cfg(test)]
mod tests;
