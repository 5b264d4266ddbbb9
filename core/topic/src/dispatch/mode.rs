//! Who gets a subscription's messages.

use super::consumer::Consumer;
use super::consumers::Consumers;
use super::key_shared::KeyShared;
use super::outstanding::Outstanding;
use super::redrive::Redrive;
use super::shared::RoundRobin;
use super::single_active::SingleActive;
use crate::TopicSettings;
use crate::context::ClientKey;
use hulse_cursor::Cursor;
use hulse_events::{CursorRole, KeySharedPolicy, SubscriptionType};
use hulse_hash_ranges::KeyHasher;
use hulse_model::Instant;

/// The first consumer chooses among the subscription types. The choice stays when the last has left.
#[derive(Debug)]
pub(super) enum Mode {
    /// No consumer has connected since the topic was loaded.
    Unused,
    /// Exclusive and Failover: one consumer gets all entries in order.
    SingleActive(SingleActive),
    Shared(RoundRobin),
    ByKey(Box<KeyShared>),
    /// A replicator gets every entry in order, also markers and delayed messages, for one permit
    /// each. Filters and the topic's dispatch rate do not apply.
    Replicator,
    /// There is no consumer: the messages are dead letters that return to their subscription.
    Redrive(Box<Redrive>),
}

impl Mode {
    pub fn of_cursor(name: &str, cursor: &Cursor) -> Mode {
        match Redrive::of(name, cursor) {
            Some(redrive) => Mode::Redrive(Box::new(redrive)),
            None if CursorRole::of(name) == CursorRole::Replicator => Mode::Replicator,
            None => Mode::Unused,
        }
    }

    pub fn new(kind: SubscriptionType, sharing: KeySharedPolicy, settings: &TopicSettings) -> Mode {
        match kind {
            SubscriptionType::Shared => Mode::Shared(RoundRobin::default()),
            SubscriptionType::KeyShared => Mode::ByKey(Box::new(KeyShared::new(sharing, settings))),
            _ => Mode::SingleActive(SingleActive::new(kind)),
        }
    }

    pub fn kind(&self) -> Option<SubscriptionType> {
        match self {
            Mode::Unused | Mode::Redrive(_) => None,
            Mode::SingleActive(active) => Some(active.kind()),
            Mode::Shared(_) => Some(SubscriptionType::Shared),
            Mode::ByKey(_) => Some(SubscriptionType::KeyShared),
            Mode::Replicator => Some(SubscriptionType::Exclusive),
        }
    }

    /// Whether the table tracks which consumer has each message.
    pub fn is_shared(&self) -> bool {
        matches!(self, Mode::Shared(_) | Mode::ByKey(_))
    }

    pub fn is_single_active(&self) -> bool {
        matches!(self, Mode::SingleActive(_) | Mode::Replicator)
    }

    pub fn keys(&self) -> Option<&KeyShared> {
        match self {
            Mode::ByKey(keys) => Some(keys),
            _ => None,
        }
    }

    pub fn keys_mut(&mut self) -> Option<&mut KeyShared> {
        match self {
            Mode::ByKey(keys) => Some(keys),
            _ => None,
        }
    }

    /// The active consumer, also during the failover delay.
    pub fn active_key(&self) -> Option<ClientKey> {
        match self {
            Mode::SingleActive(active) => active.client_key(),
            _ => None,
        }
    }

    /// The consumers that may get a message now, if they have room.
    pub fn eligible<'a>(&self, consumers: &'a Consumers) -> &'a [Consumer] {
        match self {
            Mode::SingleActive(active) => {
                let found = active
                    .started()
                    .and_then(|client_key| consumers.find(client_key));
                found.map_or(&[], std::slice::from_ref)
            }
            _ => consumers,
        }
    }

    /// The key hasher, if this subscription needs hashes.
    pub fn hasher(&self, consumers: &Consumers) -> Option<KeyHasher> {
        match self {
            Mode::ByKey(keys) => Some(keys.hasher()),
            Mode::SingleActive(active) if active.kind() == SubscriptionType::Exclusive => {
                let has_ranges = consumers
                    .first()
                    .is_some_and(|consumer| !consumer.hash_ranges.is_empty());
                has_ranges.then_some(KeyHasher::Range)
            }
            _ => None,
        }
    }

    /// The index of the consumer that can take a message of this size and hash now.
    pub fn choose(
        &mut self,
        bytes: usize,
        hash: u16,
        consumers: &Consumers,
        batch_max: u32,
    ) -> Option<usize> {
        let at = match self {
            Mode::Shared(round_robin) => return round_robin.next(bytes, consumers, batch_max),
            Mode::SingleActive(active) => consumers.index_of(active.started()?)?,
            Mode::ByKey(keys) => keys.route(hash)?,
            Mode::Replicator | Mode::Unused | Mode::Redrive(_) => 0,
        };
        consumers.get(at)?.has_capacity_for(bytes).then_some(at)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        match self {
            Mode::SingleActive(active) => active.next_deadline(),
            _ => None,
        }
    }

    pub fn check(&self, outstanding: &Outstanding, consumers: &Consumers) {
        match self {
            Mode::SingleActive(active) => active.check(consumers),
            Mode::ByKey(keys) => keys.check(outstanding, consumers),
            _ => {}
        }
    }
}
