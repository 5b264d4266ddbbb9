//! Checks commands and events in the exact order in which a shard handles and emits them. Network
//! delay plays no part here: after an `AckDone`, no message that it covers may be delivered.

use super::SubscriptionName;
use super::acks::ConfirmedAcks;
use super::active_consumer::{ActiveConsumers, ClientKey};
use super::dead_letters::DeadLetters;
use super::deletions::Deletions;
use super::exclusive::ExclusiveAccess;
use super::key_shared::KeyOwners;
use super::model::ReferenceModel;
use super::terminations::Terminations;
use super::unsubscribes::{DeletionOutcome, Unsubscribes};
use crate::exclusive_producers::is_exclusive_session;
use crate::plan::{AdminAction, Plan};
use crate::table_client::is_table_session;
use crate::transfers::is_transfer_session;
use crate::violation::Violation;
use hulse_events::{
    AckId, AckKind, AdminOp, AdminResult, Delivery, SessionEvent, SubscriptionType, ToSession,
    ToTopic, TopicCommand,
};
use hulse_model::{ConsumerId, Position, RequestId, SessionId};
use std::collections::BTreeMap;

/// All checks that observe a shard's commands and events.
#[derive(Debug, Default)]
pub struct ShardChecker {
    /// Kept across broker restarts.
    acks: ConfirmedAcks,
    /// Dead-letter tracking, kept across broker restarts.
    pub dead_letters: DeadLetters,
    /// The model of permits and backlogs.
    pub model: ReferenceModel,
    /// Subscription deletions.
    pub unsubscribes: Unsubscribes,
    /// Topic deletions.
    pub deletions: Deletions,
    /// Topic terminations.
    pub terminations: Terminations,
    exclusive: ExclusiveAccess,
    expires: bool,
    has_unloads: bool,
    active: ActiveConsumers,
    keys: KeyOwners,
    consumers: BTreeMap<ClientKey, Consumer>,
    /// Acks awaiting a receipt.
    pending_acks: BTreeMap<(SessionId, RequestId), (SubscriptionName, AckKind, Vec<AckId>)>,
    /// Pending seeks.
    seeks: BTreeMap<(SessionId, RequestId), SubscriptionName>,
    /// Pending admin operations with their topic index.
    admin_ops: BTreeMap<RequestId, (usize, AdminOp)>,
}

#[derive(Debug)]
struct Consumer {
    subscription: SubscriptionName,
    kind: SubscriptionType,
    /// The subscription is Key_Shared with per-key ordering.
    checks_key_order: bool,
    reads_dead_letters: bool,
    is_subscribed: bool,
    /// The consumer has requested to close.
    is_closing: bool,
}

impl ShardChecker {
    /// Creates the checker. With a message TTL, key ownership cannot be tracked and is not checked.
    #[must_use]
    pub fn new(plan: &Plan) -> ShardChecker {
        ShardChecker {
            expires: plan.has_ttl(),
            has_unloads: plan.admin_actions.contains(&AdminAction::Unload),
            model: ReferenceModel::new(plan.limits.dispatch_rate),
            ..ShardChecker::default()
        }
    }

    /// Removes all clients and pending requests. Confirmed state is kept.
    pub fn on_broker_exit(&mut self) {
        self.active = ActiveConsumers::default();
        self.keys = KeyOwners::default();
        self.consumers.clear();
        self.pending_acks.clear();
        self.seeks.clear();
        self.admin_ops.clear();
        self.acks.on_broker_exit();
        self.exclusive.on_broker_exit();
        self.terminations.on_broker_exit();
        for topic in self.deletions.on_broker_exit() {
            self.on_topic_deletion(topic, DeletionOutcome::Unknown);
        }
        self.model.on_broker_exit();
        for subscription in self.unsubscribes.on_broker_exit() {
            self.on_subscription_deletion(subscription, DeletionOutcome::Unknown);
        }
    }

    /// Records a seek at a former owner of the topic, which may still store its result.
    pub fn on_seek_elsewhere(&mut self, topic: usize) {
        for subscription in self.model.subscriptions_of(topic) {
            self.acks.forget(&subscription);
        }
    }

    /// Records a command to a topic. `topic` is its index in the plan.
    pub fn on_command(&mut self, topic: usize, command: &ToTopic) {
        self.model.on_command(topic, command);
        if is_exclusive_session(command.session) {
            self.exclusive.on_command(command);
        }
        let session = command.session;
        match &command.command {
            TopicCommand::AddProducer(add) => {
                self.terminations
                    .on_add_producer((session, add.producer_id), topic);
                self.deletions
                    .on_add_producer((session, add.producer_id), topic);
            }
            TopicCommand::DeleteTopic { request_id, force } => {
                let is_used = self.consumers.values().any(|consumer| {
                    let is_present = consumer.is_subscribed && !consumer.is_closing;
                    is_present && consumer.subscription.topic == topic
                });
                let request = (session, *request_id);
                self.deletions.requested(request, topic, is_used, *force);
            }
            TopicCommand::AddConsumer(add) => {
                let subscription = SubscriptionName {
                    topic,
                    name: add.subscription.as_str().into(),
                };
                self.dead_letters
                    .on_subscribe(&subscription, &command.topic, &add.properties);
                self.unsubscribes.on_subscribe(&subscription, add);
                let consumer = Consumer {
                    subscription,
                    reads_dead_letters: command.topic.as_str().ends_with("-DLQ"),
                    kind: add.subscription_type,
                    checks_key_order: add.subscription_type == SubscriptionType::KeyShared
                        && !add.keys.out_of_order
                        && !self.expires,
                    is_subscribed: false,
                    is_closing: false,
                };
                self.consumers.insert((session, add.consumer_id), consumer);
            }
            TopicCommand::Ack {
                consumer_id,
                request_id,
                kind,
                ids,
            } => {
                if let Some(consumer) = self.consumers.get(&(session, *consumer_id)) {
                    if consumer.checks_key_order {
                        self.keys.on_ack(&consumer.subscription, *kind, ids);
                    }
                    self.dead_letters.on_ack(&consumer.subscription, *kind, ids);
                    let ack = (consumer.subscription.clone(), *kind, ids.clone());
                    match request_id {
                        Some(request) => drop(self.pending_acks.insert((session, *request), ack)),
                        None if self.has_unloads => self.acks.sent(ack),
                        None => {}
                    }
                }
            }
            TopicCommand::Seek {
                request_id,
                consumer_id,
                ..
            } => {
                if let Some(consumer) = self.consumers.get(&(session, *consumer_id)) {
                    self.acks.begin_seek(&consumer.subscription);
                    let subscription = consumer.subscription.clone();
                    self.seeks.insert((session, *request_id), subscription);
                }
            }
            TopicCommand::Redeliver {
                consumer_id,
                positions,
                ..
            } => self.release_keys((session, *consumer_id), positions),
            TopicCommand::CloseConsumer { consumer_id, .. } => {
                let client_key = (session, *consumer_id);
                self.release_keys(client_key, &[]);
                if let Some(consumer) = self.consumers.get_mut(&client_key) {
                    consumer.is_closing = true;
                }
            }
            TopicCommand::Unsubscribe {
                request_id,
                consumer_id,
                force,
            } => {
                let client_key = (session, *consumer_id);
                if let Some(consumer) = self.consumers.get(&client_key) {
                    let subscription = consumer.subscription.clone();
                    self.on_unsubscribe_request(
                        (session, *request_id),
                        Some(client_key),
                        subscription,
                        *force,
                    );
                }
            }
            TopicCommand::Admin { request_id, op } => {
                if **op == AdminOp::Terminate {
                    self.terminations.requested(topic);
                }
                if let AdminOp::Unsubscribe {
                    subscription,
                    force,
                } = &**op
                {
                    let name = subscription.as_str().into();
                    let subscription = SubscriptionName { topic, name };
                    self.on_unsubscribe_request((session, *request_id), None, subscription, *force);
                }
                self.admin_ops.insert(*request_id, (topic, (**op).clone()));
            }
            TopicCommand::SessionClosed => {
                let client_keys: Vec<ClientKey> = self
                    .consumers
                    .range((session, 0)..=(session, u64::MAX))
                    .map(|(client_key, _)| *client_key)
                    .collect();
                for client_key in client_keys {
                    // A session may have consumers on several topics; each topic is notified
                    // separately.
                    if self
                        .consumers
                        .get(&client_key)
                        .is_some_and(|consumer| consumer.subscription.topic == topic)
                    {
                        self.remove_consumer(client_key);
                    }
                }
            }
            _ => {}
        }
    }

    /// Checks an event from a topic.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn on_event(&mut self, event: &ToSession) -> Result<(), Violation> {
        if is_table_session(event.session) || is_transfer_session(event.session) {
            return Ok(());
        }
        if is_exclusive_session(event.session) {
            self.exclusive.on_event(event)?;
        }
        self.apply_event(event)?;
        self.terminations.on_event(event)?;
        self.model.on_event(event)?;
        if let Some((subscription, outcome)) = self.unsubscribes.on_event(event)? {
            self.on_subscription_deletion(subscription, outcome);
        }
        if let Some((topic, outcome)) = self.deletions.on_event(event)? {
            self.on_topic_deletion(topic, outcome);
        }
        Ok(())
    }

    fn apply_event(&mut self, event: &ToSession) -> Result<(), Violation> {
        let session = event.session;
        match &event.event {
            SessionEvent::Subscribed { consumer_id, .. } => {
                if let Some(consumer) = self.consumers.get_mut(&(session, *consumer_id)) {
                    consumer.is_subscribed = true;
                    if consumer.kind == SubscriptionType::Exclusive {
                        // An Exclusive consumer is active without a notification.
                        let client_key = (session, *consumer_id);
                        self.active
                            .set_active(&consumer.subscription, client_key, true);
                    }
                }
            }
            SessionEvent::SubscribeRejected { consumer_id, .. }
            | SessionEvent::ConsumerClosed { consumer_id, .. }
            | SessionEvent::CloseConsumer { consumer_id }
            | SessionEvent::UnloadedConsumer { consumer_id } => {
                self.remove_consumer((session, *consumer_id))
            }
            SessionEvent::Unsubscribed { consumer_id, .. } => {
                // The caller may have closed, and a new consumer with its id may be waiting.
                let client_key = (session, *consumer_id);
                if self
                    .consumers
                    .get(&client_key)
                    .is_some_and(|one| one.is_subscribed)
                {
                    self.remove_consumer(client_key);
                }
            }
            SessionEvent::ActiveConsumerChanged {
                consumer_id,
                is_active,
            } => {
                let client_key = (session, *consumer_id);
                if let Some(consumer) = self.consumers.get(&client_key) {
                    self.active
                        .set_active(&consumer.subscription, client_key, *is_active);
                }
            }
            SessionEvent::SeekDone { request_id, .. }
            | SessionEvent::RequestRejected { request_id, .. } => {
                let subscription = self.seeks.remove(&(session, *request_id));
                let is_over = |name: &SubscriptionName| !self.seeks.values().any(|on| on == name);
                if let Some(subscription) = subscription.filter(is_over) {
                    self.acks.end_seek(&subscription);
                }
            }
            SessionEvent::AckDone {
                request_id, error, ..
            } => {
                let waiting = self.pending_acks.remove(&(session, *request_id));
                if let (Some((subscription, kind, ids)), None) = (waiting, error) {
                    self.acks.confirmed(&subscription, kind, &ids);
                }
            }
            SessionEvent::AdminDone { request_id, result } => {
                let op = self.admin_ops.remove(request_id);
                if let (Some((topic, AdminOp::Terminate)), Ok(AdminResult::Position(last))) =
                    (&op, result)
                {
                    let stored = self.model.last_position(*topic);
                    // An acked or expired log may have been trimmed to empty, and then has no last entry.
                    let is_present =
                        last.ledger >= 0 || !self.expires && self.model.has_backlog(*topic);
                    let stored = stored.filter(|_| is_present);
                    self.terminations.on_terminated(*topic, *last, stored)?;
                }
                if let Some((topic, op)) = op {
                    self.on_admin_done(topic, &op, result.is_ok());
                }
            }
            SessionEvent::ReachedEndOfTopic { consumer_id } => {
                if let Some(consumer) = self.consumers.get(&(session, *consumer_id)) {
                    let name = &consumer.subscription;
                    let is_lagging = !self.expires && self.model.is_lagging(name);
                    self.terminations.on_end_of_topic(name.topic, is_lagging)?;
                }
            }
            SessionEvent::Deliver {
                consumer_id,
                deliveries,
            } => {
                for delivery in deliveries {
                    self.on_delivery((session, *consumer_id), delivery)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Call after the shard has emitted all events for one input.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn after_step(&self) -> Result<(), Violation> {
        self.active.check()
    }

    /// How many acks were confirmed.
    #[must_use]
    pub fn acks_confirmed(&self) -> u64 {
        self.acks.count()
    }

    fn on_delivery(&mut self, client_key: ClientKey, delivery: &Delivery) -> Result<(), Violation> {
        let (session, consumer_id): (SessionId, ConsumerId) = client_key;
        let Some(consumer) = self
            .consumers
            .get(&client_key)
            .filter(|consumer| consumer.is_subscribed)
        else {
            return Err(Violation::new(
                "delivery to unknown consumer",
                format!(
                    "{} was delivered to consumer {consumer_id} of {session}, which is not subscribed",
                    delivery.position
                ),
            ));
        };
        let subscription = consumer.subscription.clone();
        if consumer.checks_key_order {
            self.keys.on_delivery(&subscription, client_key, delivery)?;
        }
        if matches!(
            consumer.kind,
            SubscriptionType::Exclusive | SubscriptionType::Failover
        ) {
            self.active.on_delivery(&subscription, client_key)?;
        }
        if consumer.reads_dead_letters {
            self.dead_letters.on_dead_letter(delivery)?;
        }
        self.dead_letters.on_delivery(&subscription, delivery);
        self.unsubscribes.on_delivery(&subscription, delivery)?;
        self.acks.on_delivery(&subscription, delivery)
    }

    /// Sets whether disk space is low.
    pub fn set_disk_low(&mut self, is_low: bool) {
        self.acks.disk_is_low(is_low);
    }

    fn on_admin_done(&mut self, topic: usize, op: &AdminOp, is_ok: bool) {
        match op {
            AdminOp::ComputeLag => self.model.set_counted(topic, true),
            // A deletion from before the restart is now complete, or never started.
            AdminOp::Open => self.deletions.on_opened(topic),
            AdminOp::Unload if is_ok => {
                self.model.set_counted(topic, false);
                self.acks.on_topic_closed(topic);
            }
            _ => {}
        }
    }

    /// `caller` is set if the request came from one of the subscription's consumers.
    fn on_unsubscribe_request(
        &mut self,
        request: (SessionId, RequestId),
        caller: Option<ClientKey>,
        subscription: SubscriptionName,
        force: bool,
    ) {
        let is_used = self.consumers.iter().any(|(client_key, consumer)| {
            let is_present = consumer.is_subscribed && !consumer.is_closing;
            is_present && consumer.subscription == subscription && Some(*client_key) != caller
        });
        self.model.set_deleting(&subscription, true);
        self.unsubscribes
            .requested(request, subscription, is_used, force);
    }

    /// Applies the outcome of a topic deletion.
    fn on_topic_deletion(&mut self, topic: usize, outcome: DeletionOutcome) {
        if outcome == DeletionOutcome::Rejected {
            return;
        }
        let subscriptions = self.model.subscriptions_of(topic);
        for subscription in &subscriptions {
            self.on_subscription_deletion(subscription.clone(), outcome);
        }
        if outcome == DeletionOutcome::Deleted {
            let last = self.model.on_topic_deleted(topic);
            self.deletions.on_deleted(topic, last);
            for subscription in subscriptions {
                self.unsubscribes.deleted_with_topic(subscription, last);
            }
        }
    }

    /// Applies the outcome of a subscription deletion.
    fn on_subscription_deletion(
        &mut self,
        subscription: SubscriptionName,
        outcome: DeletionOutcome,
    ) {
        let is_deleting = self.unsubscribes.is_deleting(&subscription);
        self.model.set_deleting(&subscription, is_deleting);
        if outcome == DeletionOutcome::Rejected {
            return;
        }
        self.acks.on_unsubscribe(&subscription);
        self.keys.on_unsubscribe(&subscription);
        let is_certain = outcome == DeletionOutcome::Deleted;
        let last = self
            .model
            .on_subscription_deleted(&subscription, is_certain);
        match is_certain {
            true => self.unsubscribes.deleted(subscription, last),
            false => self.unsubscribes.on_unknown_outcome(&subscription),
        }
    }

    fn release_keys(&mut self, client_key: ClientKey, positions: &[Position]) {
        if let Some(consumer) = self.consumers.get(&client_key)
            && consumer.checks_key_order
        {
            self.keys
                .on_redeliver(&consumer.subscription, client_key, positions);
        }
    }

    fn remove_consumer(&mut self, client_key: ClientKey) {
        self.release_keys(client_key, &[]);
        if let Some(consumer) = self.consumers.remove(&client_key) {
            self.active.remove(&consumer.subscription, client_key);
        }
    }
}
