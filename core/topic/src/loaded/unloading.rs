//! Prepares a loaded topic for closing its log: disconnects clients and saves cursors.

use super::{LoadedTopic, Phase};
use crate::config::TopicConfig;
use crate::context::{Caller, Context};
use crate::dispatch::dead_letters::{cancel_unsent_dead_letters, report_unconfirmed_dead_letters};
use crate::stats::unloaded::RetainedStats;
use crate::subscription::state::Subscription;
use hulse_events::{AdminResult, ErrorCode, SessionEvent};
use hulse_model::{Instant, Position};
use hulse_transactions::Buffer;
use hulse_warnings::{Code, Warning};

impl LoadedTopic {
    /// Returns whether clients can be admitted now. Cancels an idle unload that is still draining.
    pub(crate) fn ensure_ready(&mut self, ctx: &mut Context<'_>) -> bool {
        if self.phase == Phase::Draining
            && !ctx.config.is_shutting_down
            && self.unloading.is_empty()
        {
            self.phase = Phase::Ready;
            self.subscriptions.set_flushing(false);
            self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
        }
        self.is_ready()
    }

    /// Whether no client is connected or expected, and no operation is pending.
    pub(crate) fn is_idle(&self, ctx: &Context<'_>) -> bool {
        self.is_ready()
            && !self.has_clients()
            && !self.compaction.is_active()
            && !self.is_busy_with_transactions()
            && self.replication_due(ctx).is_none()
            && ctx.admissions.is_empty()
            && ctx.in_flight.pending_ops.is_empty()
            && ctx.in_flight.dead_letters.is_empty()
            && self.backlog.dead_letter_scan_deadline().is_none()
            && !crate::offload::is_busy(ctx.shared)
            && !self.publisher.has_pending_appends()
            && !self.publisher.deduplication().is_recovering()
            && !self.subscriptions.waits_for_readers()
            && !self.ledgers.chunks().is_some_and(|it| it.is_reading())
    }

    /// Frees the empty queues of an idle topic.
    pub(crate) fn release_memory(&mut self) {
        self.publisher.release_memory();
    }

    /// When the next TTL check is due.
    pub(crate) fn expiry_deadline(&self) -> Option<Instant> {
        self.backlog.expiry_deadline()
    }

    /// When the topic must be loaded again so that messages or subscriptions expire, or entries
    /// are replicated, returned, abandoned or trimmed.
    pub(crate) fn next_check_while_unloaded(&self, ctx: &Context<'_>) -> Option<Instant> {
        let soon = ctx.now.instant.after(ctx.config.settings.idle_timeout);
        // If their replays or last writes have failed, these keep ledgers from being trimmed.
        let is_behind = self.ledgers.buffer().is_some_and(Buffer::is_behind)
            || (self.ledgers.chunks()).is_some_and(|it| it.trim_limit() < Position::LATEST)
            || self.publisher.deduplication().is_behind();
        Instant::earliest(&[
            is_behind.then_some(soon),
            self.backlog(ctx.config).next_check_while_unloaded(ctx),
            self.subscriptions.next_expiry(ctx),
            self.coordinator_due(ctx),
            (self.ledgers.chunks().and_then(|index| index.next_timeout())).map(|at| at.max(soon)),
            self.subscriptions
                .is_redriving(&self.ledgers)
                .then_some(ctx.now.instant.after(std::time::Duration::from_secs(1))),
            self.replication_due(ctx),
        ])
    }

    /// Whether unloading would interrupt a redrive or, while few topics are loaded, seal a partly
    /// filled ledger that must be retained.
    pub(crate) fn is_unload_costly(&self, config: &TopicConfig, few_topics_loaded: bool) -> bool {
        self.subscriptions.is_redriving(&self.ledgers)
            || few_topics_loaded
                && self
                    .backlog(config)
                    .would_retain_partial_ledger(&self.publisher)
    }

    /// Disconnects all clients and closes the log once it is drained. Producers are closed after
    /// their last receipt, because they resend unconfirmed messages.
    pub(crate) fn unload(&mut self, caller: Caller, ctx: &mut Context<'_>) {
        self.unloading.push(caller);
        self.publisher.begin_unload();
        let text = "The topic is being unloaded; try again";
        self.reject_pending_admissions(ErrorCode::ServiceNotReady, text, ctx);
        self.disconnect_producers_gracefully(ctx);
        self.subscriptions.close_consumers(
            &self.ledgers,
            |consumer_id| SessionEvent::UnloadedConsumer { consumer_id },
            ctx,
        );
        self.drain(ctx);
    }

    /// Closes consumers after their last chunk, and producers after their last receipt.
    pub(crate) fn shut_down(&mut self, ctx: &mut Context<'_>) {
        // The next owner raises them again if they hold, and could not withdraw them here.
        for code in [Code::UnretainedMessages, Code::StaleSubscriptionPosition] {
            ctx.withdraw(Warning::new(code));
        }
        self.subscriptions.close_consumers(
            &self.ledgers,
            |consumer_id| SessionEvent::CloseConsumer { consumer_id },
            ctx,
        );
        self.publisher.drop_throttled(ctx);
        for (session, producer_id) in self.publisher.idle_producers() {
            ctx.send_event(session, SessionEvent::CloseProducer { producer_id });
            self.remove_producer((session, producer_id), ctx);
        }
        if self.is_open() {
            self.drain(ctx);
        }
    }

    /// Disconnects all clients without waiting for pending publishes.
    pub(crate) fn disconnect_clients(&mut self, ctx: &mut Context<'_>) {
        self.publisher.disconnect_producers(ctx);
        self.subscriptions.disconnect_consumers(ctx);
        self.subscriptions.remove_all_unused_non_durable(ctx);
    }

    /// Flushes unsaved state. The log is closed afterwards.
    pub(crate) fn drain(&mut self, ctx: &mut Context<'_>) {
        self.phase = Phase::Draining;
        self.subscriptions.set_flushing(true);
        self.publisher.deduplication_mut().save_sequences(ctx);
        cancel_unsent_dead_letters(ctx);
        self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
    }

    /// Enters the closing phase once no writes are in flight. Returns whether the log must now be
    /// closed.
    pub(crate) fn finish_draining(&mut self, ctx: &mut Context<'_>) -> bool {
        let is_drained = self.phase == Phase::Draining
            && !self.is_saving_transactions()
            && !self.subscriptions.has_consumers()
            && !self
                .ledgers
                .chunks()
                .is_some_and(|index| index.is_writing())
            && !self.publisher.has_pending_appends()
            && !self.publisher.deduplication().is_writing()
            && ctx
                .in_flight
                .dead_letter_deadline(ctx.now.instant)
                .is_none()
            && self.subscriptions.iter().all(Subscription::is_drained);
        if is_drained {
            report_unconfirmed_dead_letters(ctx);
            self.phase = Phase::Closing;
        }
        is_drained
    }

    /// Responds to every pending request and saves the statistics. The log is closed or lost.
    pub(crate) fn close(
        mut self,
        retained: &mut RetainedStats,
        reason: &str,
        ctx: &mut Context<'_>,
    ) {
        self.subscriptions.stop_replicators(ctx);
        ctx.withdraw(Warning::new(Code::EndlessBatch));
        (ctx.shared.unknown_chunk, ctx.shared.wanted_chunks) = (None, None);
        self.subscriptions.fail_requests(reason, ctx);
        if let Some(lookup) = &mut self.last_message_lookup {
            lookup.fail_all(reason, ctx);
        }
        self.compaction.stop(reason, ctx);
        self.close_transactions(reason, ctx);
        std::mem::take(ctx.in_flight).fail_all(reason, ctx);
        for caller in &self.unloading {
            caller.respond(Ok(AdminResult::Done), ctx);
        }
        self.termination.fail_all(reason, ctx);
        retained.save_dead_letters(&self.inspector(ctx.config));
        retained.save_subscriptions(&self.inspector(ctx.config), &mut ctx.shared.totals);
    }
}
