//! A consumer of one log, with the habits that are switched on.

use super::connection::{Client, Failure, Result};
use super::entries::property;
use super::receiver::{Received, Receiver, message_id};
use super::transaction::{Part, Pool, Transaction};
use crate::switches::Switch;
use crate::world::{Activity, Phase, World};
use crate::{dice, outcome};
use hulse_pulsar_wire::IN_ORDER_ACK_PROPERTY;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::{
    CommandAck, CommandAckResponse, CommandRedeliverUnacknowledgedMessages, CommandSeek,
    CommandSubscribe, CommandUnsubscribe, KeyLongValue, MessageIdData, ServerError,
};
use hulse_reference_model::{
    Answer, Effect, Log, Position, Scope, Session, Subscription, SubscriptionKind, acks_in_order,
};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// With a dead-letter policy, the application never accepts a message whose id this divides.
const POISON: usize = 11;

/// An ack that awaits its receipt.
struct SentAck {
    messages: Vec<Received>,
    sent_at: Duration,
    part: Option<Part>,
}

struct Consumer<'a> {
    world: &'static World,
    number: usize,
    subscription: &'a Subscription,
    log: Log,
    transactions: &'a Pool,
    receiver: Receiver,
    is_cumulative: bool,
    /// What the application has not handled yet.
    queue: Vec<Received>,
    /// By request id.
    acks: BTreeMap<u64, SentAck>,
    last_request: u64,
    /// The transactions of its acks that it has not seen end.
    uncommitted: Vec<Rc<Transaction>>,
}

pub async fn run(
    client: Rc<Client>,
    transactions: Rc<Pool>,
    number: usize,
    subscription: Subscription,
    mut log: Log,
) {
    let (world, mut orders) = (client.world, client.world.orders());
    let (kind, switch) = match subscription.kind {
        SubscriptionKind::Exclusive => (SubType::Exclusive, Switch::Exclusive),
        SubscriptionKind::Failover => (SubType::Failover, Switch::Failover),
        SubscriptionKind::Shared => (SubType::Shared, Switch::Shared),
        _ => (SubType::KeyShared, Switch::KeyShared),
    };
    let properties = super::properties(&subscription).into_iter();
    let command = CommandSubscribe {
        subscription: Some(subscription.name.clone()),
        sub_type: Some(kind as i32),
        replicate_subscription_state: Some(subscription.is_replicated),
        subscription_properties: properties
            .map(|(key, value)| property(key, value))
            .collect(),
        ..Default::default()
    };
    let is_cumulative =
        subscription.kind.is_ordered() && world.has(Switch::CumulativeAcks) && !dice::one_in(4);
    if world.acts(Switch::SlowConsumers, 2) || world.acts(Switch::ConsumerChurn, 2) {
        // It comes late, to a backlog.
        dice::pause(world.plan.fault_millis() * 2 / 3).await;
    }
    loop {
        let _ = orders.wait_for(|it| it.may_use(log)).await.map(drop);
        let pause = match Receiver::attach(
            &client,
            (log.site, &log.name()),
            Some((number, log)),
            command.clone(),
        )
        .await
        {
            Ok(receiver) => {
                let mut consumer = Consumer {
                    world,
                    number,
                    subscription: &subscription,
                    log,
                    transactions: &transactions,
                    receiver,
                    is_cumulative,
                    queue: Vec::new(),
                    acks: BTreeMap::new(),
                    last_request: 1 << 40,
                    uncommitted: Vec::new(),
                };
                consumer.receiver.is_leaving = consumer.consume(switch).await.is_ok();
                if consumer.receiver.is_leaving {
                    1500
                } else {
                    300
                }
            }
            Err(error) if error.is_missing_topic() => return,
            Err(error) if error.is(ServerError::ConsumerBusy) => 3000,
            Err(_) => 600,
        };
        dice::pause(pause).await;
        if subscription.is_replicated {
            log.site = dice::below(world.plan.regions());
        }
    }
}

impl Consumer<'_> {
    /// Returns `Ok` when the application leaves.
    async fn consume(&mut self, switch: Switch) -> Result<()> {
        let (world, mut orders) = (self.world, self.world.orders());
        let capacity = dice::pick(&[1, 4, 20, 200]);
        let is_slow = world.acts(Switch::SlowConsumers, 2);
        let (mut due, mut habits_due) = (None, Instant::now() + dice::millis(2000));
        while orders.borrow_and_update().may_use(self.log) {
            let phase = world.phase();
            self.receiver
                .flow(capacity - self.queue.len().min(capacity));
            let has_work = !self.queue.is_empty();
            let pause = if is_slow && phase == Phase::Faults {
                2500
            } else {
                60
            };
            let work_due =
                has_work.then(|| *due.get_or_insert_with(|| Instant::now() + dice::millis(pause)));
            let has_chores = phase == Phase::Faults || !self.uncommitted.is_empty();
            tokio::select! {
                frame = self.receiver.route.next() => match frame.ok_or(Failure::NoAnswer)? {
                    (Cmd::Message(command), entry) => {
                        outcome::exercised_on(self.log, switch);
                        let received = self.receiver.receive(&command, &entry).await;
                        self.enqueue(received);
                    }
                    (Cmd::AckResponse(response), _) => self.handle_receipt(&response),
                    (Cmd::ReachedEndOfTopic(_), _) => {
                        world.model(|it| it.see_end(self.session()));
                        world.ended.borrow_mut().insert((self.number, self.log));
                    }
                    _ => return Err(Failure::NoAnswer),
                },
                _ = orders.changed() => due = None,
                () = sleep_until(work_due.unwrap_or(habits_due)), if has_work && phase != Phase::Settling => {
                    due = None;
                    self.work(is_slow && phase == Phase::Faults).await;
                }
                () = sleep_until(habits_due), if has_chores && phase != Phase::Settling => {
                    habits_due = Instant::now() + dice::millis(2000);
                    self.do_chores();
                    let moves = self.subscription.is_replicated && world.acts(Switch::ReplicatedSubscriptions, 3);
                    if moves || world.acts(Switch::ConsumerChurn, 3) {
                        outcome::exercised_on(self.log, if moves { Switch::ReplicatedSubscriptions } else { Switch::ConsumerChurn });
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    fn enqueue(&mut self, received: Vec<Received>) {
        for message in received {
            let place = message.delivery.place;
            self.queue.retain(|it| it.delivery.place != place);
            self.queue.push(message);
        }
        let features = [
            (self.subscription.has_filter, Switch::Filters),
            (self.log.partition.is_some(), Switch::Partitions),
            (
                self.number == 0 && self.world.has(Switch::ManyConsumers),
                Switch::ManyConsumers,
            ),
        ];
        (features.into_iter().filter(|it| it.0))
            .for_each(|it| outcome::exercised_on(self.log, it.1));
    }

    /// Acknowledges or rejects some of the queue.
    async fn work(&mut self, is_slow: bool) {
        let mut count = self.queue.len();
        if is_slow {
            outcome::exercised_on(self.log, Switch::SlowConsumers);
            count = dice::below(count + 1);
        }
        let mut accepted = Vec::new();
        let mut rejected = Vec::new();
        for _ in 0..count {
            let at = if is_slow && !self.is_cumulative {
                dice::below(self.queue.len())
            } else {
                0
            };
            let message = self.queue.remove(at);
            if self.subscription.has_dead_letters && message.delivery.id.is_multiple_of(POISON) {
                rejected.push(message);
            } else if self.world.acts(Switch::NegativeAcks, 12)
                || self.subscription.has_backoff && self.world.acts(Switch::Backoff, 12)
            {
                outcome::exercised_on(
                    self.log,
                    if self.subscription.has_backoff {
                        Switch::Backoff
                    } else {
                        Switch::NegativeAcks
                    },
                );
                rejected.push(message);
                if self.subscription.kind.is_ordered() {
                    break;
                }
            } else {
                accepted.push(message);
            }
        }
        if !accepted.is_empty() {
            let name = Some(self.subscription.name.as_str());
            let part = self.transactions.join(self.log, name).await;
            if part.is_some() && !self.is_cumulative && dice::one_in(10) {
                // Two transactions compete for the messages.
                let rival = self.transactions.join(self.log, name).await;
                rival
                    .into_iter()
                    .for_each(|it| self.acknowledge(accepted.clone(), Some(it)));
            }
            // What an abort has given back comes after later messages, which its ack does not cover.
            let first = accepted.chunk_by(|one, next| {
                !self.is_cumulative || one.delivery.place < next.delivery.place
            });
            let mut part = part;
            for run in Vec::from_iter(first.map(<[Received]>::to_vec)) {
                self.acknowledge(run, part.take());
            }
        }
        if !rejected.is_empty() {
            self.reject(&rejected);
        }
    }

    fn acknowledge(&mut self, messages: Vec<Received>, part: Option<Part>) {
        let (world, transaction) = (
            self.world,
            part.as_ref().map(|it| Rc::clone(&it.transaction)),
        );
        let (ids, kind) = match messages.last().cloned().filter(|_| self.is_cumulative) {
            None => (individual_ids(&messages), AckType::Individual),
            Some(last) => {
                outcome::exercised_on(self.log, Switch::CumulativeAcks);
                let (position, index) = last.delivery.place;
                (
                    vec![batch_id(position, last.batch_size, |it| it <= index)],
                    AckType::Cumulative,
                )
            }
        };
        let deliveries = Vec::from_iter(messages.iter().map(|it| it.delivery));
        let number = transaction.as_ref().map(|it| it.number);
        let sent_at = world
            .model(|it| it.acknowledge(self.session(), &deliveries, number, self.is_cumulative));
        trace!(
            "{} acks {:?} ({kind:?}, {number:?})",
            self.receiver.name(),
            Vec::from_iter(deliveries.iter().map(|it| it.id))
        );
        let has_receipt = part.is_some() || !world.acts(Switch::AcksWithoutReceipt, 2);
        self.last_request += 1;
        self.send_ack(
            ids,
            kind,
            transaction.as_deref(),
            has_receipt.then_some(self.last_request),
        );
        self.uncommitted.extend(transaction);
        match has_receipt {
            true => {
                _ = self.acks.insert(
                    self.last_request,
                    SentAck {
                        messages,
                        sent_at,
                        part,
                    },
                )
            }
            false => outcome::exercised_on(self.log, Switch::AcksWithoutReceipt),
        }
    }

    fn send_ack(
        &self,
        ids: Vec<MessageIdData>,
        kind: AckType,
        transaction: Option<&Transaction>,
        request: Option<u64>,
    ) {
        let route = &self.receiver.route;
        let in_order = transaction
            .filter(|it| acks_in_order(it.number))
            .map(|_| KeyLongValue {
                key: Some(IN_ORDER_ACK_PROPERTY.to_owned()),
                value: Some(1),
            });
        route.connection.send(Cmd::Ack(CommandAck {
            properties: Vec::from_iter(in_order),
            consumer_id: Some(route.id),
            ack_type: Some(kind as i32),
            message_id: ids,
            txnid_most_bits: transaction.map(|it| it.id.0),
            txnid_least_bits: transaction.map(|it| it.id.1),
            request_id: request.map(|it| it + (route.id << 20)),
            ..Default::default()
        }));
    }

    fn handle_receipt(&mut self, response: &CommandAckResponse) {
        let Some(ack) = self
            .acks
            .remove(&(response.request_id() - (self.receiver.route.id << 20)))
        else {
            return;
        };
        let ids = Vec::from_iter(ack.messages.iter().map(|it| it.delivery.id));
        trace!(
            "{} has the receipt for {ids:?}: {:?}",
            self.receiver.name(),
            response.message
        );
        match (response.error, ack.part) {
            (None, part) => {
                self.world
                    .model(|it| it.confirm_ack(self.session(), &ids, ack.sent_at));
                part.into_iter().for_each(Part::succeed);
            }
            (Some(_), None) if !self.is_cumulative => self.queue.extend(ack.messages),
            (Some(_), _) => self.reject(&ack.messages),
        }
    }

    /// Asks for the messages again, which for a single consumer means everything.
    fn reject(&mut self, messages: &[Received]) {
        let positions = Vec::from_iter(messages.iter().flat_map(|it| it.positions.clone()));
        let is_ordered = self.subscription.kind.is_ordered();
        trace!("{} rejects {positions:?}", self.receiver.name());
        (messages.iter()).for_each(|message| {
            self.world
                .model(|it| it.reject(self.session(), message.delivery.place.0))
        });
        self.queue
            .retain(|it| !is_ordered && !positions.contains(&it.delivery.place.0));
        if let Some((_, session)) = self.receiver.session.as_mut().filter(|_| is_ordered) {
            session.restart();
            self.receiver.epoch += 1;
            self.receiver.incomplete.clear();
            self.uncommitted.clear();
        }
        let route = &self.receiver.route;
        route.connection.send(Cmd::RedeliverUnacknowledgedMessages(
            CommandRedeliverUnacknowledgedMessages {
                consumer_id: Some(route.id),
                message_ids: positions
                    .into_iter()
                    .filter(|_| !is_ordered)
                    .map(message_id)
                    .collect(),
                consumer_epoch: is_ordered.then_some(self.receiver.epoch),
            },
        ));
    }

    /// What an application does now and then.
    fn do_chores(&mut self) {
        let (world, log) = (self.world, self.log);
        let has_abort = self
            .uncommitted
            .iter()
            .any(|it| it.is_committed() == Some(false));
        self.uncommitted.retain(|it| it.is_committed().is_none());
        // An application that was written for Pulsar does this itself.
        if has_abort && self.is_cumulative && dice::one_in(2) {
            self.reject(&[]);
        }
        let consumer_id = Some(self.receiver.route.id);
        if world.acts(Switch::Seek, 12)
            && let Some(target) = world.model(|it| it.some_position(log, dice::below))
        {
            self.change(Switch::Seek, Effect::Seek(target), |id| {
                let message_id = Some(message_id(target));
                Cmd::Seek(CommandSeek {
                    consumer_id,
                    request_id: Some(id),
                    message_id,
                    message_publish_time: None,
                })
            });
        } else if world.acts(Switch::SubscriptionDeletion, 40) {
            let is_forced = world.acts(Switch::Force, 2);
            // It does not count as a user of what it deletes.
            world.model(|it| it.detach(self.session(), true));
            self.change(
                Switch::SubscriptionDeletion,
                Effect::Deletion { is_forced },
                |id| {
                    Cmd::Unsubscribe(CommandUnsubscribe {
                        consumer_id,
                        request_id: Some(id),
                        force: Some(is_forced),
                    })
                },
            );
        }
    }

    fn change(&self, switch: Switch, effect: Effect, command: impl FnOnce(u64) -> Cmd) {
        let (world, route) = (self.world, &self.receiver.route);
        trace!("{} asks for {effect:?}", self.receiver.name());
        let change =
            world.model(|it| it.begin_change(Scope::log(self.log).of(self.number), effect));
        let (busy, mut request) = (
            world.busy(Activity::Disturbance, switch),
            route.connection.route(),
        );
        route.connection.send(command(request.id));
        let (consumer, log) = (route.id, self.log);
        tokio::task::spawn_local(async move {
            let response = request.response().await;
            trace!("{effect:?} gets {response:?}");
            let answer = match &response {
                Ok(_) => Answer::Done,
                Err(error) if error.is(ServerError::ConsumerBusy) => Answer::Refused,
                Err(_) => Answer::Unknown,
            };
            if answer == Answer::Done {
                outcome::exercised_on(log, switch);
            }
            if switch == Switch::SubscriptionDeletion && answer != Answer::Refused {
                request.connection.end_route(consumer);
            }
            world
                .end_change(change, answer, answer == Answer::Unknown)
                .await;
            drop(busy);
        });
    }

    fn session(&self) -> &Session {
        &self
            .receiver
            .session
            .as_ref()
            .expect("the model knows the topic")
            .1
    }
}

/// One id for each entry.
fn individual_ids(messages: &[Received]) -> Vec<MessageIdData> {
    let mut entries = BTreeMap::<Position, (Option<u32>, Vec<u32>)>::new();
    for message in messages {
        for position in &message.positions {
            let entry = entries
                .entry(*position)
                .or_insert((message.batch_size, Vec::new()));
            entry.1.push(message.delivery.place.1);
        }
    }
    let id = |(position, (size, indexes)): (_, (_, Vec<u32>))| {
        batch_id(position, size, |it| indexes.contains(&it))
    };
    entries.into_iter().map(id).collect()
}

/// The id of an entry, with a bit for each message of a batch that this does not acknowledge.
fn batch_id(
    position: Position,
    batch_size: Option<u32>,
    is_acked: impl Fn(u32) -> bool,
) -> MessageIdData {
    let mut id = message_id(position);
    for index in (0..batch_size.unwrap_or(0)).filter(|it| !is_acked(*it)) {
        id.ack_set.resize(index as usize / 64 + 1, 0);
        id.ack_set[index as usize / 64] |= 1 << (index % 64);
    }
    // Without it, an ack of a whole batch would pass for the Go client's ack of the last message.
    id.batch_size = batch_size.map(u32::cast_signed);
    id
}
