//! Which chunked messages a library gives up. The receiver joins them all, to check the broker.

use crate::client::library::{ConsumerOptions, Library};
use crate::client::receiver::Received;
use hulse_reference_model::{Delivery, Known, MessageId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const HALF_JOINED_MESSAGE: Known = Known::exception(
    "HalfJoinedMessage",
    "C++ keeps a message's first chunks over a reconnect, and then gives the message up when it begins again.",
);

pub struct ChunkLimits {
    options: ConsumerOptions,
    /// The oldest comes first.
    pending: VecDeque<MessageId>,
    /// The messages whose further chunks are orphans.
    given_up: BTreeSet<MessageId>,
    /// The messages that the broker has sent in full on this connection, and the application has not got.
    undelivered: BTreeMap<MessageId, Known>,
    /// The cause of each permit that is lost on this connection.
    leaked_permits: Vec<Known>,
}

impl ChunkLimits {
    pub fn new(options: ConsumerOptions) -> ChunkLimits {
        ChunkLimits {
            options,
            pending: VecDeque::new(),
            given_up: BTreeSet::new(),
            undelivered: BTreeMap::new(),
            leaked_permits: Vec::new(),
        }
    }

    pub fn on_first_chunk(&mut self, first: Delivery) {
        let was_pending = self.pending.contains(&first.id);
        self.pending.retain(|id| *id != first.id);
        self.given_up.remove(&first.id);
        if was_pending && self.options.library == Library::Cpp {
            self.given_up.insert(first.id);
            return;
        }
        self.pending.push_back(first.id);
        if self.pending.len() > self.options.pending_chunked_max
            && let Some(oldest) = self.pending.pop_front()
        {
            self.given_up.insert(oldest);
        }
    }

    /// Returns why the application does not get a message that has arrived in full.
    pub fn on_complete(&mut self, message: &Received) -> Option<Known> {
        let id = message.delivery.id;
        self.pending.retain(|other| *other != id);
        self.undelivered.remove(&id);
        self.given_up.take(&id)?;
        let known = HALF_JOINED_MESSAGE;
        if !self.options.acks_orphan_chunks {
            self.undelivered.insert(id, known);
        }
        // Java and Go return the permit of a last chunk only when the application takes the message.
        if self.options.library != Library::Cpp {
            self.leaked_permits.push(known);
        }
        Some(known)
    }

    /// How many permits the library keeps granted. It sends none until half of its queue's have returned.
    pub fn permits(&self) -> usize {
        let queue = self.options.receiver_queue;
        let left = queue.saturating_sub(self.leaked_permits.len());
        if left < queue / 2 { 0 } else { left }
    }

    pub fn on_disconnect(&mut self) {
        self.undelivered.clear();
        self.leaked_permits.clear();
    }

    /// Why a backlog may stay.
    pub fn stall(&self) -> Option<Known> {
        if self.permits() == 0 {
            return self.leaked_permits.last().copied();
        }
        self.undelivered.values().next().copied()
    }
}
