//! What the cursor's pending acks mean for delivery.
//!
//! A held message is not delivered again and no longer counts as unacknowledged. Its entry stays
//! with its consumer until the transaction ends, and so does its key.

use super::permits::{Disposition, compute_cost};
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, Context, broker_error};
use crate::stats::why::reason::Reason;
use hulse_cursor::pending_acks::{Hold, PendingAckError, PendingAcks};
use hulse_events::transactions::{BatchSize, TxnAck, TxnId};
use hulse_events::{AckId, AckKind, BrokerError, ErrorCode, StoredEntry};
use hulse_model::{AckSet, Now, Position, WallTime};
use std::collections::BTreeMap;

/// The entries that dispatch passed because transactions hold them, with their sizes.
#[derive(Debug, Default)]
pub(super) struct PassedEntries(BTreeMap<Position, u32>);

impl Dispatcher {
    pub fn hold_acks(
        &mut self,
        sender: ClientKey,
        ack: &TxnAck,
        is_being_reset: bool,
        view: &TopicView<'_>,
        now: WallTime,
    ) -> Result<(), BrokerError> {
        let first = ack.ids.first().map(|(id, _)| id.clone());
        self.check_ack(ack.kind, first.as_slice(), is_being_reset)?;
        // The active consumer may have the same messages, and its ack would not name them.
        if ack.kind == AckKind::Cumulative
            && self
                .active_consumer()
                .is_some_and(|it| it.client_key != sender)
        {
            let text = format!("Another consumer is active on subscription '{}'", self.name);
            return Err(broker_error(ErrorCode::TransactionConflict, text));
        }
        let limit = view.settings.transactions.pending_acks_max;
        for (id, size) in &ack.ids {
            if let (Some(remaining), BatchSize::AtMost(_)) = (&id.remaining, size)
                && view.entry_ranges.contains(id.position)
            {
                self.cursor.note_batch(id.position, remaining, limit);
            }
        }
        let unacked = |position| {
            let is_gone = position > view.entry_ranges.end()
                || self.is_acked(position, view)
                || self.is_being_dead_lettered(position);
            if is_gone {
                Some(AckSet::full(0))
            } else {
                self.unacked_messages(position)
            }
        };
        let (id, none) = (ack.transaction.id, PendingAcks::default());
        let pending = self.cursor.pending_acks().unwrap_or(&none);
        let holds = pending
            .check(id, ack.kind, &ack.ids, unacked, limit)
            .map_err(|error| {
                let code = match error {
                    PendingAckError::Limit(_) | PendingAckError::TooLarge(_) => {
                        ErrorCode::NotAllowedError
                    }
                    _ => ErrorCode::TransactionConflict,
                };
                broker_error(
                    code,
                    format!("Transaction {id} on subscription '{}': {error}", self.name),
                )
            })?;
        for hold in holds {
            let position = hold.position;
            self.hold(id, ack.kind, hold, view);
            self.hold_chunks(id, self.chunked_messages.completed_by(position), view);
        }
        if let Some(consumer) = self.consumer(sender) {
            consumer.totals.acked += ack.ids.len() as u64;
            consumer.last.acked = now;
        }
        Ok(())
    }

    fn hold(&mut self, id: TxnId, kind: AckKind, hold: Hold, view: &TopicView<'_>) {
        let position = hold.position;
        self.cursor.hold(id, kind, hold);
        if let Some(at) = self.consumer_with(position) {
            self.discount_held(at, position);
            self.maybe_unblock(at, view.settings);
        }
    }

    /// Expectation: the Java client often acknowledges only a message's last chunk. If it then gets
    /// the others alone, it discards and acknowledges them.
    fn hold_chunks(&mut self, id: TxnId, chunks: Vec<Position>, view: &TopicView<'_>) {
        for position in chunks {
            if !self.is_held(position) {
                self.hold(id, AckKind::Individual, Hold::whole(position), view);
            }
        }
    }

    fn consumer_with(&self, position: Position) -> Option<usize> {
        self.consumers
            .iter()
            .position(|consumer| consumer.pending_acks.contains_key(&position))
    }

    /// Takes the held messages of an entry out of the unacked counts.
    pub(super) fn discount_held(&mut self, at: usize, position: Position) {
        if self.is_held(position)
            && let Some(left) = self.without_held(position, self.unacked_messages(position))
            && let Some(consumer) = self.consumers.get_mut(at)
            && let Some(pending) = consumer.pending_acks.get(&position)
        {
            let left = left.count_within(pending.batch_size);
            self.unacked -= u64::from(consumer.reduce_pending_ack(position, left));
        }
    }

    pub fn end_transaction(&mut self, id: TxnId, commit: bool, view: &TopicView<'_>, now: Now) {
        let mut returned = BTreeMap::<usize, Vec<Position>>::new();
        let mut should_rewind = false;
        for (kind, hold) in self.cursor.release(id) {
            let (position, consumer) = (hold.position, self.consumer_with(hold.position));
            if commit {
                let ack = AckId {
                    position,
                    remaining: Some(hold.remaining),
                };
                self.ack_committed(
                    consumer,
                    kind,
                    ack,
                    (hold.size > 0).then_some(hold.size),
                    view,
                    now.wall,
                );
            } else if let Some(at) = consumer {
                returned.entry(at).or_default().push(position);
            } else {
                // As in Pulsar, a client asks for redelivery itself after a cumulative ack.
                should_rewind |= kind == AckKind::Individual && self.is_single_active();
            }
            if let Some(bytes) = self.passed.0.remove(&position)
                && !self.cursor.is_acked(position)
            {
                self.replay.add(position, bytes);
            }
        }
        for (at, positions) in returned {
            self.redeliver_pending(at, &positions, view.settings, now.instant);
        }
        if should_rewind {
            self.rewind();
        }
    }

    /// Whether a transaction holds any message of this entry.
    pub(super) fn is_held(&self, position: Position) -> bool {
        self.cursor
            .pending_acks()
            .is_some_and(|pending| pending.holder(position).is_some())
    }

    /// Whether delivery must stop here. If it went on, a later cumulative ack would cover messages
    /// that the consumer never got, although their transaction was aborted.
    pub(super) fn is_held_cumulatively(&self, position: Position) -> bool {
        self.cursor
            .pending_acks()
            .and_then(PendingAcks::cumulative)
            .is_some_and(|(_, up_to)| position <= up_to)
    }

    pub(super) fn without_held(
        &self,
        position: Position,
        messages: Option<AckSet>,
    ) -> Option<AckSet> {
        match self.cursor.pending_acks() {
            Some(pending) => pending.available(position, messages),
            None => messages,
        }
    }

    /// Notes an entry to deliver if its transaction is aborted. The other types rewind then.
    pub(super) fn pass_held(
        &mut self,
        entry: &StoredEntry,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let Disposition::Deliver(cost) = compute_cost(&entry.body, None, None) else {
            return;
        };
        let position = entry.position;
        // Its other chunks were unknown if the ack came before their redelivery.
        if let Some(chunk) = &cost.chunk
            && let Some(id) = self
                .cursor
                .pending_acks()
                .and_then(|it| it.holder(position))
        {
            self.hold_chunks(id, self.chunked_messages.waiting_for(chunk, position), view);
        }
        // As for a delivery, or the delayed index would bring the entry a second time.
        if let Some(delayed) = self.as_delayed(entry, &cost, view, ctx.now) {
            ctx.shared.should_index_delayed |= self.delayed.add(delayed, view.settings);
        } else if self.is_individual_ack_mode() {
            ctx.shared.delivered_until = ctx.shared.delivered_until.max(cost.due_ms.unwrap_or(0));
            self.passed.0.insert(
                position,
                u32::try_from(entry.body.len()).unwrap_or(u32::MAX),
            );
        }
    }

    pub(super) fn why_held(&self, position: Position) -> Option<Reason> {
        let id = self.cursor.pending_acks()?.holder(position)?;
        let left = self.without_held(position, self.unacked_messages(position));
        let is_whole =
            left.is_some_and(|left| left.is_empty()) || self.passed.0.contains_key(&position);
        (is_whole || self.is_held_cumulatively(position)).then_some(Reason::PendingAck { id })
    }
}
