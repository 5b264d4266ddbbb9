//! The producers and consumers of one connection, by the ids the client gave them.

use crate::pending::OpId;
use hulse_collections::SmallQueue;
use hulse_model::{ConsumerId, Domain, Instant, ProducerId, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::collections::{BTreeMap, VecDeque};

/// How far a producer or consumer has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandleState {
    /// Its topic was asked to let it in, under this ticket.
    Pending(OpId),
    /// It is in.
    Ready,
    /// Its topic was asked to let it go, under this ticket.
    Closing(OpId),
}

#[derive(Debug)]
pub(crate) struct Producer {
    pub topic: TopicName,
    /// As its topic knows it; empty until it is ready.
    pub name: String,
    /// The exclusive epoch its topic gave it.
    pub topic_epoch: Option<u64>,
    /// Of the schema it brought.
    pub schema_version: Option<i64>,
    pub state: HandleState,
    /// Its topic dropped a SEND: it is gone from there, and CLOSE is on its way.
    pub is_detached: bool,
    /// What its topic keeps of what it said of itself.
    pub metadata_bytes: usize,
    /// Messages dropped here that its topic has not heard of yet.
    pub unreported_drops: u64,
    /// SENDs without an answer, oldest first.
    pub sends: SmallQueue<PendingSend>,
}

/// A SEND without an answer.
#[derive(Debug)]
pub(crate) enum PendingSend {
    /// Its topic has it.
    InFlight { bytes: u64 },
    /// It was decided here; the client hears of it when all before it are answered.
    LocalResponse { response: Box<Cmd> },
}

#[derive(Debug)]
pub(crate) struct Consumer {
    pub topic: TopicName,
    pub subscription: String,
    pub state: HandleState,
    /// What its topic keeps of what it said of itself.
    pub metadata_bytes: usize,
    /// Tells consumers apart that had the same id, one after the other.
    pub incarnation: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Producers {
    open: BTreeMap<ProducerId, Producer>,
    /// Sum over the open ones.
    pub metadata_bytes: usize,
    /// SENDs of open producers that non-persistent topics have and did not answer.
    pub non_persistent_sends: usize,
    /// Sizes of SENDs that a topic still has to answer, of producers that are no longer open.
    orphans: BTreeMap<ProducerId, VecDeque<u64>>,
    /// Thrown out by their topics, and until when SENDs on their way are forgiven.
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

    /// Puts a producer in, maybe in place of one that is leaving. Returns what `remove` returns for that one.
    pub fn insert(&mut self, id: ProducerId, producer: Producer) -> u64 {
        self.metadata_bytes += producer.metadata_bytes;
        let old = self.open.insert(id, producer);
        old.map_or(0, |old| self.orphan(id, old))
    }

    /// Takes a producer out. Returns how many of its SENDs were refused here and are now forgotten.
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
                PendingSend::InFlight { bytes } => {
                    self.non_persistent_sends -= usize::from(is_non_persistent);
                    self.orphans.entry(id).or_default().push_back(bytes)
                }
                PendingSend::LocalResponse { .. } => discarded += 1,
            }
        }
        discarded
    }

    /// A topic answered a SEND of a producer that is no longer open: its size, if one is missing.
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
    /// Sum over the open ones.
    pub metadata_bytes: usize,
    incarnations: u64,
}

impl Consumers {
    pub fn get(&self, id: ConsumerId) -> Option<&Consumer> {
        self.open.get(&id)
    }

    /// The consumer, if it is in.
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
            },
        );
    }

    pub fn remove(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.open.remove(&id) {
            self.metadata_bytes -= consumer.metadata_bytes;
        }
    }
}
