//! When the sequence ids are written down.

use super::sequences::Sequences;
use super::{CURSOR, RETRY_AFTER, State};
use crate::Topic;
use crate::turn::Turn;
use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_events::{LogError, LogRequest};
use hulse_model::{Moment, Position};
use std::sync::Arc;

/// One is on its way at a time.
#[derive(Debug)]
pub(super) struct Snapshots {
    /// Entries stored after the last one that was written, and the newest of them.
    uncounted: u64,
    last: Position,
    under_way: Option<(u64, Position)>,
    /// Entries after this one are needed when the log is opened next.
    durable: Position,
    /// When the next one is written, however few entries came.
    due: Option<Moment>,
}

impl Default for Snapshots {
    fn default() -> Snapshots {
        Snapshots {
            uncounted: 0,
            last: Position::EARLIEST,
            under_way: None,
            durable: Position::EARLIEST,
            due: None,
        }
    }
}

impl Snapshots {
    /// The first one is made.
    pub fn begin(&mut self, ticket: u64, up_to: Position, sequences: &Sequences) -> Bytes {
        self.last = up_to;
        self.write(ticket, sequences)
    }

    /// One was found.
    pub fn restored(&mut self, up_to: Position) {
        (self.last, self.durable) = (up_to, up_to);
    }

    /// An entry is stored, or was found.
    pub fn count(&mut self, position: Position) {
        self.uncounted += 1;
        self.last = position;
    }

    /// What failed is tried again then, whether more entries come or not.
    pub fn try_again(&mut self, at: Moment) {
        self.uncounted = self.uncounted.max(1);
        self.due = Some(at);
    }

    fn write(&mut self, ticket: u64, sequences: &Sequences) -> Bytes {
        self.uncounted = 0;
        self.due = None;
        self.under_way = Some((ticket, self.last));
        sequences.encode(self.last).into()
    }
}

impl Topic {
    /// An entry is on disk; `name`: whose sequence id it has, if it counts.
    pub(crate) fn count_stored(
        &mut self,
        name: Option<(Arc<str>, i64)>,
        position: Position,
        turn: &mut Turn<'_>,
    ) {
        let own = &mut self.deduplication;
        if own.state == State::Off {
            return;
        }
        if let Some((name, highest)) = name {
            own.sequences.stored(&name, highest, turn.now.moment);
        }
        own.snapshots.count(position);
        let interval = self.settings.deduplication.snapshot_interval;
        if own.snapshots.due.is_none() && !interval.is_zero() {
            own.snapshots.due = Some(turn.now.moment.after(interval));
        }
        if own.snapshots.uncounted >= self.settings.deduplication.snapshot_entries {
            self.save_sequences(turn);
        }
    }

    /// When a snapshot is written for its age.
    pub(crate) fn sequences_due(&self) -> Option<Moment> {
        if self.deduplication.state == State::Off {
            return None;
        }
        let is_reading = matches!(self.deduplication.state, State::Replaying(_));
        let own = &self.deduplication.snapshots;
        own.due.filter(|_| own.under_way.is_none() && !is_reading)
    }

    pub(crate) fn save_sequences_when_due(&mut self, turn: &mut Turn<'_>) {
        if self.sequences_due().is_some_and(|at| at <= turn.now.moment) {
            self.deduplication.snapshots.due = None;
            self.check_deduplication(turn);
            self.save_sequences(turn);
        }
    }

    /// Writes down what is not yet, unless that is under way.
    pub(crate) fn save_sequences(&mut self, turn: &mut Turn<'_>) {
        let own = &mut self.deduplication;
        let is_on = own.state == State::On;
        if !is_on || own.snapshots.under_way.is_some() || own.snapshots.uncounted == 0 {
            return;
        }
        let settings = self.settings.deduplication;
        own.sequences
            .forget_absent(turn.now.moment, settings.patience, settings.producers_max);
        let ticket = turn.ticket();
        let snapshot = own.snapshots.write(ticket, &own.sequences);
        turn.ask(LogRequest::SaveCursor {
            ticket,
            name: CURSOR.to_owned(),
            record: CursorRecord::Snapshot(snapshot),
        });
    }

    /// One is on disk, or not. After a failure the next one counts more, and a start reads more.
    pub(crate) fn sequences_saved(
        &mut self,
        ticket: u64,
        result: Result<(), LogError>,
        turn: &mut Turn<'_>,
    ) {
        let own = &mut self.deduplication;
        let is_ours = |(asked, _): &mut (u64, Position)| *asked == ticket;
        let Some((_, up_to)) = own.snapshots.under_way.take_if(is_ours) else {
            return;
        };
        let is_first = own.state == State::Beginning;
        match result {
            Ok(()) => {
                own.snapshots.durable = up_to;
                if is_first {
                    self.deduplication_is_ready(turn);
                }
                self.trim_where_possible(turn);
            }
            Err(error) if is_first => {
                let text = format!("sequence ids cannot be stored: {error}");
                self.deduplication_failed(&text, turn);
            }
            Err(error) => {
                own.snapshots.try_again(turn.now.moment.after(RETRY_AFTER));
                turn.report(format!(
                    "{}: deduplication: sequence ids were not stored: {error}; it is tried again",
                    self.name
                ));
            }
        }
    }

    /// Whether nothing of it is on its way.
    pub(crate) fn sequences_rest(&self) -> bool {
        self.deduplication.snapshots.under_way.is_none()
    }

    /// Entries after this one are needed to know the sequence ids; `None`: none are.
    pub(crate) fn uncounted_after(&self) -> Option<Position> {
        let own = &self.deduplication;
        (own.state != State::Off).then_some(own.snapshots.durable)
    }
}
