//! One subscription: its dispatcher, and the operations that persist, move or delete its cursor.

use super::cursor_persistence::{AckWaiter, CursorPersistence};
use super::expiry::ExpiryTimer;
use super::markers::MarkerCheck;
use super::replicators::RunningReplicator;
use super::seek::Seek;
use super::unsubscribe::SubscriptionDeletion;
use crate::Lag;
use crate::context::{ClientKey, Context, broker_error};
use crate::dispatch::checksums::overtaken_ack;
use crate::dispatch::consumer::Consumer;
use crate::dispatch::{Dispatcher, TopicView};
use crate::stats::snapshot::SubscriptionStats;
use crate::stats::unloaded::SubscriptionCounters;
use crate::stats::why::reason::Reason;
use hulse_cursor::{Cursor, EntryRanges, PositionSet};
use hulse_events::{AckId, AckKind, BrokerError, CursorRole, ErrorCode, Rate, SessionEvent};
use hulse_model::{Instant, Now, Position, RequestId};
use std::sync::Arc;

/// The consumer that has sent an ack, and its request if it wants a receipt.
type AckSender = (ClientKey, Option<RequestId>);

/// A subscription; one whose cursor is not durable lives as long as its consumers.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(super) dispatcher: Dispatcher,
    pub(super) persistence: CursorPersistence,
    /// The seek in progress.
    pub(super) seek: Option<Box<Seek>>,
    /// The deletion in progress.
    pub(super) deletion: Option<SubscriptionDeletion>,
    /// A non-durable subscription whose reader was disconnected by a seek is kept until then.
    pub(super) reconnect_deadline: Option<Instant>,
    pub(super) expiry: ExpiryTimer,
    /// Set while a replicator runs for this subscription.
    pub(super) replicator: Option<Box<RunningReplicator>>,
    /// The deadline registered in the topic's timers.
    pub(super) timer: Option<Instant>,
    /// The cursor counts all of the topic's aborted and abandoned entries as acknowledged.
    pub(super) has_skipped_aborted: bool,
    /// Set once it has looked for markers, which it does while it has no consumer.
    pub(super) marker_check: Option<Box<MarkerCheck>>,
    /// The entries that a reader has started after, although it gets earlier ones of open transactions.
    pub(super) skipped_at_start: Option<Arc<PositionSet>>,
    /// A cumulative ack that waits for the index of chunked messages.
    pub(super) waiting_ack: Option<Box<(AckSender, Vec<AckId>)>>,
}

impl Subscription {
    pub(super) fn new(
        name: Arc<str>,
        cursor: Cursor,
        persistence: CursorPersistence,
        rate: Rate,
    ) -> Subscription {
        Subscription {
            dispatcher: Dispatcher::new(name, cursor, rate),
            persistence,
            seek: None,
            deletion: None,
            reconnect_deadline: None,
            expiry: ExpiryTimer::default(),
            replicator: None,
            timer: None,
            has_skipped_aborted: false,
            marker_check: None,
            skipped_at_start: None,
            waiting_ack: None,
        }
    }

    pub fn dispatcher(&self) -> &Dispatcher {
        &self.dispatcher
    }

    pub fn name(&self) -> &Arc<str> {
        self.dispatcher.name()
    }

    pub fn cursor(&self) -> &Cursor {
        self.dispatcher.cursor()
    }

    pub fn role(&self) -> CursorRole {
        match CursorRole::of(self.name()) {
            // An application has created this subscription before its name was reserved.
            CursorRole::Redrive if !self.dispatcher.is_redrive() => CursorRole::User,
            role => role,
        }
    }

    /// Whether the backlog quota and the TTL apply to the subscription.
    pub fn has_durable_backlog(&self) -> bool {
        self.cursor().is_durable() && self.role().counts_as_backlog()
    }

    /// Whether the subscription is durable and belongs to an application.
    pub fn is_durable_user(&self) -> bool {
        self.cursor().is_durable() && self.role() == CursorRole::User
    }

    pub fn consumers(&self) -> &[Consumer] {
        self.dispatcher.consumers()
    }

    /// The subscription no longer needs entries up to here, even after a crash.
    pub fn persisted_mark_delete(&self) -> Position {
        self.persistence.persisted_mark_delete
    }

    /// Whether the cursor has been created on disk.
    pub fn is_ready(&self) -> bool {
        self.persistence.is_created()
    }

    /// Whether entries may be delivered.
    pub(super) fn is_dispatching(&self) -> bool {
        self.is_ready() && !self.is_halted()
    }

    /// Whether everything is acknowledged and the cursor is persisted.
    pub fn is_caught_up(&self, entry_ranges: &EntryRanges) -> bool {
        let is_quiet = self.is_ready() && !self.is_fenced();
        let is_saved = !self.cursor().is_dirty() && !self.persistence.is_in_flight();
        is_quiet && is_saved && self.cursor().backlog(entry_ranges) == 0
    }

    /// Handles an ACK from one of the subscription's consumers.
    pub(super) fn ack(
        &mut self,
        sender: AckSender,
        kind: AckKind,
        ids: &[AckId],
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let first = ids.first().map(|id| id.position);
        let mut result = self
            .dispatcher
            .check_ack(kind, first, self.is_being_reset());
        let is_unread = |at: &Position| {
            kind == AckKind::Cumulative
                && !self.dispatcher.has_read(*at)
                && *at > self.cursor().mark_delete()
        };
        if let Some(target) = first.filter(|at| result.is_ok() && is_unread(at))
            && ctx.must_scan_for_ack(self.cursor(), target, view.chunks, view.entry_ranges)
        {
            if let Some(earlier) = self.waiting_ack.replace(Box::new((sender, ids.to_vec()))) {
                let text = "A later cumulative ack has replaced this one";
                self.answer_ack(
                    earlier.0,
                    Err(broker_error(ErrorCode::ServiceNotReady, text)),
                    ctx,
                );
            }
            return;
        }
        self.persistence.acked_just_now |= result.is_ok();
        result = result.and_then(|()| self.dispatcher.ack(sender.0, kind, ids, view, ctx.now));
        self.answer_ack(sender, result, ctx);
    }

    /// Refuses the waiting cumulative ack if it covers an entry that its consumer has now reported as damaged.
    pub(super) fn refuse_overtaken_ack(
        &mut self,
        reporter: ClientKey,
        damaged: Position,
        ctx: &mut Context<'_>,
    ) {
        let overtaken = self.waiting_ack.take_if(|waiting| {
            let ((sender, _), ids) = &**waiting;
            *sender == reporter && ids.iter().any(|id| damaged <= id.position)
        });
        if let Some(waiting) = overtaken {
            let (sender, _) = *waiting;
            self.answer_ack(sender, Err(overtaken_ack(ErrorCode::NotAllowedError)), ctx);
        }
    }

    fn answer_ack(
        &mut self,
        (client_key, request_id): AckSender,
        result: Result<(), BrokerError>,
        ctx: &mut Context<'_>,
    ) {
        let Some(request_id) = request_id else { return };
        let ((session, consumer_id), max) = (client_key, ctx.config.settings.ack_waiters_max);
        match result.err() {
            None => self.persistence.add_waiter(
                AckWaiter {
                    client_key,
                    request_id,
                    refusal: None,
                },
                max,
                ctx,
            ),
            error => ctx.send_event(
                session,
                SessionEvent::AckDone {
                    request_id,
                    consumer_id,
                    error,
                },
            ),
        }
    }

    /// Moves the cursor past deleted ledgers.
    pub(super) fn clamp(&mut self, view: &TopicView<'_>) {
        self.dispatcher.clamp(view);
        if let Some(seek) = &mut self.seek {
            seek.clamp(view.entry_ranges);
        }
    }

    /// Performs all work that a state change has enabled, such as dispatching and saving the
    /// cursor.
    pub(super) fn drive(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        if let Some(waiting) = self.waiting_ack.take() {
            self.ack(waiting.0, AckKind::Cumulative, &waiting.1, view, ctx);
        }
        self.maybe_reset_cursor(view, ctx);
        if !self.is_being_reset() {
            self.skip_aborted(view, ctx);
        }
        // After a crash, only the stored baseline shows that a consumer needs later tombstones.
        if self.dispatcher.take_new_baseline() {
            self.save_before_delivery(ctx.now.instant);
        }
        // A message that crashes the broker too must still reach its delivery limit.
        if self.dispatcher.take_new_failure_count() {
            self.save_before_delivery(ctx.now.instant);
        }
        if !self.is_being_reset() && self.dispatcher.follow_past_held(view) {
            self.save_before_delivery(ctx.now.instant);
        }
        if self.is_dispatching() && !self.is_delivery_waiting() {
            self.dispatcher.dispatch(view, ctx);
            if !self.persistence.is_flushing() {
                self.dispatcher.transfer(view, ctx);
            }
        }
        if !self.is_halted() {
            self.dispatcher.report_passed_snapshot(ctx);
        }
        self.look_for_markers(view, ctx);
        self.update_expiry(ctx);
        self.save_if_due(view, ctx);
        self.maybe_delete_cursor(ctx);
        if view.is_terminated && self.is_dispatching() {
            self.dispatcher.notify_end_of_topic(view, ctx);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.dispatcher.next_deadline(),
            self.persistence.due_at().filter(|_| !self.is_halted()),
            self.reconnect_deadline,
            self.expiry.due,
            self.marker_retry_deadline(),
        ])
    }

    /// Why this entry is not delivered now.
    pub fn why(&self, position: Position, view: &TopicView<'_>, now: Now) -> Reason {
        let busy = if !self.is_ready() {
            Some("created")
        } else if self.is_being_reset() {
            Some("reset")
        } else {
            self.deletion.as_ref().map(|_| "deleted")
        };
        let reason = match self.dispatcher.why(position, busy, view, now) {
            Reason::Unknown | Reason::Queued { .. } if self.is_delivery_waiting() => Reason::Busy {
                operation: "stored",
            },
            reason => reason,
        };
        match self.is_replicator() {
            true => self.why_not_replicated(reason),
            false => reason,
        }
    }

    pub fn stats(&self, entry_ranges: &EntryRanges, lag: Lag) -> SubscriptionStats {
        SubscriptionStats {
            persisted_mark_delete: self.persistence.persisted_mark_delete,
            has_unsaved_acks: self.persistence.is_in_flight()
                || self.dispatcher.cursor().is_dirty(),
            cursor_saves: self.persistence.saved,
            cursor_save_failures: self.persistence.failed,
            replicator: self.replicator_stats(),
            ..self.dispatcher.stats(entry_ranges, lag)
        }
    }

    /// The counters to keep while the topic is unloaded.
    pub fn counters(&self, entry_ranges: &EntryRanges, lag: Lag) -> SubscriptionCounters {
        SubscriptionCounters {
            cursor_saves: self.persistence.saved,
            cursor_save_failures: self.persistence.failed,
            unused_since: self.expiry.unused_since,
            ..self.dispatcher.counters(entry_ranges, lag)
        }
    }

    /// Continues the counters from before the topic was unloaded.
    pub(super) fn restore_counters(&mut self, counters: &SubscriptionCounters) {
        self.dispatcher.restore_counters(counters);
        self.expiry.unused_since = counters.unused_since;
        self.persistence.saved += counters.cursor_saves;
        self.persistence.failed += counters.cursor_save_failures;
    }
}
