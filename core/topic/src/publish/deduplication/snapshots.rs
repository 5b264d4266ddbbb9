//! Scheduling of deduplication snapshots.

use super::sequences::Sequences;
use super::{CURSOR_NAME, Deduplication, DeduplicationChange, EntryIdentity, RETRY_AFTER, State};
use crate::context::Context;
use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_events::{LogError, LogRequest};
use hulse_model::{Instant, Position};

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

impl Deduplication {
    /// Records a persisted entry.
    pub(in crate::publish) fn record_sequence_id(
        &mut self,
        identity: Option<&EntryIdentity>,
        position: Position,
        ctx: &mut Context<'_>,
    ) {
        if self.state == State::Disabled {
            return;
        }
        match identity {
            Some(EntryIdentity::Sequence(name, highest)) => {
                self.sequences
                    .record_persisted(name, *highest, ctx.now.instant);
            }
            Some(EntryIdentity::Source(source)) => {
                let (cluster, mark) = &**source;
                self.sequences
                    .sources_mut()
                    .record_persisted(cluster, *mark);
            }
            None => {}
        }
        self.snapshots.record_entry(position);
        let interval = ctx.config.settings.deduplication.snapshot_interval;
        if self.snapshots.due.is_none() && !interval.is_zero() {
            self.snapshots.due = Some(ctx.now.instant.after(interval));
        }
        if self.snapshots.entries_since_snapshot
            >= ctx.config.settings.deduplication.snapshot_entries
        {
            self.save_sequences(ctx);
        }
    }

    /// When the next time-based snapshot is due.
    pub(crate) fn sequence_snapshot_deadline(&self) -> Option<Instant> {
        if self.state == State::Disabled {
            return None;
        }
        let is_reading = matches!(self.state, State::Replaying(_));
        let snapshots = &self.snapshots;
        snapshots
            .due
            .filter(|_| snapshots.in_flight.is_none() && !is_reading)
    }

    /// Writes a snapshot if there are new entries and no write is in flight.
    pub(crate) fn save_sequences(&mut self, ctx: &mut Context<'_>) {
        let is_on = self.state == State::Enabled;
        if !is_on
            || self.snapshots.in_flight.is_some()
            || self.snapshots.entries_since_snapshot == 0
        {
            return;
        }
        let settings = ctx.config.settings.deduplication;
        self.sequences.purge_inactive(
            ctx.now.instant,
            settings.inactivity_timeout,
            settings.producers_max,
        );
        let op_id = ctx.next_op_id();
        let snapshot = self.snapshots.write(op_id, &self.sequences);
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
        is_open: bool,
        ctx: &mut Context<'_>,
    ) -> DeduplicationChange {
        let is_expected = |(expected, _): &mut (u64, Position)| *expected == op_id;
        let Some((_, up_to)) = self.snapshots.in_flight.take_if(is_expected) else {
            return DeduplicationChange::None;
        };
        let is_first = self.state == State::Initializing;
        match result {
            Ok(()) => {
                self.snapshots.durable = up_to;
                if is_first {
                    self.on_deduplication_ready(ctx);
                }
                return DeduplicationChange::SnapshotStored { is_first };
            }
            Err(LogError::SnapshotNeeded(_)) => {
                self.snapshots.schedule_retry(ctx.now.instant);
                self.save_sequences(ctx);
            }
            Err(error) if is_first => {
                let text = format!("sequence ids cannot be stored: {error}");
                self.on_deduplication_failed(&text, is_open, ctx);
            }
            Err(error) => {
                self.snapshots
                    .schedule_retry(ctx.now.instant.after(RETRY_AFTER));
                ctx.report(format!(
                    "{}: deduplication: failed to store sequence ids: {error}; retrying",
                    ctx.config.name
                ));
            }
        }
        DeduplicationChange::None
    }

    /// Whether no snapshot write is in flight.
    pub(crate) fn is_sequence_snapshot_idle(&self) -> bool {
        self.snapshots.in_flight.is_none()
    }

    /// Whether the stored sequence ids lack some entries.
    pub(crate) fn is_behind(&self) -> bool {
        match self.state {
            State::Replaying(_) | State::Failed(Some(_)) => true,
            State::Enabled => self.snapshots.entries_since_snapshot > 0,
            _ => false,
        }
    }

    /// Entries after this position are needed to recover the sequence ids. `None` if deduplication
    /// is disabled.
    pub(crate) fn sequence_snapshot_position(&self) -> Option<Position> {
        (self.state != State::Disabled).then_some(self.snapshots.durable)
    }

    /// Clears the snapshot timer if it has expired, and returns whether it had.
    pub(crate) fn take_snapshot_timeout(&mut self, now: Instant) -> bool {
        let is_due = self
            .sequence_snapshot_deadline()
            .is_some_and(|at| at <= now);
        if is_due {
            self.snapshots.due = None;
        }
        is_due
    }
}
