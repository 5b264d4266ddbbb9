//! Has messages delivered again, at the request of a consumer or an operator.

use super::outstanding::{Row, State, Wait};
use super::{Dispatcher, TopicView};
use crate::TopicSettings;
use crate::context::ClientKey;
use hulse_model::{Instant, Position};
use std::time::Duration;

impl Dispatcher {
    /// Handles REDELIVER_UNACKNOWLEDGED_MESSAGES: for `positions`, or for all that the consumer has if
    /// that is empty or it is the active one. Permits are not refunded: the client grants new ones for
    /// the messages it discarded.
    pub fn redeliver(
        &mut self,
        sender: ClientKey,
        positions: &[Position],
        epoch: Option<u64>,
        view: &TopicView<'_>,
        now: Instant,
    ) {
        if self.mode.is_shared() {
            self.recall_unsent(Some(sender), view.settings);
            let named = match positions {
                [] => self
                    .outstanding
                    .positions(|row| row.holder() == Some(sender)),
                _ => Vec::from_iter(
                    positions
                        .iter()
                        .map(|position| view.message_position(*position)),
                ),
            };
            for position in named {
                self.retry(position, sender, view.settings, now);
            }
            return;
        }
        // Expectation: a client increments its epoch with each request and drops messages from
        // older epochs.
        let known_epoch = self
            .consumers
            .find(sender)
            .and_then(|consumer| consumer.epoch);
        if epoch.is_some() && epoch < known_epoch {
            return;
        }
        let is_active = self.mode.active_key() == Some(sender);
        if let Some(consumer) = self.consumers.find_mut(sender) {
            consumer.epoch = epoch.or(known_epoch);
        }
        if is_active {
            self.rewind(view.settings);
        }
    }

    /// Handles a broken consumer connection. A poison message may crash each consumer in turn, so
    /// the policy can count this as a redelivery request for all its messages.
    pub fn on_connection_lost(
        &mut self,
        client_key: ClientKey,
        view: &TopicView<'_>,
        now: Instant,
    ) {
        if self.mode.is_shared()
            && self
                .policy()
                .is_some_and(|policy| policy.counts_lost_connections)
        {
            self.redeliver(client_key, &[], None, view, now);
        }
    }

    /// Counts a redelivery of a message that `sender` has, and applies the policy.
    pub(super) fn retry(
        &mut self,
        position: Position,
        sender: ClientKey,
        settings: &TopicSettings,
        now: Instant,
    ) {
        let Some(row) = self
            .outstanding
            .get(position)
            .filter(|row| row.holder() == Some(sender))
        else {
            return;
        };
        // The application cannot have failed on a message of which it lacks chunks.
        if self.receiver_of(position) == Some(sender) {
            return self.requeue(position, row, settings);
        }
        let row = Row {
            redeliveries: row.redeliveries.saturating_add(1),
            messages: row.messages.max(1),
            ..row
        };
        let delay = self.policy().map_or(Duration::ZERO, |policy| {
            policy.backoff_for(row.redeliveries)
        });
        let state = if self.is_exhausted(position, &row) {
            State::Waiting(Wait::DeadLetter)
        } else if delay.is_zero() {
            State::Ready
        } else {
            State::Waiting(Wait::Backoff(now.after(delay)))
        };
        self.set_row(position, row.with(state), settings);
    }

    /// Has a message that dispatch has passed delivered again, without counting that.
    pub(super) fn give_back(&mut self, position: Position, settings: &TopicSettings) {
        // The size of what the active consumer got is not kept. This one limits a read to a few entries.
        let row = self
            .outstanding
            .get(position)
            .unwrap_or(Row::ready(256 * 1024));
        self.requeue(position, row, settings);
    }

    /// Like [`Self::give_back`], if this consumer has the message.
    pub(super) fn send_again(
        &mut self,
        consumer: ClientKey,
        position: Position,
        view: &TopicView<'_>,
    ) {
        if self.is_at_consumer(consumer, position, view) {
            self.give_back(position, view.settings);
        }
    }

    /// Whether a message has gone to this consumer, and is not acknowledged.
    pub(super) fn is_at_consumer(
        &self,
        consumer: ClientKey,
        position: Position,
        view: &TopicView<'_>,
    ) -> bool {
        let is_at_active =
            self.mode.active_key() == Some(consumer) && position <= self.reader.offered_to();
        let has_it =
            is_at_active || self.outstanding.state(position) == Some(State::Delivered(consumer));
        has_it && !self.cursor.is_acked(position, view)
    }

    /// Makes one delayed or backed-off message due now, or all that are stored.
    pub fn release(
        &mut self,
        position: Option<Position>,
        view: &TopicView<'_>,
    ) -> Result<(), String> {
        let Some(position) = position else {
            self.delayed
                .release_all(view.entry_ranges.end(), self.cursor.get_mut());
            if self.mode.is_shared() {
                self.reread(
                    |state| !matches!(state, State::Ready | State::Waiting(Wait::Backoff(_))),
                    view.settings,
                );
            }
            return Ok(());
        };
        let position = view.message_position(position);
        match self.outstanding.state(position) {
            _ if self.cursor().is_acked(position) => {}
            Some(State::Waiting(Wait::Backoff(_))) => {
                self.set_state(position, State::Ready, view.settings)
            }
            None | Some(State::Unread) => {
                let is_passed = position <= self.reader.offered_to() && self.mode.is_shared();
                let waits = is_passed && self.delayed.due(position, view.delayed_index).is_some();
                self.delayed.release(position, self.cursor.get_mut())?;
                if waits {
                    self.give_back(position, view.settings);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
