//! Has messages delivered again, at the request of a consumer or an operator.

use super::outstanding::{Row, State, Wait};
use super::{Dispatcher, TopicView};
use crate::TopicSettings;
use crate::context::ClientKey;
use hulse_model::{Now, Position};

/// Stands in for the size of a message, and limits a read to a few entries.
const UNKNOWN_BYTES: u32 = 256 * 1024;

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
        now: Now,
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
    /// the policy can count this as a failed delivery of all its messages. But any one of several may
    /// be the cause, so only a message that was alone can lose its last attempt that way.
    pub fn on_connection_lost(&mut self, client_key: ClientKey, view: &TopicView<'_>, now: Now) {
        let policy = match self.policy() {
            Some(policy) if policy.counts_lost_connections && self.mode.is_shared() => {
                policy.clone()
            }
            _ => return,
        };
        self.recall_unsent(Some(client_key), view.settings);
        let held = self
            .outstanding
            .positions(|row| row.holder() == Some(client_key));
        let is_alone = held.len() == 1;
        for position in held {
            let is_last_attempt =
                |row: Row| policy.is_exhausted(row.redeliveries.saturating_add(1));
            if is_alone || !self.outstanding.get(position).is_some_and(is_last_attempt) {
                self.retry(position, client_key, view.settings, now);
            }
            if let Some(row) = self.outstanding.get(position)
                && !row.state.is_leaving()
                && is_last_attempt(row)
            {
                let suspect = Row {
                    is_suspect: true,
                    ..row
                };
                self.set_row(position, Some(suspect), view.settings);
            }
        }
    }

    /// Counts a redelivery of a message that `sender` has, and applies the policy.
    pub(super) fn retry(
        &mut self,
        position: Position,
        sender: ClientKey,
        settings: &TopicSettings,
        now: Now,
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
            is_suspect: false,
            ..row
        };
        if let Some(dead_letters) = &mut self.dead_letters
            && !dead_letters.policy().is_empty()
        {
            let consumer = self.consumers.find(sender);
            dead_letters.failures_mut().add(
                position,
                row.redeliveries,
                consumer.map(|consumer| consumer.name.clone()),
                now.wall,
                self.cursor.get_mut(),
            );
        }
        let wait = self.wait_after_failure(position, &row, now);
        let state = wait.map_or(State::Ready, State::Waiting);
        self.set_row(position, row.with(state), settings);
    }

    /// What the policy has a message wait for, instead of a consumer.
    pub(super) fn wait_after_failure(
        &mut self,
        position: Position,
        row: &Row,
        now: Now,
    ) -> Option<Wait> {
        if row.redeliveries == 0 || !self.mode.is_shared() {
            return None;
        }
        if self.is_exhausted(row) {
            return Some(Wait::DeadLetter);
        }
        let ends = self.dead_letters.as_mut()?.backoff_end(position, now)?;
        Some(Wait::Backoff(ends))
    }

    /// Gives the messages that have failed before the topic was loaded their counts again.
    pub(super) fn restore_failures(&mut self, view: &TopicView<'_>) {
        let Some(dead_letters) = &mut self.dead_letters else {
            return;
        };
        let exists = |position| view.entry_ranges.contains(position);
        let failures = dead_letters.failures_mut();
        for (position, redeliveries) in failures.load(self.cursor.get_mut(), exists) {
            let unread = Row {
                state: State::Unread,
                ..Row::ready(UNKNOWN_BYTES)
            };
            let row = Row {
                redeliveries,
                ..self.outstanding.get(position).unwrap_or(unread)
            };
            self.set_row(position, Some(row), view.settings);
        }
    }

    /// Whether a failure has been counted since the last call.
    pub fn take_new_failure_count(&mut self) -> bool {
        let dead_letters = self.dead_letters.as_mut();
        dead_letters.is_some_and(|found| found.failures_mut().take_new_count())
    }

    /// Has a message that dispatch has passed delivered again, without counting that.
    pub(super) fn give_back(&mut self, position: Position, settings: &TopicSettings) {
        // The size of what the active consumer got is not kept.
        let row = self
            .outstanding
            .get(position)
            .unwrap_or(Row::ready(UNKNOWN_BYTES));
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
        self.restore_failures(view);
        if let Some(dead_letters) = &mut self.dead_letters {
            let message = position.map(|position| view.message_position(position));
            let failures = dead_letters.failures_mut();
            failures.release(message, self.cursor.get_mut());
        }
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
