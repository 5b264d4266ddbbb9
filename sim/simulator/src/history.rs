//! Records and checks what clients sent and received, across broker restarts.

use crate::checks::ack_receipts::AckReceipts;
use crate::checks::deduplication::DeduplicationChecker;
use crate::checks::expiry::ExpiryChecker;
use crate::checks::message_loss::ConfirmedMessages;
use crate::checks::order::{Order, OrderScope};
use crate::checks::{MessageLocation, MessageName, SubscriptionName};
use crate::violation::Violation;
use std::collections::BTreeSet;

/// The clients' view.
#[derive(Debug, Default)]
pub struct History {
    /// Confirmed messages.
    pub confirmed: ConfirmedMessages,
    /// The message order check.
    pub order: Order,
    /// Confirmed acks.
    pub receipts: AckReceipts,
    /// The duplicate check, if deduplication is enabled.
    pub deduplication: Option<DeduplicationChecker>,
    /// The expiry check, if a message TTL is set.
    pub expiry: Option<ExpiryChecker>,
    /// Chunked messages reassembled by a recreated subscription. Single chunks of them may be
    /// delivered again.
    pub reassembled: BTreeSet<MessageName>,
    /// The wall clock has jumped, so early delivery can no longer be checked.
    pub clock_was_set: bool,
    /// The metadata store was rolled back, which undoes acks and lets messages be stored again.
    pub is_rolled_back: bool,
    /// Number of messages received by consumers.
    pub received: u64,
    /// Number of those that the subscription had already received.
    pub redelivered: u64,
}

/// A message as received by a consumer.
#[derive(Clone, Debug)]
pub struct Observation<'a> {
    /// The consumer's subscription.
    pub subscription: &'a SubscriptionName,
    /// The subscription's initial position is Latest.
    pub starts_at_latest: bool,
    /// The scope in which its order is guaranteed, if any.
    pub order_scope: Option<OrderScope>,
    /// The identity parsed from the payload.
    pub message: MessageName,
    /// The location reported by the broker.
    pub location: MessageLocation,
    /// The broker generation in which the connection was opened.
    pub generation: u32,
    /// Milliseconds by which it arrived before its delivery time.
    pub early_ms: u64,
    /// The subscription is repeatedly deleted and recreated, so only the shard checker can judge
    /// redeliveries.
    pub is_recreated: bool,
}

impl History {
    /// Checks a received message.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn on_message(&mut self, observation: &Observation<'_>) -> Result<(), Violation> {
        self.received += 1;
        if observation.early_ms > 0 && !self.clock_was_set {
            let Observation {
                subscription,
                message,
                early_ms,
                ..
            } = observation;
            return Err(Violation::new(
                "early delivery",
                format!("{subscription} received {message} {early_ms} ms before its delivery time"),
            ));
        }
        if self.is_rolled_back {
            let (subscription, message) = (observation.subscription, observation.message);
            return self.confirmed.on_receive(subscription, message).map(drop);
        }
        self.on_entry(observation)?;
        // A send in flight during a topic deletion is also stored in the recreated topic.
        if observation.is_recreated {
            return self
                .confirmed
                .expect_sent(observation.subscription, observation.message);
        }
        if let Some(deduplication) = &mut self.deduplication {
            deduplication.on_receive(observation.message, observation.location)?;
        }
        if !self
            .confirmed
            .on_receive(observation.subscription, observation.message)?
        {
            self.redelivered += 1;
            return Ok(());
        }
        // A crash may bring back expired messages, so order is not checked with a TTL.
        match observation.order_scope.filter(|_| self.expiry.is_none()) {
            Some(order_scope) => self.order.first_received(
                observation.subscription,
                observation.message,
                order_scope,
                observation.starts_at_latest,
            ),
            None => Ok(()),
        }
    }

    /// Checks only the ack receipts, for entries such as chunks that are not messages on their own.
    ///
    /// # Errors
    /// The entry's ack was already confirmed.
    pub fn on_entry(&self, observation: &Observation<'_>) -> Result<(), Violation> {
        if observation.is_recreated || self.is_rolled_back {
            return Ok(());
        }
        self.receipts.on_receive(
            observation.subscription,
            observation.location,
            observation.generation,
        )
    }
}
