//! Entries that a consumer has received with a wrong checksum.
//!
//! Expectation: libraries acknowledge such an entry, with `ChecksumMismatch`, and never show it to the
//! application. If the stored copy is intact, it was damaged on the way, and is sent again.
//!
//! The consumer's cumulative acks leave such an entry. That is wrong for an ack that was sent before the
//! report, when the application had processed an earlier copy. So an ack that still waits is refused,
//! and one that a transaction holds takes the entry with its commit. The report itself never waits, since
//! a message would be lost with it.

use super::ack_plan::Part;
use super::consumer::Identity;
use super::rollbacks::stored;
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, Context, broker_error};
use hulse_cursor::pending_acks::PendingAcks;
use hulse_events::{BrokerError, ErrorCode, StoredEntry};
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;

/// After this many damaged deliveries, a message waits for a redelivery request or another consumer.
pub(super) const ATTEMPTS_MAX: u32 = 4;

/// The refusal of a cumulative ack that a report of damage has overtaken.
pub(crate) fn overtaken_ack(code: ErrorCode) -> BrokerError {
    let text = "While this cumulative ack waited, its consumer reported a wrong checksum for a message that it covers";
    broker_error(code, text)
}

impl Dispatcher {
    /// Handles an ACK with `ChecksumMismatch`.
    pub fn on_checksum_mismatch(
        &mut self,
        sender: ClientKey,
        entry: Position,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let position = view.message_position(entry);
        let Some(consumer) = self
            .consumers
            .find(sender)
            .map(|consumer| consumer.identity)
        else {
            return;
        };
        if !view.entry_ranges.contains(position) || self.cursor.is_acked(position, view) {
            return;
        }
        let is_first_report = !self.damaged.contains(position);
        let attempts = self.note_dropped(position, consumer);
        self.damaged.distrust_next_ack(position, consumer);
        let is_incomplete = view
            .message(position)
            .is_some_and(|message| position < message.end());
        if is_incomplete {
            // All its chunks come again with the last one.
            return;
        }
        let held = self
            .cursor()
            .pending_acks()
            .and_then(PendingAcks::cumulative);
        if let Some((transaction, held_to)) = held
            && is_first_report
            && position < held_to
            && stored::holder(self.cursor()) == Some(consumer)
        {
            self.damaged.on_named(position, consumer, transaction);
        }
        if attempts < ATTEMPTS_MAX {
            // The rollback counts the dropped copy as on its way, and would have nothing to send.
            self.end_split(sender, position);
            self.send_again(sender, position, view);
        } else if attempts == ATTEMPTS_MAX {
            ctx.report(format!(
                "{}: subscription '{}': {position} has reached its consumer {attempts} times with a wrong checksum, and stays unacknowledged",
                view.topic, self.name
            ));
        }
    }

    /// Keeps a message that a library has dropped unseen from its consumer's cumulative acks. Returns how often
    /// that consumer has dropped it.
    pub(super) fn note_dropped(&mut self, position: Position, consumer: Identity) -> u32 {
        let added = self.damaged.add(position, consumer);
        if added.is_beyond_limit && !self.mode.is_shared() {
            self.forgotten
                .add(consumer, position, self.cursor.get_mut());
        }
        added.attempts
    }

    /// Whether a consumer has reported this entry, and would do so for ever: the stored copy is damaged too.
    pub(super) fn is_beyond_repair(&self, entry: &StoredEntry) -> bool {
        let is_intact = |headers: EntryHeaders<'_>| headers.verify_checksum().is_ok();
        self.damaged.contains(entry.position)
            && !EntryHeaders::parse(&entry.body).is_ok_and(is_intact)
    }

    /// Call after anything that may have changed or acknowledged the damaged messages.
    pub(super) fn store_damaged(&mut self, view: &TopicView<'_>) {
        if !self.damaged.is_idle() {
            self.damaged
                .remove_acked(|position| self.cursor.is_acked(position, view));
            self.damaged
                .store(self.cursor.get_mut(), !self.mode.is_shared());
        }
    }

    /// The damaged messages that a cumulative ack of this entry must leave. Their new copies come after
    /// later messages, and a library drops what precedes its last cumulative ack, even after a reconnect.
    /// If the ack's consumer has been closed, those of all consumers stay.
    pub(super) fn damaged_before(
        &self,
        named: Position,
        consumer: Option<Identity>,
    ) -> Vec<(Position, Part)> {
        let earlier = self.damaged.before(named, consumer);
        let unacked = earlier.filter(|position| !self.cursor().is_acked(*position));
        unacked.map(|position| (position, Part::Whole)).collect()
    }
}
