//! Scheduling of deduplication snapshots.

use super::sequences::Sequences;
use super::{CURSOR_NAME, RETRY_AFTER, State};
use crate::Topic;
use crate::context::Context;
use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_events::{LogError, LogRequest};
use hulse_model::{Instant, Position};
use std::sync::Arc;

/// Snapshot progress. At most one write is in flight.
#[derive(Debug)]
pub(super) struct Snapshots {
    /// Entries stored since the last snapshot. `last` is the newest of them.
    entries_since_snapshot: u64,
    last: Position,
    in_flight: Option<(u64, Position)>,
    /// Position of the persisted snapshot. Later entries are needed for the next recovery.
    durable: Position,
    /// Deadline for the next snapshot, regardless of the entry count.
    due: Option<Instant>,
}

impl Default for Snapshots {
    fn default() -> Snapshots {
        Snapshots {
            entries_since_snapshot: 0,
            last: Position::EARLIEST,
            in_flight: None,
            durable: Position::EARLIEST,
            due: None,
        }
    }
}

impl Snapshots {
    /// Creates the first snapshot.
    pub fn begin(&mut self, op_id: u64, up_to: Position, sequences: &Sequences) -> Bytes {
        self.last = up_to;
        self.write(op_id, sequences)
    }

    /// Records the position of a snapshot found on disk.
    pub fn on_restored(&mut self, up_to: Position) {
        (self.last, self.durable) = (up_to, up_to);
    }

    /// Counts a stored or replayed entry.
    pub fn record_entry(&mut self, position: Position) {
        self.entries_since_snapshot += 1;
        self.last = position;
    }

    /// Retries at `at` even if no more entries arrive.
    pub fn schedule_retry(&mut self, at: Instant) {
        self.entries_since_snapshot = self.entries_since_snapshot.max(1);
        self.due = Some(at);
    }

    fn write(&mut self, op_id: u64, sequences: &Sequences) -> Bytes {
        self.entries_since_snapshot = 0;
        self.due = None;
        self.in_flight = Some((op_id, self.last));
        sequences.encode(self.last).into()
    }
}

impl Topic {
    /// Records a persisted entry. `name` holds its producer name and sequence id, if tracked.
    pub(crate) fn record_sequence_id(
        &mut self,
        name: Option<(Arc<str>, i64)>,
        position: Position,
        ctx: &mut Context<'_>,
    ) {
        let dedup = &mut self.deduplication;
        if dedup.state == State::Disabled {
            return;
        }
        if let Some((name, highest)) = name {
            dedup
                .sequences
                .record_persisted(&name, highest, ctx.now.instant);
        }
        dedup.snapshots.record_entry(position);
        let interval = self.settings.deduplication.snapshot_interval;
        if dedup.snapshots.due.is_none() && !interval.is_zero() {
            dedup.snapshots.due = Some(ctx.now.instant.after(interval));
        }
        if dedup.snapshots.entries_since_snapshot >= self.settings.deduplication.snapshot_entries {
            self.save_sequences(ctx);
        }
    }

    /// When the next time-based snapshot is due.
    pub(crate) fn sequence_snapshot_deadline(&self) -> Option<Instant> {
        if self.deduplication.state == State::Disabled {
            return None;
        }
        let is_reading = matches!(self.deduplication.state, State::Replaying(_));
        let snapshots = &self.deduplication.snapshots;
        snapshots
            .due
            .filter(|_| snapshots.in_flight.is_none() && !is_reading)
    }

    pub(crate) fn save_sequences_if_due(&mut self, ctx: &mut Context<'_>) {
        if self
            .sequence_snapshot_deadline()
            .is_some_and(|at| at <= ctx.now.instant)
        {
            self.deduplication.snapshots.due = None;
            self.check_deduplication(ctx);
            self.save_sequences(ctx);
        }
    }

    /// Writes a snapshot if there are new entries and no write is in flight.
    pub(crate) fn save_sequences(&mut self, ctx: &mut Context<'_>) {
        let dedup = &mut self.deduplication;
        let is_on = dedup.state == State::Enabled;
        if !is_on
            || dedup.snapshots.in_flight.is_some()
            || dedup.snapshots.entries_since_snapshot == 0
        {
            return;
        }
        let settings = self.settings.deduplication;
        dedup.sequences.purge_inactive(
            ctx.now.instant,
            settings.inactivity_timeout,
            settings.producers_max,
        );
        let op_id = ctx.next_op_id();
        let snapshot = dedup.snapshots.write(op_id, &dedup.sequences);
        ctx.send_log_request(LogRequest::SaveCursor {
            op_id,
            name: CURSOR_NAME.to_owned(),
            record: CursorRecord::Snapshot(snapshot),
        });
    }

    /// Handles the result of a snapshot write. A failed later snapshot is retried and only
    /// lengthens recovery.
    pub(crate) fn on_sequences_saved(
        &mut self,
        op_id: u64,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        let dedup = &mut self.deduplication;
        let is_expected = |(expected, _): &mut (u64, Position)| *expected == op_id;
        let Some((_, up_to)) = dedup.snapshots.in_flight.take_if(is_expected) else {
            return;
        };
        let is_first = dedup.state == State::Initializing;
        match result {
            Ok(()) => {
                dedup.snapshots.durable = up_to;
                if is_first {
                    self.on_deduplication_ready(ctx);
                }
                self.update_trim_position(ctx);
            }
            Err(error) if is_first => {
                let text = format!("sequence ids cannot be stored: {error}");
                self.on_deduplication_failed(&text, ctx);
            }
            Err(error) => {
                dedup
                    .snapshots
                    .schedule_retry(ctx.now.instant.after(RETRY_AFTER));
                ctx.report(format!(
                    "{}: deduplication: failed to store sequence ids: {error}; retrying",
                    self.name
                ));
            }
        }
    }

    /// Whether no snapshot write is in flight.
    pub(crate) fn is_sequence_snapshot_idle(&self) -> bool {
        self.deduplication.snapshots.in_flight.is_none()
    }

    /// Entries after this position are needed to recover the sequence ids. `None` if deduplication
    /// is disabled.
    pub(crate) fn sequence_snapshot_position(&self) -> Option<Position> {
        let dedup = &self.deduplication;
        (dedup.state != State::Disabled).then_some(dedup.snapshots.durable)
    }
}
