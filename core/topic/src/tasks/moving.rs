//! Tasks that make a cursor, or move it.

use super::{REPLICATED, unreadable};
use crate::Topic;
use crate::consumers::is_reserved;
use crate::dispatch::retries::check_properties;
use crate::newcomers::{WaitsFor, Wish};
use crate::saving::Waiter;
use crate::subscription::{Subscription, View};
use crate::time_search::{Step, TimeSearch};
use crate::turn::{Asker, Quest, Turn, refusal};
use hulse_cursor::{AckRefusal, Cursor};
use hulse_events::{
    Expiry, InitialPosition, LogError, LogRequest, RefusalCode, SeekTarget, StoredEntry,
    TaskResult, TopicTask,
};
use hulse_model::Position;

/// A search for a time, and what it is for.
#[derive(Debug)]
pub(crate) struct Dating {
    pub(super) asker: Asker,
    search: TimeSearch,
    /// Whose entries are acknowledged up to there; `None`: just the place is wanted.
    expires: Option<String>,
}

impl Topic {
    /// A cursor for a new subscription, or what is wrong with what is asked for.
    pub(crate) fn checked_cursor(
        &self,
        subscription: &str,
        start: &SeekTarget,
        properties: Vec<(String, String)>,
        is_replicated: bool,
    ) -> Result<Cursor, String> {
        check_properties(&self.name, subscription, &properties)?;
        self.cursor_from(start, properties, is_replicated)
            .map_err(|error| error.to_string())
    }

    fn cursor_from(
        &self,
        start: &SeekTarget,
        properties: Vec<(String, String)>,
        is_replicated: bool,
    ) -> Result<Cursor, AckRefusal> {
        let mut cursor = self.cursor_at(InitialPosition::Latest);
        match start {
            SeekTarget::Id(Position::LATEST, None) => {}
            SeekTarget::Id(position, remaining) => {
                cursor.seek(&self.extent, *position, remaining.as_ref())?;
            }
            // Nobody makes a subscription so; it would have to be searched for.
            SeekTarget::Time(_) => {}
        }
        for (key, value) in properties {
            cursor.set_string_property(&key, Some(value));
        }
        cursor.set_property(REPLICATED, is_replicated.then_some(1));
        // As it is read from disk, so that its first record says all there is to say.
        Ok(Cursor::restore(&cursor.snapshot_bytes(), &[]).unwrap_or(cursor))
    }

    pub(super) fn subscribe_for(
        &mut self,
        asker: Asker,
        subscription: &str,
        cursor: Cursor,
        turn: &mut Turn<'_>,
    ) {
        if self.subscriptions.contains_key(subscription) {
            return asker.end_task(Ok(TaskResult::NotDone), turn);
        }
        if is_reserved(subscription) {
            let text = format!("Subscription name {subscription} is reserved for the broker");
            return asker.end_task(Err(refusal(RefusalCode::NotAllowedError, text)), turn);
        }
        if !self.create_subscription_at(subscription, cursor, turn) {
            let text = format!(
                "Exceed the maximum number of subscriptions of the topic: {}",
                self.name
            );
            return asker.end_task(Err(refusal(RefusalCode::NotAllowedError, text)), turn);
        }
        // It is on disk when it is open to others.
        let wish = Wish::Task {
            request_id: asker.request_id,
            task: Box::new(TopicTask::Open),
            since: turn.now.moment,
        };
        let waits_for = WaitsFor::Subscription(subscription.to_owned());
        self.wait(asker.seat.0, wish, waits_for, turn);
    }

    pub(super) fn expire(&mut self, asker: Asker, name: &str, until: Expiry, turn: &mut Turn<'_>) {
        let Some(found) = self.subscriptions.get(name) else {
            return;
        };
        match until {
            Expiry::OlderThanSeconds(_) if found.cursor.backlog(&self.extent) == 0 => {
                asker.end_task(Ok(TaskResult::NotDone), turn);
            }
            // For Pulsar that is no age at all.
            Expiry::OlderThanSeconds(0) => asker.end_task(Ok(TaskResult::Done), turn),
            Expiry::OlderThanSeconds(seconds) => {
                let age_ms = seconds.saturating_mul(1000);
                let time_ms = turn.now.wall.0.saturating_sub(age_ms);
                let until = self.old_until(time_ms);
                let search = TimeSearch::between(time_ms, found.cursor.mark(), until);
                self.date(asker, search, Some(name.to_owned()), turn);
            }
            Expiry::To(position) if position > self.extent.end() => {
                asker.end_task(Ok(TaskResult::NotDone), turn);
            }
            Expiry::To(position) => self.change_for(asker, name, turn, |subscription, view| {
                match view.extent.at_or_before(position) {
                    Some(last) => subscription.ack_to(last, view),
                    None => Ok(()),
                }
            }),
        }
    }

    /// Looks for the first entry of a time.
    pub(super) fn date(
        &mut self,
        asker: Asker,
        search: TimeSearch,
        expires: Option<String>,
        turn: &mut Turn<'_>,
    ) {
        let dating = Dating {
            asker,
            search,
            expires,
        };
        self.go_on_dating(dating, turn);
    }

    fn go_on_dating(&mut self, mut dating: Dating, turn: &mut Turn<'_>) {
        match dating.search.step(&self.extent) {
            Step::Read(positions) => {
                let ticket = turn.ticket();
                let dating = Box::new(dating);
                turn.errands.quests.insert(ticket, Quest::Date(dating));
                turn.ask(LogRequest::ReadAt { ticket, positions });
            }
            Step::Found(older_to) => match dating.expires {
                None => {
                    let next = self.extent.next_valid(older_to);
                    let first = next.unwrap_or_else(|| older_to.after());
                    let result = TaskResult::Position(first);
                    dating.asker.end_task(Ok(result), turn);
                }
                Some(name) => {
                    let asker = dating.asker;
                    if self.expect_subscription(asker, &name, turn).is_some() {
                        self.change_for(asker, &name, turn, |subscription, view| {
                            subscription.ack_to(older_to, view)
                        });
                    }
                }
            },
        }
    }

    /// Entries that a search for a time asked for were read.
    pub(crate) fn dated(
        &mut self,
        mut dating: Dating,
        result: Result<Vec<StoredEntry>, LogError>,
        turn: &mut Turn<'_>,
    ) {
        match result {
            Ok(entries) => {
                let (time_ms, now) = (dating.search.time_ms(), turn.now.wall);
                match dating.expires {
                    None => dating.search.take_published(&entries),
                    Some(_) => {
                        (dating.search).take(&entries, |entry| self.age_of(entry, time_ms, now))
                    }
                }
                self.go_on_dating(dating, turn);
            }
            Err(error) => dating.asker.end_task(Err(unreadable(&error)), turn),
        }
    }

    /// Changes a subscription; who asks is answered when that is on disk.
    pub(super) fn change_for(
        &mut self,
        asker: Asker,
        name: &str,
        turn: &mut Turn<'_>,
        change: impl FnOnce(&mut Subscription, &View<'_>) -> Result<(), AckRefusal>,
    ) {
        let most = self.settings.ack_waiters_max;
        self.with(name, turn, |subscription, view, turn| {
            if subscription.is_halted() {
                let text = "The subscription is just being moved or deleted; try again";
                return asker.refuse(RefusalCode::ServiceNotReady, text, turn);
            }
            match change(subscription, view) {
                Ok(()) => {
                    let waiter = Waiter {
                        seat: asker.seat,
                        request_id: asker.request_id,
                    };
                    subscription.saving.wait(waiter, most, turn);
                }
                Err(error) => asker.refuse(RefusalCode::NotAllowedError, error.to_string(), turn),
            }
        });
    }
}

impl Subscription {
    /// Acknowledges everything up to and including an entry, whoever holds it.
    pub(crate) fn ack_to(&mut self, up_to: Position, view: &View<'_>) -> Result<(), AckRefusal> {
        if up_to <= self.cursor.mark() {
            return Ok(());
        }
        self.cursor.ack_cumulative(view.extent, up_to, None, None)?;
        self.let_go_to_mark(view.settings);
        Ok(())
    }
}

pub(super) fn replace_properties(cursor: &mut Cursor, properties: Vec<(String, String)>) {
    let before: Vec<String> = cursor.string_properties().keys().cloned().collect();
    for key in before {
        if !properties.iter().any(|(kept, _)| *kept == key) {
            cursor.set_string_property(&key, None);
        }
    }
    for (key, value) in properties {
        cursor.set_string_property(&key, Some(value));
    }
}
