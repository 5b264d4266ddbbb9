//! The steps of a subscription that has no consumers, and whose messages are dead letters that return.

use super::mode::Mode;
use super::outstanding::{Row, State, Wait};
use super::reader::Source;
use super::redrive::{Redrive, Selection};
use super::{Cut, Dispatcher, TopicView};
use crate::context::Context;
use hulse_dead_letter::Addressee;
use hulse_model::Position;

impl Dispatcher {
    pub fn is_redrive(&self) -> bool {
        matches!(self.mode, Mode::Redrive(_))
    }

    /// The subscription to which this cursor returns dead letters.
    pub fn addressee(&self) -> Option<&Addressee> {
        match &self.mode {
            Mode::Redrive(redrive) => Some(&redrive.addressee),
            _ => None,
        }
    }

    /// Starts or extends the return of the dead letters after `start`. A new one counts from 0.
    pub fn start_redrive(
        &mut self,
        redrive: Redrive,
        role: Option<String>,
        start: Position,
        view: &TopicView<'_>,
    ) -> Result<(), String> {
        if self.backlog(view.entry_ranges) == 0 {
            self.totals.dead_letters = 0;
        }
        redrive.store(role, self.cursor.get_mut());
        self.mode = Mode::of_cursor(&self.name, self.cursor.get());
        self.reload_target(view.settings);
        // An earlier request may have left entries out.
        self.reread(State::is_leaving, view.settings);
        let passed = self.take_up_to(start, Cut::Take, view);
        passed.map_err(|error| error.to_string())
    }

    /// Queues the entry at the head of a buffer to be returned, or passes it.
    pub(super) fn redrive_head(
        &mut self,
        source: Source,
        row: Row,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> bool {
        let (Mode::Redrive(redrive), Some(entry)) = (&self.mode, self.reader.pop(source)) else {
            return false;
        };
        let position = entry.position;
        let remaining = self.cursor.remaining(position);
        match redrive.select(&entry, remaining.as_ref(), view.topic) {
            Selection::Returned { .. } => {
                let queued = row.with(State::Waiting(Wait::DeadLetter));
                self.set_row(position, queued, view.settings);
            }
            selection => self.pass_in_redrive(position, &selection, view, ctx),
        }
        true
    }

    /// Goes on after an entry of which nothing is returned now.
    pub(super) fn pass_in_redrive(
        &mut self,
        position: Position,
        selection: &Selection,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        if let Selection::Passed = selection {
            return self.discard(position, view, ctx);
        }
        self.set_row(position, None, view.settings);
        if let Mode::Redrive(redrive) = &mut self.mode
            && redrive.until == position
        {
            redrive.give_up_last_entry(self.cursor.get_mut());
        }
    }

    /// Limits a discard to what a redrive would return, because the next one must find the rest. If it
    /// takes only a part of its last entry, it ends before that.
    pub(super) fn within_redrive(&mut self, up_to: Position, view: &TopicView<'_>) -> Position {
        let Mode::Redrive(redrive) = &mut self.mode else {
            return up_to;
        };
        let last_entry = redrive.until;
        if up_to < last_entry {
            return if redrive.covers(up_to) {
                up_to
            } else {
                Position::EARLIEST
            };
        }
        redrive.give_up_last_entry(self.cursor.get_mut());
        let until = redrive.until;
        if until != last_entry {
            self.set_row(last_entry, None, view.settings);
        }
        let last = view.entry_ranges.at_or_before(until);
        last.unwrap_or(Position::EARLIEST)
    }
}
