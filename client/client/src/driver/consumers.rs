//! The driver's side of each partition's consumer: opening, activating and closing it.

mod acks;
mod assignments;
mod dropped;
mod flow;
mod intake;
mod kept;
mod placeholders;
mod seek;
mod transactions;
mod wake;

pub(crate) use seek::{SeekTarget, Skip};

use super::{Reply, State};
use crate::consumer::{Credit, Entry, Partition, Window};
use crate::util::{lock, random};
use crate::{Error, ErrorKind, SubscriptionType};
use acks::Outbox;
use flow::{Promise, Waiting};
use hulse_model::TopicName;
use hulse_model::{ConsumerId, Instant, Position};
use hulse_pulsar_wire::client::{ClientError, ClientRequest, Handle, Stage, Subscribe};
use intake::Intake;
use placeholders::Placeholders;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use wake::Wakes;

#[derive(Default)]
pub(super) struct Consumers {
    slots: BTreeMap<ConsumerId, Slot>,
    /// The consumers with `Slot::has_arrivals`.
    with_arrivals: Vec<ConsumerId>,
    waiting: Waiting,
    wakes: Wakes,
    placeholders: Placeholders,
    outbox: Outbox,
}

struct Slot {
    partition: Arc<Partition>,
    options: Subscribe,
    window: Window,
    intake: Intake,
    /// The current incarnation's.
    credit: Option<Arc<Credit>>,
    /// Entries of this round, which enter the queue together.
    arrived: Vec<Entry>,
    has_arrivals: bool,
    /// Whether it may have a permit until the next entry, whatever the budget.
    has_turn: bool,
    promise: Option<Promise>,
    /// Begins as a copy of `Partition::skip`.
    skip: Option<Skip>,
    /// How often a reader has subscribed at the earliest entry since its last seek.
    starts_at_earliest: u32,
    is_seeking: bool,
    is_draining: bool,
    has_warned: bool,
    /// Whether acks were sent that no receipt covers.
    has_unconfirmed_acks: bool,
    /// Callers of `confirm_acks` that wait for the next incarnation.
    confirmations: Vec<Reply<()>>,
    opened: Option<Reply<()>>,
    closed: Option<Vec<Reply<()>>>,
}

impl Slot {
    fn lose_unconfirmed_acks(&mut self) {
        if std::mem::take(&mut self.has_unconfirmed_acks) {
            self.partition.lose_acks();
        }
    }
}

impl State {
    pub fn open_consumer(
        &mut self,
        partition: Arc<Partition>,
        options: Subscribe,
        reply: Reply<()>,
    ) {
        if self.consumers.slots.contains_key(&partition.id) {
            let text = format!("{} is still being closed", partition.name);
            return reply.send(Err(Error::new(ErrorKind::Busy, text)));
        }
        partition.set_cluster(self.pool.cluster());
        partition.set_open();
        partition.is_waiting.store(false, Relaxed);
        let skip = *lock(&partition.skip);
        let slot = Slot {
            // A non-persistent topic drops what has no permit, and staging has its own slow start.
            window: Window::new(partition.is_persistent && partition.options.staging.is_none()),
            intake: Intake::new(&partition),
            partition,
            options: options.clone(),
            credit: None,
            arrived: Vec::new(),
            has_arrivals: false,
            has_turn: false,
            promise: None,
            skip,
            starts_at_earliest: 0,
            is_seeking: false,
            is_draining: false,
            has_warned: false,
            has_unconfirmed_acks: false,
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
        slot.is_draining = true;
        slot.partition.revoke();
        self.send_acks(id, None);
        self.release_place(id);
        (self.pool).request(self.now, ClientRequest::CloseConsumer(id));
    }

    /// Stops prefetching and discards what was prefetched, before a close.
    pub fn drain(&mut self, id: ConsumerId) {
        if let Some(slot) = self.consumers.slots.get_mut(&id) {
            slot.is_draining = true;
            slot.partition.discard_entries();
            self.replenish(id);
        }
    }

    /// Asks for the chunks that a drained consumer must receive before it closes, and returns whether
    /// it expects any.
    pub fn finish_chunks(&mut self, id: ConsumerId) -> bool {
        let (is_open, now) = (self.is_open(id), self.now.instant);
        let Some(slot) = self.consumers.slots.get_mut(&id).filter(|_| is_open) else {
            return false;
        };
        let positions = slot.intake.take_assigned(now);
        let expects_chunk = slot.intake.expects_chunk(now);
        self.redeliver(id, &positions);
        expects_chunk
    }

    pub(super) fn handle_subscribed(&mut self, id: ConsumerId, incarnation: u64) {
        self.consumers.placeholders.note_answer(id);
        self.release_place(id);
        self.handle_detached(id);
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        let is_hulse = (self.pool).with_consumer(self.now, id, |_, _, it| it.is_hulse());
        slot.partition
            .is_on_hulse
            .store(is_hulse == Some(true), Relaxed);
        let start = self.pool.consumer(id).and_then(|consumer| consumer.start());
        if start == Some(Position::EARLIEST) {
            slot.starts_at_earliest = slot.starts_at_earliest.saturating_add(1);
        }
        slot.intake = Intake::new(&slot.partition);
        slot.has_warned = false;
        if slot.is_draining {
            slot.lose_unconfirmed_acks();
        } else if std::mem::take(&mut slot.has_unconfirmed_acks) {
            // Their messages come again to this consumer, so only a flush reports it.
            slot.partition.doubt_acks();
        }
        slot.credit = Some(Credit::new(slot.partition.clone(), incarnation));
        slot.window.start(self.pool.max_message_size(id));
        let (opened, confirmations) = (slot.opened.take(), std::mem::take(&mut slot.confirmations));
        // Acks precede the permits, so that the broker does not redeliver their messages.
        self.send_acks(id, None);
        for reply in confirmations {
            self.confirm_acks(id, reply);
        }
        self.replenish(id);
        self.watch_for_stall(id);
        opened.into_iter().for_each(|opened| opened.send(Ok(())));
    }

    pub(super) fn handle_subscribe_failed(&mut self, id: ConsumerId, error: Error) {
        self.consumers.placeholders.note_answer(id);
        self.release_place(id);
        self.consumers.remove(id, Some(error));
    }

    /// Ends an incarnation. The broker redelivers its entries, possibly to another consumer.
    pub(super) fn handle_detached(&mut self, id: ConsumerId) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        slot.intake.reset();
        slot.partition.set_active(false);
        if slot.partition.is_redelivered() {
            slot.partition.discard_entries();
        }
        self.keep_non_durable_position(id);
    }

    /// Revokes whatever has a position in the previous cluster. Its ack would hit another message.
    pub(super) fn handle_moved(&mut self, id: ConsumerId) {
        self.release_place(id);
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        slot.lose_unconfirmed_acks();
        let cluster = self.pool.cluster_of(Handle::Consumer(id));
        let is_switch = cluster != slot.partition.cluster() && cluster == self.pool.cluster();
        slot.partition.set_cluster(cluster);
        if is_switch {
            slot.partition.note_switch();
        }
        (slot.skip, slot.credit) = (None, None);
        slot.intake.reset();
    }

    /// The consumers whose acks a switch to another cluster would lose.
    pub fn open_consumers(&self) -> Vec<ConsumerId> {
        let durable =
            (self.consumers.slots.iter()).filter(|(_, it)| it.partition.options.is_durable());
        durable
            .map(|(id, _)| *id)
            .filter(|id| self.is_open(*id))
            .collect()
    }

    pub(super) fn consumed_topics(&self) -> impl Iterator<Item = TopicName> {
        let slots = self.consumers.slots.values();
        slots.flat_map(|slot| TopicName::parse(slot.partition.name.as_str()))
    }

    /// The broker forgets a non-durable subscription together with its last consumer.
    fn keep_non_durable_position(&mut self, id: ConsumerId) {
        if let Some(passed) = self
            .consumers
            .slots
            .get(&id)
            .and_then(|it| it.partition.passed())
        {
            self.pool.with_consumer(self.now, id, |consumer, _, _| {
                consumer.set_non_durable_start(passed.after());
            });
        }
    }

    pub(super) fn handle_active_change(&mut self, id: ConsumerId, is_active: bool) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        if slot.partition.options.subscription_type != SubscriptionType::Failover {
            return;
        }
        slot.intake.set_active(self.now.instant, is_active);
        if !is_active && slot.partition.is_redelivered() {
            slot.partition.discard_entries();
        }
        slot.partition.set_active(is_active && !slot.is_draining);
        self.send_acks(id, None);
        self.replenish(id);
    }

    pub(super) fn handle_outdated_entry(&mut self, id: ConsumerId) {
        if let Some(slot) = self.consumers.slots.get_mut(&id) {
            slot.intake.observe_outdated(self.now.instant);
            self.replenish(id);
        }
    }

    pub(super) fn handle_end_of_topic(&mut self, id: ConsumerId) {
        // Entries of this round would undo it.
        self.deliver_entries();
        if let Some(slot) = self.consumers.slots.get(&id) {
            slot.partition.set_ended(true);
        }
    }

    pub(super) fn handle_consumer_deadlines(&mut self) {
        self.send_due_acks();
        self.poll_waiting();
        self.wake_stalled();
    }

    /// Whether frames wait for the link on a consumer's connection.
    pub fn is_congested(&mut self, id: ConsumerId) -> bool {
        let congestion = (self.pool).with_consumer(self.now, id, |_, ctx, connection| {
            connection.check_congestion(ctx)
        });
        congestion.unwrap_or(false)
    }

    /// Whether the broker has accepted a consumer on its current connection.
    pub fn is_open(&self, id: ConsumerId) -> bool {
        (self.pool.consumer(id)).is_some_and(|consumer| consumer.stage() == Stage::Open)
    }
}

impl Consumers {
    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.outbox.next_deadline(),
            self.waiting.next_deadline(),
            self.wakes.next_deadline(),
        ])
    }

    /// Notes that the subscription has no backlog, so that all acks have arrived.
    pub fn note_drained(&mut self, id: ConsumerId) {
        if let Some(slot) = self.slots.get_mut(&id) {
            slot.has_unconfirmed_acks = false;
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
        if slot.has_unconfirmed_acks || slot.partition.has_acks() {
            slot.partition.lose_acks();
        }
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
