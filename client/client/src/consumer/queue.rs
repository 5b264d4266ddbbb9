//! The prefetched entries of all partitions of a consumer. They stay compressed and encrypted until
//! the application asks for a message.
//!
//! Partitions take turns by self-clocked fair queueing: each gets the same number of messages, and
//! the one that has been idle longest is next.

use super::budget::Budget;
use super::permits::Lease;
use crate::Error;
use crate::stats::Counter;
use crate::util::lock;
use hulse_model::{ConsumerId, Position};
use hulse_pulsar_wire::Message as _;
use hulse_pulsar_wire::client::{ClusterId, Received};
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The memory that an entry takes besides its encoded bytes.
const ENTRY_OVERHEAD: usize =
    size_of::<Entry>() + size_of::<Received>() + size_of::<MessageMetadata>() + 64;

/// The messages of one turn. Longer turns use the processor's cache better.
const TURN_MESSAGES: u64 = 64;

pub(crate) struct Entry {
    pub lease: Lease,
    /// See `Partition::generation`.
    pub(super) generation: u64,
    pub(super) cluster: ClusterId,
    pub(super) position: Position,
    /// `None` if the entry was unreadable and is already acknowledged.
    pub(super) received: Option<Box<Received>>,
    /// How many of its first messages precede the position that was asked for.
    pub(super) skip: u32,
}

impl Entry {
    /// The permits and the memory of an entry.
    pub fn cost(received: Option<&Received>) -> (u64, u64) {
        let (permits, bytes) = received.map_or((0, 0), |it| {
            let properties = it.metadata.properties.len() * size_of::<KeyValue>();
            let metadata = it.metadata.encoded_len() + properties;
            (it.permits, it.payload.len() + metadata)
        });
        (permits.into(), (bytes + ENTRY_OVERHEAD) as u64)
    }

    pub fn new(
        lease: Lease,
        position: Position,
        received: Option<Box<Received>>,
        skip: u32,
    ) -> Entry {
        Entry {
            generation: lease.partition().generation(),
            cluster: lease.partition().cluster(),
            lease,
            position,
            received,
            skip,
        }
    }

    pub(super) fn is_stale(&self) -> bool {
        self.generation != self.lease.partition().generation()
    }
}

pub(crate) struct Queue {
    lanes: Mutex<Lanes>,
    pub(super) budget: Arc<Budget>,
    /// Wakes all waiting receivers when there may be a message, or the consumer has ended.
    pub(super) changed: Arc<Notify>,
    /// Wakes all streams of events.
    pub(super) status_changed: Notify,
    /// Why the consumer has ended.
    end: OnceLock<Error>,
    ended: Notify,
    pub(super) is_paused: AtomicBool,
    pub(super) counters: Counters,
    /// When an ack was last lost, or a dead letter not moved.
    pub(super) failed_at: Mutex<Option<Instant>>,
}

/// On a cache line that the driver does not use.
#[derive(Default)]
#[repr(align(64))]
pub(super) struct Counters {
    pub acks: Counter,
    pub nacks: Counter,
    pub ack_timeouts: Counter,
    pub dead_letters: Counter,
}

#[derive(Default)]
struct Lanes {
    lanes: BTreeMap<ConsumerId, Lane>,
    /// Each lane with entries is here, by its round, or in `deferred`.
    turns: BinaryHeap<Turn>,
    deferred: Vec<Turn>,
    /// The highest round that has begun.
    clock: u64,
}

type Turn = Reverse<(u64, ConsumerId)>;

/// The entries of one partition.
#[derive(Default)]
struct Lane {
    entries: VecDeque<Entry>,
    /// When its first entry is due, in messages.
    tag: u64,
}

impl Lane {
    fn next_turn(&mut self, id: ConsumerId, clock: u64) -> Option<Turn> {
        let messages = self.entries.front()?.lease.permits().max(1);
        let due = self.tag + messages;
        // Being idle earns one early turn, not a run of them.
        self.tag = due.max(clock.saturating_sub(1) * TURN_MESSAGES);
        Some(Reverse((due / TURN_MESSAGES, id)))
    }
}

impl Queue {
    pub fn new(budget: Budget) -> Queue {
        Queue {
            lanes: Mutex::default(),
            budget: Arc::new(budget),
            changed: Arc::default(),
            status_changed: Notify::new(),
            end: OnceLock::new(),
            ended: Notify::new(),
            is_paused: AtomicBool::new(false),
            counters: Counters::default(),
            failed_at: Mutex::default(),
        }
    }

    pub(super) fn append(&self, id: ConsumerId, entries: &mut Vec<Entry>) {
        let mut guard = lock(&self.lanes);
        let lanes = &mut *guard;
        let lane = lanes.lanes.entry(id).or_default();
        let was_empty = lane.entries.is_empty();
        lane.entries.extend(entries.drain(..));
        if was_empty {
            lanes.turns.extend(lane.next_turn(id, lanes.clock));
        }
        drop(guard);
        self.changed.notify_waiters();
    }

    /// The next entry. A partition whose first entry is refused waits for `resume_deferred`.
    pub(super) fn pop(&self, mut accepts: impl FnMut(&Entry) -> bool) -> Option<Entry> {
        let lanes = &mut *lock(&self.lanes);
        loop {
            let mut turn = lanes.turns.peek_mut()?;
            let Reverse((round, id)) = *turn;
            let lane = lanes.lanes.get_mut(&id)?;
            let Some(entry) = lane.entries.pop_front_if(|entry| accepts(entry)) else {
                lanes.deferred.push(PeekMut::pop(turn));
                continue;
            };
            lanes.clock = lanes.clock.max(round);
            match lane.next_turn(id, lanes.clock) {
                Some(next) => *turn = next,
                None => drop(PeekMut::pop(turn)),
            }
            return Some(entry);
        }
    }

    pub(super) fn resume_deferred(&self) {
        let lanes = &mut *lock(&self.lanes);
        if !lanes.deferred.is_empty() {
            lanes.turns.extend(lanes.deferred.drain(..));
            self.changed.notify_waiters();
        }
    }

    /// Drops the entries of a partition.
    pub(super) fn remove(&self, id: ConsumerId) {
        let lanes = &mut *lock(&self.lanes);
        if (lanes.lanes.remove(&id)).is_some_and(|lane| !lane.entries.is_empty()) {
            lanes.turns.retain(|Reverse((_, other))| *other != id);
            lanes.deferred.retain(|Reverse((_, other))| *other != id);
        }
    }

    /// Makes every receive fail from now on. The first error is kept.
    pub(super) fn end(&self, error: Error) {
        let _ = self.end.set(error);
        self.changed.notify_waiters();
        self.status_changed.notify_waiters();
        self.ended.notify_one();
    }

    pub(super) fn note_failure(&self) {
        *lock(&self.failed_at) = Some(Instant::now());
    }

    pub(super) fn end_error(&self) -> Option<&Error> {
        self.end.get()
    }

    /// For one waiter only.
    pub(super) async fn ended(&self) {
        self.ended.notified().await;
    }
}
