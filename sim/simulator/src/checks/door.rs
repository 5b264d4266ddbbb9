//! At the desk's door: letters in and out, in the order in which the desk saw and wrote them. A connection's delays do
//! not blur anything here: after an `AckDone` was written, nothing acknowledged by it may be written.

use super::SubscriptionName;
use super::acks::ConfirmedAcks;
use super::active::{ActiveConsumers, Seat};
use super::books::Books;
use super::dead_letters::DeadLetters;
use super::deletions::Deletions;
use super::endings::{Endings, Fate};
use super::exclusive::ExclusiveAccess;
use super::keys::HeldKeys;
use super::terminations::Terminations;
use crate::plan::{Chore, Plan};
use crate::rivals::is_rival;
use crate::violation::Violation;
use hulse_events::{
    AckId, AckKind, Delivery, SessionLetter, SubscriptionType, TaskResult, ToSession, ToTopic,
    TopicLetter, TopicTask,
};
use hulse_model::{ConsumerId, Position, RequestId, SessionId};
use std::collections::BTreeMap;

/// What the doorkeeper knows.
#[derive(Debug, Default)]
pub struct Door {
    /// Over all lives of the house.
    acks: ConfirmedAcks,
    /// What becomes of messages that are given back, over all lives, too.
    pub dead_letters: DeadLetters,
    /// Permits, and what waits.
    pub books: Books,
    /// Subscriptions that end.
    pub endings: Endings,
    /// Topics that are deleted.
    pub deletions: Deletions,
    /// Topics that are at their end.
    pub terminations: Terminations,
    exclusive: ExclusiveAccess,
    expires: bool,
    sees_unloads: bool,
    active: ActiveConsumers,
    keys: HeldKeys,
    consumers: BTreeMap<Seat, Consumer>,
    /// Acks with a receipt that were not answered yet.
    waiting: BTreeMap<(SessionId, RequestId), (SubscriptionName, AckKind, Vec<AckId>)>,
    /// Seeks that were not answered yet.
    seeks: BTreeMap<(SessionId, RequestId), SubscriptionName>,
    /// What an operator wants done, and of which topic.
    tasks: BTreeMap<RequestId, (usize, TopicTask)>,
}

#[derive(Debug)]
struct Consumer {
    subscription: SubscriptionName,
    kind: SubscriptionType,
    /// Keys are shared out, and each keeps its order.
    keeps_keys: bool,
    reads_dead_letters: bool,
    is_in: bool,
    /// It has asked to leave.
    is_leaving: bool,
}

impl Door {
    /// Where messages come to an end by themselves, nobody at the door can tell who still holds which key.
    #[must_use]
    pub fn new(plan: &Plan) -> Door {
        Door {
            expires: plan.expires(),
            sees_unloads: plan.chores.contains(&Chore::Unload),
            books: Books::new(plan.limits.dispatch_rate),
            ..Door::default()
        }
    }

    /// The house has died: whoever was in it is gone. What was confirmed stays confirmed.
    pub fn house_died(&mut self) {
        self.active = ActiveConsumers::default();
        self.keys = HeldKeys::default();
        self.consumers.clear();
        self.waiting.clear();
        self.seeks.clear();
        self.tasks.clear();
        self.acks.house_died();
        self.exclusive.house_died();
        self.terminations.house_died();
        for topic in self.deletions.house_died() {
            self.topic_ended(topic, Fate::InDoubt);
        }
        self.books.house_died();
        for subscription in self.endings.house_died() {
            self.ended(subscription, Fate::InDoubt);
        }
    }

    /// A letter goes in. `topic` is its number in the plan.
    pub fn letter_in(&mut self, topic: usize, letter: &ToTopic) {
        self.books.letter_in(topic, letter);
        if is_rival(letter.session) {
            self.exclusive.letter_in(letter);
        }
        let session = letter.session;
        match &letter.letter {
            TopicLetter::AddProducer(add) => {
                self.terminations
                    .produces((session, add.producer_id), topic);
                self.deletions.produces((session, add.producer_id), topic);
            }
            TopicLetter::DeleteTopic { request_id, force } => {
                let is_used = self.consumers.values().any(|consumer| {
                    let is_there = consumer.is_in && !consumer.is_leaving;
                    is_there && consumer.subscription.topic == topic
                });
                let request = (session, *request_id);
                self.deletions.asked(request, topic, is_used, *force);
            }
            TopicLetter::AddConsumer(add) => {
                let subscription = SubscriptionName {
                    topic,
                    name: add.subscription.as_str().into(),
                };
                self.dead_letters
                    .subscribes(&subscription, &letter.topic, &add.properties);
                self.endings.subscribes(&subscription, add);
                let consumer = Consumer {
                    subscription,
                    reads_dead_letters: letter.topic.as_str().ends_with("-DLQ"),
                    kind: add.subscription_type,
                    keeps_keys: add.subscription_type == SubscriptionType::KeyShared
                        && !add.keys.out_of_order
                        && !self.expires,
                    is_in: false,
                    is_leaving: false,
                };
                self.consumers.insert((session, add.consumer_id), consumer);
            }
            TopicLetter::Ack {
                consumer_id,
                request_id,
                kind,
                ids,
            } => {
                if let Some(consumer) = self.consumers.get(&(session, *consumer_id)) {
                    if consumer.keeps_keys {
                        self.keys.acked(&consumer.subscription, *kind, ids);
                    }
                    self.dead_letters.acked(&consumer.subscription, *kind, ids);
                    let ack = (consumer.subscription.clone(), *kind, ids.clone());
                    match request_id {
                        Some(request) => drop(self.waiting.insert((session, *request), ack)),
                        None if self.sees_unloads => self.acks.sent(ack),
                        None => {}
                    }
                }
            }
            TopicLetter::Seek {
                request_id,
                consumer_id,
                ..
            } => {
                if let Some(consumer) = self.consumers.get(&(session, *consumer_id)) {
                    self.acks.moves(&consumer.subscription);
                    let subscription = consumer.subscription.clone();
                    self.seeks.insert((session, *request_id), subscription);
                }
            }
            TopicLetter::Redeliver {
                consumer_id,
                positions,
                ..
            } => self.gives_back((session, *consumer_id), positions),
            TopicLetter::CloseConsumer { consumer_id, .. } => {
                let seat = (session, *consumer_id);
                self.gives_back(seat, &[]);
                if let Some(consumer) = self.consumers.get_mut(&seat) {
                    consumer.is_leaving = true;
                }
            }
            TopicLetter::Unsubscribe {
                request_id,
                consumer_id,
                force,
            } => {
                let seat = (session, *consumer_id);
                if let Some(consumer) = self.consumers.get(&seat) {
                    let subscription = consumer.subscription.clone();
                    self.asked_to_end((session, *request_id), Some(seat), subscription, *force);
                }
            }
            TopicLetter::DoTask { request_id, task } => {
                if **task == TopicTask::Terminate {
                    self.terminations.asked(topic);
                }
                if let TopicTask::Unsubscribe {
                    subscription,
                    force,
                } = &**task
                {
                    let name = subscription.as_str().into();
                    let subscription = SubscriptionName { topic, name };
                    self.asked_to_end((session, *request_id), None, subscription, *force);
                }
                self.tasks.insert(*request_id, (topic, (**task).clone()));
            }
            TopicLetter::SessionGone => {
                let seats: Vec<Seat> = self
                    .consumers
                    .range((session, 0)..=(session, u64::MAX))
                    .map(|(seat, _)| *seat)
                    .collect();
                for seat in seats {
                    // A session may hold consumers of several topics; each topic hears of its end.
                    if self
                        .consumers
                        .get(&seat)
                        .is_some_and(|consumer| consumer.subscription.topic == topic)
                    {
                        self.left(seat);
                    }
                }
            }
            _ => {}
        }
    }

    /// A letter comes out.
    ///
    /// # Errors
    /// It breaks a promise.
    pub fn letter_out(&mut self, letter: &ToSession) -> Result<(), Violation> {
        if is_rival(letter.session) {
            self.exclusive.letter_out(letter)?;
        }
        self.decide_out(letter)?;
        self.terminations.letter_out(letter)?;
        self.books.letter_out(letter)?;
        if let Some((subscription, fate)) = self.endings.letter_out(letter)? {
            self.ended(subscription, fate);
        }
        if let Some((topic, fate)) = self.deletions.letter_out(letter)? {
            self.topic_ended(topic, fate);
        }
        Ok(())
    }

    fn decide_out(&mut self, letter: &ToSession) -> Result<(), Violation> {
        let session = letter.session;
        match &letter.letter {
            SessionLetter::Subscribed { consumer_id, .. } => {
                if let Some(consumer) = self.consumers.get_mut(&(session, *consumer_id)) {
                    consumer.is_in = true;
                    if consumer.kind == SubscriptionType::Exclusive {
                        // It is told nothing more: it is alone.
                        let seat = (session, *consumer_id);
                        self.active.told(&consumer.subscription, seat, true);
                    }
                }
            }
            SessionLetter::SubscribeRefused { consumer_id, .. }
            | SessionLetter::ConsumerLeft { consumer_id, .. }
            | SessionLetter::CloseConsumer { consumer_id }
            | SessionLetter::UnloadedConsumer { consumer_id }
            | SessionLetter::Unsubscribed { consumer_id, .. } => self.left((session, *consumer_id)),
            SessionLetter::ActiveConsumerChanged {
                consumer_id,
                is_active,
            } => {
                let seat = (session, *consumer_id);
                if let Some(consumer) = self.consumers.get(&seat) {
                    self.active.told(&consumer.subscription, seat, *is_active);
                }
            }
            SessionLetter::SeekDone { request_id, .. }
            | SessionLetter::RequestRefused { request_id, .. } => {
                let subscription = self.seeks.remove(&(session, *request_id));
                let is_over = |name: &SubscriptionName| !self.seeks.values().any(|on| on == name);
                if let Some(subscription) = subscription.filter(is_over) {
                    self.acks.moved(&subscription);
                }
            }
            SessionLetter::AckDone {
                request_id,
                refusal,
                ..
            } => {
                let waiting = self.waiting.remove(&(session, *request_id));
                if let (Some((subscription, kind, ids)), None) = (waiting, refusal) {
                    self.acks.confirmed(&subscription, kind, &ids);
                }
            }
            SessionLetter::TaskDone { request_id, result } => {
                let task = self.tasks.remove(request_id);
                if let (Some((topic, TopicTask::Terminate)), Ok(TaskResult::Position(last))) =
                    (&task, result)
                {
                    let stored = self.books.last_of(*topic);
                    // Where all is done, the log may hold nothing any more, and has no last entry.
                    let is_there = last.ledger >= 0 || self.books.is_needed(*topic);
                    let stored = stored.filter(|_| is_there);
                    self.terminations.ended(*topic, *last, stored)?;
                }
                if let Some((topic, task)) = task {
                    self.task_done(topic, &task, result.is_ok());
                }
            }
            SessionLetter::EndReached { consumer_id } => {
                if let Some(consumer) = self.consumers.get(&(session, *consumer_id)) {
                    let name = &consumer.subscription;
                    let is_behind = !self.expires && self.books.is_behind(name);
                    self.terminations.told_end(name.topic, is_behind)?;
                }
            }
            SessionLetter::Deliver {
                consumer_id,
                deliveries,
            } => {
                for delivery in deliveries {
                    self.delivered((session, *consumer_id), delivery)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The desk has said all that it says about one input.
    ///
    /// # Errors
    /// It breaks a promise.
    pub fn turn_over(&self) -> Result<(), Violation> {
        self.active.check()
    }

    /// How many acks were confirmed.
    #[must_use]
    pub fn acks_confirmed(&self) -> u64 {
        self.acks.count()
    }

    fn delivered(&mut self, seat: Seat, delivery: &Delivery) -> Result<(), Violation> {
        let (session, consumer_id): (SessionId, ConsumerId) = seat;
        let Some(consumer) = self.consumers.get(&seat).filter(|consumer| consumer.is_in) else {
            return Err(Violation::new(
                "delivery to nobody",
                format!(
                    "{} goes to consumer {consumer_id} of {session}, which is not there",
                    delivery.position
                ),
            ));
        };
        let subscription = consumer.subscription.clone();
        if consumer.keeps_keys {
            self.keys.delivered(&subscription, seat, delivery)?;
        }
        if matches!(
            consumer.kind,
            SubscriptionType::Exclusive | SubscriptionType::Failover
        ) {
            self.active.delivered(&subscription, seat)?;
        }
        if consumer.reads_dead_letters {
            self.dead_letters.arrived(delivery)?;
        }
        self.dead_letters.delivered(&subscription, delivery);
        self.endings.delivered(&subscription, delivery)?;
        self.acks.delivered(&subscription, delivery)
    }

    /// Others have filled the disk, or made room again.
    pub fn disk_is_short(&mut self, is_short: bool) {
        self.acks.disk_is_short(is_short);
    }

    fn task_done(&mut self, topic: usize, task: &TopicTask, is_ok: bool) {
        match task {
            TopicTask::Count => self.books.counted(topic, true),
            // What an earlier process began is finished now, or was never begun.
            TopicTask::Open => self.deletions.opened(topic),
            TopicTask::Unload if is_ok => {
                self.books.counted(topic, false);
                self.acks.saved(topic);
            }
            _ => {}
        }
    }

    /// Who has asked, if it is one of its consumers, and for the end of which subscription.
    fn asked_to_end(
        &mut self,
        request: (SessionId, RequestId),
        asker: Option<Seat>,
        subscription: SubscriptionName,
        force: bool,
    ) {
        let is_used = self.consumers.iter().any(|(seat, consumer)| {
            let is_there = consumer.is_in && !consumer.is_leaving;
            is_there && consumer.subscription == subscription && Some(*seat) != asker
        });
        self.books.ends(&subscription, true);
        self.endings.asked(request, subscription, is_used, force);
    }

    /// A topic that was to be deleted is, or is not.
    fn topic_ended(&mut self, topic: usize, fate: Fate) {
        if fate == Fate::Stays {
            return;
        }
        let subscriptions = self.books.subscriptions_of(topic);
        for subscription in &subscriptions {
            self.ended(subscription.clone(), fate);
        }
        if fate == Fate::Ended {
            let last = self.books.deleted(topic);
            self.deletions.gone(topic, last);
            for subscription in subscriptions {
                self.endings.ended_with_topic(subscription, last);
            }
        }
    }

    /// A subscription that was to end has, or has not.
    fn ended(&mut self, subscription: SubscriptionName, fate: Fate) {
        let is_ending = self.endings.is_ending(&subscription);
        self.books.ends(&subscription, is_ending);
        if fate == Fate::Stays {
            return;
        }
        self.acks.ended(&subscription);
        self.keys.ended(&subscription);
        let is_certain = fate == Fate::Ended;
        let last = self.books.ended(&subscription, is_certain);
        match is_certain {
            true => self.endings.ended(subscription, last),
            false => self.endings.in_doubt(&subscription),
        }
    }

    fn gives_back(&mut self, seat: Seat, positions: &[Position]) {
        if let Some(consumer) = self.consumers.get(&seat)
            && consumer.keeps_keys
        {
            self.keys
                .given_back(&consumer.subscription, seat, positions);
        }
    }

    fn left(&mut self, seat: Seat) {
        self.gives_back(seat, &[]);
        if let Some(consumer) = self.consumers.remove(&seat) {
            self.active.left(&consumer.subscription, seat);
        }
    }
}
