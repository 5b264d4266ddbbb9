//! The driver's side of each partition's consumer: queueing entries, granting permits, and sending
//! acks, redelivery requests and seeks.

use super::{Reply, State};
use crate::consumer::{Credit, Entry, Partition, Window};
use crate::message_id::to_wire;
use crate::util::random;
use crate::{Error, ErrorKind};
use bytes::Bytes;
use hulse_client_core::{Ack, ClientError, ClientRequest, Received, Stage, Subscribe};
use hulse_model::{ConsumerId, Instant, Position};
use hulse_pulsar_wire::proto::CommandSeek;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Smaller payloads are copied out of the read buffer, or one of them could keep all of it in
/// memory.
const COPY_BYTES_MAX: usize = 16 * 1024;

/// Message ids in one ACK or redelivery request.
const IDS_PER_COMMAND_MAX: usize = 1000;

/// Redelivery times are rounded up to a multiple of this, so that nacks share a request.
const NACK_RESOLUTION: Duration = Duration::from_millis(10);

/// Where a consumer continues.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SeekTarget {
    /// At this entry, without its first `skip` messages.
    Entry { position: Position, skip: u32 },
    /// At this publish time, in milliseconds since 1970.
    Time(u64),
}

#[derive(Default)]
pub(super) struct Consumers {
    slots: BTreeMap<ConsumerId, Slot>,
    /// The consumers with entries in `Slot::arrived`.
    with_entries: Vec<ConsumerId>,
    ack_deadlines: BTreeSet<(Instant, ConsumerId)>,
    /// By deadline, consumer and generation.
    nacks: BTreeMap<(Instant, ConsumerId, u64), BTreeSet<Position>>,
    /// Callers waiting for an ack receipt, by its token.
    receipts: BTreeMap<u64, (ConsumerId, Reply<()>)>,
}

struct Slot {
    partition: Arc<Partition>,
    window: Window,
    /// The current incarnation's.
    credit: Option<Arc<Credit>>,
    /// Entries of this round, which enter the queue together.
    arrived: Vec<Entry>,
    /// The entry that reading starts within, and how many of its messages to skip.
    skip: Option<(Position, u32)>,
    is_seeking: bool,
    has_warned: bool,
    /// Whether acks were sent that no receipt covers.
    has_unconfirmed_acks: bool,
    /// Whether an incarnation ended with such acks.
    has_lost_acks: bool,
    /// Callers of `confirm_acks` that wait for the next incarnation.
    confirmations: Vec<Reply<()>>,
    opened: Option<Reply<()>>,
    closed: Option<Vec<Reply<()>>>,
}

impl State {
    /// `limit` is as in `set_window_limit`. `skip` is the number of messages to skip in a reader's
    /// first entry.
    pub fn open_consumer(
        &mut self,
        partition: Arc<Partition>,
        options: Subscribe,
        (limit, skip): (u32, u32),
        reply: Reply<()>,
    ) {
        if self.consumers.slots.contains_key(&partition.id) {
            let text = format!("{} is still being closed", partition.name);
            return reply.send(Err(Error::new(ErrorKind::Busy, text)));
        }
        partition.set_open();
        let slot = Slot {
            window: Window::new(&partition.options, partition.is_persistent, limit),
            partition,
            credit: None,
            arrived: Vec::new(),
            skip: options.start.map(|position| (position, skip)),
            is_seeking: false,
            has_warned: false,
            has_unconfirmed_acks: false,
            has_lost_acks: false,
            confirmations: Vec::new(),
            opened: Some(reply),
            closed: None,
        };
        self.consumers.slots.insert(options.consumer_id, slot);
        (self.pool).request(self.now, ClientRequest::Subscribe(options));
    }

    /// Sends the queued acks, and closes the consumer.
    pub fn close_consumer(&mut self, id: ConsumerId, reply: Reply<()>) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return reply.send(Ok(()));
        };
        if let Some(closed) = &mut slot.closed {
            return closed.push(reply);
        }
        slot.closed = Some(vec![reply]);
        slot.partition.revoke();
        self.send_acks(id, None);
        (self.pool).request(self.now, ClientRequest::CloseConsumer(id));
    }

    /// Limits the window. A lower limit takes effect as the permits already granted are used.
    pub fn set_window_limit(&mut self, id: ConsumerId, limit: u32) {
        if let Some(slot) = self.consumers.slots.get_mut(&id) {
            slot.window.set_limit(limit);
            self.replenish(id);
        }
    }

    /// Stops prefetching and discards what was prefetched, before a close.
    pub fn drain(&mut self, id: ConsumerId) {
        if let Some(slot) = self.consumers.slots.get_mut(&id) {
            slot.window.stop();
            slot.partition.discard_entries();
            self.replenish(id);
        }
    }

    /// Grants the permits that the window has room for.
    pub fn replenish(&mut self, id: ConsumerId) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        let Some(credit) = &slot.credit else { return };
        loop {
            let released = credit.take_released();
            let window = match slot.is_seeking {
                true => 0,
                false => slot.window.size(slot.partition.load()),
            };
            let missing = self.pool.with_consumer(self.now, id, |consumer, ctx, _| {
                consumer.update_permits(ctx, credit.incarnation(), released, window)
            });
            // After the window has shrunk, more than half of it is missing. The core returns the
            // permits of outdated entries itself, so the leases alone may never make up that many.
            let wanted_max = u64::from((window / 2).max(1));
            if credit.wait_for(missing.flatten().map(|it| it.min(wanted_max))) {
                return;
            }
        }
    }

    pub(super) fn handle_subscribed(&mut self, id: ConsumerId, incarnation: u64) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        slot.has_warned = false;
        slot.has_lost_acks |= std::mem::take(&mut slot.has_unconfirmed_acks);
        slot.credit = Some(Credit::new(slot.partition.clone(), incarnation));
        slot.window.start(self.pool.max_message_size(id));
        if slot.partition.is_redelivered() {
            slot.partition.discard_entries();
        }
        let (opened, confirmations) = (slot.opened.take(), std::mem::take(&mut slot.confirmations));
        // Acks precede the permits, so that the broker does not redeliver their messages.
        self.send_acks(id, None);
        for reply in confirmations {
            self.confirm_acks(id, false, reply);
        }
        self.replenish(id);
        opened.into_iter().for_each(|opened| opened.send(Ok(())));
    }

    /// The broker redelivers these entries, possibly to another consumer.
    pub(super) fn discard_entries_of_detached(&mut self) {
        for (id, slot) in &self.consumers.slots {
            if slot.partition.is_redelivered() && !self.is_open(*id) {
                slot.partition.discard_entries();
            }
        }
    }

    fn is_open(&self, id: ConsumerId) -> bool {
        (self.pool.consumer(id)).is_some_and(|consumer| consumer.stage() == Stage::Open)
    }

    pub(super) fn handle_entry(&mut self, mut received: Box<Received>) {
        if received.payload.len() < COPY_BYTES_MAX {
            received.payload = Bytes::copy_from_slice(&received.payload);
        }
        let (id, position) = (received.consumer_id, received.id.position);
        self.consumers.add_entry(id, position, Some(received));
    }

    pub(super) fn handle_unreadable(&mut self, id: ConsumerId, position: Position, problem: &str) {
        tracing::warn!("skipped the unreadable entry at {position}: {problem}");
        self.consumers.add_entry(id, position, None);
    }

    /// Passes the entries that have arrived to their consumers. Returns whether there were any.
    pub(super) fn deliver_entries(&mut self) -> bool {
        let has_entries = !self.consumers.with_entries.is_empty();
        while let Some(id) = self.consumers.with_entries.pop() {
            if let Some(slot) = self.consumers.slots.get_mut(&id) {
                if slot.window.is_stopped() {
                    slot.arrived.clear();
                }
                slot.partition.enqueue(&mut slot.arrived);
                self.replenish(id);
            }
        }
        has_entries
    }

    /// Sends a partition's acks at the next multiple of `delay`, when those of others are due too.
    pub fn send_acks_after(&mut self, id: ConsumerId, delay: Duration) {
        let deadline = round_up(self.now.instant, delay);
        self.consumers.ack_deadlines.insert((deadline, id));
    }

    /// Sends the queued acks. They stay queued while the consumer is not open.
    pub fn send_acks(&mut self, id: ConsumerId, receipt: Option<u64>) {
        let is_open = self.is_open(id);
        let slot = self.consumers.slots.get_mut(&id);
        let Some(slot) = slot.filter(|slot| is_open && !slot.is_seeking) else {
            return;
        };
        let (individual, cumulative) = slot.partition.take_acks();
        let individual = individual.chunks(IDS_PER_COMMAND_MAX);
        let mut acks: Vec<_> = individual.map(|it| Ack::Individual(it.to_vec())).collect();
        acks.extend(cumulative.map(Ack::Cumulative));
        if acks.is_empty() && receipt.is_some() {
            // Its receipt follows those of all earlier acks.
            acks.push(Ack::Individual(Vec::new()));
        }
        let count = acks.len();
        for (number, ack) in (1..).zip(acks) {
            slot.has_unconfirmed_acks = receipt.is_none();
            let request = ClientRequest::Ack {
                consumer_id: id,
                ack,
                receipt: receipt.filter(|_| number == count),
            };
            self.pool.request(self.now, request);
        }
    }

    /// Replies once the broker has confirmed all acks so far. With `report_lost`, it fails if some
    /// were sent on a connection that ended before a confirmation.
    pub fn confirm_acks(&mut self, id: ConsumerId, report_lost: bool, reply: Reply<()>) {
        let (is_open, token) = (self.is_open(id), self.next_token());
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return reply.send(Ok(()));
        };
        if !is_open {
            slot.has_lost_acks |= std::mem::take(&mut slot.has_unconfirmed_acks);
        }
        if report_lost && std::mem::take(&mut slot.has_lost_acks) {
            let text = "The connection was lost before the ack was confirmed";
            return reply.send(Err(Error::new(ErrorKind::Unavailable, text)));
        }
        let mut receipts = self.consumers.receipts.values();
        let is_waiting = receipts.any(|(consumer, _)| *consumer == id);
        if !slot.has_unconfirmed_acks && !slot.partition.has_acks() && !is_waiting {
            return reply.send(Ok(()));
        }
        if !is_open || slot.is_seeking {
            return slot.confirmations.push(reply);
        }
        self.consumers.receipts.insert(token, (id, reply));
        self.send_acks(id, Some(token));
    }

    /// Requests the redelivery of entries after `delay`, unless their generation ends first.
    pub fn nack(&mut self, id: ConsumerId, generation: u64, at: Vec<Position>, delay: Duration) {
        let deadline = round_up(self.now.instant.after(delay), NACK_RESOLUTION);
        let nacks = self.consumers.nacks.entry((deadline, id, generation));
        nacks.or_default().extend(at);
    }

    pub(super) fn handle_consumer_deadlines(&mut self) {
        let now = self.now.instant;
        while let Some(&(deadline, id)) = self.consumers.ack_deadlines.first()
            && deadline <= now
        {
            self.consumers.ack_deadlines.pop_first();
            self.send_acks(id, None);
        }
        while let Some(nacks) = self.consumers.nacks.first_entry()
            && nacks.key().0 <= now
        {
            let ((_, id, generation), positions) = nacks.remove_entry();
            self.redeliver(id, generation, Vec::from_iter(positions));
        }
    }

    fn redeliver(&mut self, consumer_id: ConsumerId, generation: u64, positions: Vec<Position>) {
        let slot = self.consumers.slots.get(&consumer_id);
        let Some(slot) = slot.filter(|slot| slot.partition.generation() == generation) else {
            return;
        };
        let mut requests: Vec<_> = positions.chunks(IDS_PER_COMMAND_MAX).collect();
        if !slot.partition.options.is_shared() {
            // An ordered subscription can only go back to its first unacknowledged message.
            slot.partition.discard_entries();
            requests = vec![&[]];
        }
        self.send_acks(consumer_id, None);
        for positions in requests {
            let request = ClientRequest::Redeliver {
                consumer_id,
                positions: positions.to_vec(),
            };
            self.pool.request(self.now, request);
        }
    }

    /// Moves a consumer. Until the broker responds it grants no permits and sends no acks, so all
    /// that it has received by then is from before the seek.
    pub fn seek(&mut self, id: ConsumerId, target: SeekTarget, reply: Reply<()>) {
        self.send_acks(id, None);
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return reply.send(Err(Error::closed("consumer")));
        };
        let incarnation = slot.credit.as_ref().map(|credit| credit.incarnation());
        let (position, message_publish_time) = match target {
            // A reader needs no request: it starts a new subscription there.
            SeekTarget::Entry { .. } if slot.partition.options.is_reader => {
                self.finish_seek(id, target, incarnation);
                return reply.send(Ok(()));
            }
            SeekTarget::Entry { position, .. } => (Some(position), None),
            SeekTarget::Time(millis) => (None, Some(millis)),
        };
        slot.is_seeking = true;
        self.replenish(id);
        let request = |request_id| {
            Cmd::Seek(CommandSeek {
                consumer_id: Some(id),
                request_id,
                message_id: position.map(to_wire),
                message_publish_time,
            })
        };
        self.call(Some(id), request, move |state, response| {
            if response.is_ok() {
                state.finish_seek(id, target, incarnation);
            }
            if let Some(slot) = state.consumers.slots.get_mut(&id) {
                slot.is_seeking = false;
                for reply in std::mem::take(&mut slot.confirmations) {
                    state.confirm_acks(id, false, reply);
                }
                state.send_acks(id, None);
                state.replenish(id);
            }
            reply.send(response.map(drop));
        });
    }

    fn finish_seek(&mut self, id: ConsumerId, target: SeekTarget, incarnation: Option<u64>) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        slot.partition.restart();
        (slot.has_unconfirmed_acks, slot.has_lost_acks) = (false, false);
        slot.skip = match target {
            SeekTarget::Entry { position, skip } => Some((position, skip)),
            SeekTarget::Time(_) => None,
        };
        let is_reader = slot.partition.options.is_reader;
        // The broker normally closes the consumer before it responds.
        let is_same = slot.credit.as_ref().map(|it| it.incarnation()) == incarnation;
        if is_same {
            slot.credit = None;
        }
        (self.pool).with_consumer(self.now, id, |consumer, ctx, connection| match target {
            SeekTarget::Entry { position, .. } if is_reader => {
                consumer.restart(ctx, connection, reader_subscription(), position);
            }
            _ => {
                // The broker keeps a reader's cursor across the seek.
                consumer.set_start(Position::EARLIEST);
                if is_same {
                    consumer.reopen(ctx, connection);
                }
            }
        });
    }

    /// Fixes where a reader resumes that has received nothing since it started at the end or at a
    /// time, so that a reconnect neither skips nor repeats messages.
    pub fn resume_after(&mut self, id: ConsumerId, position: Position) {
        self.pool.with_consumer(self.now, id, |consumer, _, _| {
            if matches!(
                consumer.start(),
                Some(Position::EARLIEST | Position::LATEST)
            ) {
                consumer.set_start(position.after());
            }
        });
    }
}

impl Consumers {
    pub fn next_deadline(&self) -> Option<Instant> {
        let acks = self.ack_deadlines.first().map(|(at, _)| *at);
        let nacks = self.nacks.first_key_value().map(|((at, ..), _)| *at);
        Instant::earliest(&[acks, nacks])
    }

    fn add_entry(&mut self, id: ConsumerId, position: Position, received: Option<Box<Received>>) {
        let Some(slot) = self.slots.get_mut(&id) else {
            return;
        };
        let Some(credit) = &slot.credit else { return };
        let skip = slot.skip.take_if(|(start, _)| *start == position);
        let entry = Entry::new(credit, position, received, skip.map_or(0, |(_, it)| it));
        slot.window
            .record(entry.lease.permits(), entry.lease.bytes());
        if slot.arrived.is_empty() {
            self.with_entries.push(id);
        }
        slot.arrived.push(entry);
    }

    pub fn confirm(&mut self, token: u64, error: Option<Error>) {
        if let Some((_, reply)) = self.receipts.remove(&token) {
            reply.send(error.map_or(Ok(()), Err));
        }
    }

    /// Logs the first of consecutive rejections.
    pub fn warn(&mut self, id: ConsumerId, error: &ClientError) {
        if let Some(slot) = self.slots.get_mut(&id)
            && !std::mem::replace(&mut slot.has_warned, true)
        {
            let (subscription, topic) =
                (&slot.partition.options.subscription, &slot.partition.name);
            tracing::warn!(
                "cannot subscribe to subscription {subscription} of {topic} now: {error}; \
                 trying again"
            );
        }
    }

    pub fn remove(&mut self, id: ConsumerId, failure: Option<Error>) {
        let Some(slot) = self.slots.remove(&id) else {
            return;
        };
        slot.partition.set_closed();
        let error = failure.clone().unwrap_or_else(|| Error::closed("consumer"));
        for reply in slot.confirmations {
            reply.send(Err(error.clone()));
        }
        match (slot.opened, failure) {
            (Some(opened), _) => opened.send(Err(error)),
            (None, Some(failure)) if slot.closed.is_none() => slot.partition.fail(failure),
            (None, _) => {}
        }
        (slot.closed.into_iter().flatten()).for_each(|reply| reply.send(Ok(())));
    }

    pub fn fail_all(&mut self, error: &Error) {
        while let Some(&id) = self.slots.keys().next() {
            self.remove(id, Some(error.clone()));
        }
    }
}

/// A new name for a reader's subscription.
pub(crate) fn reader_subscription() -> String {
    format!("reader-{:010x}", random() >> 24)
}

fn round_up(instant: Instant, step: Duration) -> Instant {
    let step = Instant(0).after(step).0.max(1);
    Instant(instant.0.div_ceil(step).saturating_mul(step))
}
