//! Cumulative acks of consumers. One says that the application has processed all that it received
//! before a message, which after an abort is not all that precedes that message in the log.
//!
//! The consumer's [`Rollback`](super::rollback::Rollback) knows what is given back. A plain ack
//! leaves that out, and one in a transaction is refused.

use super::ack_plan::{AckTarget, Part};
use super::checksums::overtaken_ack;
use super::consumer::{Consumer, Identity};
use super::places::{Place, Places, entry};
use super::rollback::Named;
use super::rollbacks::{ConsumerRollback, Sent, stored};
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, broker_error};
use hulse_cursor::cursor::BATCH_MESSAGES_MAX;
use hulse_cursor::pending_acks::PendingAcks;
use hulse_cursor::{AckError, AckOutcome};
use hulse_events::transactions::{BatchSize, TxnAck, TxnId};
use hulse_events::{AckId, AckKind, BrokerError, ErrorCode};
use hulse_model::{AckSet, Instant, Position};

/// The end of a cumulative ack; `None` if no message can have its id.
fn end_of(target: AckTarget<'_>, view: &TopicView<'_>) -> Option<Place> {
    let batch_size = target.remaining.map_or(0, AckSet::length);
    let exists = target.position <= view.entry_ranges.end() || target.position.entry == -1;
    (exists && batch_size <= u64::from(BATCH_MESSAGES_MAX))
        .then(|| Place::of_ack(target.position, target.remaining))
}

impl Dispatcher {
    /// Call after a load that may have fallen back to an older state of the cursor.
    pub fn on_cursor_lost(&mut self, log_end: Position) {
        self.cursor_lost_to = Some(log_end);
    }

    /// Fails for a cumulative ack if the subscription may no longer know which messages it must leave.
    pub(super) fn check_nothing_forgotten(
        &self,
        sender: ClientKey,
        named: Position,
        view: &TopicView<'_>,
    ) -> Result<(), String> {
        let Some(consumer) = self.consumers.find(sender) else {
            return Ok(());
        };
        if self.forgotten.contains(consumer.identity) {
            return Err(format!(
                "Subscription '{}' has had to forget which messages this consumer has not processed, and takes \
                 no cumulative ack from it: close the consumer and subscribe again",
                self.name
            ));
        }
        self.check_against_older_cursor(consumer, named, view)
    }

    /// Fails for an ack that relies on what an older state of the cursor may have forgotten.
    ///
    /// An ack beyond what its connection has received names a copy from before. An abort or a wrong checksum
    /// may have returned earlier messages meanwhile, which only the latest state would leave out.
    fn check_against_older_cursor(
        &self,
        consumer: &Consumer,
        named: Position,
        view: &TopicView<'_>,
    ) -> Result<(), String> {
        if self.cursor_lost_to < Some(named) {
            return Ok(());
        }
        let first_unsent = self
            .cursor()
            .next_unacked(view.entry_ranges, consumer.received_to);
        match first_unsent {
            Some(first) if first <= named => Err(format!(
                "Subscription '{}' was restored from an earlier state, and takes a cumulative ack of {named} \
                 only once the consumer has received that message again",
                self.name
            )),
            _ => Ok(()),
        }
    }

    /// Applies a plain cumulative ack that names `named`, and of which `target` counts.
    pub(super) fn ack_cumulatively(
        &mut self,
        sender: ClientKey,
        named: AckTarget<'_>,
        target: AckTarget<'_>,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        self.note_given_up_before(sender, named.position);
        let consumer = self.consumers.find(sender);
        // For an ack within a batch, a library may name the entry before it, even one that it has dropped.
        let may_precede_batch =
            named.remaining.is_none() && consumer.is_some_and(Consumer::has_got_batches);
        let identity = consumer.map(|consumer| consumer.identity);
        let has_next_entry = Some(named.position) < view.entry_ranges.last();
        let mut given_back = if may_precede_batch && has_next_entry {
            self.damaged_before(named.position.after(), identity)
        } else {
            self.damaged_before(named.position, identity)
        };
        if let Some(consumer) = consumer
            && let Some(own) = self.rollbacks.get_mut(consumer.identity)
            && let Some(end) = end_of(named, view)
        {
            own.on_ack(
                Named {
                    end,
                    is_plain: true,
                    may_precede_batch,
                },
                named.remaining,
            );
            let left_out = own.leave_out(end);
            given_back.extend(self.unacked_among(&left_out, consumer.identity, view));
            let acked = self.take_processed(target, given_back, view);
            self.resend_missing(view);
            return acked;
        }
        self.take_processed(target, given_back, view)
    }

    /// Has a transaction hold a cumulative ack, or gives its messages back.
    pub(super) fn hold_cumulative(
        &mut self,
        sender: ClientKey,
        ack: &TxnAck,
        view: &TopicView<'_>,
        now: Instant,
    ) -> Result<(), BrokerError> {
        let id = ack.transaction.id;
        let Some((consumer, target, end)) = self.resolve(sender, ack, view) else {
            return self.hold_checked(ack, view);
        };
        self.note_given_up_before(sender, target.position);
        let named = Named::in_transaction(end);
        let is_followed = self.rollbacks.get(consumer).is_some();
        if let Some(own) = self.rollbacks.get_mut(consumer) {
            own.on_ack(named, target.remaining);
            // The application has gone on without aborting the other transaction first.
            if own.has_refused_other_than(id) {
                self.resend_missing(view);
            }
        }
        let result = self.hold_unless_given_back(sender, ack, consumer, end, view);
        if result.is_ok() && target.remaining.is_none() {
            self.damaged.on_named(target.position, consumer, id);
        }
        if result.is_err() {
            if !is_followed {
                self.rollback_of(consumer, view)
                    .on_ack(named, target.remaining);
            }
            self.on_refused(consumer, Some(id), end, now);
        } else if let Some(own) = self.rollbacks.get_mut(consumer) {
            own.on_held(id, end);
        }
        result
    }

    /// Call before an abort is applied whose transaction has announced an ack on this subscription.
    ///
    /// If a broken connection has lost that ack, nobody knows which messages the abort gives back.
    /// The next cumulative ack is then refused, which gives back all that it would cover.
    pub fn expect_acks_of_aborted(&mut self, id: TxnId, view: &TopicView<'_>) {
        if !self.has_acks_of(id) && !self.mode.is_shared() {
            stored::set_missing_ack(view.entry_ranges.end(), self.cursor.get_mut());
        }
    }

    /// Handles a cumulative ack whose transaction has ended.
    pub(super) fn refuse_cumulative(
        &mut self,
        sender: ClientKey,
        ack: &TxnAck,
        view: &TopicView<'_>,
        now: Instant,
    ) {
        if let Some((consumer, target, end)) = self.resolve(sender, ack, view)
            && self.mode.is_single_active()
        {
            let named = Named::in_transaction(end);
            self.rollback_of(consumer, view)
                .on_ack(named, target.remaining);
            self.on_refused(consumer, None, end, now);
            self.resend_missing(view);
        }
    }

    /// The consumer, the target and the end of a cumulative ack.
    fn resolve<'a>(
        &self,
        sender: ClientKey,
        ack: &'a TxnAck,
        view: &TopicView<'_>,
    ) -> Option<(Identity, AckTarget<'a>, Place)> {
        let (id, _) = ack.ids.first()?;
        let target = AckTarget::new(id.position, id.remaining.as_ref());
        Some((
            self.consumers.find(sender)?.identity,
            target,
            end_of(target, view)?,
        ))
    }

    fn on_refused(&mut self, consumer: Identity, id: Option<TxnId>, end: Place, now: Instant) {
        if let Some(own) = self.rollbacks.get_mut(consumer) {
            own.on_refused(id, end, self.cursor.get_mut(), now);
        }
    }

    fn hold_unless_given_back(
        &mut self,
        sender: ClientKey,
        ack: &TxnAck,
        consumer: Identity,
        end: Place,
        view: &TopicView<'_>,
    ) -> Result<(), BrokerError> {
        let conflict = |text| Err(broker_error(ErrorCode::TransactionConflict, text));
        let name = self.name.clone();
        if ack.is_overtaken {
            return Err(overtaken_ack(ErrorCode::TransactionConflict));
        }
        // The active consumer may have the same messages, and its ack would not name them.
        if self
            .mode
            .eligible(&self.consumers)
            .iter()
            .any(|active| active.client_key != sender)
        {
            return conflict(format!(
                "Another consumer is active on subscription '{name}'"
            ));
        }
        // Nothing is sent past a held cumulative ack, so this one is for an old copy.
        let holding = self
            .cursor()
            .pending_acks()
            .and_then(PendingAcks::cumulative);
        if holding.is_some_and(|(id, _)| id == ack.transaction.id)
            && stored::holder(self.cursor()).is_some_and(|holder| holder != consumer)
        {
            return conflict(format!(
                "Transaction {} has another consumer's cumulative ack on subscription '{name}'",
                ack.transaction.id
            ));
        }
        if let Some((named, _)) = ack.ids.first()
            && let Err(text) = self.check_nothing_forgotten(sender, named.position, view)
        {
            return conflict(text);
        }
        if let Some(sent_to) = stored::take_missing_ack(self.cursor.get_mut())
            && end <= Place::after(sent_to)
        {
            return conflict(format!(
                "The ack of an aborted transaction has not reached subscription '{name}', and this ack may cover its messages"
            ));
        }
        if let Some(own) = self.rollbacks.get(consumer)
            && let Some(first) =
                self.first_unacked_among(&own.rollback().given_back().before(end), consumer, view)
        {
            if let Some(certain) = self.certain_part(ack, consumer, end, view) {
                return self.hold_checked(&certain, view);
            }
            let id = ack.transaction.id;
            return conflict(format!(
                "Transaction {id} on subscription '{name}': message {first} was given back by an abort, and comes first"
            ));
        }
        self.hold_checked(ack, view)?;
        stored::set_holder(Some(consumer), self.cursor.get_mut());
        Ok(())
    }

    /// Expectation: an application written for Pulsar asks for a redelivery after an abort, may then
    /// wait for the topic's last message, and expects no conflict. Its ack looks exactly like one of
    /// the old copy of that message. So it holds only the messages that are processed in both cases,
    /// and the next cumulative ack decides on the others.
    fn certain_part(
        &self,
        ack: &TxnAck,
        consumer: Identity,
        end: Place,
        view: &TopicView<'_>,
    ) -> Option<TxnAck> {
        let own = self.rollbacks.get(consumer)?;
        let is_cleared = |given_back: &Places| {
            self.first_unacked_among(&given_back.before(end), consumer, view)
                .is_none()
        };
        let is_last = !end.is_within_batch()
            && self
                .cursor()
                .next_unacked(view.entry_ranges, end.position.before())
                .is_none();
        if !is_last
            || !own.has_stopped_waiting()
            || self.cursor.held_to().is_some()
            || !own.rollback().possibly_given_back().any(is_cleared)
        {
            return None;
        }
        let mut certain = Places::of(Place::FIRST..end);
        certain.remove_all(&own.rollback().given_back());
        for damaged in self.damaged.before(end.position, Some(consumer)) {
            certain.remove(entry(damaged));
        }
        let mut ids = Vec::new();
        for (position, part) in self.unacked_among(&certain, consumer, view) {
            if part != Part::Whole || own.rollback().given_back().has_any_of(position) {
                return None;
            }
            ids.push((
                AckId {
                    position,
                    remaining: None,
                },
                BatchSize::AtMost(0),
            ));
        }
        (!ids.is_empty()).then(|| TxnAck {
            kind: AckKind::Individual,
            is_in_order: true,
            ids,
            ..ack.clone()
        })
    }

    /// Those of `messages` that are neither acknowledged nor held, in order. A chunked message counts at
    /// its last chunk, and the tail of a batch of unknown size as the whole batch.
    fn unacked_among(
        &self,
        messages: &Places,
        consumer: Identity,
        view: &TopicView<'_>,
    ) -> impl Iterator<Item = (Position, Part)> {
        let own = self.rollbacks.get(consumer);
        let entries = messages.ranges().flat_map(move |range| {
            let next =
                move |after: &Position| self.cursor().next_unacked(view.entry_ranges, *after);
            let unacked = std::iter::successors(next(&range.start.position.before()), next);
            unacked.take_while(move |position| Place::before(*position) < range.end)
        });
        entries.filter_map(move |position| {
            let free = self.cursor.free_messages(position);
            let is_earlier_chunk = view
                .message(position)
                .is_some_and(|message| position < message.end());
            if is_earlier_chunk || free.as_ref().is_some_and(AckSet::is_empty) {
                return None;
            }
            let batch_size = own.and_then(|own| own.batch_size(position));
            let Some(size) = batch_size.or_else(|| messages.end_within(position)) else {
                return Some((position, Part::Whole));
            };
            let mut part = messages.in_batch(position, size);
            if let Some(free) = &free {
                part.intersect(free);
            }
            (!part.is_empty()).then_some((position, Part::Messages(part)))
        })
    }

    fn first_unacked_among(
        &self,
        messages: &Places,
        consumer: Identity,
        view: &TopicView<'_>,
    ) -> Option<Position> {
        let (first, _) = self.unacked_among(messages, consumer, view).next()?;
        Some(first)
    }

    /// Queues what is given back to the active consumer and has no copy on its way.
    pub(super) fn resend_missing(&mut self, view: &TopicView<'_>) {
        let (Some(consumer), Some(own)) = (self.active_identity(), self.active_rollback()) else {
            return;
        };
        // The reader brings the later ones by itself.
        let missing = own
            .rollback()
            .missing()
            .before(Place::after(self.reader.offered_to()));
        let limit = view.settings.transactions.pending_acks_max;
        let messages = Vec::from_iter(self.unacked_among(&missing, consumer, view).take(limit + 1));
        if messages.len() > limit {
            return self.rewind(view.settings);
        }
        for (position, _) in messages {
            self.give_back(position, view.settings);
        }
    }

    /// Has a batch sent whole to this consumer from now on. Returns whether it was split.
    pub(super) fn end_split(&mut self, consumer: ClientKey, position: Position) -> bool {
        let own = self
            .consumers
            .find(consumer)
            .and_then(|consumer| self.rollbacks.get_mut(consumer.identity));
        own.is_some_and(|own| own.end_split(position))
    }

    pub(super) fn active_identity(&self) -> Option<Identity> {
        Some(self.consumers.find(self.mode.active_key()?)?.identity)
    }

    pub(super) fn active_rollback(&self) -> Option<&ConsumerRollback> {
        if self.rollbacks.is_empty() {
            return None;
        }
        self.rollbacks.get(self.active_identity()?)
    }

    /// Until when the active consumer is sent nothing, because it may be about to ask for a redelivery.
    pub(super) fn pause_after_abort(&self) -> Option<Instant> {
        let until = self.active_rollback()?.pauses_until()?;
        let active = self.consumers.find(self.mode.active_key()?)?;
        active.epoch.is_some().then_some(until)
    }

    /// Starts to follow a consumer, unless an earlier abort has.
    pub(super) fn rollback_of(
        &mut self,
        consumer: Identity,
        view: &TopicView<'_>,
    ) -> &mut ConsumerRollback {
        self.rollback_at(consumer, self.reader.offered_to(), view)
    }

    /// Like [`Self::rollback_of`], if the active consumer has got the entries up to `sent_to`.
    pub(super) fn rollback_at(
        &mut self,
        consumer: Identity,
        sent_to: Position,
        view: &TopicView<'_>,
    ) -> &mut ConsumerRollback {
        let mut sent = Sent {
            before_rewind: Place::after(self.restore_rollbacks(view)),
            since_rewind: Place::FIRST,
            has_dropped_older: false,
        };
        if self.active_identity() == Some(consumer) {
            sent.since_rewind = Place::after(sent_to);
            // A consumer grants permits only as its application takes new copies. So it gets nothing
            // further while the application works on old ones, and an ack of a further message is not in doubt.
            let is_full = |active: &Consumer| active.permits <= 0 && active.totals.entries_out > 0;
            sent.has_dropped_older = self.mode.eligible(&self.consumers).iter().any(is_full);
        }
        let cursor = self.cursor.get_mut();
        let own = self
            .rollbacks
            .get_or_start(consumer, sent, &mut self.forgotten, cursor);
        if self.has_sent_batches {
            own.on_batch();
        }
        own
    }

    /// Call before the first delivery after a load. Returns the last entry that a consumer may have
    /// got before the latest rewind.
    pub(super) fn restore_rollbacks(&mut self, view: &TopicView<'_>) -> Position {
        *self.sent_before_rewind.get_or_insert_with(|| {
            let end = view.entry_ranges.end();
            self.rollbacks.restore(Place::after(end), self.cursor.get());
            end
        })
    }

    /// Call after the cursor may have moved.
    pub(super) fn prune_rollbacks(&mut self, view: &TopicView<'_>) {
        if !self.rollbacks.is_empty() || !self.forgotten.is_empty() {
            let ranges = view.entry_ranges;
            let first_unacked = ranges
                .next_valid(self.cursor().mark_delete())
                .unwrap_or(ranges.end().after());
            self.rollbacks
                .on_acked_before(first_unacked, self.cursor.get_mut());
            self.forgotten
                .on_acked_before(first_unacked, self.cursor.get_mut());
        }
    }

    /// The application has closed this consumer, so it acknowledges none of its copies any more.
    pub fn on_closed_by_client(&mut self, client_key: ClientKey) {
        // Expectation: libraries also close a consumer whose SUBSCRIBE has timed out, and then try
        // again. Such a consumer has granted no permits.
        if let Some(consumer) = self.consumers.find(client_key)
            && consumer.totals.granted > 0
        {
            // Its cumulative ack can still be committed.
            if stored::holder(self.cursor.get()) != Some(consumer.identity) {
                self.damaged.remove_consumer(consumer.identity);
            }
            self.rollbacks
                .remove(consumer.identity, self.cursor.get_mut());
            self.forgotten
                .remove(consumer.identity, self.cursor.get_mut());
        }
    }
}
