//! Checks that no confirmed message is lost. A message with a receipt must reach every durable
//! subscription that existed before it was first sent and whose filter matches it. Filtered-out
//! messages must never be delivered.

use super::{MessageName, SubscriptionName};
use crate::plan::MessageFilter;
use crate::violation::Violation;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "confirmed message lost";

/// Sent, confirmed and received messages, across broker restarts. Producers number their messages
/// from 0, so the numbers serve as vector indexes.
#[derive(Debug, Default)]
pub struct ConfirmedMessages {
    /// Logical clock that orders sends and subscriptions.
    tick: u64,
    /// By producer.
    producers: Vec<Vec<Sent>>,
    /// The topic of each producer.
    topics: Vec<usize>,
    subscriptions: BTreeMap<SubscriptionName, Received>,
    confirmed: u64,
    /// Confirmed messages not yet received, counted once per subscription that expects them.
    missing: u64,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    /// When it was first sent.
    at: u64,
    is_confirmed: bool,
    /// No receipt will arrive.
    is_abandoned: bool,
    /// It was confirmed before the backup of the metadata store.
    is_backed_up: bool,
    /// An operator has accepted that it may be lost.
    is_given_up: bool,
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
    /// Whether the subscription must receive this message once it is confirmed.
    fn expects(&self, message: MessageName, sent: &Sent) -> bool {
        sent.at > self.since && !sent.is_given_up && self.filter.matches(message)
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
    /// Records the first send of a producer's next message.
    pub fn on_send(&mut self, topic: usize, message: MessageName) {
        self.tick += 1;
        if self.producers.len() <= message.producer {
            self.producers.resize(message.producer + 1, Vec::new());
            self.topics.resize(message.producer + 1, usize::MAX);
        }
        self.topics[message.producer] = topic;
        let row = &mut self.producers[message.producer];
        // Invariant: producers number their messages without gaps.
        assert_eq!(
            row.len() as u64,
            message.number,
            "message numbers must be consecutive"
        );
        row.push(Sent {
            at: self.tick,
            is_confirmed: false,
            is_abandoned: false,
            is_backed_up: false,
            is_given_up: false,
        });
    }

    /// Records a send receipt. Returns false if the message was already confirmed.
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

    /// Records that the producer stopped waiting for the receipt, or never sent all chunks.
    pub fn on_abandoned(&mut self, message: MessageName) {
        let row = self.producers.get_mut(message.producer);
        if let Some(sent) = row.and_then(|row| row.get_mut(message.number as usize)) {
            sent.is_abandoned = true;
        }
    }

    /// Whether the subscription need not receive the message (again). It may get only the last
    /// chunks of a message older than itself, but if it `has_begun` with the first chunk, the rest
    /// must follow.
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

    /// Whether the producer stopped waiting for the receipt.
    #[must_use]
    pub fn is_abandoned(&self, message: MessageName) -> bool {
        let row = self.producers.get(message.producer);
        let sent = row.and_then(|row| row.get(message.number as usize));
        sent.is_some_and(|sent| sent.is_abandoned)
    }

    /// Records that a durable subscription exists.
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

    /// Checks a message received by a subscription that is not tracked here.
    ///
    /// # Errors
    /// The message was never sent to that topic.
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

    /// Records a received message. Returns true if it is new to the subscription.
    ///
    /// # Errors
    /// The message was never sent, the subscription is unknown, or its filter excludes the message.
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
            let text = format!("{subscription} received {message}, which its filter excludes");
            return Err(Violation::new("filtered message delivered", text));
        }
        let is_new = received.add(message);
        if is_new && sent.is_confirmed && received.expects(message, sent) {
            self.missing -= 1;
        }
        Ok(is_new)
    }

    /// Records that a message arrived in the subscription's dead-letter topic. Its own consumers
    /// may never have seen it, if they disconnected during delivery.
    ///
    /// # Errors
    /// As [`ConfirmedMessages::on_receive`], if the subscription is known to exist.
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

    /// Whether the subscription still has to receive the message.
    #[must_use]
    pub fn is_missing(&self, subscription: &SubscriptionName, message: MessageName) -> bool {
        let row = self.producers.get(message.producer);
        let sent = row.and_then(|row| row.get(message.number as usize));
        let received = self.subscriptions.get(subscription);
        sent.zip(received).is_some_and(|(sent, received)| {
            sent.is_confirmed && received.expects(message, sent) && !received.has(message)
        })
    }

    /// Stops expecting a message that expired legitimately.
    pub fn on_expired(&mut self, subscription: &SubscriptionName, message: MessageName) {
        if self.is_missing(subscription, message)
            && let Some(received) = self.subscriptions.get_mut(subscription)
        {
            received.add(message);
            self.missing -= 1;
        }
    }

    /// Records a backup of the metadata store.
    pub fn on_backup(&mut self) {
        for sent in self.producers.iter_mut().flatten() {
            sent.is_backed_up = sent.is_confirmed;
        }
    }

    /// Stops expecting the messages so far that were not confirmed before the backup.
    pub fn on_restore_accepted(&mut self) {
        for sent in self.producers.iter_mut().flatten() {
            sent.is_given_up = !sent.is_backed_up;
            sent.is_abandoned |= sent.is_given_up;
        }
        self.missing = self.missing().len() as u64;
    }

    /// How many subscriptions are known to exist.
    #[must_use]
    pub fn subscriptions(&self) -> usize {
        self.subscriptions.len()
    }

    /// How many messages got a receipt.
    #[must_use]
    pub fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Whether every subscription has received all the messages it expects.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.missing == 0
    }

    /// The confirmed messages that subscriptions have yet to receive.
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

    /// Call at the end of a run.
    ///
    /// # Errors
    /// A confirmed message is missing.
    pub fn finish(&self) -> Result<(), Violation> {
        let missing = self.missing();
        let Some((subscription, message)) = missing.first() else {
            return Ok(());
        };
        Err(Violation::new(
            CHECK,
            format!(
                "{message} was confirmed but never reached {subscription} ({} missing in total)",
                missing.len()
            ),
        ))
    }
}

fn phantom_message(subscription: &SubscriptionName, message: MessageName) -> Violation {
    let text = format!("{subscription} received {message}, which was never sent to it");
    Violation::new("phantom message", text)
}
