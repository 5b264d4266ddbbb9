//! What everybody did and saw, over all lives of the house, and whether the promises were kept.

use crate::checks::confirmed::Confirmed;
use crate::checks::lifetimes::Lifetimes;
use crate::checks::once::Places;
use crate::checks::order::{Line, Order};
use crate::checks::receipts::Receipts;
use crate::checks::{MessageName, MessagePlace, SubscriptionName};
use crate::violation::Violation;
use std::collections::BTreeSet;

/// The clients' view.
#[derive(Debug, Default)]
pub struct History {
    /// Confirmed messages.
    pub confirmed: Confirmed,
    /// Order.
    pub order: Order,
    /// Confirmed acks.
    pub receipts: Receipts,
    /// Where messages lie, if each must lie in one place.
    pub places: Option<Places>,
    /// How long messages live, if they do not live for ever.
    pub lifetimes: Option<Lifetimes>,
    /// Messages that the fickle subscription had in chunks. Some of these may come once more, alone.
    pub put_together: BTreeSet<MessageName>,
    /// Somebody set the wall clock: nobody knows any more what is early.
    pub clock_was_set: bool,
    /// Messages that came to consumers.
    pub received: u64,
    /// Those that their subscription had seen before.
    pub received_again: u64,
}

/// One message as it came to a consumer.
#[derive(Clone, Debug)]
pub struct Sight<'a> {
    /// Of which subscription.
    pub subscription: &'a SubscriptionName,
    /// The subscription did not begin with the first message of its topic.
    pub begins_late: bool,
    /// With which others it keeps its order.
    pub line: Option<Line>,
    /// What its payload says.
    pub message: MessageName,
    /// Where the broker says it lies.
    pub place: MessagePlace,
    /// In which life of the house the connection was opened that it came on.
    pub life: u32,
    /// It comes before its time by so many milliseconds.
    pub early_ms: u64,
    /// Its subscription ends now and then. What comes twice then is known at the door.
    pub is_fickle: bool,
}

impl History {
    /// A message came to a consumer.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn seen(&mut self, sight: &Sight<'_>) -> Result<(), Violation> {
        self.received += 1;
        if sight.early_ms > 0 && !self.clock_was_set {
            let Sight {
                subscription,
                message,
                early_ms,
                ..
            } = sight;
            return Err(Violation::new(
                "nothing comes early",
                format!("{subscription} gets {message} {early_ms} ms before its time"),
            ));
        }
        self.seen_entry(sight)?;
        // What was under way when its topic was deleted is stored in the new one, too.
        if sight.is_fickle {
            return self
                .confirmed
                .expect_sent(sight.subscription, sight.message);
        }
        if let Some(places) = &mut self.places {
            places.seen(sight.message, sight.place)?;
        }
        if !self.confirmed.received(sight.subscription, sight.message)? {
            self.received_again += 1;
            return Ok(());
        }
        // What was gone may come back with a crash, before it goes for good.
        match sight.line.filter(|_| self.lifetimes.is_none()) {
            Some(line) => self.order.first_received(
                sight.subscription,
                sight.message,
                line,
                sight.begins_late,
            ),
            None => Ok(()),
        }
    }

    /// An entry came that is no message by itself.
    ///
    /// # Errors
    /// It was acknowledged, with a receipt.
    pub fn seen_entry(&self, sight: &Sight<'_>) -> Result<(), Violation> {
        if sight.is_fickle {
            return Ok(());
        }
        self.receipts
            .received(sight.subscription, sight.place, sight.life)
    }
}
