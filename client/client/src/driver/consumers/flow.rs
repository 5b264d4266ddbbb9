//! Queues a partition's entries and grants its permits.
//!
//! A partition for whose next entry there is no room waits for a turn: one permit, once the budget
//! has any room. So does one that has dropped entries, before it asks for them again.

use super::dropped::Room;
use super::intake::Recovery;
use super::{Slot, State};
use crate::consumer::{Charge, Entry, Lease, RESERVE_BYTES, Use};
use crate::util::lock;
use bytes::Bytes;
use hulse_model::{ConsumerId, Instant, Position};
use hulse_pulsar_wire::client::Received;
use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Payloads below the first size are copied out of the read buffer, or one of them could keep all
/// of it in memory. Those below the second are once a 32nd of the budget is queued.
const COPY_BYTES_MAX: [usize; 2] = [16 * 1024, 256 * 1024];

/// The waiting partitions are looked at after the first time, which doubles up to the second while
/// none can go on.
const POLL_INTERVAL: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));

/// How long a turn keeps its room. The partition may have no message.
const PROMISE_TIME: Duration = Duration::from_millis(200);

/// The most permits for the rest of chunked messages, whatever they declare.
const CHUNK_PERMITS_MAX: u32 = 1000;

#[derive(Default)]
pub(super) struct Waiting {
    /// In the order of their turns.
    partitions: VecDeque<ConsumerId>,
    /// When to look at `Slot::promise`, in that order.
    promises: VecDeque<(Instant, ConsumerId)>,
    next_poll: Option<Instant>,
    interval: Duration,
}

impl Waiting {
    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_poll
    }
}

/// The room for the entry that a turn is expected to bring.
pub(super) struct Promise {
    until: Instant,
    _charge: Charge,
}

impl Slot {
    /// The largest window that the application and staging allow.
    fn limit(&self) -> u32 {
        match () {
            () if self.is_seeking || self.is_draining => 0,
            () if self.partition.is_paused() || self.partition.is_suspended() => 0,
            () => {
                let demand = self.partition.options.gateway.demand.as_ref();
                (self.partition.window_limit.load(Relaxed))
                    .min(demand.map_or(u32::MAX, |it| it.get()))
            }
        }
    }

    /// Whether nothing but the next chunk can free the memory of an assembly.
    fn needs_chunk(&self) -> bool {
        self.partition.is_assembling.load(Relaxed) && self.partition.queued_bytes() == 0
    }

    /// The window, and whether the partition must wait for a turn.
    pub(super) fn window(&self) -> (u32, bool) {
        let limit = self.limit();
        if limit == 0 {
            return (limit, false);
        }
        if self.intake.is_blocked() {
            return (0, true);
        }
        let least = u32::from(self.has_turn || self.needs_chunk());
        let window = self.window.size(self.partition.load()).clamp(least, limit);
        (window, window == 0 || self.intake.needs_recovery())
    }

    /// The permits, including the held ones, with which the unfinished messages can arrive at once.
    /// With fewer, Apache Pulsar 4.0.8 can take a last chunk for sent, and then sends it to nobody.
    fn permits_for_chunks(&self, window: u32) -> Option<u64> {
        let missing = u64::from(self.intake.missing_chunks().min(CHUNK_PERMITS_MAX));
        if missing == 0 {
            return None;
        }
        let load = self.partition.load();
        let fitting = match self.is_draining {
            true => self.closed.is_none().then_some(missing)?,
            // Interleaved messages never all end, so it would drop the whole backlog.
            false if window == 0 || load.room == 0 && self.intake.needs_recovery() => return None,
            false => load.room.saturating_add(RESERVE_BYTES) / self.window.entry_size().max(1),
        };
        Some(missing.min(fitting) + load.held_permits)
    }
}

impl State {
    /// Grants the permits that the window has room for.
    pub fn replenish(&mut self, id: ConsumerId) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        let Some(credit) = &slot.credit else { return };
        loop {
            let released = credit.take_released();
            let (window, must_wait) = slot.window();
            if must_wait && !slot.partition.is_waiting.swap(true, Relaxed) {
                let waiting = &mut self.consumers.waiting;
                waiting.partitions.push_back(id);
                waiting.next_poll = Some(self.now.instant);
                waiting.interval = Duration::ZERO;
            }
            let for_chunks = slot.permits_for_chunks(window);
            let missing = self.pool.with_consumer(self.now, id, |consumer, ctx, _| {
                let missing = consumer.update_permits(ctx, credit.incarnation(), released, window);
                if let Some(total) = for_chunks {
                    consumer.grant_permits_up_to(ctx, total);
                }
                missing
            });
            // After the window has shrunk, more than half of it is missing. The core returns the
            // permits of outdated entries itself, so the leases alone may never make up that many.
            let wanted_max = u64::from((window / 2).max(1));
            if credit.wait_for(missing.flatten().map(|it| it.min(wanted_max))) {
                return;
            }
        }
    }

    /// `received` is `None` for an unreadable entry.
    pub(in crate::driver) fn handle_entry(
        &mut self,
        id: ConsumerId,
        position: Position,
        mut received: Option<Box<Received>>,
    ) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        let (partition, now) = (&slot.partition, self.now.instant);
        let Some(credit) = &slot.credit else { return };
        let ((permits, bytes), budget) = (Entry::cost(received.as_deref()), partition.budget());
        let has_room = budget.admits(partition.queued_bytes() + bytes) || slot.needs_chunk();
        let room = match has_room {
            true => Room::Free,
            false if budget.has_reserve() => Room::Reserve,
            false => Room::Full,
        };
        let lease = Lease::new(credit, permits, bytes);
        slot.window.record(permits, bytes);
        slot.intake.observe(now, position, received.as_deref());
        (slot.has_turn, slot.promise) = (false, None);
        if !std::mem::replace(&mut slot.has_arrivals, true) {
            self.consumers.with_arrivals.push(id);
        }
        let gateway = &partition.options.gateway;
        if slot.is_draining
            || partition.is_suspended()
            || received
                .as_ref()
                .is_some_and(|it| !gateway.keeps(&it.metadata))
        {
            return;
        }
        if !has_room && partition.is_persistent && !slot.intake.needs_recovery() {
            slot.window.record_overflow(partition.load().held_permits);
        }
        let is_kept = (slot.intake).admit(now, (position, bytes), received.as_deref(), room);
        if partition.options.is_reader
            && let Some(next) = slot.intake.next_position()
        {
            (self.pool).with_consumer(self.now, id, |consumer, _, _| consumer.set_start(next));
            if let Some(skip) = &mut slot.skip {
                skip.extend_back_to(position);
            }
        }
        if !is_kept {
            match partition.is_persistent {
                true => tracing::trace!("dropped the entry at {position} of {}", partition.name),
                false => tracing::warn!("lost a message of {}: the budget is full", partition.name),
            }
            return;
        }
        if let Some(Received { payload, .. }) = received.as_deref_mut() {
            let is_backed_up = || budget.held(Use::Queued) > budget.limit() / 32;
            let [always, if_backed_up] = COPY_BYTES_MAX.map(|max| payload.len() < max);
            if always || if_backed_up && is_backed_up() {
                *payload = Bytes::copy_from_slice(payload);
            }
        }
        let skip = slot.skip.map_or(0, |skip| skip.count(position));
        if slot.skip.take_if(|skip| skip.last <= position).is_some() {
            *lock(&partition.skip) = None;
        }
        slot.arrived
            .push(Entry::new(lease, position, received, skip));
    }

    /// Passes the entries that have arrived to their consumers. Returns whether there were any.
    pub(in crate::driver) fn deliver_entries(&mut self) -> bool {
        let has_arrivals = !self.consumers.with_arrivals.is_empty();
        while let Some(id) = self.consumers.with_arrivals.pop() {
            if let Some(slot) = self.consumers.slots.get_mut(&id) {
                slot.has_arrivals = false;
                slot.partition.enqueue(&mut slot.arrived);
                self.watch_for_stall(id);
                self.replenish(id);
            }
        }
        has_arrivals
    }

    pub(super) fn poll_waiting(&mut self) {
        let (now, waiting) = (self.now.instant, &mut self.consumers.waiting);
        if waiting.next_poll.is_none_or(|at| now < at) {
            return;
        }
        while let Some((_, id)) = waiting.promises.pop_front_if(|(until, _)| *until <= now) {
            if let Some(slot) = self.consumers.slots.get_mut(&id) {
                slot.promise.take_if(|promise| promise.until <= now);
            }
        }
        let mut partitions = std::mem::take(&mut waiting.partitions);
        let count = partitions.len();
        partitions.retain(|id| !self.resume(*id));
        let waiting = &mut self.consumers.waiting;
        waiting.interval = match partitions.len() < count {
            true => POLL_INTERVAL.0,
            false => (waiting.interval * 2).clamp(POLL_INTERVAL.0, POLL_INTERVAL.1),
        };
        partitions.append(&mut waiting.partitions);
        waiting.next_poll = (!partitions.is_empty()).then(|| now.after(waiting.interval));
        waiting.partitions = partitions;
    }

    /// Lets a waiting partition go on if it can, and returns whether its wait has ended.
    fn resume(&mut self, id: ConsumerId) -> bool {
        let may_reopen = |it: &Slot| it.intake.is_blocked() && it.limit() > 0;
        if self.consumers.slots.get(&id).is_some_and(may_reopen) && !self.hold_place(id) {
            return false;
        }
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return true;
        };
        let (partition, now) = (slot.partition.clone(), self.now.instant);
        let mut recovery = None;
        if slot.credit.is_some() && slot.window().1 {
            let has_room = partition.budget().has_room() || slot.needs_chunk();
            if !has_room || partition.queued_bytes() > 0 {
                return false;
            }
            if slot.intake.needs_recovery() {
                recovery =
                    (slot.intake).recover(now, partition.load().room, partition.is_settled());
                // A dropped message may need a turn for its other chunks.
                if recovery.is_none() && (slot.has_turn || slot.intake.is_blocked()) {
                    return false;
                }
            }
            let until = now.after(PROMISE_TIME);
            let _charge = (partition.budget()).charge(Use::Promised, slot.window.entry_size());
            (slot.has_turn, slot.promise) = (true, Some(Promise { until, _charge }));
            self.consumers.waiting.promises.push_back((until, id));
        }
        if let Some(recovery) = &recovery {
            tracing::debug!(
                "asking for the dropped entries of {}: {recovery:?}",
                partition.name
            );
        }
        match recovery {
            Some(Recovery::Rewind) => self.rewind(id),
            Some(Recovery::Redeliver(positions)) => {
                self.release_place(id);
                self.redeliver(id, &positions);
            }
            Some(Recovery::Reopen) => {
                self.request_ack_receipt(id);
                self.keep_non_durable_position(id);
                self.pool
                    .with_consumer(self.now, id, |consumer, ctx, connection| {
                        consumer.reopen(ctx, connection);
                    });
            }
            None => {}
        }
        partition.is_waiting.store(false, Relaxed);
        self.replenish(id);
        true
    }
}
