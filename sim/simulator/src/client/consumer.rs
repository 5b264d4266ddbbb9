//! A consumer of one log, with the habits that are switched on.

mod acks;
mod application;
mod damage;
mod doubts;
mod redelivery;
mod requests;
mod stalls;

pub use requests::SeekTarget;

use super::connection::{Client, Failure, Result};
use super::entries::property;
use super::library::{ConsumerOptions, Library};
use super::receiver::{Arrival, Received, Receiver};
use super::transaction::{Part, Pool, Transaction};
use crate::switches::Switch;
use crate::world::{Phase, World};
use crate::{dice, outcome};
use acks::{Ack, AckTracker, DUPLICATE_FILTER};
use damage::{ACK_PASSES_DAMAGED, DAMAGE_REPORT_LOST, Damage};
use doubts::Doubts;
use hulse_pulsar_wire::IN_ORDER_ACK_PROPERTY;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use hulse_pulsar_wire::proto::{
    CommandAck, CommandAckResponse, CommandSubscribe, KeyLongValue, ServerError,
};
use hulse_reference_model::{
    ACK_IN_DOUBT, Log, MessageId, Place, Position, Session, Subscription, SubscriptionKind,
    acks_in_order,
};
use redelivery::Failed;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// After the faults, an application is restarted if its library has kept a backlog for this long.
const STALL_TIME: Duration = Duration::from_secs(3);

/// An ack that awaits its receipt.
struct SentAck {
    is_stale: bool,
    messages: Vec<Received>,
    sent_at: Duration,
    part: Option<Part>,
}

/// What an application and its library keep over a reconnect.
struct State {
    consumer_id: u64,
    last_request: u64,
    options: ConsumerOptions,
    /// What the application has not handled yet.
    queue: Vec<Received>,
    failed: Vec<Failed>,
    acks: AckTracker,
    doubts: Doubts,
    damage: Damage,
    /// The uuids of the messages of which the library has only the first chunks.
    half_joined: BTreeSet<String>,
}

impl State {
    fn new(options: ConsumerOptions) -> State {
        // Its ids must differ from those of the connection's other users.
        let consumer_id = (1 << 20) + dice::below(1 << 30) as u64;
        State {
            consumer_id,
            last_request: consumer_id << 20,
            options,
            queue: Vec::new(),
            failed: Vec::new(),
            acks: AckTracker::new(options),
            doubts: Doubts::default(),
            damage: Damage::default(),
            half_joined: BTreeSet::new(),
        }
    }

    /// Keeps the first `count` messages of the queue, although the broker will send them again.
    fn keep_stale(&mut self, count: usize) {
        self.doubts.on_rewind();
        self.queue.truncate(count);
        for message in &mut self.queue {
            message.is_stale = true;
        }
    }

    fn on_disconnect(&mut self) {
        self.keep_stale(self.options.library.messages_in_hand());
        self.acks.on_disconnect();
        self.damage.on_interruption();
    }
}

/// A consumer on one connection.
struct Consumer<'a> {
    world: &'static World,
    client: &'a Client,
    number: usize,
    subscription: &'a Subscription,
    log: Log,
    transactions: &'a Pool,
    state: &'a mut State,
    receiver: Receiver,
    is_cumulative: bool,
    /// By request id.
    sent_acks: BTreeMap<u64, SentAck>,
    /// The transactions of its acks that it has not seen end.
    uncommitted: Vec<Rc<Transaction>>,
    last_received: Place,
    last_cumulative_ack: Option<Position>,
    /// It has asked for everything again, and what arrives is still from before that.
    awaits_rewind: bool,
}

pub async fn run(
    client: Rc<Client>,
    transactions: Rc<Pool>,
    number: usize,
    subscription: Subscription,
    mut log: Log,
) {
    let (world, mut orders) = (client.world, client.world.orders());
    let is_cumulative =
        subscription.kind.is_ordered() && world.has(Switch::CumulativeAcks) && !dice::one_in(4);
    if world.acts(Switch::SlowConsumers, 2) || world.acts(Switch::ConsumerChurn, 2) {
        // It comes late, to a backlog.
        dice::pause(world.plan.fault_millis() * 2 / 3).await;
    }
    if let Some(start) = subscription.latest_from {
        sleep(start.saturating_sub(world.now())).await;
    }
    let mut state = State::new(ConsumerOptions::draw(world, client.library));
    loop {
        let _ = orders
            .wait_for(|orders| orders.may_use(log))
            .await
            .map(drop);
        let command = CommandSubscribe {
            consumer_id: Some(state.consumer_id),
            consumer_name: Some(format!("{}-{}", subscription.name, state.consumer_id)),
            ..subscribe_command(&subscription)
        };
        let mut has_left = false;
        let pause = match Receiver::attach(
            &client,
            (log.site, &log.name()),
            Some((number, log)),
            command,
        )
        .await
        {
            Ok(receiver) => {
                trace!("{} has {:?}", receiver.name(), state.options);
                let mut consumer = Consumer {
                    world,
                    client: &client,
                    number,
                    subscription: &subscription,
                    log,
                    transactions: &transactions,
                    state: &mut state,
                    receiver,
                    is_cumulative,
                    sent_acks: BTreeMap::new(),
                    uncommitted: Vec::new(),
                    last_received: Place::default(),
                    last_cumulative_ack: None,
                    awaits_rewind: false,
                };
                has_left = consumer.consume().await.is_ok();
                consumer.receiver.is_leaving = has_left;
                consumer.state.on_disconnect();
                if has_left { 1500 } else { 300 }
            }
            Err(error) if error.is_missing_topic() => return,
            Err(error) if error.is(ServerError::ConsumerBusy) => 3000,
            Err(_) => 600,
        };
        dice::pause(pause).await;
        if subscription.is_replicated {
            log.site = dice::below(world.plan.regions());
        }
        if has_left || subscription.is_replicated || client.library.is_careful() {
            let options = ConsumerOptions::draw(world, client.library);
            state = State::new(if world.phase() == Phase::Draining {
                options.corrected()
            } else {
                options
            });
        }
    }
}

fn subscribe_command(subscription: &Subscription) -> CommandSubscribe {
    let kind = match subscription.kind {
        SubscriptionKind::Exclusive => SubType::Exclusive,
        SubscriptionKind::Failover => SubType::Failover,
        SubscriptionKind::Shared => SubType::Shared,
        _ => SubType::KeyShared,
    };
    let properties = super::properties(subscription).into_iter();
    CommandSubscribe {
        subscription: Some(subscription.name.clone()),
        sub_type: Some(kind as i32),
        initial_position: subscription
            .latest_from
            .map(|_| InitialPosition::Latest as i32),
        replicate_subscription_state: Some(subscription.is_replicated),
        subscription_properties: properties
            .map(|(key, value)| property(key, value))
            .collect(),
        ..Default::default()
    }
}

/// Never ends without a time.
async fn wait_until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

impl Consumer<'_> {
    /// Returns `Ok` when the application leaves.
    async fn consume(&mut self) -> Result<()> {
        let (world, mut orders) = (self.world, self.world.orders());
        let can_be_slow = world.acts(Switch::SlowConsumers, 2);
        let (mut work_due, mut stall_due) = (None, None);
        let mut chores_due = Instant::now() + dice::millis(2000);
        while orders.borrow_and_update().may_use(self.log) {
            let phase = world.phase();
            let is_slow = can_be_slow && phase == Phase::Faults;
            let is_active = phase != Phase::Settling;
            let has_chores = phase == Phase::Faults || !self.uncommitted.is_empty();
            self.receiver.flow(
                self.state
                    .options
                    .receiver_queue
                    .saturating_sub(self.state.queue.len()),
            );
            if self.state.queue.is_empty() {
                work_due = None;
            } else if work_due.is_none() {
                work_due = Some(Instant::now() + dice::millis(if is_slow { 2500 } else { 60 }));
            }
            if phase != Phase::Draining || !self.may_stall() {
                stall_due = None;
            } else if stall_due.is_none() {
                stall_due = Some(Instant::now() + STALL_TIME);
            }
            let failed_due = self.state.failed.iter().map(|failed| failed.due).min();
            tokio::select! {
                frame = self.receiver.route.next() => {
                    let (command, entry) = frame.ok_or(Failure::NoAnswer)?;
                    self.handle(command, &entry).await?;
                }
                _ = orders.changed() => work_due = None,
                () = wait_until(self.state.acks.due()) => self.flush_acks(),
                () = wait_until(failed_due), if is_active => self.handle_failed().await,
                () = wait_until(work_due), if is_active => {
                    work_due = None;
                    self.work(is_slow).await;
                }
                () = wait_until(stall_due) => {
                    stall_due = None;
                    if self.report_stall().await {
                        break;
                    }
                }
                () = sleep_until(chores_due), if is_active && has_chores => {
                    chores_due = Instant::now() + dice::millis(2000);
                    self.follow_transactions();
                    self.make_requests().await;
                    if self.wants_to_leave() {
                        break;
                    }
                }
            }
        }
        self.flush_acks();
        Ok(())
    }

    async fn handle(&mut self, command: Cmd, entry: &bytes::Bytes) -> Result<()> {
        match command {
            Cmd::Message(command) => {
                if self.last_received == Place::default() {
                    self.count_features();
                }
                let arrival = self.receiver.receive(&command, entry).await;
                self.enqueue(arrival);
            }
            Cmd::AckResponse(response) => self.handle_receipt(&response),
            Cmd::ActiveConsumerChange(change) => {
                if !change.is_active() {
                    self.stand_by();
                }
            }
            Cmd::ReachedEndOfTopic(_) => {
                self.world.model(|model| model.see_end(self.session()));
                self.world
                    .ended
                    .borrow_mut()
                    .insert((self.number, self.log));
            }
            other => {
                self.receiver.is_closed = matches!(other, Cmd::CloseConsumer(_));
                return Err(Failure::NoAnswer);
            }
        }
        Ok(())
    }

    /// Another consumer has become active, for which the broker has rewound.
    fn stand_by(&mut self) {
        self.state.keep_stale(usize::MAX);
        self.state.acks.on_rewind();
        self.state.damage.on_interruption();
        // The last ack may have crossed this news.
        if let Some(position) = self.last_cumulative_ack.take() {
            self.world
                .model(|model| model.see_stale_cumulative_ack(self.session(), position));
        }
    }

    fn wants_to_leave(&self) -> bool {
        let switch = if self.subscription.is_replicated
            && self.world.acts(Switch::ReplicatedSubscriptions, 3)
        {
            Switch::ReplicatedSubscriptions
        } else if self.world.acts(Switch::ConsumerChurn, 3) {
            Switch::ConsumerChurn
        } else {
            return false;
        };
        outcome::exercised_on(self.log, switch);
        true
    }

    fn enqueue(&mut self, arrival: Arrival) {
        if let Some(position) = arrival.reported {
            self.state.damage.on_report(position);
        }
        if let Some(uuid) = arrival.completed {
            self.state.half_joined.remove(&uuid);
        }
        // C++ keeps half a message over a reconnect, and drops the message if it begins again.
        if let Some(uuid) = arrival.begun
            && self.client.library == Library::Cpp
            && !self.state.half_joined.insert(uuid.clone())
        {
            outcome::fail(
                "half a message delivered",
                format!(
                    "{} gets the first chunk of {uuid} twice",
                    self.receiver.name()
                ),
            );
        }
        for mut message in arrival.messages {
            let (id, place) = (message.delivery.id, message.delivery.place);
            self.awaits_rewind &= place > self.last_received;
            self.last_received = place;
            self.state.doubts.on_received(place);
            if message.batch_size > Some(1) {
                self.state.doubts.on_batch();
                for named in self.state.damage.on_batch() {
                    let session = self.session();
                    self.world.model(|model| {
                        model.see_ack_in_doubt(
                            session,
                            &[named.id],
                            named.sent_at,
                            ACK_PASSES_DAMAGED,
                        );
                    });
                }
            }
            if arrival.is_damaged {
                self.note_overtaken_acks(id);
                self.state.damage.add(message);
                continue;
            }
            self.state.damage.on_intact_copy(&message);
            let was_returned =
                (self.world).model(|model| model.was_acked_in_transaction(self.number, id));
            if was_returned {
                self.state.doubts.on_returned(place);
            }
            if (self.world).model(|model| model.was_acked_alone_in_transaction(self.number, id)) {
                self.state.doubts.on_individual_ack_returned();
            }
            message.is_stale = self.awaits_rewind;
            if self.state.acks.drops_first_chunk_only(&message) {
                outcome::fail(
                    "half a message delivered",
                    format!("{} drops the first chunk of {id}", self.receiver.name()),
                );
            }
            if self.state.acks.filter(place) {
                trace!("{} drops {id} as a duplicate", self.receiver.name());
                if self.state.acks.has_processed(place) {
                    self.world
                        .model(|model| model.process(self.session(), &[message.delivery]));
                } else if was_returned || !self.state.damage.has_hit(place.0) {
                    // The broker protects a message that was dropped because of its damage alone.
                    self.world
                        .model(|model| model.see_dropped(self.session(), id, DUPLICATE_FILTER));
                }
                self.state.doubts.on_dropped(message);
            } else if self.is_exhausted(&message) {
                self.redeliver_after(message, Duration::ZERO);
            } else {
                // No library takes an older copy out of its queue, and a cumulative ack would then pass it.
                if self.client.library.is_careful() && !self.is_cumulative {
                    self.state
                        .queue
                        .retain(|queued| queued.delivery.place != place);
                }
                self.state.queue.push(message);
            }
        }
    }

    /// A transaction's ack can wait for its coordinator, and a stale plain one for the chunk index to read around
    /// its position. So the broker may first hear that a later copy is damaged.
    fn note_overtaken_acks(&self, damaged: MessageId) {
        for ack in self.sent_acks.values() {
            let may_wait = ack.part.is_some() || ack.is_stale && self.world.has(Switch::Chunks);
            if self.is_cumulative && may_wait {
                self.world.model(|model| {
                    model.see_ack_in_doubt(
                        self.session(),
                        &[damaged],
                        ack.sent_at,
                        ACK_PASSES_DAMAGED,
                    );
                });
            }
        }
    }

    fn count_features(&self) {
        let kind = match self.subscription.kind {
            SubscriptionKind::Exclusive => Switch::Exclusive,
            SubscriptionKind::Failover => Switch::Failover,
            SubscriptionKind::Shared => Switch::Shared,
            _ => Switch::KeyShared,
        };
        let is_one_of_many = self.number == 0 && self.world.has(Switch::ManyConsumers);
        let features = [
            Some(kind),
            self.client.library.switch(),
            self.subscription.has_filter.then_some(Switch::Filters),
            self.subscription.latest_from.map(|_| Switch::Latest),
            self.log.partition.map(|_| Switch::Partitions),
            is_one_of_many.then_some(Switch::ManyConsumers),
        ];
        for switch in features.into_iter().flatten() {
            outcome::exercised_on(self.log, switch);
        }
    }

    /// The application acknowledges messages. Only a transaction's ack always goes out at once.
    fn acknowledge(&mut self, messages: Vec<Received>, part: Option<Part>) {
        if part.is_some() {
            return self.send_ack(Ack::of(messages, self.is_cumulative), part);
        }
        let deliveries = Vec::from_iter(messages.iter().map(|message| message.delivery));
        self.world
            .model(|model| model.process(self.session(), &deliveries));
        if self.is_cumulative {
            self.state.acks.add_cumulative(messages);
        } else {
            self.state.acks.add_individual(messages);
        }
        // A cumulative ack of returned messages does not cover an earlier one of later messages.
        let must_keep_apart = self.is_cumulative && self.client.library.is_careful();
        if self.state.options.ack_group_time.is_none() || must_keep_apart {
            self.flush_acks();
        } else {
            outcome::exercised_on(self.log, Switch::AckGrouping);
        }
    }

    fn flush_acks(&mut self) {
        if let Some(ack) = self.state.acks.take_group() {
            self.send_ack(ack, None);
        }
    }

    fn send_ack(&mut self, ack: Ack, part: Option<Part>) {
        let world = self.world;
        let transaction = part.as_ref().map(|part| Rc::clone(&part.transaction));
        let number = transaction.as_ref().map(|transaction| transaction.number);
        let deliveries = Vec::from_iter(ack.messages.iter().map(|message| message.delivery));
        let sent_at = world.model(|model| {
            model.acknowledge(self.session(), &deliveries, number, self.is_cumulative)
        });
        let mut kind = AckType::Individual;
        let named = (ack.ids[0].ledger_id(), ack.ids[0].entry_id());
        if self.is_cumulative {
            kind = AckType::Cumulative;
            outcome::exercised_on(self.log, Switch::CumulativeAcks);
            // Entry -1 stands for the end of the ledger before.
            let position = (
                named.0 - u64::from(named.1 == u64::MAX && named.0 > 0),
                named.1,
            );
            if deliveries.is_empty() && number.is_none() {
                // The ack of a part of a batch names the entry before it.
                let end = (position, u32::MAX);
                world.model(|model| model.see_plain_cumulative_ack(self.session(), end));
            }
            self.on_cumulative_ack(&ack, position, sent_at, number.is_some());
        }
        trace!(
            "{} acks {:?} ({kind:?} {named:?}, {number:?}, stale: {})",
            self.receiver.name(),
            Vec::from_iter(deliveries.iter().map(|delivery| delivery.id)),
            ack.is_stale
        );
        let has_receipt = part.is_some() || !world.acts(Switch::AcksWithoutReceipt, 2);
        self.state.last_request += 1;
        let in_order = number.is_some_and(acks_in_order).then(|| KeyLongValue {
            key: Some(IN_ORDER_ACK_PROPERTY.to_owned()),
            value: Some(1),
        });
        let route = &self.receiver.route;
        route.connection.send(Cmd::Ack(CommandAck {
            properties: Vec::from_iter(in_order),
            consumer_id: Some(route.id),
            ack_type: Some(kind as i32),
            message_id: ack.ids,
            txnid_most_bits: transaction.as_ref().map(|transaction| transaction.id.0),
            txnid_least_bits: transaction.as_ref().map(|transaction| transaction.id.1),
            request_id: has_receipt.then_some(self.state.last_request),
            ..Default::default()
        }));
        self.uncommitted.extend(transaction);
        if has_receipt {
            self.sent_acks.insert(
                self.state.last_request,
                SentAck {
                    messages: ack.messages,
                    is_stale: ack.is_stale,
                    sent_at,
                    part,
                },
            );
        } else {
            outcome::exercised_on(self.log, Switch::AcksWithoutReceipt);
        }
    }

    /// Tells the model what the ack may leave of its own messages, and take of others.
    fn on_cumulative_ack(
        &mut self,
        ack: &Ack,
        named: Position,
        sent_at: Duration,
        is_in_transaction: bool,
    ) {
        self.last_cumulative_ack = Some(named);
        let in_doubt = self.state.doubts.on_ack(ack, is_in_transaction);
        let damaged = self
            .state
            .damage
            .on_ack(ack, named, sent_at, is_in_transaction);
        let session = self.session();
        self.world.model(|model| {
            model.see_ack_in_doubt(session, &in_doubt, sent_at, ACK_IN_DOUBT);
            model.see_ack_in_doubt(session, &damaged, sent_at, ACK_PASSES_DAMAGED);
            let is_forgotten = |since| model.has_lost_cursor_write(session, since);
            for id in self.state.damage.threatened_by(named, is_forgotten) {
                model.see_dropped(session, id, DAMAGE_REPORT_LOST);
            }
            if ack.is_stale {
                model.see_stale_cumulative_ack(session, named);
            }
        });
    }

    fn handle_receipt(&mut self, response: &CommandAckResponse) {
        let Some(ack) = self.sent_acks.remove(&response.request_id()) else {
            return;
        };
        if response.error.is_none() {
            self.state.damage.on_receipt(ack.sent_at);
        }
        let ids = Vec::from_iter(ack.messages.iter().map(|message| message.delivery.id));
        trace!(
            "{} has the receipt for {ids:?}: {:?}",
            self.receiver.name(),
            response.message
        );
        if response.error.is_some() {
            self.world
                .model(|model| model.refuse_ack(self.session(), &ids, ack.sent_at));
        }
        match (response.error, ack.part) {
            (None, part) => {
                self.world
                    .model(|model| model.confirm_ack(self.session(), &ids, ack.sent_at));
                part.into_iter().for_each(Part::succeed);
            }
            (Some(_), None) if !self.is_cumulative => self.state.queue.extend(ack.messages),
            (Some(_), _) => self.request_redelivery(&ack.messages),
        }
    }

    fn session(&self) -> &Session {
        let (_, session) = self
            .receiver
            .session
            .as_ref()
            .expect("the model knows the topic");
        session
    }
}
