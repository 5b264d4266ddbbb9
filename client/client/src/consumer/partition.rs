//! What the driver, the receivers and the messages share of one partition of a consumer.

use super::acks::Acks;
use super::budget::{Budget, Use};
use super::events::Status;
use super::hooks::AckKind;
use super::subscription::seek_target;
use super::unacked::Unacked;
use super::window::Load;
use super::{Delivery, Entry, Options, Queue};
use crate::driver::{DriverHandle, Skip};
use crate::staging::Observation;
use crate::util::lock;
use crate::{Error, ErrorKind, MessageId, Result};
use hulse_model::{ConsumerId, Domain, Position, TopicName};
use hulse_pulsar_wire::client::{ClusterId, MessageId as AckId};
use hulse_pulsar_wire::proto::command_ack::AckType;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, Weak};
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
    /// Held while staging, a seek or an unsubscribe opens, uses or closes its consumer.
    pub(super) transition: tokio::sync::Mutex<()>,
    /// The largest window.
    pub window_limit: AtomicU32,
    /// Whether it waits for room in the budget, so that the broker cannot send.
    pub is_waiting: AtomicBool,
    /// Whether an assembly waits for its next chunk.
    pub is_assembling: AtomicBool,
    /// Whether the broker has reported that its topic no longer exists.
    pub(super) is_deleted: AtomicBool,
    /// Whether its broker is Hulse.
    pub is_on_hulse: AtomicBool,
    /// Whether an incarnation ended with acks that no receipt covers.
    pub has_lost_acks: AtomicBool,
    /// Where it was last opened, plus one.
    cluster: AtomicU32,
    /// The transactions that are being aborted. Until then, the broker would leave out their messages.
    suspensions: AtomicU32,
    /// What is left to skip of a reader's start or of a seek.
    pub skip: Mutex<Option<Skip>>,
    /// Opened entries of which the application may hold an unanswered message.
    pub(super) deliveries: AtomicU64,
    pub(super) unacked: Mutex<Unacked>,
    queue: Arc<Queue>,
    driver: DriverHandle,
    is_open: AtomicBool,
    generation: AtomicU64,
    switched_at: AtomicU64,
    held_permits: AtomicU64,
    held_bytes: AtomicU64,
    /// Arrivals since the planner last looked. Kept only with staging.
    arrivals: Mutex<Observation>,
    status: Mutex<Status>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    acks: Acks,
    /// Messages of earlier generations are revoked.
    first_generation: u64,
    /// A reader or non-durable consumer has opened all entries up to this one.
    passed: Option<Position>,
}

/// A request to redeliver entries.
pub(crate) struct Nack {
    pub generation: u64,
    pub positions: Vec<Position>,
    pub delay: Duration,
    /// The batch whose other messages it waits for, if any.
    pub batch: Weak<Delivery>,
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
            transition: Default::default(),
            window_limit: AtomicU32::new(0),
            is_waiting: AtomicBool::new(false),
            is_assembling: AtomicBool::new(false),
            is_deleted: AtomicBool::new(false),
            is_on_hulse: AtomicBool::new(false),
            has_lost_acks: AtomicBool::new(false),
            cluster: AtomicU32::new(0),
            suspensions: AtomicU32::new(0),
            skip: Mutex::default(),
            deliveries: AtomicU64::new(0),
            unacked: Mutex::default(),
            queue,
            driver,
            is_open: AtomicBool::new(false),
            generation: AtomicU64::new(0),
            switched_at: AtomicU64::new(0),
            held_permits: AtomicU64::new(0),
            held_bytes: AtomicU64::new(0),
            arrivals: Mutex::default(),
            status: Mutex::default(),
            progress: Mutex::default(),
        })
    }

    /// Whether the driver has a consumer for it, connected or not.
    pub fn is_open(&self) -> bool {
        self.is_open.load(SeqCst)
    }

    pub fn set_open(&self) {
        self.is_open.store(true, SeqCst);
        self.budget().add_partition();
    }

    pub fn set_closed(&self) {
        self.restart();
        self.set_active(false);
        self.budget().remove_partition();
        self.is_open.store(false, SeqCst);
    }

    pub fn cluster(&self) -> ClusterId {
        self.cluster.load(SeqCst).saturating_sub(1)
    }

    pub fn driver(&self) -> &DriverHandle {
        &self.driver
    }

    /// Whether its client has got this id from another cluster.
    pub fn is_foreign(&self, id: MessageId) -> bool {
        id.is_foreign(self.driver.origin(self.cluster()))
    }

    /// Notes that its topic is now another one of the same name, which is not so after a migration.
    pub fn note_switch(&self) {
        self.switched_at.store(self.generation(), SeqCst);
    }

    /// The first generation since `note_switch`.
    pub fn switched_at(&self) -> u64 {
        self.switched_at.load(SeqCst)
    }

    /// Forgets all positions if its consumer was in another cluster.
    pub fn set_cluster(&self, cluster: ClusterId) {
        let has_moved = ![0, cluster + 1].contains(&self.cluster.load(SeqCst));
        if has_moved {
            self.revoke();
            if self.has_acks() {
                self.lose_acks();
            }
            self.restart();
            self.set_ended(false);
            *lock(&self.skip) = None;
            *lock(&self.unacked) = Unacked::default();
        }
        self.cluster.store(cluster + 1, SeqCst);
        if has_moved {
            self.queue.changed.notify_waiters();
        }
    }

    /// Fails the next flush.
    pub fn doubt_acks(&self) {
        self.has_lost_acks.store(!self.options.is_reader, Relaxed);
    }

    /// Also fails a close that follows soon.
    pub fn lose_acks(&self) {
        self.doubt_acks();
        if !self.options.is_reader {
            self.queue.note_failure();
        }
    }

    /// Reports that the broker refuses to reopen its consumer.
    pub fn fail(&self, error: Error) {
        // A topic that matched the pattern may be deleted.
        if self.options.pattern.is_none() || error.kind() != ErrorKind::NotFound {
            self.queue.end(error);
        }
        self.is_deleted.store(true, Relaxed);
    }

    pub(super) fn status(&self) -> Status {
        *lock(&self.status)
    }

    pub fn set_active(&self, is_active: bool) {
        lock(&self.status).set_active(is_active);
        self.queue.status_changed.notify_waiters();
    }

    pub fn set_ended(&self, has_ended: bool) {
        lock(&self.status).has_ended = has_ended;
        self.queue.status_changed.notify_waiters();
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
        self.with_acks(|acks| {
            self.generation.fetch_add(1, SeqCst);
            acks.unanswered.restart();
        });
        self.queue.remove(self.id);
        self.is_assembling.store(false, Relaxed);
    }

    /// Notes that the application has discarded its work on the messages that come again.
    pub fn forget_repeats(&self) {
        self.with_acks(|acks| acks.unanswered.take_repeats());
    }

    /// Revokes the messages, and delivers none until `end_suspension`.
    pub fn suspend(&self) {
        if self.is_redelivered() {
            self.suspensions.fetch_add(1, SeqCst);
            self.revoke();
        }
    }

    pub fn is_suspended(&self) -> bool {
        self.suspensions.load(SeqCst) > 0
    }

    pub(super) fn with_acks<T>(&self, action: impl FnOnce(&mut Acks) -> T) -> T {
        action(&mut lock(&self.progress).acks)
    }

    /// Counts an answer, and tells the application's hooks.
    #[inline]
    pub(super) fn report(&self, id: impl Fn() -> MessageId, kind: AckKind) {
        let counters = &self.queue.counters;
        match kind {
            AckKind::Individual | AckKind::Cumulative => counters.acks.add(1),
            AckKind::Negative => counters.nacks.add(1),
            AckKind::Timeout => counters.ack_timeouts.add(1),
        }
        (self.options.hooks).answered(self.name.as_str(), id, kind);
    }

    /// Also refuses further acks for the messages that it has received.
    pub fn revoke(&self) {
        self.discard_entries();
        lock(&self.progress).first_generation = self.generation();
        lock(&self.unacked).clear();
    }

    /// Also forgets the queued acks.
    pub fn restart(&self) {
        self.revoke();
        self.take_acks();
        lock(&self.progress).passed = None;
    }

    pub fn is_revoked(&self, generation: u64) -> bool {
        generation < lock(&self.progress).first_generation
    }

    pub fn enqueue(&self, entries: &mut Vec<Entry>) {
        entries.retain(|entry| !entry.is_stale());
        if entries.is_empty() {
            return;
        }
        if self.options.staging.is_some() {
            let mut arrivals = lock(&self.arrivals);
            for Entry { lease, .. } in entries.iter() {
                arrivals.received_messages += lease.permits();
                arrivals.received_bytes += lease.bytes();
                arrivals.largest_entry = arrivals.largest_entry.max(lease.bytes());
            }
        }
        // The subscription was moved back.
        if self.status().has_ended {
            self.set_ended(false);
        }
        self.queue.append(self.id, entries);
    }

    pub(super) fn observe(&self) -> Observation {
        Observation {
            buffered_bytes: self.queued_bytes(),
            ..std::mem::take(&mut *lock(&self.arrivals))
        }
    }

    pub fn budget(&self) -> &Arc<Budget> {
        &self.queue.budget
    }

    pub fn queued_bytes(&self) -> u64 {
        self.held_bytes.load(Relaxed)
    }

    pub fn is_paused(&self) -> bool {
        self.queue.is_paused.load(SeqCst)
    }

    pub fn load(&self) -> Load {
        Load {
            share: self.budget().share(),
            room: self.budget().room(self.queued_bytes()),
            held_permits: self.held_permits.load(Relaxed),
        }
    }

    /// Whether the application has answered or dropped every message that it has received.
    pub fn is_settled(&self) -> bool {
        self.deliveries.load(SeqCst) == 0
    }

    pub(super) fn hold(&self, permits: u64, bytes: u64) {
        self.held_permits.fetch_add(permits, Relaxed);
        self.held_bytes.fetch_add(bytes, Relaxed);
        self.budget().hold(Use::Queued, bytes);
    }

    pub(super) fn release(&self, permits: u64, bytes: u64) {
        self.held_permits.fetch_sub(permits, Relaxed);
        self.held_bytes.fetch_sub(bytes, Relaxed);
        self.budget().release(Use::Queued, bytes);
    }

    pub(super) fn replenish(&self) {
        let id = self.id;
        self.driver.run(move |state| state.replenish(id));
    }

    pub(super) fn ack(&self, generation: u64, ids: impl Iterator<Item = AckId>) -> Result<()> {
        self.queue_acks(generation, |acks| acks.add(ids))
    }

    /// See [`Acks::add_cumulative`].
    pub(super) fn ack_cumulative(
        &self,
        generation: u64,
        id: AckId,
        serial: Option<u64>,
        gap: Option<Position>,
    ) -> Result<()> {
        self.queue_acks(generation, |acks| acks.add_cumulative(id, serial, gap))
    }

    /// Wakes the driver only for the first ack of a group, and when the group is full.
    fn queue_acks(&self, generation: u64, add: impl FnOnce(&mut Acks)) -> Result<()> {
        let mut progress = lock(&self.progress);
        if generation < progress.first_generation {
            return Err(self.revoked());
        }
        let before = progress.acks.len();
        add(&mut progress.acks);
        let id = self.id;
        if before < ACK_GROUP_MAX && progress.acks.len() >= ACK_GROUP_MAX {
            self.driver.run(move |state| state.send_acks(id, None));
        } else if before == 0 {
            self.driver.run(move |state| state.schedule_acks(id));
        }
        Ok(())
    }

    /// The error for an ack that comes too late.
    pub fn revoked(&self) -> Error {
        self.queue.end_error().cloned().unwrap_or_else(|| {
            let text = format!("the consumer has given up this message of {}", self.name);
            Error::new(ErrorKind::Revoked, text)
        })
    }

    /// Records that a reader has no further entries to open up to this one.
    pub(super) fn pass(&self, generation: u64, position: Position) {
        let mut progress = lock(&self.progress);
        if generation >= progress.first_generation {
            progress.passed = progress.passed.max(Some(position));
        }
    }

    pub fn passed(&self) -> Option<Position> {
        lock(&self.progress).passed
    }

    pub fn has_passed(&self, position: Position) -> bool {
        lock(&self.progress).passed >= Some(position)
    }

    pub fn has_acks(&self) -> bool {
        lock(&self.progress).acks.len() > 0
    }

    /// The individual acks and the cumulative one.
    pub fn take_acks(&self) -> (Vec<AckId>, Option<AckId>) {
        lock(&self.progress).acks.take()
    }

    /// Has an ordered subscription go back, because a transaction's acks may not take effect. The
    /// future need not be awaited.
    pub fn take_back(&self, kind: AckType) -> impl Future<Output = Result<()>> + use<> {
        let id = self.id;
        self.driver.ask(move |state, reply| {
            state.take_back(id, kind);
            reply.send(Ok(()));
        })
    }

    /// Like `take_back`, after `suspend`.
    pub fn end_suspension(self: &Arc<Partition>) -> impl Future<Output = Result<()>> + use<> {
        let partition = self.clone();
        self.driver.ask(move |state, reply| {
            if partition.is_redelivered() {
                partition.suspensions.fetch_sub(1, SeqCst);
                state.take_back(partition.id, AckType::Cumulative);
            }
            reply.send(Ok(()));
        })
    }

    /// Has a reader go back to a message that it could not keep, unless a seek has moved it since.
    pub(super) fn read_again(&self, generation: u64, message: MessageId) {
        let id = self.id;
        let target = seek_target(crate::Position::At(message));
        self.driver
            .run(move |state| state.read_again(id, generation, target));
    }

    pub(super) fn nack(&self, nack: Nack) {
        if self.is_redelivered() {
            let id = self.id;
            self.driver.run(move |state| state.nack(id, nack));
        }
    }
}
