//! The city's own books, kept at the desk's door from the letters that pass it: the permits of each consumer, and what each
//! subscription has to get. [`super::permits`] and [`super::stalls`] say what they have to come to.

use super::SubscriptionName;
use super::active::Seat;
use super::backlog::{Backlog, Habits};
use super::entries::Entry;
use super::lag::{Claim, Compared};
use super::permits::{Account, Statement};
use super::stalls::{Rules, Stalled, Taker};
use crate::violation::Violation;
use hulse_events::{
    AddConsumer, Delivery, InitialPosition, Rate, SessionLetter, SubscriptionType, ToSession,
    ToTopic, TopicLetter,
};
use hulse_model::{Moment, Position, RequestId, SessionId};
use std::collections::{BTreeMap, VecDeque};

/// Who is here, and what waits.
#[derive(Debug, Default)]
pub struct Books {
    /// How fast each subscription may deliver, if that is limited.
    rate: Option<Rate>,
    now: Moment,
    backlogs: Vec<Backlog>,
    consumers: BTreeMap<Seat, Consumer>,
    /// Publishes without an answer, with their sequence ids, and the topic's number.
    sent: BTreeMap<Seat, (usize, VecDeque<(u64, Entry)>)>,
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
    is_in: bool,
    account: Account,
    /// Bytes that its connection has not taken.
    unwritten_bytes: u64,
    /// How many slots it named.
    slots: Option<i32>,
}

impl Books {
    /// Empty ones.
    #[must_use]
    pub fn new(rate: Rate) -> Books {
        Books {
            rate: Some(rate).filter(|rate| rate.messages > 0),
            ..Books::default()
        }
    }

    /// A turn of a desk begins.
    pub fn turn_begins(&mut self, now: Moment) {
        self.now = now;
    }

    /// The house has died, and everybody in it.
    pub fn house_died(&mut self) {
        self.consumers.clear();
        for (topic, sent) in std::mem::take(&mut self.sent).into_values() {
            self.in_doubt_for_good(topic, sent.len());
        }
        self.seeks.clear();
        for backlog in &mut self.backlogs {
            let log = self.logs.get(&backlog.name.topic);
            backlog.house_died(log.map_or(0, |log| log.entries));
        }
    }

    /// A letter goes in. `topic` is its number in the plan.
    pub fn letter_in(&mut self, topic: usize, letter: &ToTopic) {
        let session = letter.session;
        match &letter.letter {
            TopicLetter::AddProducer(add) => {
                let queue = (topic, VecDeque::new());
                let before = self.sent.insert((session, add.producer_id), queue);
                if let Some((topic, sent)) = before {
                    self.in_doubt_for_good(topic, sent.len());
                }
            }
            TopicLetter::Publish(publish) => {
                if let Some((_, sent)) = self.sent.get_mut(&(session, publish.producer_id)) {
                    sent.push_back((publish.sequence_id, Entry::read(&publish.entry)));
                }
            }
            TopicLetter::AddConsumer(add) => self.comes(topic, session, add),
            TopicLetter::Flow {
                consumer_id,
                permits,
            } => {
                let consumer = self.consumers.get_mut(&(session, *consumer_id));
                if let Some(consumer) = consumer.filter(|consumer| consumer.is_in) {
                    consumer.account.granted(*permits);
                }
            }
            TopicLetter::Written { consumer_id, bytes } => {
                if let Some(consumer) = self.consumers.get_mut(&(session, *consumer_id)) {
                    consumer.unwritten_bytes = consumer.unwritten_bytes.saturating_sub(*bytes);
                }
            }
            TopicLetter::Ack {
                consumer_id,
                kind,
                ids,
                ..
            } => {
                if let Some(backlog) = self.backlog_of((session, *consumer_id)) {
                    backlog.acked(*kind, ids);
                }
            }
            TopicLetter::Redeliver {
                consumer_id,
                positions,
                ..
            } => {
                let seat = (session, *consumer_id);
                if let Some(backlog) = self.backlog_of(seat) {
                    let all = backlog.is_single() || positions.is_empty();
                    backlog.given_back(|at, held| {
                        held.seat == seat && (all || positions.contains(at))
                    });
                }
            }
            TopicLetter::Seek {
                request_id,
                consumer_id,
                ..
            } => {
                if let Some(consumer) = self.consumers.get(&(session, *consumer_id)) {
                    self.seeks.insert((session, *request_id), consumer.backlog);
                    self.backlogs[consumer.backlog].moves();
                }
            }
            TopicLetter::SessionGone => {
                let of_topic = |one: &Consumer| self.backlogs[one.backlog].name.topic == topic;
                let all = self.consumers.range((session, 0)..=(session, u64::MAX));
                let gone = all.filter(|(_, consumer)| of_topic(consumer));
                let gone: Vec<Seat> = gone.map(|(seat, _)| *seat).collect();
                gone.into_iter().for_each(|seat| self.left(seat));
            }
            _ => {}
        }
    }

    /// A letter comes out.
    ///
    /// # Errors
    /// A consumer gets more than it was granted, or the house reckons otherwise.
    pub fn letter_out(&mut self, letter: &ToSession) -> Result<(), Violation> {
        let session = letter.session;
        match &letter.letter {
            SessionLetter::Stored {
                producer_id,
                sequence_id,
                position,
                ..
            } => self.stored((session, *producer_id), *sequence_id, *position),
            SessionLetter::NotStored {
                producer_id,
                sequence_id,
                ..
            } => {
                self.answered((session, *producer_id), *sequence_id);
            }
            SessionLetter::Subscribed { consumer_id, .. } => self.is_in((session, *consumer_id)),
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
                match self.backlog_of(seat) {
                    Some(backlog) if *is_active => backlog.activated(seat),
                    // The next one hears of it only when it asks for messages.
                    Some(backlog) if backlog.active == Some(seat) => backlog.active = None,
                    _ => {}
                }
            }
            SessionLetter::SeekDone { request_id, .. }
            | SessionLetter::RequestRefused { request_id, .. } => {
                if let Some(at) = self.seeks.remove(&(session, *request_id))
                    && !self.seeks.values().any(|other| *other == at)
                {
                    self.backlogs[at].moved();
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

    /// Holds what the house says of a consumer's permits against its account.
    ///
    /// # Errors
    /// They differ.
    pub fn compare(&self, seat: Seat, said: Statement) -> Result<(), Violation> {
        let consumer = self.consumers.get(&seat);
        consumer.map_or(Ok(()), |consumer| {
            let compared = consumer.account.compare(said);
            compared.map_err(|violation| self.about(seat, violation))
        })
    }

    /// Holds what the house says of a subscription's lag against what is left for it.
    ///
    /// # Errors
    /// They differ.
    pub fn compare_lag(
        &mut self,
        subscription: (usize, &str),
        said: Claim,
        rules: &Rules<'_>,
    ) -> Result<Compared, Violation> {
        let in_doubt = self.in_doubt(subscription.0);
        let mut backlogs = self.backlogs.iter_mut();
        let found = backlogs.find(|one| (one.name.topic, &*one.name.name) == subscription);
        found.map_or(Ok(Compared::default()), |found| {
            found.compare_lag(said, in_doubt, rules)
        })
    }

    /// Entries that a subscription has to get, as far as known.
    pub fn waiting_for(&self, subscription: (usize, &str)) -> impl Iterator<Item = Position> {
        let mut backlogs = self.backlogs.iter();
        let found = backlogs.find(|one| (one.name.topic, &*one.name.name) == subscription);
        found
            .into_iter()
            .flat_map(|one| one.waiting.keys().copied())
    }

    /// Says which entry of a topic could go to somebody and does not, though the house has nothing else to do.
    #[must_use]
    pub fn find_stalled(&self, topic: usize, rules: &Rules<'_>) -> Option<Stalled> {
        let in_doubt = self.in_doubt(topic);
        let mut backlogs = self.backlogs.iter().enumerate();
        backlogs.find_map(|(at, backlog)| {
            if backlog.name.topic != topic || backlog.waiting.is_empty() {
                return None;
            }
            let here = |one: &&Consumer| one.backlog == at && one.is_in;
            let here = self.consumers.iter().filter(|(_, one)| here(one));
            let takers: Vec<Taker> = here.map(|(seat, one)| one.as_taker(*seat)).collect();
            backlog.find_stalled(&takers, in_doubt, rules)
        })
    }

    /// Somebody had a topic's old entries read; or it was closed, and who wants to know has to read them anew.
    pub fn counted(&mut self, topic: usize, is_counted: bool) {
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
    pub fn deleted(&mut self, topic: usize) -> Position {
        let sent = self.sent.values_mut().filter(|(to, _)| *to == topic);
        sent.for_each(|(_, sent)| sent.clear());
        let backlogs = self.backlogs.iter_mut();
        let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
        backlogs.for_each(|backlog| backlog.unknown = 0);
        let last = self.logs.remove(&topic).and_then(|log| log.last);
        last.unwrap_or(Position::EARLIEST)
    }

    /// The last entry of a topic that has a receipt.
    #[must_use]
    pub fn last_of(&self, topic: usize) -> Option<Position> {
        self.logs.get(&topic)?.last
    }

    /// Whether a subscription of a topic surely has something to get.
    #[must_use]
    pub fn is_needed(&self, topic: usize) -> bool {
        !self.surely_there(topic).is_empty()
    }

    /// Whether a subscription has not acknowledged all that it has to get, and does not give anything up.
    #[must_use]
    pub fn is_behind(&self, subscription: &SubscriptionName) -> bool {
        let mut backlogs = self.backlogs.iter();
        let found = backlogs.find(|one| one.name == *subscription);
        found.is_some_and(|found| !found.habits.retries && found.needs().next().is_some())
    }

    /// Somebody waits for the end of a subscription, or nobody does any more.
    pub fn ends(&mut self, subscription: &SubscriptionName, is_ending: bool) {
        let mut backlogs = self.backlogs.iter_mut();
        if let Some(found) = backlogs.find(|one| one.name == *subscription) {
            found.is_ending = is_ending;
        }
    }

    /// A subscription is gone, or, if that is not certain, may be. Answers with the last entry of its topic.
    pub fn ended(&mut self, subscription: &SubscriptionName, is_certain: bool) -> Position {
        let log = self.logs.get(&subscription.topic);
        let there = log.map_or(0, |log| log.entries);
        let last = log.and_then(|log| log.last);
        let mut backlogs = self.backlogs.iter_mut();
        if let Some(found) = backlogs.find(|one| one.name == *subscription) {
            found.ended(there, is_certain);
        }
        last.unwrap_or(Position::EARLIEST)
    }

    /// Publishes without an answer.
    fn in_doubt(&self, topic: usize) -> usize {
        let sent = self.sent.values().filter(|(to, _)| *to == topic);
        sent.map(|(_, sent)| sent.len()).sum()
    }

    fn comes(&mut self, topic: usize, session: SessionId, add: &AddConsumer) {
        let seat = (session, add.consumer_id);
        if self.consumers.get(&seat).is_some_and(|there| there.is_in) {
            return;
        }
        let has = |start: &str| add.properties.iter().any(|(key, _)| key.starts_with(start));
        let habits = Habits {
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
            let there = self.logs.get(&topic).map_or(0, |log| log.entries);
            let backlog = Backlog::new(name, add.subscription_type, habits, there);
            self.backlogs.push(backlog);
            self.backlogs.len() - 1
        });
        self.backlogs[backlog].begins_late = add.initial_position == InitialPosition::Latest;
        let named = add.keys.slots.iter().map(|(first, last)| last - first + 1);
        let consumer = Consumer {
            backlog,
            is_in: false,
            account: Account::default(),
            unwritten_bytes: 0,
            slots: add.keys.is_sticky.then(|| named.sum()),
        };
        self.consumers.insert(seat, consumer);
    }

    fn is_in(&mut self, seat: Seat) {
        let consumer = self.consumers.get_mut(&seat);
        if let Some(consumer) = consumer.filter(|consumer| !consumer.is_in) {
            consumer.is_in = true;
            let at = consumer.backlog;
            if self.backlogs[at].begins_now() {
                let there = self.surely_there(self.backlogs[at].name.topic);
                let backlog = &mut self.backlogs[at];
                there
                    .into_iter()
                    .for_each(|(position, entry)| backlog.waits_for(position, entry));
            }
            let backlog = &mut self.backlogs[at];
            backlog.exists = true;
            backlog.has_visitors = true;
            backlog.crew_changed(self.now);
            if backlog.kind == SubscriptionType::Exclusive {
                // It is told nothing more: it is alone.
                backlog.activated(seat);
            }
        }
    }

    /// What some subscription of a topic still needs cannot have gone.
    fn surely_there(&self, topic: usize) -> Vec<(Position, Entry)> {
        let all = self.backlogs.iter();
        let all = all.filter(|one| one.name.topic == topic && !one.habits.retries);
        all.flat_map(Backlog::needs).collect()
    }

    fn left(&mut self, seat: Seat) {
        if let Some(consumer) = self.consumers.remove(&seat)
            && consumer.is_in
        {
            let here = |other: &Consumer| other.is_in && other.backlog == consumer.backlog;
            let has_visitors = self.consumers.values().any(here);
            let backlog = &mut self.backlogs[consumer.backlog];
            backlog.has_visitors = has_visitors;
            backlog.given_back(|_, held| held.seat == seat);
            backlog.crew_changed(self.now);
            backlog.active.take_if(|active| *active == seat);
        }
    }

    /// What was sent with that sequence id, and the topic's number. A refusal overtakes receipts.
    fn answered(&mut self, producer: Seat, sequence_id: u64) -> Option<(usize, Entry)> {
        let (topic, sent) = self.sent.get_mut(&producer)?;
        let at = sent.iter().position(|(id, _)| *id == sequence_id)?;
        sent.remove(at).map(|(_, entry)| (*topic, entry))
    }

    /// Nobody will say any more whether so many entries were stored.
    fn in_doubt_for_good(&mut self, topic: usize, entries: usize) {
        self.logs.entry(topic).or_default().entries += entries;
        let backlogs = self.backlogs.iter_mut();
        let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
        backlogs.for_each(|backlog| backlog.unknown += entries);
    }

    fn stored(&mut self, producer: Seat, sequence_id: u64, position: Position) {
        let Some((topic, entry)) = self.answered(producer, sequence_id) else {
            return;
        };
        let log = self.logs.entry(topic).or_default();
        // What was there already has no new place.
        if position > log.last.unwrap_or(Position::EARLIEST) {
            log.last = Some(position);
            log.entries += 1;
            let backlogs = self.backlogs.iter_mut();
            let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
            backlogs.for_each(|backlog| backlog.stored(position, entry));
        } else {
            // Or its receipt was held back, and it is new: nobody can tell here.
            let backlogs = self.backlogs.iter_mut();
            let backlogs = backlogs.filter(|backlog| backlog.name.topic == topic);
            backlogs.for_each(|backlog| backlog.misses_some = true);
        }
    }

    fn delivered(&mut self, seat: Seat, delivery: &Delivery) -> Result<(), Violation> {
        // The door knows who is not there.
        let Some(consumer) = self.consumers.get_mut(&seat) else {
            return Ok(());
        };
        consumer.unwritten_bytes += delivery.entry.len() as u64;
        let backlog = &mut self.backlogs[consumer.backlog];
        let entry = backlog.delivered(seat, delivery);
        if let Some(rate) = self.rate {
            backlog.pays(delivery.permits, rate, self.now);
        }
        let left = delivery.ack_set.as_ref();
        let sent = consumer.account.sent(&entry, left, delivery.permits);
        sent.map_err(|violation| self.about(seat, violation))
    }

    fn backlog_of(&mut self, seat: Seat) -> Option<&mut Backlog> {
        let consumer = self.consumers.get(&seat)?;
        self.backlogs.get_mut(consumer.backlog)
    }

    fn about(&self, (session, consumer_id): Seat, violation: Violation) -> Violation {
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
    fn as_taker(&self, seat: Seat) -> Taker {
        Taker {
            seat,
            permits: self.account.available(),
            unwritten_bytes: self.unwritten_bytes,
            slots: self.slots,
        }
    }
}
