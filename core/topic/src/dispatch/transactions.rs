//! Acks in transactions. After an abort, exactly what the transaction held or was refused comes again.
//!
//! A held message is not delivered again and no longer counts as unacknowledged. It stays with its
//! consumer until the transaction ends, and so does its key.

use super::ack_plan::AckTarget;
use super::outstanding::{Refused, State, Wait};
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, broker_error};
use hulse_cursor::cursor::BATCH_MESSAGES_MAX;
use hulse_cursor::pending_acks::{Hold, PendingAckError, PendingAcks};
use hulse_events::transactions::{BatchSize, TxnAck, TxnId};
use hulse_events::{AckKind, BrokerError, ErrorCode};
use hulse_model::{AckSet, Instant, Now, Position};
use std::collections::BTreeSet;

/// A message, the part of its batch that returns unless all, and who must have it unless anyone.
type Returned = (Position, Option<AckSet>, Option<ClientKey>);

fn to_return(refused: Refused) -> Returned {
    let part = refused.leading.map(AckSet::full);
    (refused.position, part, Some(refused.sender))
}

fn first_of(messages: &AckSet) -> Option<u32> {
    (0..messages.length() as u32).find(|it| messages.contains(*it))
}

impl Dispatcher {
    pub fn hold_acks(
        &mut self,
        sender: ClientKey,
        ack: &TxnAck,
        is_being_reset: bool,
        view: &TopicView<'_>,
        now: Now,
    ) -> Result<(), BrokerError> {
        self.check_ack(
            ack.kind,
            ack.ids.first().map(|(id, _)| id.position),
            is_being_reset,
        )?;
        let (id, limit) = (
            ack.transaction.id,
            view.settings.transactions.pending_acks_max,
        );
        for (named, _) in ack.ids.iter().filter(|_| ack.kind == AckKind::Cumulative) {
            self.give_back_passed(named.position, Some(id), view, now.instant);
        }
        let holds = self.check_holds(sender, ack, view).inspect_err(|_| {
            for refused in self.refused_messages(sender, ack, view) {
                self.outstanding.refuse(id, refused, limit);
            }
        })?;
        let is_in_order = ack.is_in_order || self.cursor.holds_in_order();
        self.cursor
            .set_holds_in_order(is_in_order && self.mode.is_single_active());
        for hold in holds {
            // Expectation: the Java client often acknowledges only a message's last chunk.
            let message = view
                .message(hold.position)
                .filter(|_| ack.kind == AckKind::Individual);
            let earlier = message
                .into_iter()
                .flat_map(|it| it.chunks())
                .filter(|chunk| **chunk < hold.position);
            for chunk in earlier {
                if !self.cursor.is_held(*chunk) {
                    self.hold(id, ack.kind, Hold::whole(*chunk), view);
                }
            }
            self.hold(id, ack.kind, hold, view);
        }
        self.count_acks(sender, ack.ids.len() as u64, now.wall);
        Ok(())
    }

    fn check_holds(
        &mut self,
        sender: ClientKey,
        ack: &TxnAck,
        view: &TopicView<'_>,
    ) -> Result<Vec<Hold>, BrokerError> {
        let (id, limit) = (
            ack.transaction.id,
            view.settings.transactions.pending_acks_max,
        );
        let conflict = |text| broker_error(ErrorCode::TransactionConflict, text);
        let mut ids = ack.ids.clone();
        if ack.kind == AckKind::Individual {
            // The ack of its last chunk holds a message.
            ids.retain(|(id, _)| {
                view.message(id.position)
                    .is_none_or(|message| message.end() == id.position)
            });
        } else if self
            .mode
            .eligible(&self.consumers)
            .iter()
            .any(|it| it.client_key != sender)
        {
            // It may have the same messages, and its ack would not name them.
            return Err(conflict(format!(
                "Another consumer is active on subscription '{}'",
                self.name
            )));
        } else if let Some(first) = ids.iter().find_map(|(id, _)| {
            self.given_back(id.position, id.remaining.as_ref(), view)
                .first()
                .copied()
        }) {
            return Err(conflict(format!(
                "Transaction {id} on subscription '{}': message {first} was given back by an abort, and comes first",
                self.name
            )));
        }
        for (id, size) in &ids {
            if let (Some(remaining), BatchSize::AtMost(_)) = (&id.remaining, size)
                && view.entry_ranges.contains(id.position)
            {
                self.cursor
                    .get_mut()
                    .note_batch(id.position, remaining, limit);
            }
        }
        let unacked = |position| {
            let state = self.outstanding.state(view.message_position(position));
            let is_gone = position > view.entry_ranges.end()
                || self.cursor.is_acked(position, view)
                || matches!(state, Some(State::Waiting(Wait::DeadLetter | Wait::Copy)));
            if is_gone {
                Some(AckSet::full(0))
            } else {
                self.cursor.unacked_messages(position)
            }
        };
        let none = PendingAcks::default();
        let pending = self.cursor().pending_acks().unwrap_or(&none);
        pending
            .check(id, ack.kind, &ids, unacked, limit)
            .map_err(|error| {
                let text = format!("Transaction {id} on subscription '{}': {error}", self.name);
                match error {
                    PendingAckError::Limit(_) | PendingAckError::TooLarge(_) => {
                        broker_error(ErrorCode::NotAllowedError, text)
                    }
                    _ => conflict(text),
                }
            })
    }

    fn hold(&mut self, id: TxnId, kind: AckKind, hold: Hold, view: &TopicView<'_>) {
        let position = hold.position;
        self.cursor.get_mut().hold(id, kind, hold);
        if let Some(row) = self
            .outstanding
            .get(position)
            .filter(|row| row.holder().is_some())
        {
            self.settle(position, row, view);
        }
    }

    /// The messages that an ack was for.
    fn refused_messages(
        &self,
        sender: ClientKey,
        ack: &TxnAck,
        view: &TopicView<'_>,
    ) -> Vec<Refused> {
        let named = ack.ids.iter().map(|(id, _)| id.position);
        let positions = match ack.kind {
            AckKind::Individual => named
                .map(|position| view.message_position(position))
                .collect(),
            AckKind::Cumulative if self.mode.active_key() != Some(sender) => BTreeSet::new(),
            AckKind::Cumulative => named
                .flat_map(|position| self.covered_by(position, view))
                .collect(),
        };
        let last = ack.ids.first().filter(|_| ack.kind == AckKind::Cumulative);
        let leading = |position| {
            let (id, _) = last.filter(|(id, _)| id.position == position)?;
            first_of(id.remaining.as_ref()?).filter(|count| *count <= BATCH_MESSAGES_MAX)
        };
        Vec::from_iter(positions.into_iter().map(|position| Refused {
            position,
            leading: leading(position),
            sender,
        }))
    }

    /// The messages that a cumulative ack stands for, up to one more than transactions may hold.
    fn covered_by(&self, up_to: Position, view: &TopicView<'_>) -> Vec<Position> {
        let (cursor, mut later) = (
            self.cursor(),
            BTreeSet::from_iter(self.given_back(up_to, None, view)),
        );
        later.remove(&up_to);
        let next = |after: &Position| {
            cursor
                .next_unacked(view.entry_ranges, *after)
                .filter(|next| *next <= up_to)
        };
        let all = std::iter::successors(next(&cursor.mark_delete()), next);
        let is_whole = |position: &Position| {
            view.message(*position)
                .is_none_or(|it| it.end() == *position)
        };
        let covered = all.filter(|position| !later.contains(position) && is_whole(position));
        Vec::from_iter(covered.take(view.settings.transactions.pending_acks_max + 1))
    }

    /// The entries up to a message that the active consumer has not got before that message, because
    /// an abort gave them back. A cumulative ack of the message does not stand for them.
    pub(super) fn given_back(
        &self,
        up_to: Position,
        remaining: Option<&AckSet>,
        view: &TopicView<'_>,
    ) -> Vec<Position> {
        let own = || view.message_position(up_to);
        // The ack is for a later message of the same batch.
        let follows = |part: &AckSet, state| match remaining.and_then(first_of) {
            Some(next) => !part.contains(next.wrapping_sub(1)),
            None => state == State::Ready,
        };
        let rows = self
            .outstanding
            .up_to(up_to)
            .filter(|_| self.mode.is_single_active());
        let later =
            rows.filter(
                |(position, row)| match (row.state, self.outstanding.state(own())) {
                    (state, _) if *position == own() => self
                        .outstanding
                        .part(up_to)
                        .is_some_and(|part| follows(part, state)),
                    (State::Resent { order, .. }, Some(State::Resent { order: own, .. })) => {
                        order > own
                    }
                    (State::Resent { after, .. }, _) => up_to <= after,
                    (state, _) => state == State::Ready,
                },
            );
        let chunks = |position| {
            view.message(position)
                .map_or(vec![position], |it| it.chunks().to_vec())
        };
        Vec::from_iter(
            later
                .flat_map(|(position, _)| chunks(position))
                .filter(|position| *position <= up_to),
        )
    }

    /// Handles an ACK whose transaction cannot take it. The client can only abort.
    pub fn give_back_refused(
        &mut self,
        sender: ClientKey,
        ack: &TxnAck,
        view: &TopicView<'_>,
        now: Instant,
    ) {
        let refused = self.refused_messages(sender, ack, view);
        self.return_messages(refused.into_iter().map(to_return).collect(), view, now);
    }

    /// Call before a cumulative ack. What other transactions were refused before its position cannot
    /// wait for their aborts, or the ack would cover it.
    pub(super) fn give_back_passed(
        &mut self,
        up_to: Position,
        own: Option<TxnId>,
        view: &TopicView<'_>,
        now: Instant,
    ) {
        let passed = self.outstanding.take_refused_up_to(up_to, own);
        self.return_messages(passed.into_iter().map(to_return).collect(), view, now);
    }

    /// Whether the end of this transaction concerns the subscription.
    pub fn has_acks_of(&self, id: TxnId) -> bool {
        self.outstanding.has_refused(id)
            || self
                .cursor()
                .pending_acks()
                .is_some_and(|all| all.contains(id))
    }

    pub fn end_transaction(&mut self, id: TxnId, commit: bool, view: &TopicView<'_>, now: Now) {
        let (mut returned, mark_delete) = (Vec::new(), self.cursor().mark_delete());
        let refused = self.outstanding.take_refused(id);
        for (kind, hold) in self.cursor.get_mut().release(id) {
            let part = Some(hold.taken()).filter(|_| !hold.remaining.is_empty());
            let Hold {
                position,
                size,
                remaining,
            } = hold;
            let target = AckTarget {
                batch_size: (size > 0).then_some(size),
                ..AckTarget::new(position, Some(&remaining))
            };
            // The ack was checked when it arrived. It fails only if its entry has been lost since.
            match (kind, commit) {
                (AckKind::Individual, true) => _ = self.take_message(target, view),
                (AckKind::Cumulative, true) => _ = self.take_processed(target, view),
                (AckKind::Individual, false) => {
                    returned.push((view.message_position(position), part, None))
                }
                (AckKind::Cumulative, false) => returned.extend(
                    self.covered_by(position, view)
                        .into_iter()
                        .map(|it| (it, part.clone().filter(|_| it == position), None)),
                ),
            }
            if self.outstanding.state(position) == Some(State::Waiting(Wait::Transaction)) {
                self.give_back(position, view.settings);
            }
        }
        match commit {
            true => self.finish_acks(mark_delete, view, now.wall),
            false => {
                returned.extend(refused.into_iter().map(to_return));
                self.return_messages(returned, view, now.instant);
            }
        }
    }

    /// Delivers messages again that consumers have, or that a certain consumer has. Of a batch, all
    /// unacknowledged ones come: clients would count those that are left out as acknowledged.
    fn return_messages(&mut self, returned: Vec<Returned>, view: &TopicView<'_>, now: Instant) {
        if self.mode.is_single_active()
            && returned.len() > view.settings.transactions.pending_acks_max
        {
            return self.rewind(view.settings);
        }
        for (position, part, sender) in returned {
            let left = self.cursor.free_messages(position);
            if self.cursor.is_acked(position, view) || left.is_some_and(|left| left.is_empty()) {
                continue;
            }
            let holder = self.outstanding.get(position).and_then(|row| row.holder());
            let is_active = self
                .mode
                .active_key()
                .is_some_and(|active| sender.is_none_or(|it| it == active));
            match sender.or(holder) {
                _ if is_active && position <= self.reader.offered_to() => {
                    self.outstanding.add_part(position, part);
                    self.give_back(position, view.settings)
                }
                Some(sender) => self.retry(position, sender, view.settings, now),
                None => {}
            }
        }
    }
}
