//! What a dead-letter topic holds before anybody has subscribed to it. On other topics nobody needs such messages; here
//! somebody will come to see what went wrong. They are kept as if a subscription had all of them before it: for as long as
//! `hulse.deadLettersKeptMinutes` says or messages live, and within the backlog quota.

use crate::Topic;
use crate::find::is_for_failures;
use crate::turn::Turn;
use hulse_events::LogRequest;
use hulse_model::Position;
use std::time::Duration;

/// A topic that has it is one for dead letters although its name may not say so: the broker has brought some. Its value:
/// the place after which they are kept, once somebody has had those before and is gone (`7:3`); otherwise `true`.
pub(crate) const DEAD_LETTERS_PROPERTY: &str = "hulse.dead-letters";

impl Topic {
    /// The broker comes with dead letters. They wait here for somebody also if the topic has a name of its own; should the
    /// property not be stored, the next ones bring it again.
    pub(crate) fn takes_dead_letters(&mut self, turn: &mut Turn<'_>) {
        let is_known =
            is_for_failures(&self.name) || self.properties.contains_key(DEAD_LETTERS_PROPERTY);
        if !is_known && !self.only_passes() {
            self.note_dead_letters("true".to_owned(), turn);
            self.trim_where_possible(turn);
        }
    }

    /// The last durable subscription is gone. What lies up to its mark is nobody's any more; the rest waits for the next one.
    pub(crate) fn keep_letters_after(&mut self, mark: Position, turn: &mut Turn<'_>) {
        if self.unclaimed_after().is_some_and(|after| after < mark) {
            self.unclaimed_to = mark;
            self.note_dead_letters(mark.to_string(), turn);
        }
    }

    fn note_dead_letters(&mut self, value: String, turn: &mut Turn<'_>) {
        self.properties
            .insert(DEAD_LETTERS_PROPERTY.to_owned(), value.clone());
        let ticket = turn.ticket();
        let changes = vec![(DEAD_LETTERS_PROPERTY.to_owned(), Some(value))];
        turn.ask(LogRequest::SetProperties { ticket, changes });
    }

    /// The log is open: from where on it keeps what nobody has had.
    pub(crate) fn restore_unclaimed(&mut self) {
        let place = self.properties.get(DEAD_LETTERS_PROPERTY);
        let place = place.and_then(|value| value.split_once(':'));
        let place = place.and_then(|(ledger, entry)| {
            Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
        });
        self.unclaimed_to = place.unwrap_or(Position::EARLIEST);
    }

    /// Entries after this one are kept for whoever subscribes first; `None`: somebody has, or no one is waited for.
    pub(crate) fn unclaimed_after(&self) -> Option<Position> {
        let is_kept = self.settings.dead_letters_kept != Some(Duration::ZERO);
        let is_known =
            is_for_failures(&self.name) || self.properties.contains_key(DEAD_LETTERS_PROPERTY);
        let is_meant = is_kept && is_known && !self.only_passes();
        let mut subscriptions = self.subscriptions.values();
        let is_free = is_meant && !subscriptions.any(|found| found.cursor.is_durable());
        is_free.then(|| self.unclaimed_to.max(self.extent.start()))
    }

    /// Entries after this one are waited for: by the durable subscription that is furthest behind, or by the first one.
    pub(crate) fn wanted_after(&self) -> Option<Position> {
        let slowest = self.slowest().map(|(_, mark)| mark);
        slowest.or_else(|| self.unclaimed_after())
    }

    /// How long messages live that nobody acknowledges; zero: for ever.
    pub(crate) fn lifetime(&self) -> Duration {
        let ttl = self.settings.message_ttl;
        let kept = self.settings.dead_letters_kept;
        match kept.filter(|_| self.unclaimed_after().is_some()) {
            Some(kept) if ttl.is_zero() => kept,
            Some(kept) => kept.min(ttl),
            None => ttl,
        }
    }

    /// Nobody came for them in time.
    pub(crate) fn give_up_unclaimed(&mut self, up_to: Position, turn: &mut Turn<'_>) {
        if self.unclaimed_after().is_some_and(|after| after < up_to) {
            self.unclaimed_to = up_to;
            turn.report(format!(
                "{}: nobody has subscribed to these dead letters: those up to {up_to} may go",
                self.name
            ));
            self.trim_where_possible(turn);
        }
    }
}
