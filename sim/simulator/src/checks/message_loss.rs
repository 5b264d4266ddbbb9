//! No confirmed message is lost: whatever got a receipt reaches every durable subscription that existed before the
//! message was first sent, if it wants it. What it does not want it never gets.

use super::{MessageName, SubscriptionName};
use crate::plan::MessageFilter;
use crate::violation::Violation;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "confirmed message lost";

/// What was sent, confirmed and received, over all lives of the house. Producers count their messages from 0, so that
/// everything lies in rows.
#[derive(Debug, Default)]
pub struct ConfirmedMessages {
    /// Orders sends and subscriptions.
    tick: u64,
    /// By producer.
    producers: Vec<Vec<Sent>>,
    /// The topic of each producer.
    topics: Vec<usize>,
    subscriptions: BTreeMap<SubscriptionName, Received>,
    confirmed: u64,
    /// Confirmed messages that did not arrive yet, each counted for every subscription that must get it.
    missing: u64,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    /// When it was first sent.
    at: u64,
    is_confirmed: bool,
    /// It will not be confirmed any more.
    is_abandoned: bool,
}

#[derive(Debug)]
struct Received {
    /// When it was first confirmed to exist.
    since: u64,
    filter: MessageFilter,
    /// By producer, then by number.
    messages: Vec<Vec<bool>>,
}

impl Received {
    /// Whether it has to get a message that was sent then, once that is confirmed.
    fn expects(&self, message: MessageName, sent: &Sent) -> bool {
        sent.at > self.since && self.filter.matches(message)
    }

    fn has(&self, message: MessageName) -> bool {
        let row = self.messages.get(message.producer);
        row.and_then(|row| row.get(message.number as usize))
            .is_some_and(|has| *has)
    }

    /// True if it is new.
    fn add(&mut self, message: MessageName) -> bool {
        let number = message.number as usize;
        if self.messages.len() <= message.producer {
            self.messages.resize(message.producer + 1, Vec::new());
        }
        let row = &mut self.messages[message.producer];
        if row.len() <= number {
            row.resize(number + 1, false);
        }
        !std::mem::replace(&mut row[number], true)
    }
}

impl ConfirmedMessages {
    /// A message was sent for the first time: the next of its producer.
    pub fn on_send(&mut self, topic: usize, message: MessageName) {
        self.tick += 1;
        if self.producers.len() <= message.producer {
            self.producers.resize(message.producer + 1, Vec::new());
            self.topics.resize(message.producer + 1, usize::MAX);
        }
        self.topics[message.producer] = topic;
        let row = &mut self.producers[message.producer];
        // Invariant: the seats number their messages without gaps.
        assert_eq!(row.len() as u64, message.number, "numbers of a producer");
        row.push(Sent {
            at: self.tick,
            is_confirmed: false,
            is_abandoned: false,
        });
    }

    /// Its receipt came. False if it had one before.
    pub fn on_receipt(&mut self, message: MessageName) -> bool {
        let row = self.producers.get_mut(message.producer);
        let sent = row.and_then(|row| row.get_mut(message.number as usize));
        let Some(sent) = sent.filter(|sent| !sent.is_confirmed) else {
            return false;
        };
        sent.is_confirmed = true;
        self.confirmed += 1;
        let (sent, topic) = (*sent, self.topics[message.producer]);
        let waiting = self.subscriptions.iter().filter(|(name, received)| {
            name.topic == topic && received.expects(message, &sent) && !received.has(message)
        });
        self.missing += waiting.count() as u64;
        true
    }

    /// Its producer does not wait for its receipt any more, or never sent all of it.
    pub fn on_abandoned(&mut self, message: MessageName) {
        let row = self.producers.get_mut(message.producer);
        if let Some(sent) = row.and_then(|row| row.get_mut(message.number as usize)) {
            sent.is_abandoned = true;
        }
    }

    /// Whether nobody minds if the subscription never gets the message (again). Of one that is older than the subscription it
    /// may get the end only; where it `has_begun` to get it, the rest will come.
    #[must_use]
    pub fn is_settled(
        &self,
        subscription: &SubscriptionName,
        message: MessageName,
        has_begun: bool,
    ) -> bool {
        let row = self.producers.get(message.producer);
        let sent = row.and_then(|row| row.get(message.number as usize));
        let received = self.subscriptions.get(subscription);
        sent.zip(received).is_none_or(|(sent, received)| {
            let is_expected = has_begun || received.expects(message, sent);
            sent.is_abandoned || received.has(message) || !is_expected
        })
    }

    /// Whether its producer waits for no receipt.
    #[must_use]
    pub fn is_abandoned(&self, message: MessageName) -> bool {
        let row = self.producers.get(message.producer);
        let sent = row.and_then(|row| row.get(message.number as usize));
        sent.is_some_and(|sent| sent.is_abandoned)
    }

    /// A durable subscription is confirmed to exist.
    pub fn on_subscribed(&mut self, subscription: &SubscriptionName, filter: MessageFilter) {
        self.tick += 1;
        if !self.subscriptions.contains_key(subscription) {
            let received = Received {
                since: self.tick,
                filter,
                messages: Vec::new(),
            };
            self.subscriptions.insert(subscription.clone(), received);
        }
    }

    /// A message came to somebody of whom nothing else is known here.
    ///
    /// # Errors
    /// Nobody ever sent it to that topic.
    pub fn expect_sent(
        &self,
        subscription: &SubscriptionName,
        message: MessageName,
    ) -> Result<(), Violation> {
        let row = self.producers.get(message.producer);
        let sent = row.filter(|row| message.number < row.len() as u64);
        match sent.is_some_and(|_| self.topics[message.producer] == subscription.topic) {
            true => Ok(()),
            false => Err(phantom_message(subscription, message)),
        }
    }

    /// A consumer of the subscription received a message. True if it is the first time for the subscription.
    ///
    /// # Errors
    /// Nobody ever sent it, nobody ever subscribed, or it was not wanted.
    pub fn on_receive(
        &mut self,
        subscription: &SubscriptionName,
        message: MessageName,
    ) -> Result<bool, Violation> {
        let row = self.producers.get(message.producer);
        let sent = row.and_then(|row| row.get(message.number as usize));
        let sent = sent.filter(|_| self.topics[message.producer] == subscription.topic);
        let received = self.subscriptions.get_mut(subscription);
        let (Some(sent), Some(received)) = (sent, received) else {
            return Err(phantom_message(subscription, message));
        };
        if !received.filter.matches(message) {
            let text = format!("{subscription} got {message}, which its filter leaves out");
            return Err(Violation::new("only what was wanted", text));
        }
        let is_new = received.add(message);
        if is_new && sent.is_confirmed && received.expects(message, sent) {
            self.missing -= 1;
        }
        Ok(is_new)
    }

    /// The subscription gave a message up, and who reads its dead letters got it. Perhaps none of its own consumers did: one
    /// may have left while the message was on its way.
    ///
    /// # Errors
    /// As [`ConfirmedMessages::on_receive`], for a subscription that is known to exist.
    pub fn on_dead_letter(
        &mut self,
        subscription: &SubscriptionName,
        message: MessageName,
    ) -> Result<(), Violation> {
        match self.subscriptions.contains_key(subscription) {
            true => self.on_receive(subscription, message).map(drop),
            false => Ok(()),
        }
    }

    /// Whether the subscription has to get the message, and has not.
    #[must_use]
    pub fn is_missing(&self, subscription: &SubscriptionName, message: MessageName) -> bool {
        let row = self.producers.get(message.producer);
        let sent = row.and_then(|row| row.get(message.number as usize));
        let received = self.subscriptions.get(subscription);
        sent.zip(received).is_some_and(|(sent, received)| {
            sent.is_confirmed && received.expects(message, sent) && !received.has(message)
        })
    }

    /// A message that is missing will not come, and that is right.
    pub fn on_expired(&mut self, subscription: &SubscriptionName, message: MessageName) {
        if self.is_missing(subscription, message)
            && let Some(received) = self.subscriptions.get_mut(subscription)
        {
            received.add(message);
            self.missing -= 1;
        }
    }

    /// How many messages got a receipt.
    #[must_use]
    pub fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Whether everything confirmed has arrived where it must.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.missing == 0
    }

    /// What is confirmed and has not arrived where it must.
    #[must_use]
    pub fn missing(&self) -> Vec<(SubscriptionName, MessageName)> {
        let mut missing = Vec::new();
        for (name, received) in &self.subscriptions {
            let rows = self.producers.iter().enumerate();
            for (producer, row) in rows.filter(|(at, _)| self.topics[*at] == name.topic) {
                for (number, sent) in (0..).zip(row) {
                    let message = MessageName { producer, number };
                    let expected = sent.is_confirmed && received.expects(message, sent);
                    if expected && !received.has(message) {
                        missing.push((name.clone(), message));
                    }
                }
            }
        }
        missing
    }

    /// To be asked when everything had time to arrive.
    ///
    /// # Errors
    /// Something confirmed is missing.
    pub fn finish(&self) -> Result<(), Violation> {
        let missing = self.missing();
        let Some((subscription, message)) = missing.first() else {
            return Ok(());
        };
        Err(Violation::new(
            CHECK,
            format!(
                "{message} has a receipt and never reached {subscription} ({} such in all)",
                missing.len()
            ),
        ))
    }
}

fn phantom_message(subscription: &SubscriptionName, message: MessageName) -> Violation {
    let text = format!("{subscription} got {message}, which nobody sent it");
    Violation::new("message made up", text)
}
