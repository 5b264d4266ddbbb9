//! The city's own books, kept at the desk's door from the letters that pass it: the permits of each consumer, and what each
//! subscription has to get. [`super::permits`] and [`super::stalls`] say what they have to come to.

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

/// Who is here, and what waits.
#[derive(Debug, Default)]
pub struct ReferenceModel {
    /// How fast each subscription may deliver, if that is limited.
    rate: Option<Rate>,
    now: Instant,
    backlogs: Vec<Backlog>,
    consumers: BTreeMap<ClientKey, Consumer>,
    /// Publishes without an answer, with their sequence ids, and the topic's number.
    pending_publishes: BTreeMap<ClientKey, (usize, VecDeque<(u64, Entry)>)>,
    /// Of each topic.
    logs: BTreeMap<usize, Log>,
    /// Seeks that were not answered yet, and who moves.
    seeks: BTreeMap<(SessionId, RequestId), usize>,
}

#[derive(Debug, Default)]
struct Log {
    last: Option<Position>,
    /// How many it has had, perhaps.
    entries: usize,
}

#[derive(Debug)]
struct Consumer {
    /// Which.
    backlog: usize,
    is_subscribed: bool,
    account: PermitAccount,
    /// Bytes that its connection has not taken.
    unwritten_bytes: u64,
    /// How many slots it named.
    hash_count: Option<i32>,
}

impl ReferenceModel {
    /// Empty ones.
    #[must_use]
    pub fn new(rate: Rate) -> ReferenceModel {
        ReferenceModel {
            rate: Some(rate).filter(|rate| rate.messages > 0),
            ..ReferenceModel::default()
        }
    }

    /// A turn of a desk begins.
    pub fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// The house has died, and everybody in it.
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

    /// A letter goes in. `topic` is its number in the plan.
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

    /// A letter comes out.
    ///
    /// # Errors
    /// A consumer gets more than it was granted, or the house reckons otherwise.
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
            | SessionEvent::UnloadedConsumer { consumer_id }
            | SessionEvent::Unsubscribed { consumer_id, .. } => {
                self.remove_consumer((session, *consumer_id))
            }
            SessionEvent::ActiveConsumerChanged {
                consumer_id,
                is_active,
            } => {
                let client_key = (session, *consumer_id);
                match self.backlog_of(client_key) {
                    Some(backlog) if *is_active => backlog.set_active(client_key),
                    // The next one hears of it only when it asks for messages.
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

    /// Holds what the house says of a consumer's permits against its account.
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

    /// Holds what the house says of a subscription's lag against what is left for it.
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

    /// Entries that a subscription has to get, as far as known.
    pub fn waiting_for(&self, subscription: (usize, &str)) -> impl Iterator<Item = Position> {
        let mut backlogs = self.backlogs.iter();
        let found = backlogs.find(|item| (item.name.topic, &*item.name.name) == subscription);
        found
            .into_iter()
            .flat_map(|item| item.waiting.keys().copied())
    }

    /// Says which entry of a topic could go to somebody and does not, though the house has nothing else to do.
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

    /// Somebody had a topic's old entries read; or it was closed, and who wants to know has to read them anew.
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

    /// A topic is gone with all its entries, and with those that were to be stored. Answers with the last one.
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

    /// Whether a subscription of a topic surely has something to get.
    #[must_use]
    pub fn has_backlog(&self, topic: usize) -> bool {
        !self.retained_entries(topic).is_empty()
    }

    /// Whether a subscription has not acknowledged all that it has to get, and does not give anything up.
    #[must_use]
    pub fn is_lagging(&self, subscription: &SubscriptionName) -> bool {
        let mut backlogs = self.backlogs.iter();
        let found = backlogs.find(|item| item.name == *subscription);
        found.is_some_and(|found| {
            !found.features.retries && found.unacked_entries().next().is_some()
        })
    }

    /// Somebody waits for the end of a subscription, or nobody does any more.
    pub fn set_deleting(&mut self, subscription: &SubscriptionName, is_deleting: bool) {
        let mut backlogs = self.backlogs.iter_mut();
        if let Some(found) = backlogs.find(|item| item.name == *subscription) {
            found.is_deleting = is_deleting;
        }
    }

    /// A subscription is gone, or, if that is not certain, may be. Answers with the last entry of its topic.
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

    /// Publishes without an answer.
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
                // It is told nothing more: it is alone.
                backlog.set_active(client_key);
            }
        }
    }

    /// What some subscription of a topic still needs cannot have gone.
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

    /// What was sent with that sequence id, and the topic's number. A refusal overtakes receipts.
    fn take_pending_publish(
        &mut self,
        producer: ClientKey,
        sequence_id: u64,
    ) -> Option<(usize, Entry)> {
        let (topic, sent) = self.pending_publishes.get_mut(&producer)?;
        let at = sent.iter().position(|(id, _)| *id == sequence_id)?;
        sent.remove(at).map(|(_, entry)| (*topic, entry))
    }

    /// Nobody will say any more whether so many entries were stored.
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
        // What was there already has no new place.
        if position > log.last.unwrap_or(Position::EARLIEST) {
            log.last = Some(position);
            log.entries += 1;
            let backlogs = self.backlogs.iter_mut();
            let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
            backlogs.for_each(|backlog| backlog.on_stored(position, entry));
        } else {
            // Or its receipt was held back, and it is new: nobody can tell here.
            let backlogs = self.backlogs.iter_mut();
            let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
            backlogs.for_each(|backlog| backlog.may_be_incomplete = true);
        }
    }

    fn on_delivery(&mut self, client_key: ClientKey, delivery: &Delivery) -> Result<(), Violation> {
        // The door knows who is not there.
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
