//! What a subscription has acknowledged, as its consumers see it: the cursor, what transactions hold,
//! and for a consumer with `readCompacted` its place in the [`compacted`] ledger.

mod compacted;

use super::TopicView;
use super::ack_plan::{AckPlan, AckTarget};
use super::resume_point::ResumePoint;
use compacted::CompactedReader;
use hulse_cursor::pending_acks::union;
use hulse_cursor::{AckError, AckOutcome, Cursor, EntryRanges};
use hulse_events::CursorProperty;
use hulse_model::{AckSet, Position};

#[derive(Debug)]
pub(super) struct SubscriptionCursor {
    cursor: Cursor,
    compacted: Option<Box<CompactedReader>>,
    /// Since the latest rewind, acks have left nothing up to here but chunks of later messages.
    settled_to: Position,
    has_new_baseline: bool,
}

impl SubscriptionCursor {
    pub fn new(cursor: Cursor) -> SubscriptionCursor {
        SubscriptionCursor {
            cursor,
            compacted: None,
            settled_to: Position::EARLIEST,
            has_new_baseline: false,
        }
    }

    pub fn get(&self) -> &Cursor {
        &self.cursor
    }

    pub fn get_mut(&mut self) -> &mut Cursor {
        &mut self.cursor
    }

    /// Call when the reader is rewound.
    pub fn restart(&mut self, reads_compacted: bool) {
        self.compacted = reads_compacted.then(Box::default);
        self.settled_to = Position::EARLIEST;
    }

    pub fn reads_compacted(&self) -> bool {
        self.compacted.is_some()
    }

    fn resume_point(&self) -> Option<ResumePoint> {
        self.compacted.as_ref()?;
        ResumePoint::of(&self.cursor)
    }

    /// The mark-delete position as the active consumer sees it.
    pub fn acked_to(&self) -> Position {
        self.resume_point()
            .map_or(self.cursor.mark_delete(), |point| point.after)
    }

    /// Where the next cumulative ack may begin to look, if that is after the mark-delete position.
    pub fn settled_to(&self) -> Option<Position> {
        let is_useful = self.settled_to > self.cursor.mark_delete() && self.held_to().is_none();
        is_useful.then_some(self.settled_to)
    }

    /// Whether the whole entry is acknowledged.
    pub fn is_acked(&self, position: Position, view: &TopicView<'_>) -> bool {
        match self.resume_point() {
            Some(point) if view.is_trimmed(position) => {
                position <= point.after
                    || self
                        .cursor
                        .trimmed_acks()
                        .is_some_and(|all| all.is_acked(position))
            }
            _ => self.cursor.is_acked(position),
        }
    }

    /// The messages of a batch that are neither acknowledged nor removed; `None` means all.
    pub fn remaining(&self, position: Position) -> Option<AckSet> {
        let tracked = self
            .compacted
            .as_ref()
            .and_then(|reader| reader.remaining(position));
        match (tracked, self.unacked_messages(position)) {
            (Some(mut tracked), Some(unacked)) => {
                tracked.intersect(&unacked);
                Some(tracked)
            }
            (tracked, unacked) => tracked.or(unacked),
        }
    }

    /// The messages of a batch that are not acknowledged; `None` means all.
    pub fn unacked_messages(&self, position: Position) -> Option<AckSet> {
        let trimmed = || {
            self.resume_point()
                .and(self.cursor.trimmed_acks())?
                .remaining(position)
        };
        self.cursor.remaining(position).or_else(trimmed).cloned()
    }

    /// The ack set to deliver a batch with.
    ///
    /// Expectation: the C++ and Go clients acknowledge a batch only once they have returned all its
    /// messages. Removed ones are therefore masked only for readers, which need no ack.
    pub fn delivered_ack_set(&self, position: Position) -> Option<AckSet> {
        let remaining = self.remaining(position)?;
        let is_masked = !self.cursor.is_durable()
            || remaining.is_empty()
            || self.unacked_messages(position).is_some();
        is_masked.then_some(remaining)
    }

    /// Whether an ack that leaves these messages of a batch would leave none.
    pub fn is_completed_by(&self, position: Position, remaining: &AckSet) -> bool {
        self.remaining(position).is_some_and(|mut left| {
            left.intersect(remaining);
            left.is_empty()
        })
    }

    /// Those of a batch's `messages` that no transaction holds.
    pub fn without_held(&self, position: Position, messages: Option<AckSet>) -> Option<AckSet> {
        match self.cursor.pending_acks() {
            Some(pending) => pending.available(position, messages),
            None => messages,
        }
    }

    /// Whether a transaction holds any message of this entry.
    pub fn is_held(&self, position: Position) -> bool {
        self.cursor
            .pending_acks()
            .is_some_and(|all| all.holder(position).is_some())
    }

    pub fn is_held_whole(&self, position: Position) -> bool {
        self.cursor
            .pending_acks()
            .is_some_and(|all| all.holds_whole(position))
    }

    /// The position of the cumulative ack that a transaction holds.
    pub fn held_to(&self) -> Option<Position> {
        let (_, position) = self.cursor.pending_acks()?.cumulative()?;
        Some(position)
    }

    /// The messages of an entry that are neither acknowledged nor held; `None` means all.
    pub fn free_messages(&self, position: Position) -> Option<AckSet> {
        self.without_held(position, self.unacked_messages(position))
    }

    /// Whether delivery must stop here. If it went on, a later cumulative ack would cover messages
    /// that the consumer never got, although their transaction was aborted.
    pub fn is_held_cumulatively(&self, position: Position) -> bool {
        Some(position) <= self.held_to() || self.is_held(position) && self.holds_in_order()
    }

    /// Whether some of the individual acks that transactions hold stand for cumulative ones.
    pub fn holds_in_order(&self) -> bool {
        let pending = self.cursor.pending_acks();
        pending.is_some_and(|all| all.transactions().len() > 0)
            && self
                .cursor
                .properties()
                .contains_key(CursorProperty::AcksInOrder.key())
    }

    pub fn set_holds_in_order(&mut self, is_in_order: bool) {
        self.cursor
            .set_property(CursorProperty::AcksInOrder.key(), is_in_order.then_some(1));
    }

    /// Acknowledges one entry, except the messages of its batch that transactions hold. A client that
    /// got the batch without those counts them as acknowledged.
    pub fn ack(
        &mut self,
        target: AckTarget<'_>,
        read_to: Position,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        let position = target.position;
        let pending = self.cursor.pending_acks();
        let mut spared = pending.and_then(|pending| pending.held_messages(position));
        if let (Some(spared), Some(remaining)) = (&mut spared, target.remaining) {
            *spared = union(spared, remaining);
        }
        let remaining = spared.as_ref().or(target.remaining);
        let acked = self
            .cursor
            .ack(view.entry_ranges, position, remaining, target.batch_size)?;
        self.ack_compacted(position, remaining, read_to, view);
        Ok(acked)
    }

    /// Acknowledges the range of a plan, without its exceptions.
    pub fn apply(
        &mut self,
        plan: &AckPlan<'_>,
        read_to: Position,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        let ranges = view.entry_ranges;
        let AckTarget {
            position,
            remaining,
            batch_size,
        } = plan.target;
        let whole_to = plan.target.last_whole_entry();
        // Pulsar allows entry -1 of the next ledger, which stands for all earlier ledgers.
        if position > ranges.end() && position.entry != -1 {
            return Err(AckError::BeyondLast {
                position,
                last: ranges.end(),
            });
        }
        if plan.is_contiguous() {
            let acked = self
                .cursor
                .ack_cumulative(ranges, position, remaining, batch_size)?;
            self.ack_compacted(position, remaining, read_to, view);
            if let Some(reader) = &mut self.compacted {
                reader.ack_to(whole_to.min(ranges.end()));
            }
            return Ok(acked);
        }

        let kept = plan.exceptions.keys().copied().collect();
        let entries = self
            .cursor
            .ack_except(ranges, (plan.after, whole_to), &kept);
        if let Some(reader) = &self.compacted {
            for tracked in reader.unacked_up_to(whole_to) {
                if plan.takes_whole(tracked) {
                    self.ack_compacted(tracked, None, read_to, view);
                }
            }
        }
        for (batch, stays) in plan.partial_batches() {
            let mut part = AckTarget::new(batch, Some(&stays));
            if batch == position {
                part.batch_size = batch_size;
            }
            self.ack(part, read_to, view)?;
        }
        // An ack takes an entry of the compacted ledger only once that has been read, which may be later.
        if plan.leaves_only_cut_messages() && self.held_to().is_none() && !self.reads_compacted() {
            self.settled_to = self.settled_to.max(whole_to.min(ranges.end()));
        }
        Ok(AckOutcome {
            entries,
            ..AckOutcome::default()
        })
    }

    /// Moves past deleted ledgers, and returns whether it did. A reader does not prevent trimming, but
    /// must not miss what the compacted ledger still has.
    pub fn clamp(&mut self, ranges: &EntryRanges) -> bool {
        let before = self.cursor.mark_delete();
        self.cursor.clamp(ranges);
        let has_moved = self.cursor.mark_delete() != before;
        if has_moved && !self.cursor.is_durable() && ResumePoint::of(&self.cursor).is_none() {
            ResumePoint::store(Some(ResumePoint::after(before)), &mut self.cursor);
        }
        has_moved
    }
}
