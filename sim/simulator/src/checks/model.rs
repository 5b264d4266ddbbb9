//! An independent reference model of consumer permits and subscription backlogs, built from the
//! shard's commands and events. [`super::permits`] and [`super::stalls`] define the invariants.

use super::SubscriptionName;
use super::active_consumer::ClientKey;
use super::backlog::{Backlog, SubscriptionFeatures};
use super::entries::Entry;
use super::lag::{LagComparison, ReportedLag};
use super::permits::{PermitAccount, ReportedPermits};
use super::stalls::{Candidate, CheckContext, Stalled};
use crate::violation::Violation;
use hulse_events::{
    AddConsumer, Delivery, InitialPosition, Rate, SessionEvent, SubscriptionType, ToSession,
    ToTopic, TopicCommand,
};
use hulse_model::{Instant, Position, RequestId, SessionId};
use std::collections::{BTreeMap, VecDeque};

/// The expected state of all consumers and backlogs.
#[derive(Debug, Default)]
pub struct ReferenceModel {
    /// The per-subscription dispatch rate limit, if any.
    rate: Option<Rate>,
    now: Instant,
    backlogs: Vec<Backlog>,
    consumers: BTreeMap<ClientKey, Consumer>,
    /// For each producer: the topic index and its pending publishes with their sequence ids.
    pending_publishes: BTreeMap<ClientKey, (usize, VecDeque<(u64, Entry)>)>,
    /// By topic index.
    logs: BTreeMap<usize, Log>,
    /// Pending seeks, as indexes into `backlogs`.
    seeks: BTreeMap<(SessionId, RequestId), usize>,
}

#[derive(Debug, Default)]
struct Log {
    last: Option<Position>,
    /// Upper bound on the number of entries ever stored.
    entries: usize,
}

#[derive(Debug)]
struct Consumer {
    /// Index into `backlogs`.
    backlog: usize,
    is_subscribed: bool,
    account: PermitAccount,
    /// Bytes dispatched but not yet written to the connection.
    unwritten_bytes: u64,
    /// Total size of its sticky hash ranges, if it declared any.
    hash_count: Option<i32>,
}

impl ReferenceModel {
    /// Creates an empty model.
    #[must_use]
    pub fn new(rate: Rate) -> ReferenceModel {
        ReferenceModel {
            rate: Some(rate).filter(|rate| rate.messages > 0),
            ..ReferenceModel::default()
        }
    }

    /// Sets the time at the start of a shard step.
    pub fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// Removes all producers, consumers and pending requests.
    pub fn on_broker_exit(&mut self) {
        self.consumers.clear();
        for (topic, sent) in std::mem::take(&mut self.pending_publishes).into_values() {
            self.add_unknown_entries(topic, sent.len());
        }
        self.seeks.clear();
        for backlog in &mut self.backlogs {
            let log = self.logs.get(&backlog.name.topic);
            backlog.on_broker_exit(log.map_or(0, |log| log.entries));
        }
    }

    /// Forgets which entries are waiting, because they may be acked without the model seeing it.
    pub fn forget_backlogs(&mut self) {
        for backlog in &mut self.backlogs {
            backlog.waiting.clear();
            backlog.may_be_incomplete = true;
        }
    }

    /// Records a command to a topic. `topic` is its index in the plan.
    pub fn on_command(&mut self, topic: usize, command: &ToTopic) {
        let session = command.session;
        match &command.command {
            TopicCommand::AddProducer(add) => {
                let queue = (topic, VecDeque::new());
                let before = self
                    .pending_publishes
                    .insert((session, add.producer_id), queue);
                if let Some((topic, sent)) = before {
                    self.add_unknown_entries(topic, sent.len());
                }
            }
            TopicCommand::Publish(publish) => {
                if let Some((_, sent)) = self
                    .pending_publishes
                    .get_mut(&(session, publish.producer_id))
                {
                    sent.push_back((publish.sequence_id, Entry::parse(&publish.entry)));
                }
            }
            TopicCommand::AddConsumer(add) => self.add_consumer(topic, session, add),
            TopicCommand::Flow {
                consumer_id,
                permits,
            } => {
                let consumer = self.consumers.get_mut(&(session, *consumer_id));
                if let Some(consumer) = consumer.filter(|consumer| consumer.is_subscribed) {
                    consumer.account.granted(*permits);
                }
            }
            TopicCommand::Written { consumer_id, bytes } => {
                if let Some(consumer) = self.consumers.get_mut(&(session, *consumer_id)) {
                    consumer.unwritten_bytes = consumer.unwritten_bytes.saturating_sub(*bytes);
                }
            }
            TopicCommand::Ack {
                consumer_id,
                kind,
                ids,
                ..
            } => {
                if let Some(backlog) = self.backlog_of((session, *consumer_id)) {
                    backlog.on_ack(*kind, ids);
                }
            }
            TopicCommand::Redeliver {
                consumer_id,
                positions,
                ..
            } => {
                let client_key = (session, *consumer_id);
                if let Some(backlog) = self.backlog_of(client_key) {
                    let all = backlog.is_single_active() || positions.is_empty();
                    backlog.requeue(|at, held| {
                        held.client_key == client_key && (all || positions.contains(at))
                    });
                }
            }
            TopicCommand::Seek {
                request_id,
                consumer_id,
                ..
            } => {
                if let Some(consumer) = self.consumers.get(&(session, *consumer_id)) {
                    self.seeks.insert((session, *request_id), consumer.backlog);
                    self.backlogs[consumer.backlog].begin_seek();
                }
            }
            TopicCommand::SessionClosed => {
                let of_topic = |item: &Consumer| self.backlogs[item.backlog].name.topic == topic;
                let all = self.consumers.range((session, 0)..=(session, u64::MAX));
                let gone = all.filter(|(_, consumer)| of_topic(consumer));
                let gone: Vec<ClientKey> = gone.map(|(client_key, _)| *client_key).collect();
                gone.into_iter()
                    .for_each(|client_key| self.remove_consumer(client_key));
            }
            _ => {}
        }
    }

    /// Records an event from a topic.
    ///
    /// # Errors
    /// A delivery exceeds the consumer's permits or has the wrong permit cost.
    pub fn on_event(&mut self, event: &ToSession) -> Result<(), Violation> {
        let session = event.session;
        match &event.event {
            SessionEvent::Stored {
                producer_id,
                sequence_id,
                position,
                ..
            } => self.on_stored((session, *producer_id), *sequence_id, *position),
            SessionEvent::NotStored {
                producer_id,
                sequence_id,
                ..
            } => {
                self.take_pending_publish((session, *producer_id), *sequence_id);
            }
            SessionEvent::Subscribed { consumer_id, .. } => {
                self.on_subscribed((session, *consumer_id))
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
                match self.backlog_of(client_key) {
                    Some(backlog) if *is_active => backlog.set_active(client_key),
                    // The next active consumer is notified only when it requests messages.
                    Some(backlog) if backlog.active == Some(client_key) => backlog.active = None,
                    _ => {}
                }
            }
            SessionEvent::SeekDone { request_id, .. }
            | SessionEvent::RequestRejected { request_id, .. } => {
                if let Some(at) = self.seeks.remove(&(session, *request_id))
                    && !self.seeks.values().any(|other| *other == at)
                {
                    self.backlogs[at].end_seek();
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

    /// Compares a consumer's reported permits with the model.
    ///
    /// # Errors
    /// They differ.
    pub fn compare_permits(
        &self,
        client_key: ClientKey,
        reported: ReportedPermits,
    ) -> Result<(), Violation> {
        let consumer = self.consumers.get(&client_key);
        consumer.map_or(Ok(()), |consumer| {
            let compared = consumer.account.compare(reported);
            compared.map_err(|violation| self.with_consumer_context(client_key, violation))
        })
    }

    /// Compares a subscription's reported lag with the model.
    ///
    /// # Errors
    /// They differ.
    pub fn compare_lag(
        &mut self,
        subscription: (usize, &str),
        reported: ReportedLag,
        check_ctx: &CheckContext<'_>,
    ) -> Result<LagComparison, Violation> {
        let in_doubt = self.in_doubt(subscription.0);
        let mut backlogs = self.backlogs.iter_mut();
        let found = backlogs.find(|item| (item.name.topic, &*item.name.name) == subscription);
        found.map_or(Ok(LagComparison::default()), |found| {
            found.compare_lag(reported, in_doubt, check_ctx)
        })
    }

    /// The known entries waiting for dispatch to a subscription.
    pub fn waiting_for(&self, subscription: (usize, &str)) -> impl Iterator<Item = Position> {
        let mut backlogs = self.backlogs.iter();
        let found = backlogs.find(|item| (item.name.topic, &*item.name.name) == subscription);
        found
            .into_iter()
            .flat_map(|item| item.waiting.keys().copied())
    }

    /// Finds an entry that is deliverable but undelivered. Call only while the shard is idle.
    #[must_use]
    pub fn find_stalled(&self, topic: usize, check_ctx: &CheckContext<'_>) -> Option<Stalled> {
        let in_doubt = self.in_doubt(topic);
        let mut backlogs = self.backlogs.iter().enumerate();
        backlogs.find_map(|(at, backlog)| {
            if backlog.name.topic != topic || backlog.waiting.is_empty() {
                return None;
            }
            let connected = |item: &&Consumer| item.backlog == at && item.is_subscribed;
            let connected = self.consumers.iter().filter(|(_, item)| connected(item));
            let candidates: Vec<Candidate> = connected
                .map(|(client_key, item)| item.as_candidate(*client_key))
                .collect();
            backlog.find_stalled(&candidates, in_doubt, check_ctx)
        })
    }

    /// Sets whether a topic's old entries have been counted. Unloading the topic resets this.
    pub fn set_counted(&mut self, topic: usize, is_counted: bool) {
        let backlogs = self.backlogs.iter_mut();
        let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
        backlogs.for_each(|backlog| backlog.is_counted = is_counted);
    }

    /// All subscriptions that a topic has had.
    #[must_use]
    pub fn subscriptions_of(&self, topic: usize) -> Vec<SubscriptionName> {
        let backlogs = self.backlogs.iter();
        let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
        backlogs.map(|backlog| backlog.name.clone()).collect()
    }

    /// Discards a deleted topic's entries and pending publishes. Returns its last position.
    pub fn on_topic_deleted(&mut self, topic: usize) -> Position {
        let sent = self
            .pending_publishes
            .values_mut()
            .filter(|(to, _)| *to == topic);
        sent.for_each(|(_, sent)| sent.clear());
        let backlogs = self.backlogs.iter_mut();
        let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
        backlogs.for_each(|backlog| backlog.unknown = 0);
        let last = self.logs.remove(&topic).and_then(|log| log.last);
        last.unwrap_or(Position::EARLIEST)
    }

    /// The last entry of a topic that has a receipt.
    #[must_use]
    pub fn last_position(&self, topic: usize) -> Option<Position> {
        self.logs.get(&topic)?.last
    }

    /// Whether any subscription of the topic is certain to have a backlog.
    #[must_use]
    pub fn has_backlog(&self, topic: usize) -> bool {
        !self.retained_entries(topic).is_empty()
    }

    /// Whether a subscription has unacked entries and no retry policy that could remove them.
    #[must_use]
    pub fn is_lagging(&self, subscription: &SubscriptionName) -> bool {
        let mut backlogs = self.backlogs.iter();
        let found = backlogs.find(|item| item.name == *subscription);
        found.is_some_and(|found| {
            !found.features.retries && found.unacked_entries().next().is_some()
        })
    }

    /// Sets whether an unsubscribe is in progress.
    pub fn set_deleting(&mut self, subscription: &SubscriptionName, is_deleting: bool) {
        let mut backlogs = self.backlogs.iter_mut();
        if let Some(found) = backlogs.find(|item| item.name == *subscription) {
            found.is_deleting = is_deleting;
        }
    }

    /// Records that a subscription was deleted, or may have been. Returns the topic's last
    /// position.
    pub fn on_subscription_deleted(
        &mut self,
        subscription: &SubscriptionName,
        is_certain: bool,
    ) -> Position {
        let log = self.logs.get(&subscription.topic);
        let existing = log.map_or(0, |log| log.entries);
        let last = log.and_then(|log| log.last);
        let mut backlogs = self.backlogs.iter_mut();
        if let Some(found) = backlogs.find(|item| item.name == *subscription) {
            found.on_deleted(existing, is_certain);
        }
        last.unwrap_or(Position::EARLIEST)
    }

    /// Number of pending publishes.
    fn in_doubt(&self, topic: usize) -> usize {
        let sent = self
            .pending_publishes
            .values()
            .filter(|(to, _)| *to == topic);
        sent.map(|(_, sent)| sent.len()).sum()
    }

    fn add_consumer(&mut self, topic: usize, session: SessionId, add: &AddConsumer) {
        let client_key = (session, add.consumer_id);
        if self
            .consumers
            .get(&client_key)
            .is_some_and(|existing| existing.is_subscribed)
        {
            return;
        }
        let has = |start: &str| add.properties.iter().any(|(key, _)| key.starts_with(start));
        let features = SubscriptionFeatures {
            filters: add.filter.is_some() || has("hulse.filter"),
            retries: has("hulse.dead-letter") || has("hulse.redelivery"),
            out_of_order: add.keys.out_of_order,
        };
        let mut known = self.backlogs.iter();
        let known = known.position(|backlog| {
            backlog.name.topic == topic && *backlog.name.name == *add.subscription
        });
        let backlog = known.unwrap_or_else(|| {
            let name = SubscriptionName {
                topic,
                name: add.subscription.as_str().into(),
            };
            let existing = self.logs.get(&topic).map_or(0, |log| log.entries);
            let backlog = Backlog::new(name, add.subscription_type, features, existing);
            self.backlogs.push(backlog);
            self.backlogs.len() - 1
        });
        self.backlogs[backlog].starts_at_latest = add.initial_position == InitialPosition::Latest;
        let named = add
            .keys
            .hash_ranges
            .iter()
            .map(|(first, last)| last - first + 1);
        let consumer = Consumer {
            backlog,
            is_subscribed: false,
            account: PermitAccount::default(),
            unwritten_bytes: 0,
            hash_count: add.keys.is_sticky.then(|| named.sum()),
        };
        self.consumers.insert(client_key, consumer);
    }

    fn on_subscribed(&mut self, client_key: ClientKey) {
        let consumer = self.consumers.get_mut(&client_key);
        if let Some(consumer) = consumer.filter(|consumer| !consumer.is_subscribed) {
            consumer.is_subscribed = true;
            let at = consumer.backlog;
            if self.backlogs[at].starts_from_earliest_now() {
                let existing = self.retained_entries(self.backlogs[at].name.topic);
                let backlog = &mut self.backlogs[at];
                existing
                    .into_iter()
                    .for_each(|(position, entry)| backlog.add_waiting(position, entry));
            }
            let backlog = &mut self.backlogs[at];
            backlog.exists = true;
            backlog.has_consumers = true;
            backlog.on_consumers_changed(self.now);
            if backlog.kind == SubscriptionType::Exclusive {
                // An Exclusive consumer is active without a notification.
                backlog.set_active(client_key);
            }
        }
    }

    /// Entries that cannot have been trimmed, because a subscription still needs them.
    fn retained_entries(&self, topic: usize) -> Vec<(Position, Entry)> {
        let all = self.backlogs.iter();
        let all = all.filter(|item| item.name.topic == topic && !item.features.retries);
        all.flat_map(Backlog::unacked_entries).collect()
    }

    fn remove_consumer(&mut self, client_key: ClientKey) {
        if let Some(consumer) = self.consumers.remove(&client_key)
            && consumer.is_subscribed
        {
            let connected =
                |other: &Consumer| other.is_subscribed && other.backlog == consumer.backlog;
            let has_consumers = self.consumers.values().any(connected);
            let backlog = &mut self.backlogs[consumer.backlog];
            backlog.has_consumers = has_consumers;
            backlog.requeue(|_, held| held.client_key == client_key);
            backlog.on_consumers_changed(self.now);
            backlog.active.take_if(|active| *active == client_key);
        }
    }

    /// Removes a pending publish and returns it with its topic index. Errors may overtake earlier
    /// receipts.
    fn take_pending_publish(
        &mut self,
        producer: ClientKey,
        sequence_id: u64,
    ) -> Option<(usize, Entry)> {
        let (topic, sent) = self.pending_publishes.get_mut(&producer)?;
        let at = sent.iter().position(|(id, _)| *id == sequence_id)?;
        sent.remove(at).map(|(_, entry)| (*topic, entry))
    }

    /// Records publishes whose outcome will never be reported.
    fn add_unknown_entries(&mut self, topic: usize, entries: usize) {
        self.logs.entry(topic).or_default().entries += entries;
        let backlogs = self.backlogs.iter_mut();
        let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
        backlogs.for_each(|backlog| backlog.unknown += entries);
    }

    fn on_stored(&mut self, producer: ClientKey, sequence_id: u64, position: Position) {
        let Some((topic, entry)) = self.take_pending_publish(producer, sequence_id) else {
            return;
        };
        let log = self.logs.entry(topic).or_default();
        // A deduplicated publish gets no new position.
        if position > log.last.unwrap_or(Position::EARLIEST) {
            log.last = Some(position);
            log.entries += 1;
            let backlogs = self.backlogs.iter_mut();
            let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
            backlogs.for_each(|backlog| backlog.on_stored(position, entry));
        } else {
            // Either a duplicate or a new entry with a late receipt; the model cannot tell which.
            let backlogs = self.backlogs.iter_mut();
            let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
            backlogs.for_each(|backlog| backlog.may_be_incomplete = true);
        }
    }

    fn on_delivery(&mut self, client_key: ClientKey, delivery: &Delivery) -> Result<(), Violation> {
        // `ShardChecker` reports deliveries to unknown consumers.
        let Some(consumer) = self.consumers.get_mut(&client_key) else {
            return Ok(());
        };
        consumer.unwritten_bytes += delivery.entry.len() as u64;
        let backlog = &mut self.backlogs[consumer.backlog];
        let entry = backlog.on_delivery(client_key, delivery);
        if let Some(rate) = self.rate {
            backlog.charge_rate(delivery.permits, rate, self.now);
        }
        let left = delivery.ack_set.as_ref();
        let sent = consumer.account.sent(&entry, left, delivery.permits);
        sent.map_err(|violation| self.with_consumer_context(client_key, violation))
    }

    fn backlog_of(&mut self, client_key: ClientKey) -> Option<&mut Backlog> {
        let consumer = self.consumers.get(&client_key)?;
        self.backlogs.get_mut(consumer.backlog)
    }

    fn with_consumer_context(
        &self,
        (session, consumer_id): ClientKey,
        violation: Violation,
    ) -> Violation {
        let consumer = self.consumers.get(&(session, consumer_id));
        let name = consumer.map_or_else(String::new, |consumer| {
            self.backlogs[consumer.backlog].name.to_string()
        });
        let text = format!(
            "consumer {consumer_id} of {session}, {name}: {}",
            violation.text
        );
        Violation::new(violation.check, text)
    }
}

impl Consumer {
    fn as_candidate(&self, client_key: ClientKey) -> Candidate {
        Candidate {
            client_key,
            permits: self.account.available(),
            unwritten_bytes: self.unwritten_bytes,
            hash_count: self.hash_count,
        }
    }
}

#[cfg(test)]
mod tests;
