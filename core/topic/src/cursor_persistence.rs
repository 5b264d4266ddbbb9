//! A subscription's cursor on its way to disk: one record at a time; what changes meanwhile goes into the next.

use crate::context::{ClientKey, Context, broker_error};
use crate::subscription::{Subscription, TopicView};
use hulse_events::{ErrorCode, LogError, LogRequest, SessionEvent};
use hulse_model::{Instant, Position, RequestId};
use std::time::Duration;

const RETRY_AFTER_MIN: Duration = Duration::from_millis(500);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);

/// How far the saving of a cursor is.
#[derive(Debug)]
pub(crate) struct CursorPersistence {
    created: bool,
    in_flight: Option<PendingSave>,
    /// Who waits for the next record to be on disk.
    waiting: Vec<AckWaiter>,
    /// When a change that nobody waits for is saved at the latest.
    due_at: Option<Instant>,
    /// Acks came in this turn.
    pub acked_just_now: bool,
    /// No attempt before this moment: the last one failed.
    retry_at: Option<Instant>,
    failures: u32,
    /// Save at once, whoever waits: the log is about to be closed.
    flushing: bool,
    /// The mark as it is on disk: entries up to here are never wanted again by this subscription.
    pub persisted_mark_delete: Position,
    /// Records saved and not saved.
    pub saved: u64,
    pub failed: u64,
}

#[derive(Debug)]
pub(crate) struct PendingSave {
    pub op_id: u64,
    pub mark_delete: Position,
    pub waiters: Vec<AckWaiter>,
}

/// A client that waits for the receipt of its ack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AckWaiter {
    pub client_key: ClientKey,
    pub request_id: RequestId,
}

impl AckWaiter {
    fn respond(self, error: Option<hulse_events::BrokerError>, ctx: &mut Context<'_>) {
        let (session, consumer_id) = self.client_key;
        ctx.send_event(
            session,
            SessionEvent::AckDone {
                request_id: self.request_id,
                consumer_id,
                error,
            },
        );
    }
}

impl CursorPersistence {
    /// Who waits for a record, one under way or the next.
    pub fn waiters(&self) -> usize {
        let in_flight = self.in_flight.as_ref();
        self.waiting.len() + in_flight.map_or(0, |save| save.waiters.len())
    }

    /// Of a cursor that was found on disk.
    pub fn restored(mark_delete: Position) -> CursorPersistence {
        CursorPersistence {
            created: true,
            in_flight: None,
            waiting: Vec::new(),
            due_at: None,
            acked_just_now: false,
            retry_at: None,
            failures: 0,
            flushing: false,
            persisted_mark_delete: mark_delete,
            saved: 0,
            failed: 0,
        }
    }

    /// Of a cursor whose first record is on its way.
    pub fn creating(op_id: u64, mark_delete: Position) -> CursorPersistence {
        let in_flight = Some(PendingSave {
            op_id,
            mark_delete,
            waiters: Vec::new(),
        });
        CursorPersistence {
            created: false,
            in_flight,
            ..CursorPersistence::restored(mark_delete)
        }
    }

    /// Of a subscription in memory: there is never anything to save.
    pub fn non_durable() -> CursorPersistence {
        CursorPersistence::restored(Position::EARLIEST)
    }

    /// A record is on its way that is not made of acks. Who waits for acks that it undoes is answered with it.
    pub fn begin(&mut self, save: PendingSave) {
        self.due_at = None;
        self.retry_at = None;
        let waiters = self.waiting.drain(..).chain(save.waiters).collect();
        self.in_flight = Some(PendingSave { waiters, ..save });
    }

    /// The subscription is deleted: who waits for acks is told that they hold.
    pub fn confirm_all(&mut self, ctx: &mut Context<'_>) {
        let in_flight = self
            .in_flight
            .take()
            .map(|save| save.waiters)
            .unwrap_or_default();
        for waiter in in_flight.into_iter().chain(self.waiting.drain(..)) {
            waiter.respond(None, ctx);
        }
    }

    pub fn is_created(&self) -> bool {
        self.created
    }

    /// Whether a record is on its way.
    pub fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Somebody waits for what was acknowledged so far to be on disk.
    pub fn add_waiter(&mut self, waiter: AckWaiter, max: usize, ctx: &mut Context<'_>) {
        if self.waiting.len() >= max {
            let text = format!(
                "{} acks wait for storage already; this one counts, but has no receipt",
                self.waiting.len()
            );
            waiter.respond(Some(broker_error(ErrorCode::TooManyRequests, text)), ctx);
        } else {
            self.waiting.push(waiter);
        }
    }

    /// From now on every change is saved at once.
    pub fn set_flushing(&mut self, on: bool) {
        self.flushing = on;
    }

    /// When something is due.
    pub fn due_at(&self) -> Option<Instant> {
        if self.in_flight.is_some() {
            None
        } else {
            self.retry_at.or(self.due_at)
        }
    }

    /// The log is gone: nobody gets a receipt any more.
    pub fn fail_all(&mut self, reason: &str, ctx: &mut Context<'_>) {
        let in_flight = self
            .in_flight
            .take()
            .map(|save| save.waiters)
            .unwrap_or_default();
        for waiter in in_flight.into_iter().chain(self.waiting.drain(..)) {
            waiter.respond(Some(broker_error(ErrorCode::ServiceNotReady, reason)), ctx);
        }
    }
}

impl Subscription {
    /// Whether nothing is on its way, and nothing more will be tried before the log is closed.
    pub(crate) fn is_drained(&self) -> bool {
        let to_be_saved = self.persistence.flushing && self.cursor.is_dirty();
        let is_idle = self.seek.is_none() && self.deletion.is_none();
        is_idle && !to_be_saved && !self.persistence.is_in_flight()
    }

    /// Sends the next record, if somebody waits for it or its time has come.
    pub(crate) fn save_if_due(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        if self.is_halted() {
            return;
        }
        let persistence = &mut self.persistence;
        let acked_just_now = std::mem::take(&mut persistence.acked_just_now);
        if persistence.in_flight.is_some() {
            return;
        }
        if !self.cursor.is_dirty() {
            persistence.due_at = None;
            for waiter in persistence.waiting.drain(..) {
                waiter.respond(None, ctx);
            }
            return;
        }
        let now = ctx.now.instant;
        if persistence.retry_at.is_some_and(|at| at > now) {
            return;
        }
        persistence.retry_at = None;
        let delay = view.settings.ack_save_delay;
        let due_at = *persistence.due_at.get_or_insert(now.after(delay));
        // With ten thousand topics, waking each for its save costs as much as a message. Who comes with another ack when half
        // of the time is over takes the save along, and the next one finds nothing to do.
        let soon = if acked_just_now {
            now.after(delay / 2)
        } else {
            now
        };
        if due_at > soon && persistence.waiting.is_empty() && !persistence.flushing {
            return;
        }
        let Some(record) = self.cursor.take_record(view.entry_ranges) else {
            return;
        };
        let op_id = ctx.next_op_id();
        let persistence = &mut self.persistence;
        persistence.due_at = None;
        persistence.in_flight = Some(PendingSave {
            op_id,
            mark_delete: self.cursor.mark_delete(),
            waiters: std::mem::take(&mut persistence.waiting),
        });
        ctx.send_log_request(LogRequest::SaveCursor {
            op_id,
            name: self.name.to_string(),
            record,
        });
    }

    /// A record is on disk, or not.
    pub(crate) fn on_cursor_saved(
        &mut self,
        op_id: u64,
        result: Result<(), LogError>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let Some(save) = self
            .persistence
            .in_flight
            .take_if(|save| save.op_id == op_id)
        else {
            return;
        };
        let persistence = &mut self.persistence;
        match result {
            Ok(()) => {
                persistence.created = true;
                persistence.saved += 1;
                persistence.failures = 0;
                for waiter in save.waiters {
                    waiter.respond(None, ctx);
                }
                self.on_reset_saved(Ok(()), view, ctx);
                let persistence = &mut self.persistence;
                persistence.persisted_mark_delete =
                    persistence.persisted_mark_delete.max(save.mark_delete);
            }
            Err(error) => {
                persistence.failed += 1;
                // One attempt is made before the log is closed; what nobody has a receipt for may come again.
                persistence.flushing = false;
                let after = RETRY_AFTER_MIN
                    .saturating_mul(1 << persistence.failures.min(10))
                    .min(RETRY_AFTER_MAX);
                persistence.failures = persistence.failures.saturating_add(1);
                persistence.retry_at = Some(ctx.now.instant.after(after));
                persistence.due_at = persistence.retry_at;
                for waiter in save.waiters {
                    let text = format!(
                        "Failed to store acknowledgments of subscription '{}': {error}",
                        self.name
                    );
                    waiter.respond(Some(broker_error(ErrorCode::PersistenceError, text)), ctx);
                }
                self.on_reset_saved(Err(&error), view, ctx);
                self.cursor.save_failed();
                ctx.report(format!(
                    "{}: subscription '{}': acks not stored: {error}",
                    view.topic, self.name
                ));
            }
        }
    }
}
