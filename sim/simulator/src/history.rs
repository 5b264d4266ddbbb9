//! What everybody did and saw, over all lives of the house, and whether the promises were kept.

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
    /// Order.
    pub order: Order,
    /// Confirmed acks.
    pub receipts: AckReceipts,
    /// Where messages lie, if each must lie in one place.
    pub deduplication: Option<DeduplicationChecker>,
    /// How long messages live, if they do not live for ever.
    pub expiry: Option<ExpiryChecker>,
    /// Messages that the fickle subscription had in chunks. Some of these may come once more, alone.
    pub reassembled: BTreeSet<MessageName>,
    /// Somebody set the wall clock: nobody knows any more what is early.
    pub clock_was_set: bool,
    /// Messages that came to consumers.
    pub received: u64,
    /// Those that their subscription had seen before.
    pub redelivered: u64,
}

/// One message as it came to a consumer.
#[derive(Clone, Debug)]
pub struct Observation<'a> {
    /// Of which subscription.
    pub subscription: &'a SubscriptionName,
    /// The subscription did not begin with the first message of its topic.
    pub starts_at_latest: bool,
    /// With which others it keeps its order.
    pub order_scope: Option<OrderScope>,
    /// What its payload says.
    pub message: MessageName,
    /// Where the broker says it lies.
    pub location: MessageLocation,
    /// In which life of the house the connection was opened that it came on.
    pub generation: u32,
    /// It comes before its time by so many milliseconds.
    pub early_ms: u64,
    /// Its subscription ends now and then. What comes twice then is known at the door.
    pub is_recreated: bool,
}

impl History {
    /// A message came to a consumer.
    ///
    /// # Errors
    /// A promise is broken.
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
                "nothing comes early",
                format!("{subscription} gets {message} {early_ms} ms before its time"),
            ));
        }
        self.on_entry(observation)?;
        // What was under way when its topic was deleted is stored in the new one, too.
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
        // What was gone may come back with a crash, before it goes for good.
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

    /// An entry came that is no message by itself.
    ///
    /// # Errors
    /// It was acknowledged, with a receipt.
    pub fn on_entry(&self, observation: &Observation<'_>) -> Result<(), Violation> {
        if observation.is_recreated {
            return Ok(());
        }
        self.receipts.on_receive(
            observation.subscription,
            observation.location,
            observation.generation,
        )
    }
}
