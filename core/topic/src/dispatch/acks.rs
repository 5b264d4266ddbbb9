//! Acknowledgement handling. An acknowledged entry is removed from the pending acks of the consumer
//! that holds it, even if another consumer sent the ack.

use super::resume_point::ResumePoint;
use super::{Dispatcher, TopicView};
use crate::TopicSettings;
use crate::context::{ClientKey, Context, broker_error};
use hulse_cursor::{AckError, AckOutcome, EntryRanges};
use hulse_events::{AckId, AckKind, BrokerError, ErrorCode};
use hulse_model::{Position, WallTime};
use std::borrow::Cow;

/// State for finding the consumers that hold the entries named in one ACK.
struct OwnerLookup {
    /// Index of the consumer that sent the ACK.
    sender: Option<usize>,
    /// Number of consumers probed so far for entries that the sender does not hold.
    probes: u64,
    /// Index of all pending acks, built once probing has cost more than building it.
    index: Option<Vec<(Position, usize)>>,
}

impl Dispatcher {
    /// Fails if an ACK is not possible for the subscription type, or during a seek.
    pub fn check_ack(
        &mut self,
        kind: AckKind,
        ids: &[AckId],
        is_being_reset: bool,
    ) -> Result<(), BrokerError> {
        if kind == AckKind::Cumulative
            && self.is_individual_ack_mode()
            && let Some(shared) = self.kind
        {
            let text = format!(
                "Cumulative acks are not possible on the {} subscription '{}'",
                shared.name(),
                self.name
            );
            return Err(broker_error(ErrorCode::NotAllowedError, text));
        }
        if is_being_reset && let Some(first) = ids.first() {
            self.totals.acks_ignored += 1;
            return Err(reset_in_progress_error(first.position));
        }
        Ok(())
    }

    /// Handles an ACK from one of the subscription's consumers. Acks of unknown or already
    /// acknowledged entries succeed without effect.
    pub fn ack(
        &mut self,
        sender_key: ClientKey,
        kind: AckKind,
        ids: &[AckId],
        view: &TopicView<'_>,
        now: WallTime,
    ) -> Result<(), BrokerError> {
        let mut first_error = None;
        let mark_delete = self.cursor.mark_delete();
        let mut lookup = OwnerLookup {
            sender: self.index_of(sender_key),
            probes: 0,
            index: None,
        };
        for id in ids {
            // A filter or a commit may have acknowledged the other messages of the batch.
            let completes_batch = || {
                let mut left = self.remaining(id.position)?;
                left.intersect(id.remaining.as_ref()?);
                left.is_empty().then_some(Cow::Borrowed(id))
            };
            let Some(id) = effective_ack(kind, id, view.settings).or_else(completes_batch) else {
                continue;
            };
            let id = &*id;
            let acked = match kind {
                // It must return after an abort.
                AckKind::Individual
                    if self
                        .cursor
                        .pending_acks()
                        .is_some_and(|it| it.holds_whole(id.position)) =>
                {
                    continue;
                }
                AckKind::Individual => self.ack_one(&mut lookup, id, None, view),
                AckKind::Cumulative => {
                    let remaining = id.remaining.as_ref();
                    self.cursor
                        .ack_cumulative(view.entry_ranges, id.position, remaining, None)
                }
            };
            let acked = acked.map(|acked| acked.entries.max(u64::from(acked.messages)));
            if let Some(consumer) = lookup.sender.and_then(|at| self.consumers.get_mut(at)) {
                consumer.totals.acked += acked.as_ref().map_or(0, |count| *count);
                consumer.last.acked = now;
            }
            if let Err(error) = acked {
                self.totals.acks_ignored += 1;
                let exists = !matches!(error, AckError::BeyondLast { .. });
                first_error = first_error.or(exists.then_some(error));
            }
        }
        self.pass_compacted_out(kind, ids, view);
        if self.cursor.mark_delete() > mark_delete {
            self.totals.mark_delete_advanced_at = now;
            if kind == AckKind::Cumulative {
                self.untrack_up_to(self.cursor.mark_delete());
            }
        }
        match first_error {
            Some(error) => Err(broker_error(ErrorCode::NotAllowedError, error.to_string())),
            None => Ok(()),
        }
    }

    /// Applies an ack of a committed transaction, whether batch index acks are enabled or not.
    pub(super) fn ack_committed(
        &mut self,
        sender: Option<usize>,
        kind: AckKind,
        id: AckId,
        batch_size: Option<u32>,
        view: &TopicView<'_>,
        now: WallTime,
    ) {
        let mark_delete = self.cursor.mark_delete();
        let mut lookup = OwnerLookup {
            sender,
            probes: 0,
            index: None,
        };
        // The ack was checked when it arrived. It fails only if its entry has been lost since.
        let _ = match kind {
            AckKind::Individual => self.ack_one(&mut lookup, &id, batch_size, view),
            AckKind::Cumulative => self.cursor.ack_cumulative(
                view.entry_ranges,
                id.position,
                id.remaining.as_ref(),
                batch_size,
            ),
        };
        self.pass_compacted_out(kind, &[id], view);
        if self.cursor.mark_delete() > mark_delete {
            self.totals.mark_delete_advanced_at = now;
            if kind == AckKind::Cumulative {
                self.release_to_mark_delete(view.settings);
            }
        }
    }

    fn ack_one(
        &mut self,
        lookup: &mut OwnerLookup,
        id: &AckId,
        batch_size: Option<u32>,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        let position = id.position;
        let owner = self.owner_of(position, lookup, view.entry_ranges);
        let held =
            owner.and_then(|at| self.consumers.get(at)?.pending_acks.get(&position).copied());
        let batch_size = held.map(|pending| pending.batch_size).or(batch_size);
        let spared = self
            .cursor
            .pending_acks()
            .and_then(|all| all.spare_held(id));
        let id = spared.as_ref().unwrap_or(id);
        let acked = self.cursor.ack(
            view.entry_ranges,
            position,
            id.remaining.as_ref(),
            batch_size,
        )?;
        if self.cursor.is_acked(position) {
            self.untrack(position);
        }
        let (Some(at), Some(pending)) = (owner, held) else {
            if let Some(retries) = &mut self.retries {
                retries.on_untracked_ack();
            }
            if acked.entries > 0 {
                self.delayed.on_untracked_ack(&self.cursor);
                if let Some(keys) = &mut self.key_shared {
                    keys.on_untracked_ack(&self.cursor, &self.consumers);
                }
            }
            return Ok(acked);
        };
        let left = match self.cursor.is_acked(position) {
            true => 0,
            false => self
                .cursor
                .remaining(position)
                .map_or(pending.remaining, |set| {
                    set.count_within(pending.batch_size)
                }),
        };
        if left == 0 {
            self.release_pending_ack(at, position);
        } else if let Some(consumer) = self.consumers.get_mut(at) {
            let removed = consumer.reduce_pending_ack(position, left);
            self.unacked -= u64::from(removed);
            self.discount_held(at, position);
        }
        self.maybe_unblock(at, view.settings);
        Ok(acked)
    }

    /// Index of the consumer that holds an entry, usually the sender of the ack.
    fn owner_of(
        &self,
        position: Position,
        lookup: &mut OwnerLookup,
        entry_ranges: &EntryRanges,
    ) -> Option<usize> {
        let holds = |at: &usize| {
            self.consumers
                .get(*at)
                .is_some_and(|consumer| consumer.pending_acks.contains_key(&position))
        };
        if self.unacked == 0 && self.cursor.pending_acks().is_none() {
            return None;
        }
        if let Some(sender) = lookup.sender.filter(holds) {
            return Some(sender);
        }
        if self.cursor.is_acked(position) || !entry_ranges.contains(position) {
            return None;
        }
        lookup.probes += self.consumers.len() as u64;
        if lookup.probes <= self.unacked {
            return (0..self.consumers.len()).find(holds);
        }
        let all = lookup.index.get_or_insert_with(|| self.pending_ack_index());
        let found = all.binary_search_by_key(&position, |(held, _)| *held);
        found.ok().and_then(|at| Some(all.get(at)?.1)).filter(holds)
    }

    /// All pending acks with the index of their consumer, sorted by position.
    fn pending_ack_index(&self) -> Vec<(Position, usize)> {
        let consumers = self.consumers.iter().enumerate();
        let held = consumers.flat_map(|(at, consumer)| {
            consumer
                .pending_acks
                .keys()
                .map(move |position| (*position, at))
        });
        let mut held = Vec::from_iter(held);
        held.sort_unstable();
        held
    }

    /// Acknowledges an entry that does not need to be delivered.
    pub(crate) fn ack_by_broker(
        &mut self,
        position: Position,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        match self.cursor.ack(view.entry_ranges, position, None, None) {
            Ok(_) => self.totals.acked_by_broker += 1,
            Err(error) => ctx.report(format!(
                "{}: subscription '{}': {error}",
                view.topic, self.name
            )),
        }
        if let Some(reader) = &mut self.compacted {
            reader.ack(position, None);
        }
        self.untrack(position);
    }

    /// Removes an acknowledged entry from all dispatch state.
    fn untrack(&mut self, position: Position) {
        self.replay.on_acked(position);
        self.chunks.on_acked(position);
        let incomplete = self.chunked_messages.on_acked(position);
        if let Some(keys) = &mut self.key_shared {
            keys.on_acked(position, &self.consumers);
            if let Some(message) = incomplete {
                keys.on_chunks_abandoned(message, &self.consumers);
            }
        }
        let retries = self.retries.as_mut();
        let freed = retries.map_or_else(Vec::new, |retries| retries.on_acked(position));
        self.requeue_all(freed);
    }

    /// Removes all entries up to the mark-delete position from pending acks and dispatch state.
    pub(crate) fn release_to_mark_delete(&mut self, settings: &TopicSettings) {
        let mark_delete = self.cursor.mark_delete();
        for at in 0..self.consumers.len() {
            let Some(consumer) = self.consumers.get(at) else {
                break;
            };
            let held = consumer.pending_acks.range(..=mark_delete);
            let held: Vec<Position> = held.map(|(position, _)| *position).collect();
            for position in held {
                self.release_pending_ack(at, position);
            }
            self.maybe_unblock(at, settings);
        }
        self.untrack_up_to(mark_delete);
        self.delayed.remove_acked(&self.cursor);
        if let Some(keys) = &mut self.key_shared {
            keys.remove_acked(&self.cursor, &self.consumers);
        }
    }

    /// Removes all entries up to `mark_delete` from the replay, chunk and retry state.
    pub(crate) fn untrack_up_to(&mut self, mark_delete: Position) {
        self.replay.on_mark_delete(mark_delete);
        self.chunks.on_mark_delete(mark_delete);
        for message in self.chunked_messages.on_mark_delete(mark_delete) {
            if let Some(keys) = &mut self.key_shared {
                keys.on_chunks_abandoned(message, &self.consumers);
            }
        }
        let retries = self.retries.as_mut();
        let freed = retries.map_or_else(Vec::new, |retries| retries.on_mark_delete(mark_delete));
        self.requeue_all(freed);
    }

    /// Acknowledges all entries up to and including `up_to`, including those pending at consumers.
    pub(crate) fn ack_to(&mut self, up_to: Position, view: &TopicView<'_>) -> Result<(), AckError> {
        if up_to <= self.cursor.mark_delete() {
            return Ok(());
        }
        self.cursor
            .ack_cumulative(view.entry_ranges, up_to, None, None)?;
        ResumePoint::store(None, &mut self.cursor);
        self.release_to_mark_delete(view.settings);
        Ok(())
    }

    /// Like [`Self::ack_to`], and counts the entries as expired.
    pub(crate) fn expire_to(
        &mut self,
        up_to: Position,
        view: &TopicView<'_>,
        now: WallTime,
    ) -> Result<(), AckError> {
        let before = self.cursor.backlog(view.entry_ranges);
        self.ack_to(up_to, view)?;
        let after = self.cursor.backlog(view.entry_ranges);
        let (totals, expired) = (&mut self.totals, before.saturating_sub(after));
        if expired > 0 {
            totals.mark_delete_advanced_at = now;
        }
        if now.0 / 60_000 != totals.expired_at.0 / 60_000 {
            totals.recently_expired = 0;
        }
        totals.expired += expired;
        totals.recently_expired += expired;
        totals.expired_at = now;
        Ok(())
    }
}

/// Applies `acknowledgmentAtBatchIndexLevelEnabled`. If it is off, an individual ack of part of a
/// batch is ignored (the client eventually acks the whole entry), and a cumulative one extends only
/// to the previous entry.
fn effective_ack<'a>(
    kind: AckKind,
    id: &'a AckId,
    settings: &TopicSettings,
) -> Option<Cow<'a, AckId>> {
    let is_partial = id.remaining.as_ref().is_some_and(|set| !set.is_empty());
    if settings.batch_index_acks || !is_partial {
        return Some(Cow::Borrowed(id));
    }
    (kind == AckKind::Cumulative).then(|| {
        Cow::Owned(AckId {
            position: id.position.before(),
            remaining: None,
        })
    })
}

/// Pulsar's error for an ack during a cursor reset.
fn reset_in_progress_error(position: Position) -> BrokerError {
    let text = format!("Reset cursor in progress - unable to mark delete position {position}");
    broker_error(ErrorCode::UnknownError, text)
}
