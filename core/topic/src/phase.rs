//! From asleep to open and back: when the log is opened and closed, and what happens to who waits.

use crate::Topic;
use crate::deduplication::{self, Deduplication};
use crate::delays::unread::Unread;
use crate::expiry::Expiry;
use crate::newcomers::{Newcomers, WaitsFor};
use crate::producers::exclusive::EPOCH_PROPERTY;
use crate::saving::Saving;
use crate::subscription::Subscription;
use crate::tally::Tally;
use crate::terminating::Termination;
use crate::timers::Timers;
use crate::turn::{Seat, Turn};
use crate::volume::Volume;
use hulse_cursor::{Cursor, CursorError, Extent};
use hulse_events::log::SavedBucket;
use hulse_events::{LogError, LogRequest, RefusalCode, SavedCursor, SessionLetter};
use hulse_model::{ConsumerId, Moment, Position};
use std::collections::BTreeMap;

/// How far the topic's log is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Closed.
    Asleep,
    /// Asked to open.
    Opening { create: bool, since: Moment },
    /// Open.
    Ready,
    /// Open; cursors are being saved before it is closed.
    Draining,
    /// Asked to close.
    Closing,
}

impl Topic {
    /// Whether somebody new can be admitted now. A topic that was about to sleep stays awake.
    pub(crate) fn is_open_to(&mut self, turn: &mut Turn<'_>) -> bool {
        if self.phase == Phase::Draining && !self.shutting_down && self.unloading.is_empty() {
            self.phase = Phase::Ready;
            for subscription in self.subscriptions.values_mut() {
                subscription.saving.flush(false);
            }
            self.settle_all(turn);
        }
        self.phase == Phase::Ready
    }

    /// Whether the log is open.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Ready | Phase::Draining)
    }

    pub(crate) fn is_shutting_down(&self) -> bool {
        self.shutting_down
    }

    /// Opens the log, if it is closed and somebody waits for it. Nobody waits for one that was shut down.
    pub(crate) fn open_where_wanted(&mut self, turn: &mut Turn<'_>) {
        if self.shutting_down {
            self.refuse_newcomers(
                RefusalCode::ServiceNotReady,
                "The broker is shutting down",
                turn,
            );
            return;
        }
        if self.phase == Phase::Asleep && !self.newcomers.is_empty() {
            let wanted = self.newcomers.iter().any(|newcomer| newcomer.may_create());
            let by_hand = self.newcomers.iter().any(|newcomer| newcomer.is_to_make());
            let create = wanted && (by_hand || self.makes_topics());
            let since = turn.now.moment;
            self.phase = Phase::Opening { create, since };
            let is_partition = self.name.partition().is_some();
            match self.only_passes() || (wanted && is_partition) {
                true => self.look_around(turn),
                false => turn.ask(LogRequest::Open { create }),
            }
        }
    }

    /// The log is open.
    pub(crate) fn opened(
        &mut self,
        extent: Vec<(i64, i64)>,
        cursors: Vec<SavedCursor>,
        buckets: Vec<SavedBucket>,
        properties: Vec<(String, String)>,
        terminated: Option<Position>,
        turn: &mut Turn<'_>,
    ) {
        if !matches!(self.phase, Phase::Opening { .. }) {
            return;
        }
        if self.ending.is_some() {
            return self.end_log(turn);
        }
        self.extent = Extent::new(extent);
        self.sealed_to = self.extent.last();
        self.restore_delays(buckets, turn);
        self.termination = Termination::found(terminated);
        if let Err(text) = self.producers.exclusive.restore(&properties) {
            return self.cannot_be_opened(&text, turn);
        }
        let given = properties.into_iter();
        self.properties = given.filter(|(key, _)| key != EPOCH_PROPERTY).collect();
        self.restore_unclaimed();
        let (of_sequences, cursors): (Vec<_>, Vec<_>) = cursors
            .into_iter()
            .partition(|saved| saved.name == deduplication::CURSOR);
        for saved in cursors {
            match self.restored(&saved, turn) {
                Ok(subscription) => {
                    self.subscriptions
                        .insert(subscription.name.clone(), Box::new(subscription));
                }
                Err(error) => {
                    let text = format!("subscription '{}': {error}", saved.name);
                    self.cannot_be_opened(&text, turn);
                    return;
                }
            }
        }
        self.give_figures_back();
        self.phase = if self.shutting_down {
            Phase::Draining
        } else {
            Phase::Ready
        };
        self.restore_deduplication(of_sequences.first(), turn);
        self.expire_first(turn);
        self.settle_all(turn);
        self.readmit(|newcomer| newcomer.waits_for == WaitsFor::Log, turn);
        if !self.only_passes() {
            self.trim_where_possible(turn);
        }
    }

    /// A cursor as it was saved. One that is damaged begins at what is left of it, or at the first entry: better twice
    /// than never.
    fn restored(
        &self,
        saved: &SavedCursor,
        turn: &mut Turn<'_>,
    ) -> Result<Subscription, CursorError> {
        let lost = saved.lost.as_deref();
        let mut cursor = match Cursor::restore(&saved.snapshot, &saved.deltas) {
            Ok(mut cursor) => {
                if let Some(why) = lost {
                    turn.report(format!(
                        "{}: subscription '{}': its newest acknowledgements are lost ({why}); it begins again after \
                         {}, and what was acknowledged since then comes again",
                        self.name,
                        saved.name,
                        cursor.mark()
                    ));
                    cursor.save_failed();
                }
                cursor
            }
            Err(_) if lost.is_some() && saved.snapshot.is_empty() => {
                turn.report(format!(
                    "{}: subscription '{}': its acknowledgements are lost ({}); it begins again at the first entry",
                    self.name,
                    saved.name,
                    lost.unwrap_or_default()
                ));
                let mut cursor = Cursor::at(self.extent.start());
                cursor.save_failed();
                cursor
            }
            Err(error @ CursorError::Version { .. }) => return Err(error),
            Err(error) => {
                turn.report(format!(
                    "{}: subscription '{}': {error}; it begins again at the first entry",
                    self.name, saved.name
                ));
                let mut cursor = Cursor::at(self.extent.start());
                cursor.save_failed();
                cursor
            }
        };
        cursor.clamp(&self.extent);
        let mark = cursor.mark();
        let mut subscription = Subscription::new(
            saved.name.as_str().into(),
            cursor,
            Saving::restored(mark),
            self.settings.dispatch_rate_of(&saved.name),
        );
        self.read_filter_of(&mut subscription, turn);
        Ok(subscription)
    }

    /// A newer version has been here, or what is stored makes no sense: nothing is touched.
    fn cannot_be_opened(&mut self, problem: &str, turn: &mut Turn<'_>) {
        let text = format!("{}: {problem}", self.name);
        self.subscriptions.clear();
        self.refuse_newcomers(RefusalCode::PersistenceError, &text, turn);
        turn.report(text);
        self.phase = Phase::Closing;
        turn.ask(LogRequest::Close);
    }

    /// The log could not be opened.
    pub(crate) fn open_failed(&mut self, error: &LogError, turn: &mut Turn<'_>) {
        let Phase::Opening { create, .. } = self.phase else {
            return;
        };
        self.phase = Phase::Asleep;
        if matches!(
            error,
            LogError::NoSuchTopic(_) | LogError::NoSuchNamespace(_)
        ) {
            self.forget_figures();
            self.log_due = None;
        }
        if self.ending.is_some() {
            return self.not_opened_to_end(error, turn);
        }
        let missing = matches!(error, LogError::NoSuchTopic(_));
        let by_hand = self.newcomers.iter().any(|one| one.is_to_make());
        if missing && !create && (by_hand || self.makes_topics()) {
            // Who may create the topic has come meanwhile, and shall have it.
            for newcomer in self.newcomers.take(|newcomer| !newcomer.may_create()) {
                newcomer.refuse(RefusalCode::TopicNotFound, &error.to_string(), turn);
            }
            self.open_where_wanted(turn);
            return;
        }
        if missing {
            self.send_newcomers_on(turn);
        }
        let code = match error {
            LogError::NoSuchTopic(_) | LogError::NoSuchNamespace(_) => RefusalCode::TopicNotFound,
            LogError::IsPartitioned(_) => RefusalCode::NotAllowedError,
            LogError::Fenced(_) | LogError::Timeout(_) => RefusalCode::ServiceNotReady,
            LogError::Full(_)
            | LogError::Damaged(_)
            | LogError::Io(_)
            | LogError::Terminated(_) => RefusalCode::PersistenceError,
        };
        if !matches!(
            code,
            RefusalCode::TopicNotFound | RefusalCode::NotAllowedError
        ) {
            turn.report(format!("{}: cannot be opened: {error}", self.name));
        }
        self.refuse_newcomers(code, &error.to_string(), turn);
    }

    /// A record of a cursor is on disk, or not.
    pub(crate) fn cursor_saved(
        &mut self,
        ticket: u64,
        name: &str,
        result: Result<(), LogError>,
        turn: &mut Turn<'_>,
    ) {
        // An older answer is of a log that was lost.
        let known = self
            .subscriptions
            .get(name)
            .filter(|_| ticket > self.ignored_tickets);
        let Some(subscription) = known else {
            return;
        };
        let created = !subscription.is_ready();
        if let (true, Err(error)) = (created, &result) {
            self.subscriptions.remove(name);
            let text = format!(
                "Subscription '{name}' cannot be created on {}: {error}",
                self.name
            );
            let waits = |newcomer: &crate::newcomers::Newcomer| matches!(&newcomer.waits_for, WaitsFor::Subscription(waited) if waited == name);
            for newcomer in self.newcomers.take(waits) {
                newcomer.refuse(RefusalCode::PersistenceError, &text, turn);
            }
            turn.report(text);
            // The log may have been told of what it would have needed.
            return self.trim_where_possible(turn);
        }
        self.with(name, turn, |subscription, view, turn| {
            subscription.saved(ticket, result, view, turn)
        });
        self.readmit_when_unfenced(name, turn);
        // Also where no mark moved, or nothing was saved: a seek back that waited for this record begins with its
        // answer, and wants again what the log was told that nobody needs.
        self.trim_where_possible(turn);
        if self
            .wanted_after()
            .is_some_and(|mark| mark < self.extent.end())
        {
            // It may be old: whoever went back, or begins at the first entry, is held to the same terms.
            self.note_expiry(turn);
            self.note_backlog(turn);
        }
    }

    /// Notes since when nobody is here.
    pub(crate) fn note_idleness(&mut self, turn: &Turn<'_>) {
        let idle = self.phase == Phase::Ready
            && self.producers.is_empty()
            && !self.producers.exclusive.is_granting()
            && self.consumers.is_empty()
            && self.newcomers.is_empty()
            && self.finds.is_empty()
            && turn.errands.quests.is_empty()
            && turn.errands.forwards.is_empty()
            && self.producers.appending.is_empty()
            && !self.waits_for_readers();
        if idle && self.idle_since.is_none() {
            self.let_go_of_room();
        }
        self.idle_since = match (idle, self.idle_since) {
            (true, None) => Some(turn.now.moment),
            (true, since) => since,
            (false, _) => None,
        };
    }

    /// A reader that was sent away by its seek is about to come back to where it went.
    fn waits_for_readers(&self) -> bool {
        let mut subscriptions = self.subscriptions.values();
        subscriptions.any(|subscription| subscription.abandoned_at.is_some())
    }

    /// Most topics are at rest most of the time, and an emptied tree keeps room for eleven.
    fn let_go_of_room(&mut self) {
        self.producers.let_go_of_room();
        self.finds = BTreeMap::new();
        self.newcomers = Newcomers::default();
    }

    /// When it will sleep if nobody comes.
    pub(crate) fn idle_deadline(&self) -> Option<Moment> {
        // Asked after every input: mostly somebody is here, and there is nothing to find out.
        let since = self.idle_since?;
        let patience = match self.is_in_crowd || !self.has_visitors {
            true => self.settings.idle_before_sleep_in_crowd,
            false if self.would_lose_something() => self.settings.idle_before_sleep_after_writing,
            false => self.settings.idle_before_sleep,
        };
        let at = since.after(patience);
        Some(match self.expiry.due {
            Some(due) if !self.is_in_crowd => at.max(due.after(patience)),
            _ => at,
        })
    }

    fn would_lose_something(&self) -> bool {
        let mut subscriptions = self.subscriptions.values();
        subscriptions.any(|found| found.counts_for_later())
            || self.is_among_few && self.would_leave_a_ledger()
    }

    /// Whether there is a ledger that takes more entries, and would stay if it took none.
    fn would_leave_a_ledger(&self) -> bool {
        let last = self.extent.last();
        let is_needed = || self.needed_by_nobody() < last.unwrap_or(Position::EARLIEST);
        let has_written = last > self.sealed_to;
        has_written && (self.settings.is_retained || !self.has_durable() || is_needed())
    }

    pub(crate) fn sleep_when_idle(&mut self, turn: &mut Turn<'_>) {
        if self.idle_deadline().is_some_and(|at| at <= turn.now.moment) {
            self.drain(turn);
        }
    }

    /// Saves what is unsaved; the log is closed when that is done.
    pub(crate) fn drain(&mut self, turn: &mut Turn<'_>) {
        self.phase = Phase::Draining;
        for subscription in self.subscriptions.values_mut() {
            subscription.saving.flush(true);
        }
        self.save_sequences(turn);
        self.call_back_forwards(turn);
        self.settle_all(turn);
    }

    /// Closes the log when nothing is on its way to it.
    pub(crate) fn close_when_drained(&mut self, turn: &mut Turn<'_>) {
        let drained = self.phase == Phase::Draining
            && self.producers.appending.is_empty()
            && self.sequences_rest()
            && turn.errands.receipts_due(turn.now.moment).is_none()
            && self
                .subscriptions
                .values()
                .all(|subscription| subscription.is_drained());
        if drained {
            self.give_up_receipts(turn);
            self.phase = Phase::Closing;
            match self.only_passes() {
                true => self.closed(None, turn),
                false => turn.ask(LogRequest::Close),
            }
        }
    }

    /// The log is closed. `due`: when it is to be looked after, if nobody comes.
    pub(crate) fn closed(&mut self, due: Option<Moment>, turn: &mut Turn<'_>) {
        if self.phase != Phase::Closing {
            return;
        }
        self.log_due = due;
        self.forget_log(turn, "The topic was closed");
        if self.ending.is_some() {
            return self.open_to_end(turn);
        }
        self.open_where_wanted(turn);
    }

    /// Everybody is told to go elsewhere.
    pub(crate) fn shut_down(&mut self, turn: &mut Turn<'_>) {
        self.shutting_down = true;
        self.refuse_newcomers(
            RefusalCode::ServiceNotReady,
            "The broker is shutting down",
            turn,
        );
        self.throw_out_consumers(turn);
        self.drop_held_back(turn);
        let idle: Vec<Seat> = self
            .producers
            .iter()
            .filter(|producer| producer.pending == 0)
            .map(|producer| producer.seat)
            .collect();
        for (session, producer_id) in idle {
            turn.tell(session, SessionLetter::CloseProducer { producer_id });
            self.remove_producer((session, producer_id), turn);
        }
        if self.phase == Phase::Ready || self.phase == Phase::Draining {
            self.drain(turn);
        }
    }

    pub(crate) fn throw_out_consumers(&mut self, turn: &mut Turn<'_>) {
        self.part_with_consumers(
            |consumer_id| SessionLetter::CloseConsumer { consumer_id },
            turn,
        );
    }

    pub(crate) fn part_with_consumers(
        &mut self,
        farewell: fn(ConsumerId) -> SessionLetter,
        turn: &mut Turn<'_>,
    ) {
        for subscription in self.subscriptions.values_mut() {
            subscription.leave_all();
        }
        for (session, consumer_id) in std::mem::take(&mut self.consumers).into_keys() {
            turn.tell(session, farewell(consumer_id));
        }
    }

    /// The log belongs to somebody else now, or is beyond use.
    pub(crate) fn lost(&mut self, error: &LogError, turn: &mut Turn<'_>) {
        let text = format!(
            "{}: the log was lost: {error}; clients are told to look the topic up again",
            self.name
        );
        turn.report(text);
        self.refuse_newcomers(RefusalCode::ServiceNotReady, &error.to_string(), turn);
        self.throw_out_producers(turn);
        self.throw_out_consumers(turn);
        self.forget_log(turn, &error.to_string());
        self.end(Err(error.clone()), turn);
    }

    /// Nothing of what was known of the log counts any more.
    pub(crate) fn forget_log(&mut self, turn: &mut Turn<'_>, reason: &str) {
        for subscription in self.subscriptions.values_mut() {
            subscription.saving.give_up(reason, turn);
            if let Some(seek) = subscription.seek.take() {
                seek.refuse(reason, turn);
            }
            if let Some(deletion) = subscription.deletion.take() {
                deletion
                    .asker
                    .refuse(RefusalCode::ServiceNotReady, reason, turn);
            }
        }
        self.last_ids.give_up(reason, turn);
        Topic::give_up_quests(reason, turn);
        self.unloaded(turn);
        self.forget_termination(reason, turn);
        self.keep_figures();
        self.subscriptions.clear();
        self.timers = Timers::default();
        self.producers.appending.clear();
        self.producers.appending_bytes = 0;
        self.producers.fenced = false;
        self.producers.exclusive.forget();
        self.deduplication = Deduplication::default();
        self.extent = Extent::default();
        self.volume = Volume::default();
        self.delays = None;
        self.unread = Unread::default();
        self.tally = Tally::default();
        self.backlog.forget_log();
        self.expiry = Expiry::default();
        self.is_made = false;
        self.unclaimed_to = Position::EARLIEST;
        self.trimmed_to = (Position::EARLIEST, false);
        self.ignored_tickets = turn.ticket();
        turn.errands.readers.clear();
        turn.errands.forwards.clear();
        turn.errands.forwards_until = None;
        turn.errands.quests.clear();
        self.phase = Phase::Asleep;
        self.idle_since = None;
    }
}
