//! Takes the acks and outcomes of transactions to the subscriptions.
//!
//! Every cursor counts the topic's aborted entries as acknowledged. So they are in no backlog, and
//! no redelivery, delay, dead letter or replicator finds them.

use super::Subscriptions;
use super::cursor_persistence::AckWaiter;
use super::state::Subscription;
use crate::context::Context;
use crate::dispatch::TopicView;
use crate::ledgers::Ledgers;
use crate::transactions::refuse_ack;
use hulse_cursor::PositionSet;
use hulse_events::transactions::{TxnAck, TxnId};
use hulse_events::{AckKind, BrokerError};
use hulse_model::{Position, SessionId};
use std::sync::Arc;

/// The number of writes after which each cursor has stored its present state.
#[derive(Debug)]
pub(crate) struct CursorBarrier(Vec<(Arc<str>, u64)>);

impl Subscription {
    /// Answers a transaction's ack once the cursor has stored its effect. A refused cumulative ack has one too:
    /// after a crash, the next would otherwise take the messages that it has given back.
    fn answer_transactional_ack(
        &mut self,
        session: SessionId,
        ack: &TxnAck,
        refusal: Option<BrokerError>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let has_effect = ack.kind == AckKind::Cumulative && !self.is_halted();
        match refusal {
            Some(error) if !has_effect => refuse_ack(session, ack, error, ctx),
            refusal => {
                let waiter = AckWaiter {
                    client_key: (session, ack.consumer_id),
                    request_id: ack.request_id,
                    refusal: refusal.map(Box::new),
                };
                self.persistence
                    .add_waiter(waiter, view.settings.ack_waiters_max, ctx);
            }
        }
    }
}

impl Subscriptions {
    /// The transactions with pending acks, once per subscription.
    pub(crate) fn transactions(&self) -> impl Iterator<Item = TxnId> {
        self.iter()
            .filter_map(|one| one.cursor().pending_acks())
            .flat_map(|pending| pending.transactions())
    }

    /// Handles an ACK of an open transaction.
    pub(crate) fn hold_acks(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        session: SessionId,
        ack: &TxnAck,
        ctx: &mut Context<'_>,
    ) {
        self.with_subscription(ledgers, name, ctx, |subscription, view, ctx| {
            let (sender, is_being_reset) =
                ((session, ack.consumer_id), subscription.is_being_reset());
            subscription
                .dispatcher
                .inspect_transactional_ack(sender, ack, ctx);
            let held =
                subscription
                    .dispatcher
                    .hold_acks(sender, ack, is_being_reset, view, ctx.now);
            subscription.answer_transactional_ack(session, ack, held.err(), view, ctx);
        });
    }

    /// Handles an ACK that its transaction cannot take.
    pub(crate) fn give_back_refused(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        session: SessionId,
        ack: &TxnAck,
        error: BrokerError,
        ctx: &mut Context<'_>,
    ) {
        self.with_subscription(ledgers, name, ctx, |subscription, view, ctx| {
            let sender = (session, ack.consumer_id);
            subscription
                .dispatcher
                .give_back_refused(sender, ack, view, ctx.now);
            subscription.answer_transactional_ack(session, ack, Some(error), view, ctx);
        });
    }

    /// Call before an abort is applied whose transaction has announced an ack on this subscription.
    pub(crate) fn expect_acks_of_aborted(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        id: TxnId,
        ctx: &mut Context<'_>,
    ) {
        self.with_subscription(ledgers, name, ctx, |subscription, view, _| {
            subscription.dispatcher.expect_acks_of_aborted(id, view);
        });
    }

    /// Whether a seek could still roll back a cursor that has acks of this transaction.
    pub(crate) fn is_resetting_with(&self, id: TxnId) -> bool {
        self.iter()
            .any(|one| one.is_being_reset() && one.dispatcher.has_acks_of(id))
    }

    pub(crate) fn end_transaction(
        &mut self,
        ledgers: &Ledgers,
        id: TxnId,
        commit: bool,
        aborted: Option<&PositionSet>,
        ctx: &mut Context<'_>,
    ) {
        let mut with_acks = Vec::new();
        for subscription in self.by_name.values_mut() {
            if let Some(aborted) = aborted {
                subscription
                    .dispatcher
                    .pass_aborted(aborted, ledgers.entry_ranges());
            }
            with_acks.extend(
                subscription
                    .dispatcher
                    .has_acks_of(id)
                    .then(|| Arc::clone(subscription.name())),
            );
        }
        for name in with_acks {
            self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
                subscription
                    .dispatcher
                    .end_transaction(id, commit, view, ctx.now)
            });
        }
        self.drive_subscriptions(ledgers, ctx);
    }

    /// Keeps an entry that is no message out of the backlogs.
    pub(crate) fn skip_marker(&mut self, position: Position, ledgers: &Ledgers) {
        for subscription in self.by_name.values_mut().filter(|it| !it.is_halted()) {
            subscription
                .dispatcher
                .pass_marker(position, ledgers.entry_ranges());
        }
    }

    /// Call when entries are abandoned, or count as aborted for another reason than an outcome.
    pub(crate) fn skip_aborted_again(&mut self) {
        self.by_name
            .values_mut()
            .for_each(|one| one.has_skipped_aborted = false);
    }

    /// Covers the outcomes that have been applied so far.
    pub(crate) fn cursor_barrier(&self) -> CursorBarrier {
        let used = self
            .iter()
            .filter(|one| one.cursor().pending_acks().is_some());
        CursorBarrier(
            used.map(|one| {
                (
                    Arc::clone(one.name()),
                    one.persistence.saved + one.writes_left(),
                )
            })
            .collect(),
        )
    }

    pub(crate) fn has_saved(&self, barrier: &CursorBarrier) -> bool {
        barrier.0.iter().all(|(name, writes)| {
            self.get(name)
                .is_none_or(|one| one.persistence.saved >= *writes || one.writes_left() == 0)
        })
    }
}

impl Subscription {
    /// Acknowledges all aborted and abandoned entries in a cursor that is new, restored or reset.
    pub(super) fn skip_aborted(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        if std::mem::replace(&mut self.has_skipped_aborted, true) {
            return;
        }
        if let Some(buffer) = view.buffer {
            self.dispatcher
                .pass_aborted(buffer.aborted(), view.entry_ranges);
        }
        for message in view.chunks.into_iter().flat_map(|index| index.abandoned()) {
            if !message
                .chunks()
                .iter()
                .all(|chunk| self.cursor().is_acked(*chunk))
            {
                self.dispatcher.discard(message.first(), view, ctx);
            }
        }
    }
}
