//! Entries that a consumer has received with a wrong checksum.
//!
//! Expectation: libraries acknowledge such an entry, with `ChecksumMismatch`, and never show it to the
//! application. If the stored copy is intact, it was damaged on the way, and is sent again.

use super::ack_plan::Part;
use super::consumer::Identity;
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, Context};
use hulse_chunks::ChunkedMessage;
use hulse_events::StoredEntry;
use hulse_events::transactions::TxnId;
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;
use std::collections::BTreeMap;

/// After this many damaged deliveries, a message waits for a redelivery request or another consumer.
pub(super) const ATTEMPTS_MAX: u32 = 4;

/// The most damaged messages for which a subscription counts attempts.
const MESSAGES_MAX: usize = 10_000;

#[derive(Debug)]
struct Damage {
    consumer: Identity,
    attempts: u32,
    /// Expectation: without an earlier chunk, Java acknowledges the last one unseen if that is old.
    distrusts_next_ack: bool,
    /// A cumulative ack of this transaction has named it, so the application has got an intact copy.
    named_in: Option<TxnId>,
}

/// The unacknowledged messages that were damaged on their way, or arrived too slowly to be joined.
#[derive(Debug, Default)]
pub(super) struct Damaged(BTreeMap<Position, Damage>);

impl Damaged {
    /// A new active consumer gets all messages in order, and has dropped none.
    pub fn keep_only_those_of(&mut self, consumer: Identity) {
        self.0.retain(|_, damage| damage.consumer == consumer);
    }

    /// Call when the last chunk of a message is sent. Returns whether any chunk has been damaged. A consumer
    /// that gets the order of the log can report that before the last one is stored.
    pub fn on_last_chunk(&mut self, message: &ChunkedMessage) -> bool {
        let mut latest = None;
        for chunk in message.chunks() {
            latest = self.0.remove(chunk).or(latest);
        }
        let Some(damage) = latest else {
            return false;
        };
        self.0.insert(message.last(), damage);
        true
    }

    /// A transaction holds a cumulative ack that names this whole entry.
    pub fn on_named(&mut self, position: Position, transaction: TxnId) {
        if let Some(damage) = self.0.get_mut(&position) {
            damage.named_in = Some(transaction);
        }
    }

    /// A commit applies only its last cumulative ack, which must take what the earlier ones have named.
    pub fn on_commit(&mut self, transaction: TxnId) {
        self.0
            .retain(|_, damage| damage.named_in != Some(transaction));
    }

    /// Returns true once for a message whose next ack may not be the application's.
    pub fn distrusts_ack(&mut self, position: Position) -> bool {
        self.0
            .get_mut(&position)
            .is_some_and(|damage| std::mem::take(&mut damage.distrusts_next_ack))
    }

    /// Whether a consumer has reported this entry, and would do so for ever: the stored copy has no
    /// checksum, or a wrong one.
    pub fn is_beyond_repair(&self, entry: &StoredEntry) -> bool {
        let is_intact = |headers: EntryHeaders<'_>| {
            headers.checksum.is_some() && headers.verify_checksum().is_ok()
        };
        self.0.contains_key(&entry.position)
            && !EntryHeaders::parse(&entry.body).is_ok_and(is_intact)
    }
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
        let attempts = self.count_drop(consumer, position, view);
        let is_incomplete = view
            .message(position)
            .is_some_and(|message| position < message.end());
        if is_incomplete {
            // All its chunks come again with the last one.
            return;
        }
        if attempts < ATTEMPTS_MAX {
            self.send_again(sender, position, view);
        } else if attempts == ATTEMPTS_MAX {
            ctx.report(format!(
                "{}: subscription '{}': {position} has reached its consumer {attempts} times with a wrong checksum, and stays unacknowledged",
                view.topic, self.name
            ));
        }
    }

    /// Notes that a consumer's library has dropped a message unseen. Returns how often that has happened.
    pub(super) fn count_drop(
        &mut self,
        consumer: Identity,
        position: Position,
        view: &TopicView<'_>,
    ) -> u32 {
        let Damaged(all) = &mut self.damaged;
        while let Some(first) = all.first_entry()
            && self.cursor.is_acked(*first.key(), view)
        {
            first.remove();
        }
        if all.len() == MESSAGES_MAX && !all.contains_key(&position) {
            all.pop_last();
        }
        let attempts = all
            .get(&position)
            .map_or(0, |damage| damage.attempts)
            .saturating_add(1);
        all.insert(
            position,
            Damage {
                consumer,
                attempts,
                distrusts_next_ack: view.message(position).is_some(),
                named_in: None,
            },
        );
        attempts
    }

    /// The damaged messages that a cumulative ack of this entry must leave. Their new copies come after
    /// later messages, and a library drops what precedes its last cumulative ack, even after a reconnect.
    pub(super) fn damaged_before(&self, named: Position) -> Vec<(Position, Part)> {
        let Damaged(all) = &self.damaged;
        let earlier = all.range(..named).map(|(position, _)| *position);
        let unacked = earlier.filter(|position| !self.cursor().is_acked(*position));
        unacked.map(|position| (position, Part::Whole)).collect()
    }
}
