//! Loading and unloading: opens and closes the log and resolves the requests that wait for it.

use crate::Topic;
use crate::admission_queue::{AdmissionQueue, WaitsFor};
use crate::context::{ClientKey, Context};
use crate::cursor_persistence::CursorPersistence;
use crate::deduplication::{self, Deduplication};
use crate::delayed_index::unindexed::UnindexedLedgers;
use crate::expiry::ExpiryCheck;
use crate::ledger_sizes::LedgerSizes;
use crate::message_counts::MessageCounts;
use crate::producers::exclusive::EPOCH_PROPERTY;
use crate::subscription::Subscription;
use crate::termination::Termination;
use crate::timers::Timers;
use hulse_cursor::{Cursor, CursorError, EntryRanges};
use hulse_events::log::SavedBucket;
use hulse_events::{ErrorCode, LogError, LogRequest, SavedCursor, SessionEvent};
use hulse_model::{ConsumerId, Instant, Position};
use std::collections::BTreeMap;

/// The state of the topic's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Closed.
    Unloaded,
    /// An open request is in flight.
    Opening { create: bool, since: Instant },
    /// Open.
    Ready,
    /// Open; cursors are being saved before it is closed.
    Draining,
    /// A close or delete request is in flight.
    Closing,
}

impl Topic {
    /// Returns whether clients can be admitted now. Cancels an idle unload that is still draining.
    pub(crate) fn ensure_ready(&mut self, ctx: &mut Context<'_>) -> bool {
        if self.phase == Phase::Draining && !self.shutting_down && self.unloading.is_empty() {
            self.phase = Phase::Ready;
            for subscription in self.subscriptions.values_mut() {
                subscription.persistence.set_flushing(false);
            }
            self.drive_subscriptions(ctx);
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

    /// Opens a closed log if requests are queued. During shutdown, rejects them instead.
    pub(crate) fn open_if_needed(&mut self, ctx: &mut Context<'_>) {
        if self.shutting_down {
            self.reject_pending_admissions(
                ErrorCode::ServiceNotReady,
                "The broker is shutting down",
                ctx,
            );
            return;
        }
        if self.phase == Phase::Unloaded && !self.admission_queue.is_empty() {
            let wanted = self
                .admission_queue
                .iter()
                .any(|pending| pending.may_create());
            let is_explicit = self
                .admission_queue
                .iter()
                .any(|pending| pending.is_create_request());
            let create = wanted && (is_explicit || self.allows_auto_creation());
            let since = ctx.now.instant;
            self.phase = Phase::Opening { create, since };
            let is_partition = self.name.partition().is_some();
            match self.is_non_persistent() || (wanted && is_partition) {
                true => self.check_existence(ctx),
                false => ctx.send_log_request(LogRequest::Open { create }),
            }
        }
    }

    /// Restores the topic's state from the opened log and admits queued requests.
    pub(crate) fn on_log_opened(
        &mut self,
        entry_ranges: Vec<(i64, i64)>,
        cursors: Vec<SavedCursor>,
        buckets: Vec<SavedBucket>,
        properties: Vec<(String, String)>,
        terminated: Option<Position>,
        ctx: &mut Context<'_>,
    ) {
        if !matches!(self.phase, Phase::Opening { .. }) {
            return;
        }
        if self.deletion.is_some() {
            return self.delete_log(ctx);
        }
        self.entry_ranges = EntryRanges::new(entry_ranges);
        self.sealed_to = self.entry_ranges.last();
        self.restore_delayed_index(buckets, ctx);
        self.termination = Termination::restored(terminated);
        if let Err(text) = self.producers.exclusive.restore(&properties) {
            return self.abort_open(&text, ctx);
        }
        let given = properties.into_iter();
        self.properties = given.filter(|(key, _)| key != EPOCH_PROPERTY).collect();
        self.restore_dead_letter_retention();
        let (dedup_cursors, cursors): (Vec<_>, Vec<_>) = cursors
            .into_iter()
            .partition(|saved| saved.name == deduplication::CURSOR_NAME);
        for saved in cursors {
            match self.restore_subscription(&saved, ctx) {
                Ok(subscription) => {
                    self.subscriptions
                        .insert(subscription.name.clone(), Box::new(subscription));
                }
                Err(error) => {
                    let text = format!("subscription '{}': {error}", saved.name);
                    self.abort_open(&text, ctx);
                    return;
                }
            }
        }
        self.restore_subscription_stats();
        self.phase = if self.shutting_down {
            Phase::Draining
        } else {
            Phase::Ready
        };
        self.restore_deduplication(dedup_cursors.first(), ctx);
        self.expire_on_open(ctx);
        self.drive_subscriptions(ctx);
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::Log, ctx);
        if !self.is_non_persistent() {
            self.update_trim_position(ctx);
        }
    }

    /// Restores a subscription from its saved cursor. A damaged cursor resumes from its intact part
    /// or from the first entry, preferring duplicates to loss.
    fn restore_subscription(
        &self,
        saved: &SavedCursor,
        ctx: &mut Context<'_>,
    ) -> Result<Subscription, CursorError> {
        let lost = saved.lost.as_deref();
        let mut cursor = match Cursor::restore(&saved.snapshot, &saved.deltas) {
            Ok(mut cursor) => {
                if let Some(reason) = lost {
                    ctx.report(format!(
                        "{}: subscription '{}': the latest acknowledgements are lost ({reason}); \
                         resuming after {}, so messages acknowledged since then will be \
                         redelivered",
                        self.name,
                        saved.name,
                        cursor.mark_delete()
                    ));
                    cursor.save_failed();
                }
                cursor
            }
            Err(_) if lost.is_some() && saved.snapshot.is_empty() => {
                ctx.report(format!(
                    "{}: subscription '{}': all acknowledgements are lost ({}); restarting at the first entry",
                    self.name,
                    saved.name,
                    lost.unwrap_or_default()
                ));
                let mut cursor = Cursor::at(self.entry_ranges.start());
                cursor.save_failed();
                cursor
            }
            Err(error @ CursorError::Version { .. }) => return Err(error),
            Err(error) => {
                ctx.report(format!(
                    "{}: subscription '{}': {error}; restarting at the first entry",
                    self.name, saved.name
                ));
                let mut cursor = Cursor::at(self.entry_ranges.start());
                cursor.save_failed();
                cursor
            }
        };
        cursor.clamp(&self.entry_ranges);
        let mark_delete = cursor.mark_delete();
        let mut subscription = Subscription::new(
            saved.name.as_str().into(),
            cursor,
            CursorPersistence::restored(mark_delete),
            self.settings.dispatch_rate_of(&saved.name),
        );
        self.load_subscription_filter(&mut subscription, ctx);
        Ok(subscription)
    }

    /// Closes the log unmodified, because its data is invalid or was written by a newer version.
    fn abort_open(&mut self, problem: &str, ctx: &mut Context<'_>) {
        let text = format!("{}: {problem}", self.name);
        self.subscriptions.clear();
        self.reject_pending_admissions(ErrorCode::PersistenceError, &text, ctx);
        ctx.report(text);
        self.phase = Phase::Closing;
        ctx.send_log_request(LogRequest::Close);
    }

    pub(crate) fn on_open_failed(&mut self, error: &LogError, ctx: &mut Context<'_>) {
        let Phase::Opening { create, .. } = self.phase else {
            return;
        };
        self.phase = Phase::Unloaded;
        if matches!(
            error,
            LogError::NoSuchTopic(_) | LogError::NoSuchNamespace(_)
        ) {
            self.reset_stats();
            self.maintenance_due = None;
        }
        if self.deletion.is_some() {
            return self.on_open_for_deletion_failed(error, ctx);
        }
        let missing = matches!(error, LogError::NoSuchTopic(_));
        let is_explicit = self
            .admission_queue
            .iter()
            .any(|pending| pending.is_create_request());
        if missing && !create && (is_explicit || self.allows_auto_creation()) {
            // A request that may create the topic may have arrived meanwhile, so retry for it.
            for pending in self.admission_queue.take(|pending| !pending.may_create()) {
                pending.reject(ErrorCode::TopicNotFound, &error.to_string(), ctx);
            }
            self.open_if_needed(ctx);
            return;
        }
        if missing {
            self.redirect_pending_admissions(ctx);
        }
        let code = match error {
            LogError::NoSuchTopic(_) | LogError::NoSuchNamespace(_) => ErrorCode::TopicNotFound,
            LogError::IsPartitioned(_) => ErrorCode::NotAllowedError,
            LogError::Fenced(_) | LogError::Timeout(_) => ErrorCode::ServiceNotReady,
            LogError::Full(_)
            | LogError::Damaged(_)
            | LogError::Io(_)
            | LogError::Terminated(_) => ErrorCode::PersistenceError,
        };
        if !matches!(code, ErrorCode::TopicNotFound | ErrorCode::NotAllowedError) {
            ctx.report(format!("{}: cannot be opened: {error}", self.name));
        }
        self.reject_pending_admissions(code, &error.to_string(), ctx);
    }

    /// Handles the result of a cursor write.
    pub(crate) fn on_cursor_saved(
        &mut self,
        op_id: u64,
        name: &str,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        // Older replies belong to a log that was lost.
        let known = self
            .subscriptions
            .get(name)
            .filter(|_| op_id > self.last_stale_op_id);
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
            let waits = |pending: &crate::admission_queue::PendingAdmission| matches!(&pending.waits_for, WaitsFor::Subscription(waited) if waited == name);
            for pending in self.admission_queue.take(waits) {
                pending.reject(ErrorCode::PersistenceError, &text, ctx);
            }
            ctx.report(text);
            // The failed subscription may have moved the trim position back.
            return self.update_trim_position(ctx);
        }
        self.with_subscription(name, ctx, |subscription, view, ctx| {
            subscription.on_cursor_saved(op_id, result, view, ctx)
        });
        self.retry_admissions_if_unfenced(name, ctx);
        // Needed even if the write failed or moved nothing: this reply may start a queued backward
        // seek, which needs entries that the log was allowed to trim.
        self.update_trim_position(ctx);
        if self
            .backlog_start()
            .is_some_and(|mark_delete| mark_delete < self.entry_ranges.end())
        {
            // A backward seek or a new subscription at Earliest may have exposed old entries to the
            // TTL and quota.
            self.schedule_expiry_check(ctx);
            self.schedule_backlog_check(ctx);
        }
    }

    /// Tracks since when the topic has been idle.
    pub(crate) fn update_idle_state(&mut self, ctx: &Context<'_>) {
        let idle = self.phase == Phase::Ready
            && self.producers.is_empty()
            && !self.producers.exclusive.is_granting()
            && self.consumers.is_empty()
            && self.admission_queue.is_empty()
            && self.lookups.is_empty()
            && ctx.shared.pending_ops.is_empty()
            && ctx.shared.dead_letters.is_empty()
            && self.producers.pending_appends.is_empty()
            && !self.waits_for_readers();
        if idle && self.idle_since.is_none() {
            self.release_memory();
        }
        self.idle_since = match (idle, self.idle_since) {
            (true, None) => Some(ctx.now.instant),
            (true, since) => since,
            (false, _) => None,
        };
    }

    /// Whether a reader disconnected by its own seek is expected to reconnect.
    fn waits_for_readers(&self) -> bool {
        let mut subscriptions = self.subscriptions.values();
        subscriptions.any(|subscription| subscription.reconnect_deadline.is_some())
    }

    /// Most topics are idle most of the time, and an emptied `BTreeMap` keeps a node for eleven
    /// elements.
    fn release_memory(&mut self) {
        self.producers.release_memory();
        self.lookups = BTreeMap::new();
        self.admission_queue = AdmissionQueue::default();
    }

    /// When the topic will be unloaded if it stays idle.
    pub(crate) fn idle_deadline(&self) -> Option<Instant> {
        // Called after every input, so return early in the usual case of a busy topic.
        let since = self.idle_since?;
        let timeout = match self.many_topics_loaded || !self.has_client_activity {
            true => self.settings.idle_timeout_under_pressure,
            false if self.is_unload_costly() => self.settings.idle_timeout_after_write,
            false => self.settings.idle_timeout,
        };
        let at = since.after(timeout);
        Some(match self.expiry.due {
            Some(due) if !self.many_topics_loaded => at.max(due.after(timeout)),
            _ => at,
        })
    }

    fn is_unload_costly(&self) -> bool {
        let mut subscriptions = self.subscriptions.values();
        subscriptions.any(|subscription| subscription.has_redelivery_counts())
            || self.few_topics_loaded && self.would_retain_partial_ledger()
    }

    /// Whether unloading would seal a partly filled ledger that must then be retained.
    fn would_retain_partial_ledger(&self) -> bool {
        let last = self.entry_ranges.last();
        let is_needed = || self.trim_position() < last.unwrap_or(Position::EARLIEST);
        let has_written = last > self.sealed_to;
        has_written
            && (self.settings.has_retention || !self.has_durable_subscription() || is_needed())
    }

    pub(crate) fn unload_if_idle(&mut self, ctx: &mut Context<'_>) {
        if self.idle_deadline().is_some_and(|at| at <= ctx.now.instant) {
            self.drain(ctx);
        }
    }

    /// Flushes unsaved state. The log is closed afterwards.
    pub(crate) fn drain(&mut self, ctx: &mut Context<'_>) {
        self.phase = Phase::Draining;
        for subscription in self.subscriptions.values_mut() {
            subscription.persistence.set_flushing(true);
        }
        self.save_sequences(ctx);
        self.cancel_unsent_dead_letters(ctx);
        self.drive_subscriptions(ctx);
    }

    /// Closes the log once no writes are in flight.
    pub(crate) fn close_if_drained(&mut self, ctx: &mut Context<'_>) {
        let drained = self.phase == Phase::Draining
            && self.producers.pending_appends.is_empty()
            && self.is_sequence_snapshot_idle()
            && ctx.shared.dead_letter_deadline(ctx.now.instant).is_none()
            && self
                .subscriptions
                .values()
                .all(|subscription| subscription.is_drained());
        if drained {
            self.report_unconfirmed_dead_letters(ctx);
            self.phase = Phase::Closing;
            match self.is_non_persistent() {
                true => self.on_log_closed(None, ctx),
                false => ctx.send_log_request(LogRequest::Close),
            }
        }
    }

    /// Handles the closed log. `due` is when it next needs maintenance if it stays unloaded.
    pub(crate) fn on_log_closed(&mut self, due: Option<Instant>, ctx: &mut Context<'_>) {
        if self.phase != Phase::Closing {
            return;
        }
        self.maintenance_due = due;
        self.clear_log_state(ctx, "The topic was closed");
        if self.deletion.is_some() {
            return self.open_for_deletion(ctx);
        }
        self.open_if_needed(ctx);
    }

    /// Disconnects all clients and starts closing the log.
    pub(crate) fn shut_down(&mut self, ctx: &mut Context<'_>) {
        self.shutting_down = true;
        self.reject_pending_admissions(
            ErrorCode::ServiceNotReady,
            "The broker is shutting down",
            ctx,
        );
        self.disconnect_consumers(ctx);
        self.drop_throttled(ctx);
        let idle: Vec<ClientKey> = self
            .producers
            .iter()
            .filter(|producer| producer.pending == 0)
            .map(|producer| producer.client_key)
            .collect();
        for (session, producer_id) in idle {
            ctx.send_event(session, SessionEvent::CloseProducer { producer_id });
            self.remove_producer((session, producer_id), ctx);
        }
        if self.phase == Phase::Ready || self.phase == Phase::Draining {
            self.drain(ctx);
        }
    }

    pub(crate) fn disconnect_consumers(&mut self, ctx: &mut Context<'_>) {
        self.disconnect_consumers_with(
            |consumer_id| SessionEvent::CloseConsumer { consumer_id },
            ctx,
        );
    }

    pub(crate) fn disconnect_consumers_with(
        &mut self,
        close_event: fn(ConsumerId) -> SessionEvent,
        ctx: &mut Context<'_>,
    ) {
        for subscription in self.subscriptions.values_mut() {
            subscription.remove_all_consumers();
        }
        for (session, consumer_id) in std::mem::take(&mut self.consumers).into_keys() {
            ctx.send_event(session, close_event(consumer_id));
        }
    }

    /// Handles a log that was fenced by another owner or has become unusable.
    pub(crate) fn on_log_lost(&mut self, error: &LogError, ctx: &mut Context<'_>) {
        let text = format!(
            "{}: the topic log was lost: {error}; disconnecting clients so that they look the topic up again",
            self.name
        );
        ctx.report(text);
        self.reject_pending_admissions(ErrorCode::ServiceNotReady, &error.to_string(), ctx);
        self.disconnect_producers(ctx);
        self.disconnect_consumers(ctx);
        self.clear_log_state(ctx, &error.to_string());
        self.finish_deletion(Err(error.clone()), ctx);
    }

    /// Discards all state derived from the log and fails pending operations.
    pub(crate) fn clear_log_state(&mut self, ctx: &mut Context<'_>, reason: &str) {
        for subscription in self.subscriptions.values_mut() {
            subscription.persistence.fail_all(reason, ctx);
            if let Some(seek) = subscription.seek.take() {
                seek.reject(reason, ctx);
            }
            if let Some(deletion) = subscription.deletion.take() {
                deletion
                    .caller
                    .reject(ErrorCode::ServiceNotReady, reason, ctx);
            }
        }
        self.last_message_lookup.fail_all(reason, ctx);
        Topic::fail_pending_ops(reason, ctx);
        self.finish_unload(ctx);
        self.clear_termination(reason, ctx);
        self.save_stats();
        self.subscriptions.clear();
        self.timers = Timers::default();
        self.producers.pending_appends.clear();
        self.producers.pending_bytes = 0;
        self.producers.fenced = false;
        self.producers.exclusive.reset();
        self.deduplication = Deduplication::default();
        self.entry_ranges = EntryRanges::default();
        self.ledger_sizes = LedgerSizes::default();
        self.delayed_index = None;
        self.unindexed = UnindexedLedgers::default();
        self.message_counts = MessageCounts::default();
        self.backlog.reset();
        self.expiry = ExpiryCheck::default();
        self.is_explicitly_created = false;
        self.dead_letters_released_to = Position::EARLIEST;
        self.trimmed_to = (Position::EARLIEST, false);
        self.last_stale_op_id = ctx.next_op_id();
        ctx.shared.reads.clear();
        ctx.shared.dead_letters.clear();
        ctx.shared.dead_letters_until = None;
        ctx.shared.pending_ops.clear();
        self.phase = Phase::Unloaded;
        self.idle_since = None;
    }
}
