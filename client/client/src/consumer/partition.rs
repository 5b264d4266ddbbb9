//! What the driver, the receivers and the messages share of one partition of a consumer.

use super::window::Load;
use super::{Entry, Options, Queue};
use crate::driver::DriverHandle;
use crate::staging::Observation;
use crate::util::lock;
use crate::{Error, ErrorKind, Result};
use hulse_client_core::MessageId as AckId;
use hulse_model::{ConsumerId, Domain, Position, TopicName};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// This many queued acks are sent without waiting for the delay.
const ACK_GROUP_MAX: usize = 1000;

/// A non-partitioned topic or a single partition.
pub(crate) struct Partition {
    /// Its consumer id, and its id for the planner.
    pub id: ConsumerId,
    pub name: TopicName,
    pub is_persistent: bool,
    pub options: Arc<Options>,
    queue: Arc<Queue>,
    driver: DriverHandle,
    is_open: AtomicBool,
    generation: AtomicU64,
    held_permits: AtomicU64,
    held_bytes: AtomicU64,
    /// Opened entries of which the application may hold a message.
    pub(super) deliveries: AtomicU64,
    /// Arrivals since the planner last looked. Kept only with staging.
    arrivals: Mutex<Observation>,
    acks: Mutex<Acks>,
}

#[derive(Default)]
struct Acks {
    individual: Vec<AckId>,
    cumulative: Option<AckId>,
    /// Messages of earlier generations are revoked.
    first_generation: u64,
    /// A reader has opened all entries up to this one.
    passed: Option<Position>,
}

impl Acks {
    fn is_empty(&self) -> bool {
        self.individual.is_empty() && self.cumulative.is_none()
    }
}

impl Partition {
    pub fn new(
        id: ConsumerId,
        name: TopicName,
        options: Arc<Options>,
        queue: Arc<Queue>,
        driver: DriverHandle,
    ) -> Arc<Partition> {
        Arc::new(Partition {
            id,
            is_persistent: name.domain() == Domain::Persistent,
            name,
            options,
            queue,
            driver,
            is_open: AtomicBool::new(false),
            generation: AtomicU64::new(0),
            held_permits: AtomicU64::new(0),
            held_bytes: AtomicU64::new(0),
            deliveries: AtomicU64::new(0),
            arrivals: Mutex::default(),
            acks: Mutex::default(),
        })
    }

    /// Whether the driver has a consumer for it, connected or not.
    pub fn is_open(&self) -> bool {
        self.is_open.load(SeqCst)
    }

    pub fn set_open(&self) {
        self.is_open.store(true, SeqCst);
        self.queue.open_partitions.fetch_add(1, Relaxed);
    }

    pub fn set_closed(&self) {
        self.restart();
        self.queue.open_partitions.fetch_sub(1, Relaxed);
        self.is_open.store(false, SeqCst);
    }

    /// Reports that the broker refuses to reopen its consumer.
    pub fn fail(&self, error: Error) {
        // A topic that matched the pattern may be deleted.
        if self.options.pattern.is_none() || error.kind() != ErrorKind::NotFound {
            self.queue.end(error);
        }
    }

    /// Whether a new incarnation receives the unacknowledged entries again.
    pub fn is_redelivered(&self) -> bool {
        self.is_persistent && !self.options.is_reader
    }

    /// Counts the calls of `discard_entries`. Entries of an earlier generation are stale.
    pub fn generation(&self) -> u64 {
        self.generation.load(SeqCst)
    }

    /// Discards the messages that the application has not received yet.
    pub fn discard_entries(&self) {
        self.generation.fetch_add(1, SeqCst);
        if self.held_bytes.load(Relaxed) > 0 {
            self.queue.remove_stale();
        }
    }

    /// Also refuses further acks for the messages that it has received.
    pub fn revoke(&self) {
        self.discard_entries();
        lock(&self.acks).first_generation = self.generation();
    }

    /// Also forgets the queued acks.
    pub fn restart(&self) {
        self.revoke();
        self.take_acks();
        lock(&self.acks).passed = None;
    }

    pub fn is_revoked(&self, generation: u64) -> bool {
        generation < lock(&self.acks).first_generation
    }

    pub fn enqueue(&self, entries: &mut Vec<Entry>) {
        entries.retain(|entry| !entry.is_stale());
        if self.options.staging.is_some() {
            let mut arrivals = lock(&self.arrivals);
            for Entry { lease, .. } in entries.iter() {
                arrivals.received_messages += lease.permits();
                arrivals.received_bytes += lease.bytes();
                arrivals.largest_entry = arrivals.largest_entry.max(lease.bytes());
            }
        }
        self.queue.append(entries);
    }

    pub(super) fn observe(&self) -> Observation {
        Observation {
            buffered_bytes: self.held_bytes.load(Relaxed),
            ..std::mem::take(&mut *lock(&self.arrivals))
        }
    }

    pub fn load(&self) -> Load {
        Load {
            open_partitions: self.queue.open_partitions.load(Relaxed),
            held_permits: self.held_permits.load(Relaxed),
            held_bytes: self.held_bytes.load(Relaxed),
            is_paused: self.queue.is_paused.load(SeqCst),
        }
    }

    pub(super) fn hold(&self, permits: u64, bytes: u64) {
        self.held_permits.fetch_add(permits, Relaxed);
        self.held_bytes.fetch_add(bytes, Relaxed);
    }

    pub(super) fn release(&self, permits: u64, bytes: u64) {
        self.held_permits.fetch_sub(permits, Relaxed);
        self.held_bytes.fetch_sub(bytes, Relaxed);
    }

    pub(super) fn replenish(&self) {
        let id = self.id;
        self.driver.run(move |state| state.replenish(id));
    }

    pub(super) fn ack(&self, generation: u64, ids: impl Iterator<Item = AckId>) -> Result<()> {
        self.queue_acks(generation, |acks| acks.individual.extend(ids))
    }

    pub(super) fn ack_cumulative(&self, generation: u64, id: AckId) -> Result<()> {
        self.queue_acks(generation, |acks| {
            acks.cumulative = acks.cumulative.max(Some(id));
        })
    }

    /// Wakes the driver only for the first ack of a group, and when the group is full.
    fn queue_acks(&self, generation: u64, add: impl FnOnce(&mut Acks)) -> Result<()> {
        let mut acks = lock(&self.acks);
        if generation < acks.first_generation {
            let revoked = || {
                let text = format!("the consumer has given up this message of {}", self.name);
                Error::new(ErrorKind::Revoked, text)
            };
            return Err(self.queue.end_error().cloned().unwrap_or_else(revoked));
        }
        let (was_empty, was_full) = (acks.is_empty(), acks.individual.len() >= ACK_GROUP_MAX);
        add(&mut acks);
        let (id, delay) = (self.id, self.options.ack_delay);
        if !was_full && acks.individual.len() >= ACK_GROUP_MAX {
            self.driver.run(move |state| state.send_acks(id, None));
        } else if was_empty {
            (self.driver).run(move |state| state.send_acks_after(id, delay));
        }
        Ok(())
    }

    /// Records that a reader has no further entries to open up to this one.
    pub(super) fn pass(&self, generation: u64, position: Position) {
        let mut acks = lock(&self.acks);
        if generation >= acks.first_generation {
            acks.passed = acks.passed.max(Some(position));
        }
    }

    pub fn has_passed(&self, position: Position) -> bool {
        lock(&self.acks).passed >= Some(position)
    }

    pub fn has_acks(&self) -> bool {
        !lock(&self.acks).is_empty()
    }

    /// The individual acks and the cumulative one.
    pub fn take_acks(&self) -> (Vec<AckId>, Option<AckId>) {
        let mut acks = lock(&self.acks);
        (std::mem::take(&mut acks.individual), acks.cumulative.take())
    }

    pub(super) fn nack(&self, generation: u64, positions: Vec<Position>, delay: Duration) {
        let id = self.id;
        (self.driver).run(move |state| state.nack(id, generation, positions, delay));
    }
}
