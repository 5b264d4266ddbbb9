//! What a consumer's cumulative acks do to the messages that it has got with a wrong checksum.

use super::acks::Ack;
use crate::client::receiver::Received;
use hulse_reference_model::{Known, MessageId, Place, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Explains a repeat or a backlog, and never a loss.
pub const ACK_PASSES_DAMAGED: Known = Known::exception(
    "AckPassesDamaged",
    "A library may drop the new copy of a damaged message as a duplicate, so the cumulative ack of a later message leaves it.",
);

pub const DAMAGE_REPORT_LOST: Known = Known::exception(
    "DamageReportLost",
    "If the report of a wrong checksum is lost with its connection, or in a restore that loses the newer state of the cursor, a cumulative ack on the next connection takes the message.",
);

struct Damaged {
    message: Received,
    /// The broker has stored a later ack of the connection that had the report.
    is_reported: bool,
    /// The consumer has reconnected or stood by since.
    was_interrupted: bool,
    /// An intact copy has reached the library.
    has_returned: bool,
    /// The application has acknowledged that copy.
    is_processed: bool,
}

/// A damaged message that a plain ack has named before the consumer knew of any batch.
pub struct NamedEarly {
    pub id: MessageId,
    pub sent_at: Duration,
    position: Position,
}

#[derive(Default)]
pub struct Damage {
    messages: BTreeMap<Place, Damaged>,
    /// Its cumulative acks may have left the damaged entries before this one.
    passed_to: Position,
    has_batches: bool,
    /// Until the ack's receipt, a first batch may be on its way, which the broker has counted already.
    named_early: Vec<NamedEarly>,
    reported: BTreeSet<Position>,
}

impl Damage {
    pub fn add(&mut self, message: Received) {
        let damaged = Damaged {
            message,
            is_reported: false,
            was_interrupted: false,
            has_returned: false,
            is_processed: false,
        };
        self.messages
            .insert(damaged.message.delivery.place, damaged);
    }

    /// Returns the messages that earlier acks may have left after all.
    pub fn on_batch(&mut self) -> Vec<NamedEarly> {
        self.has_batches = true;
        for named in &self.named_early {
            let (ledger, entry) = named.position;
            self.passed_to = self.passed_to.max((ledger, entry + 1));
        }
        std::mem::take(&mut self.named_early)
    }

    pub fn has_hit(&self, position: Position) -> bool {
        let entry = (position, 0)..=(position, u32::MAX);
        self.messages.range(entry).next().is_some()
    }

    pub fn on_report(&mut self, position: Position) {
        self.reported.insert(position);
    }

    pub fn on_intact_copy(&mut self, message: &Received) {
        let place = message.delivery.place;
        // A chunked message can begin again before its damaged copy is complete.
        let was_reported = message
            .positions
            .iter()
            .any(|entry| self.reported.contains(entry));
        if was_reported && !self.messages.contains_key(&place) {
            self.add(message.clone());
        }
        if let Some(damaged) = self.messages.get_mut(&place) {
            damaged.has_returned = true;
        }
    }

    pub fn on_receipt(&mut self, sent_at: Duration) {
        self.named_early.retain(|named| named.sent_at > sent_at);
        for damaged in self.messages.values_mut() {
            damaged.is_reported |= !damaged.was_interrupted && damaged.message.arrived_at < sent_at;
        }
    }

    pub fn on_interruption(&mut self) {
        for damaged in self.messages.values_mut() {
            damaged.was_interrupted = true;
        }
    }

    /// Returns the messages of this cumulative ack that it may leave.
    pub fn on_ack(
        &mut self,
        ack: &Ack,
        named: Position,
        sent_at: Duration,
        is_in_transaction: bool,
    ) -> Vec<MessageId> {
        // A plain ack can stand for a part of the next batch, and a commit takes only whole damaged batches.
        let is_whole = ack.ids[0].ack_set.is_empty();
        let may_leave_named = if is_in_transaction {
            !is_whole
        } else {
            is_whole && self.has_batches
        };
        let end = (named.0, named.1.saturating_add(may_leave_named.into()));
        self.passed_to = self.passed_to.max(end);
        let mut left = Vec::new();
        for Received { delivery, .. } in &ack.messages {
            if let Some(damaged) = self.messages.get_mut(&delivery.place) {
                damaged.is_processed |= !is_in_transaction;
            }
            let (position, _) = delivery.place;
            if position < end && self.has_hit(position) {
                left.push(delivery.id);
            } else if position == named && is_whole && !is_in_transaction && self.has_hit(position)
            {
                self.named_early.push(NamedEarly {
                    id: delivery.id,
                    sent_at,
                    position,
                });
            }
        }
        left
    }

    /// The unprocessed messages that a cumulative ack takes if the broker does not know of their damage.
    /// `is_forgotten` tells whether it has lost the reports since a time.
    pub fn threatened_by(
        &self,
        named: Position,
        is_forgotten: impl Fn(Duration) -> bool,
    ) -> Vec<MessageId> {
        let mut threatened = Vec::new();
        for (_, damaged) in self.messages.range(..=(named, u32::MAX)) {
            let is_known = damaged.is_reported && !is_forgotten(damaged.message.arrived_at);
            if damaged.was_interrupted && !damaged.is_processed && !is_known {
                threatened.push(damaged.message.delivery.id);
            }
        }
        threatened
    }

    /// The messages that the broker has sent again, and that a cumulative ack has passed.
    pub fn left(&self) -> impl Iterator<Item = &Received> {
        let passed = self.messages.range(..(self.passed_to, 0));
        passed.filter_map(|(_, damaged)| damaged.has_returned.then_some(&damaged.message))
    }
}
