//! Notices when the broker cannot tell which copy of a message a cumulative ack names.

use super::acks::Ack;
use crate::client::receiver::Received;
use hulse_reference_model::{MessageId, Place};
use std::collections::BTreeMap;

/// What a consumer has done that makes its later acks ambiguous.
#[derive(Default)]
pub struct Doubts {
    /// The latest and the highest message that it has named in a transaction.
    last_in_transaction: Option<Place>,
    highest_in_transaction: Option<Place>,
    has_rewound: bool,
    has_batches: bool,
    left: BTreeMap<Place, Received>,
}

impl Doubts {
    pub fn on_rewind(&mut self) {
        self.has_rewound = true;
    }

    /// The abort that has returned this message may have been that of another consumer's transaction. The
    /// broker does not know whether this one has an older copy then.
    pub fn on_returned(&mut self, place: Place) {
        self.has_rewound |= self.highest_in_transaction < Some(place);
        self.highest_in_transaction = self.highest_in_transaction.max(Some(place));
    }

    pub fn on_batch(&mut self) {
        self.has_batches = true;
    }

    /// Returns the messages that this cumulative ack may leave, because an abort has given them back
    /// and it could be for an older copy.
    pub fn on_ack(&mut self, ack: &Ack, is_in_transaction: bool) -> Vec<MessageId> {
        let named = ack.messages.last().map(|message| message.delivery.place);
        let is_ambiguous = if is_in_transaction {
            self.has_rewound && named > self.last_in_transaction
        } else {
            // Libraries round a plain ack to the end of a batch.
            self.has_rewound || self.has_batches
        };
        let mut left = Vec::new();
        for message in &ack.messages {
            if is_ambiguous && self.may_be_given_back(message) {
                left.push(message.delivery.id);
                self.left.insert(message.delivery.place, message.clone());
            }
        }
        if is_in_transaction {
            self.last_in_transaction = named;
            self.highest_in_transaction = self.highest_in_transaction.max(named);
        }
        left
    }

    /// The library has dropped this copy as a duplicate, so no ack will show that it has arrived.
    pub fn on_dropped(&mut self, message: Received) {
        if (self.has_rewound || self.has_batches) && self.may_be_given_back(&message) {
            self.left.insert(message.delivery.place, message);
        }
    }

    fn may_be_given_back(&self, message: &Received) -> bool {
        // Of an aborted individual ack, a cursor stores only the entry.
        let highest_entry = self.highest_in_transaction.map(|(entry, _)| entry);
        Some(message.delivery.place.0) <= highest_entry
    }

    /// All messages that its acks may have left.
    pub fn left(&self) -> impl Iterator<Item = &Received> {
        self.left.values()
    }
}
