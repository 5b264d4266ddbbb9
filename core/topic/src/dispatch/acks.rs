//! Everything that moves the cursor, and redelivery requests. A chunked message is taken whole or
//! left whole: [`Dispatcher::take_message`] takes one message, and [`Dispatcher::advance`] all up to a
//! position.

use super::outstanding::{Begun, Row, State, Wait};
use super::resume_point::ResumePoint;
use super::{Dispatcher, Finish, TopicView};
use crate::TopicSettings;
use crate::context::{ClientKey, Context, broker_error};
use hulse_chunks::ChunkedMessage;
use hulse_cursor::pending_acks::union;
use hulse_cursor::{AckError, AckOutcome};
use hulse_events::{AckId, AckKind, BrokerError, ErrorCode};
use hulse_model::{AckSet, Instant, Now, Position, WallTime};
use std::collections::BTreeSet;
use std::time::Duration;

/// Expectation: clients give up a message that stays incomplete for a minute, and acknowledge its
/// chunks. Such an ack this long after the latest chunk has the message sent again.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(30);

/// What becomes of a message that begins before the position that a cursor moves to, and ends after.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// It is acknowledged, because the entries are to be discarded.
    Take,
    /// It stays, because the position only says what has been processed. So does what a transaction
    /// holds, or has given back.
    Leave,
}

impl Dispatcher {
    /// Fails if an ACK is not possible for the subscription type, or during a seek.
    pub fn check_ack(
        &mut self,
        kind: AckKind,
        first: Option<Position>,
        is_being_reset: bool,
    ) -> Result<(), BrokerError> {
        if let Some(shared) = self
            .kind()
            .filter(|_| kind == AckKind::Cumulative && self.mode.is_shared())
        {
            let text = format!(
                "Cumulative acks are not possible on the {} subscription '{}'",
                shared.name(),
                self.name
            );
            return Err(broker_error(ErrorCode::NotAllowedError, text));
        }
        if let Some(position) = first.filter(|_| is_being_reset) {
            self.totals.acks_ignored += 1;
            let text =
                format!("Reset cursor in progress - unable to mark delete position {position}");
            return Err(broker_error(ErrorCode::UnknownError, text));
        }
        Ok(())
    }

    /// Handles an ACK from one of the subscription's consumers, which need not be the one that has the
    /// message. Acks of unknown or already acknowledged entries succeed without effect.
    pub fn ack(
        &mut self,
        sender: ClientKey,
        kind: AckKind,
        ids: &[AckId],
        view: &TopicView<'_>,
        now: Now,
    ) -> Result<(), BrokerError> {
        let (mut first_error, mut count, mark_delete) = (None, 0, self.cursor().mark_delete());
        for id in ids {
            match self.apply_ack(kind, id, view, now.instant) {
                Ok(acked) => count += acked.entries.max(u64::from(acked.messages)),
                Err(error) => {
                    self.totals.acks_ignored += 1;
                    first_error = first_error
                        .or(Some(error).filter(|it| !matches!(it, AckError::BeyondLast { .. })));
                }
            }
        }
        self.count_acks(sender, count, now.wall);
        self.finish_acks(mark_delete, view, now.wall);
        first_error.map_or(Ok(()), |error| {
            Err(broker_error(ErrorCode::NotAllowedError, error.to_string()))
        })
    }

    /// Records a consumer's acks in its statistics. On a non-persistent topic they have no other effect.
    pub fn count_acks(&mut self, sender: ClientKey, count: u64, now: WallTime) {
        if let Some(consumer) = self.consumers.find_mut(sender) {
            consumer.totals.acked += count;
            consumer.last.acked = now;
        }
    }

    /// Call after a consumer's acks, with the mark-delete position before them.
    pub(super) fn finish_acks(&mut self, before: Position, view: &TopicView<'_>, now: WallTime) {
        if let Some(up_to) = self.cursor.pass_compacted_out(self.reader.read_to(), view) {
            self.settle_up_to(up_to, 0, view);
        }
        if self.cursor().mark_delete() > before {
            self.totals.mark_delete_advanced_at = now;
        }
    }

    fn apply_ack(
        &mut self,
        kind: AckKind,
        id: &AckId,
        view: &TopicView<'_>,
        now: Instant,
    ) -> Result<AckOutcome, AckError> {
        let (position, remaining) = (
            id.position,
            id.remaining.as_ref().filter(|set| !set.is_empty()),
        );
        // Without `acknowledgmentAtBatchIndexLevelEnabled` the client eventually acknowledges the whole
        // entry, unless a filter or a commit has acknowledged its other messages.
        let is_ignored = !view.settings.batch_index_acks
            && remaining.is_some_and(|set| !self.cursor.is_completed_by(position, set));
        if is_ignored {
            self.cursor
                .ack_compacted(position, remaining, self.reader.read_to(), view);
        }
        if kind == AckKind::Cumulative {
            self.give_back_passed(position, None, view, now);
        }
        match kind {
            AckKind::Cumulative if is_ignored => {
                self.advance(position.before(), None, Cut::Leave, view)
            }
            AckKind::Cumulative => {
                self.advance(position, remaining.map(|set| (set, None)), Cut::Leave, view)
            }
            AckKind::Individual if is_ignored => Ok(AckOutcome::default()),
            AckKind::Individual => match self
                .message(position, view)
                .filter(|message| message.end() != position)
            {
                Some(message) => {
                    let is_given_up = |begun: Begun| now.since(begun.sent_at) >= GIVEN_UP_AFTER;
                    if self
                        .outstanding
                        .begun_at(message.last())
                        .or(self.outstanding.begun_at(position))
                        .is_some_and(is_given_up)
                    {
                        self.give_back(self.row_position(position, view), view.settings);
                    }
                    // The ack of its last chunk takes it.
                    Ok(AckOutcome::default())
                }
                // It must return after an abort.
                None if self.cursor.is_held_whole(position) => Ok(AckOutcome::default()),
                None => self.take_message(position, remaining, None, view),
            },
        }
    }

    /// The chunked message of an entry. A replicator's receipts are for entries.
    pub(super) fn message<'a>(
        &self,
        position: Position,
        view: &TopicView<'a>,
    ) -> Option<&'a ChunkedMessage> {
        view.message(position).filter(|_| !self.is_replicator())
    }

    /// Where the row of an entry's message is.
    pub(super) fn row_position(&self, position: Position, view: &TopicView<'_>) -> Position {
        let Some(message) = self.message(position, view) else {
            return position;
        };
        // The index may have learned of earlier chunks since the row was made.
        let mut chunks = message.chunks().iter().copied();
        chunks
            .find(|chunk| self.outstanding.get(*chunk).is_some())
            .unwrap_or(message.first())
    }

    /// Acknowledges a message, or those of a batch that are neither in `remaining` nor held.
    pub(super) fn take_message(
        &mut self,
        position: Position,
        remaining: Option<&AckSet>,
        batch_size: Option<u32>,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        let Some(message) = view
            .message(position)
            .filter(|it| !self.is_replicator() || it.state() == hulse_chunks::State::Abandoned)
        else {
            return self.take_entry(position, remaining, batch_size, view);
        };
        let mut all = AckOutcome::default();
        for chunk in message.chunks() {
            // A restore may have lost its entry.
            all.entries += self
                .take_entry(*chunk, None, None, view)
                .unwrap_or_default()
                .entries;
        }
        Ok(all)
    }

    fn take_entry(
        &mut self,
        position: Position,
        remaining: Option<&AckSet>,
        batch_size: Option<u32>,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        let row = self.outstanding.get(position);
        let batch_size = row
            .map(|row| row.batch_size)
            .filter(|size| *size > 0)
            .or(batch_size);
        let acked =
            self.cursor
                .ack(position, remaining, batch_size, self.reader.read_to(), view)?;
        match row {
            Some(row) => self.settle(position, row, view),
            None if acked.entries > 0 && self.mode.is_shared() => self.on_untracked_acks(1),
            None => {}
        }
        Ok(acked)
    }

    /// Takes what is acknowledged or held of an entry out of its row.
    pub(super) fn settle(&mut self, position: Position, row: Row, view: &TopicView<'_>) {
        if self.cursor.is_acked(position, view) {
            self.set_row(position, None, view.settings);
        } else if let Some(left) = self
            .cursor
            .without_held(position, self.cursor.unacked_messages(position))
        {
            let messages = row.messages.min(left.count_within(row.batch_size));
            self.set_row(position, Some(Row { messages, ..row }), view.settings);
        }
    }

    /// Tells the packed forms that they may have acknowledged messages.
    fn on_untracked_acks(&mut self, count: u64) {
        self.delayed.on_untracked_acks(count, self.cursor.get());
        if let Some(keys) = self.mode.keys_mut() {
            keys.on_untracked_acks(count, self.cursor.get());
        }
    }

    /// Acknowledges all messages up to a position. `partly` gives those that remain of its batch, and
    /// the size of that.
    pub(super) fn advance(
        &mut self,
        up_to: Position,
        partly: Option<(&AckSet, Option<u32>)>,
        cut: Cut,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        let cut_messages = Vec::from_iter(view.cut_at(self.cursor.acked_to(), up_to));
        let mut kept = BTreeSet::new();
        if cut == Cut::Leave {
            let chunks = cut_messages.iter().flat_map(|message| message.chunks());
            kept.extend(
                chunks.filter(|chunk| **chunk <= up_to && !self.cursor.is_acked(**chunk, view)),
            );
            kept.extend(self.given_back(up_to, partly.map(|it| it.0), view));
        }
        let parts = kept
            .iter()
            .filter_map(|position| Some((*position, self.outstanding.part(*position)?.clone())));
        for (position, part) in Vec::from_iter(parts) {
            let later = partly.filter(|_| position == up_to).map(|it| it.0);
            self.take_entry(
                position,
                Some(&later.map_or(part.clone(), |later| union(&part, later))),
                None,
                view,
            )?;
        }
        let acked =
            self.cursor
                .ack_up_to(up_to, partly, (cut, kept), self.reader.read_to(), view)?;
        for message in cut_messages.into_iter().filter(|_| cut == Cut::Take) {
            for chunk in message.after(up_to) {
                // A restore may have lost its entry.
                _ = self.take_entry(*chunk, None, None, view);
            }
        }
        // The ack has begun after a transaction's, which does not stand for the messages that it cuts.
        if let Some(held_to) = self.cursor.held_to().filter(|it| *it < up_to) {
            for message in view.cut_at(self.cursor.acked_to(), held_to) {
                if self.cursor.is_acked(message.end(), view) {
                    self.take_message(message.end(), None, None, view)?;
                }
            }
        }
        self.settle_up_to(up_to, acked.entries, view);
        Ok(acked)
    }

    fn settle_up_to(&mut self, up_to: Position, count: u64, view: &TopicView<'_>) {
        for position in Vec::from_iter(self.outstanding.up_to(up_to).map(|it| it.0)) {
            if let Some(row) = self.outstanding.get(position) {
                self.settle(position, row, view);
            }
        }
        if !self.mode.is_single_active() {
            self.on_untracked_acks(count);
        }
    }

    /// Acknowledges all messages up to `up_to` for the broker or an operator.
    pub fn ack_to(
        &mut self,
        up_to: Position,
        cut: Cut,
        view: &TopicView<'_>,
    ) -> Result<(), AckError> {
        let after = self.cursor().mark_delete();
        if up_to > after {
            self.advance(up_to, None, cut, view)?;
            if cut == Cut::Take {
                // No client sees a discard. The simulator reads this line, and checks its cause.
                let (topic, subscription) = (view.topic, &self.name);
                tracing::debug!(%topic, %subscription, %after, %up_to, "discarded entries");
            }
            ResumePoint::store(None, self.cursor.get_mut());
        }
        Ok(())
    }

    /// Like [`Self::ack_to`], and counts the entries as expired.
    pub fn expire_to(
        &mut self,
        up_to: Position,
        view: &TopicView<'_>,
        now: WallTime,
    ) -> Result<(), AckError> {
        let before = self.cursor().backlog(view.entry_ranges);
        self.ack_to(up_to, Cut::Take, view)?;
        let expired = before.saturating_sub(self.cursor().backlog(view.entry_ranges));
        self.totals.count_expired(expired, now);
        Ok(())
    }

    /// Acknowledges a message that is not to be delivered.
    pub fn discard(&mut self, position: Position, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        self.discard_all_but(position, None, view, ctx);
    }

    /// Like [`Self::discard`], for the messages of a batch that are not in `remaining`.
    pub(super) fn discard_all_but(
        &mut self,
        position: Position,
        remaining: Option<AckSet>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        match self.take_message(position, remaining.as_ref(), None, view) {
            Ok(acked) => self.totals.acked_by_broker += acked.entries,
            Err(error) => ctx.report(format!(
                "{}: subscription '{}': {error}",
                view.topic, self.name
            )),
        }
    }

    /// Acknowledges one message for an operator, wherever it is. `index` selects one of a batch, and
    /// comes with the size of that.
    pub fn skip(
        &mut self,
        position: Position,
        index: Option<(u32, u32)>,
        view: &TopicView<'_>,
    ) -> Result<(), String> {
        let remaining = index.map(|(index, size)| {
            let mut others = AckSet::full(size);
            others.clear(index);
            others
        });
        let left = self
            .cursor
            .without_held(position, self.cursor.unacked_messages(position));
        let is_held = left.is_some_and(|left| index.is_none_or(|(index, _)| !left.contains(index)));
        if let Some(id) = self
            .cursor()
            .pending_acks()
            .and_then(|all| all.holder(position))
            .filter(|_| is_held)
        {
            return Err(format!(
                "Message {position} is acknowledged in transaction {id}, which is still open"
            ));
        }
        let taken = self.take_message(position, remaining.as_ref(), index.map(|it| it.1), view);
        taken.map(drop).map_err(|error| error.to_string())
    }

    /// Moves the cursor past deleted ledgers.
    pub fn clamp(&mut self, view: &TopicView<'_>) {
        if self.cursor.clamp(view.entry_ranges) {
            self.settle_up_to(self.cursor().mark_delete(), u64::from(u32::MAX), view);
        }
    }

    /// Queues an update for the other clusters if the mark-delete position has passed a snapshot.
    pub fn report_passed_snapshot(&mut self, ctx: &mut Context<'_>) {
        if let Some(cache) = &mut self.snapshots
            && let Some(positions) = cache.take_passed(self.cursor.get().mark_delete())
        {
            ctx.snapshots().on_snapshot_passed(&self.name, positions);
        }
    }

    /// Tells the consumers of a terminated topic when the backlog is empty.
    pub fn notify_end_of_topic(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        let is_done = self.cursor().backlog(view.entry_ranges) == 0
            && !self.cursor.has_trimmed_backlog(view)
            || self.cursor.has_only_removed(self.reader.read_to(), view);
        self.consumers.notify_end_of_topic(is_done, ctx);
    }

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
            let named = match positions {
                [] => self
                    .outstanding
                    .positions(|row| row.holder() == Some(sender)),
                _ => Vec::from_iter(
                    positions
                        .iter()
                        .map(|position| self.row_position(*position, view)),
                ),
            };
            return named
                .into_iter()
                .for_each(|position| self.retry(position, sender, view.settings, now));
        }
        let is_active = self.mode.active_key() == Some(sender);
        // Expectation: a client increments its epoch with each request and drops messages from
        // older epochs.
        let Some(known) = self
            .consumers
            .find(sender)
            .map(|it| it.epoch)
            .filter(|known| epoch >= *known || epoch.is_none())
        else {
            return;
        };
        if !is_active || !self.finish_messages(Finish::Rewind { epoch }, view, now) {
            self.consumers
                .find_mut(sender)
                .into_iter()
                .for_each(|it| it.epoch = epoch.or(known));
            if is_active {
                self.rewind(view.settings);
            }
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
        let row = Row {
            redeliveries: row.redeliveries.saturating_add(1),
            messages: row.messages.max(1),
            ..row
        };
        let delay = self.policy().map_or(Duration::ZERO, |policy| {
            policy.backoff_for(row.redeliveries)
        });
        let state = match delay.is_zero() {
            _ if self.is_exhausted(position, &row) => State::Waiting(Wait::DeadLetter),
            true => State::Ready,
            false => State::Waiting(Wait::Backoff(now.after(delay))),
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
        let sent = self
            .outstanding
            .begun()
            .find(|(_, begun)| begun.first == position)
            .map(|it| it.0);
        self.outstanding.end_begun(|other| Some(other) == sent);
        self.requeue(position, row, settings);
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
        let position = self.row_position(position, view);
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
