//! The steps of admitting and removing consumers and subscriptions that involve other components.

use super::{LoadedTopic, Phase};
use crate::admission_queue::{
    AdmissionRequest, PendingAdmission, WaitsFor, enqueue_admission, wait_for_probe,
};
use crate::config::TopicConfig;
use crate::context::{Caller, ClientKey, Context};
use crate::lifecycle::migration::{notify_migrated, redirect};
use crate::subscription::admin::mark_replicated;
use crate::subscription::admission::ConsumerAdmission;
use crate::subscription::cursor_persistence::CursorSave;
use hulse_cursor::Cursor;
use hulse_events::replication::remote_of_cursor;
use hulse_events::{
    AddConsumer, ErrorCode, InitialPosition, LogError, MigratedClient, SeekTarget, SessionEvent,
};
use hulse_model::SessionId;
use hulse_warnings::{Code, Warning};

impl LoadedTopic {
    /// `live_session` has just passed a liveness probe, so a conflict with one of its consumers is
    /// final.
    pub(super) fn admit_consumer(
        &mut self,
        session: SessionId,
        mut add: Box<AddConsumer>,
        live_session: Option<SessionId>,
        ctx: &mut Context<'_>,
    ) {
        let (request_id, consumer_id) = (add.request_id, add.consumer_id);
        if self.subscriptions.name_of((session, consumer_id)).is_some() {
            return ctx.send_event(
                session,
                SessionEvent::Subscribed {
                    request_id,
                    consumer_id,
                },
            );
        }
        add.is_replicated &= ctx.config.settings.replicated_subscriptions.is_enabled;
        let pending = |add| PendingAdmission::new(session, AdmissionRequest::Consumer(add));
        if self.should_redirect_new_subscription(ctx.config, &add) {
            return redirect(pending(add), ctx);
        }
        match self
            .subscriptions
            .evaluate_consumer(ctx.config, session, &add, live_session)
        {
            ConsumerAdmission::Reject(code, text) => pending(add).reject(code, &text, ctx),
            ConsumerAdmission::Wait(WaitsFor::Probe(owner)) => {
                wait_for_probe(session, AdmissionRequest::Consumer(add), owner, ctx)
            }
            ConsumerAdmission::Wait(waits_for) => {
                enqueue_admission(session, AdmissionRequest::Consumer(add), waits_for, ctx);
            }
            ConsumerAdmission::CreateSubscription if add.durable => {
                let cursor = self.backlog(ctx.config).cursor_at(add.initial_position);
                let mut cursor = cursor.with_string_properties(&add.properties);
                if add.is_replicated {
                    cursor = mark_replicated(cursor);
                }
                let name = add.subscription.clone();
                let is_late =
                    add.start_rollback_seconds.is_none() && self.starts_after_messages(&cursor);
                let warning = Warning::new(Code::LateSubscription).client(
                    &add.name,
                    &add.client_version,
                    &add.address,
                );
                self.create_and_wait(name.clone(), cursor, pending(add), ctx);
                if is_late {
                    self.report_missed_start(&name, warning, ctx);
                }
            }
            ConsumerAdmission::CreateSubscription => {
                match self
                    .subscriptions
                    .create_non_durable(&self.ledgers, &add, ctx)
                {
                    true => self.attach_or_roll_back(session, add, ctx),
                    false => reject_subscription_limit(pending(add), ctx),
                }
            }
            ConsumerAdmission::Admit => self.attach_or_roll_back(session, add, ctx),
        }
    }

    /// Starts creating a durable subscription, and queues the request until it is persisted.
    pub(super) fn create_and_wait(
        &mut self,
        name: String,
        cursor: Cursor,
        pending: PendingAdmission,
        ctx: &mut Context<'_>,
    ) {
        if !self
            .subscriptions
            .create_subscription_at(&name, cursor, ctx)
        {
            return reject_subscription_limit(pending, ctx);
        }
        enqueue_admission(
            pending.session,
            pending.request,
            WaitsFor::Subscription(name),
            ctx,
        );
    }

    /// Attaches a consumer. If it requested a start rollback duration, seeks to that time first.
    fn attach_or_roll_back(
        &mut self,
        session: SessionId,
        mut add: Box<AddConsumer>,
        ctx: &mut Context<'_>,
    ) {
        let Some(seconds) = add.start_rollback_seconds.take() else {
            return self.attach_or_redirect(session, add, ctx);
        };
        let time_ms = ctx.now.wall.0.saturating_sub(seconds.saturating_mul(1000));
        let name = add.subscription.clone();
        let waits_for = WaitsFor::Subscription(name.clone());
        enqueue_admission(session, AdmissionRequest::Consumer(add), waits_for, ctx);
        self.start_seek(&name, None, SeekTarget::Time(time_ms), ctx);
    }

    /// Attaches a consumer, unless the topic has migrated and it has nothing left to read here.
    fn attach_or_redirect(
        &mut self,
        session: SessionId,
        add: Box<AddConsumer>,
        ctx: &mut Context<'_>,
    ) {
        let found = self.subscriptions.get(&add.subscription);
        let should_redirect = ctx.config.settings.migrated_to.is_some()
            && !self.publisher.has_pending_appends()
            && found.is_some_and(|found| found.is_caught_up(self.ledgers.entry_ranges()));
        if !should_redirect {
            if add.is_replicated {
                self.subscriptions.replicate_for_consumer(&add.subscription);
            }
            self.announce_subscription(&add.subscription, ctx);
            return self
                .subscriptions
                .attach_consumer(&self.ledgers, session, add, ctx);
        }
        let name = add.subscription.clone();
        redirect(
            PendingAdmission::new(session, AdmissionRequest::Consumer(add)),
            ctx,
        );
        self.remove_unused_non_durable(&name, ctx);
    }

    /// Whether the topic has migrated and the new subscription would have nothing to read here.
    fn should_redirect_new_subscription(&self, config: &TopicConfig, add: &AddConsumer) -> bool {
        let is_new = self.subscriptions.get(&add.subscription).is_none();
        let wants_new = add.durable
            && add.initial_position == InitialPosition::Latest
            && add.start_rollback_seconds.is_none();
        config.settings.migrated_to.is_some()
            && is_new
            && (wants_new || self.ledgers.entry_ranges().is_empty())
    }

    /// Redirects the consumers of subscriptions without a backlog.
    pub(super) fn redirect_caught_up_consumers(&mut self, ctx: &mut Context<'_>) {
        // Appends in flight will add to the backlog.
        let is_settled = self.phase == Phase::Ready && !self.publisher.has_pending_appends();
        if ctx.config.settings.migrated_to.is_none() || !is_settled {
            return;
        }
        let client_keys = self.subscriptions.caught_up_consumers(&self.ledgers);
        for (session, consumer_id) in client_keys.iter().copied() {
            notify_migrated(session, MigratedClient::Consumer(consumer_id), ctx);
            ctx.send_event(session, SessionEvent::CloseConsumer { consumer_id });
        }
        self.remove_consumers(&client_keys, ctx);
    }

    /// Removes consumers, then retries admissions that conflicted with them.
    pub(crate) fn remove_consumers(&mut self, client_keys: &[ClientKey], ctx: &mut Context<'_>) {
        for (name, client_keys) in self.subscriptions.unregister_consumers(client_keys) {
            self.subscriptions
                .detach_consumers(&self.ledgers, &name, &client_keys, ctx);
            self.remove_unused_non_durable(&name, ctx);
            self.retry_admissions(|pending| pending.conflicts_on_subscription(&name), ctx);
        }
    }

    /// Removes a non-durable subscription that has no consumer and expects none.
    pub(super) fn remove_unused_non_durable(&mut self, name: &str, ctx: &mut Context<'_>) {
        if self
            .subscriptions
            .is_unused_non_durable(name, ctx.now.instant)
        {
            self.subscriptions.remove_subscription(name, ctx);
            self.retry_admissions_if_unfenced(name, ctx);
        }
    }

    /// Handles the result of a cursor write.
    pub(crate) fn on_cursor_saved(
        &mut self,
        op_id: u64,
        name: &str,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        match self
            .subscriptions
            .on_cursor_saved(&self.ledgers, op_id, name, result, ctx)
        {
            CursorSave::Stale => return,
            // The failed subscription may have moved the trim position back.
            CursorSave::CreationFailed => {
                if remote_of_cursor(name).is_some() {
                    // Their messages would not be replicated. They wait for it when they return.
                    self.disconnect_producers_gracefully(ctx);
                }
                return self.backlog_manager(ctx.config).update_trim_position(ctx);
            }
            CursorSave::Handled if remote_of_cursor(name).is_some() => self.run_replicators(ctx),
            CursorSave::Handled => {}
        }
        self.retry_admissions_if_unfenced(name, ctx);
        // Needed even if the write failed or moved nothing: this reply may start a queued backward
        // seek, which needs entries that the log was allowed to trim.
        self.backlog_manager(ctx.config).update_trim_position(ctx);
        if self.backlog(ctx.config).has_backlog() {
            // A backward seek or a new subscription at Earliest may have exposed old entries to the
            // TTL and quota.
            self.backlog_manager(ctx.config).schedule_expiry_check(ctx);
            self.backlog_manager(ctx.config).schedule_backlog_check(ctx);
        }
    }

    /// Handles SEEK.
    pub(super) fn handle_seek(
        &mut self,
        caller: Caller,
        target: SeekTarget,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = self.subscriptions.name_of(caller.client_key).cloned() else {
            return caller.reject_unknown_consumer(ctx);
        };
        self.start_seek(&name, Some(caller), target, ctx);
    }

    /// Starts a seek. `caller` is `None` for a SUBSCRIBE with a start rollback.
    pub(super) fn start_seek(
        &mut self,
        name: &str,
        caller: Option<Caller>,
        target: SeekTarget,
        ctx: &mut Context<'_>,
    ) {
        self.subscriptions.withdraw_at_seek(name, ctx);
        self.subscriptions
            .begin_seek(&self.ledgers, name, caller, target, ctx);
        self.continue_seek(name, ctx);
    }

    /// Goes on with the seeks and the unload that wait for consumers to get the rest of their messages.
    pub(super) fn continue_interruptions(&mut self, ctx: &mut Context<'_>) {
        let waiting = self.subscriptions.take_interruptions();
        for name in &waiting.seeks {
            self.continue_seek(name, ctx);
        }
        if let Some(close_event) = waiting.close_event {
            self.subscriptions
                .close_consumers(&self.ledgers, close_event, ctx);
        }
    }

    /// Resets the cursor once the target is known.
    pub(super) fn continue_seek(&mut self, name: &str, ctx: &mut Context<'_>) {
        if self.subscriptions.reset_if_found(&self.ledgers, name, ctx) {
            self.backlog_manager(ctx.config).update_trim_position(ctx);
        }
        self.retry_admissions_if_unfenced(name, ctx);
    }

    /// Handles UNSUBSCRIBE. If other consumers are connected it requires `force`, which disconnects
    /// them.
    pub(super) fn handle_unsubscribe(
        &mut self,
        caller: Caller,
        force: bool,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = self.subscriptions.name_of(caller.client_key).cloned() else {
            return caller.reject_unknown_consumer(ctx);
        };
        if self
            .subscriptions
            .start_unsubscribe(&self.ledgers, caller, &name, force, 1, ctx)
        {
            self.finish_unsubscribe(&name, Some(caller), ctx);
        }
    }

    /// Deletes a subscription. If consumers are connected it requires `force`, which disconnects
    /// them.
    pub(super) fn admin_delete_subscription(
        &mut self,
        caller: Caller,
        name: &str,
        force: bool,
        ctx: &mut Context<'_>,
    ) {
        let found = self.subscriptions.get(name);
        if found.is_some_and(|found| found.is_replicator_wanted(ctx.config)) {
            let text = format!("{name} belongs to a replicator: stop replicating the topic first");
            return caller.reject(ErrorCode::NotAllowedError, text, ctx);
        }
        if !force && found.is_some_and(|found| !found.consumers().is_empty()) {
            let text = "Subscription has active connected consumers";
            return caller.reject(ErrorCode::ConsumerBusy, text, ctx);
        }
        if self
            .subscriptions
            .start_unsubscribe(&self.ledgers, caller, name, force, 0, ctx)
        {
            self.finish_unsubscribe(name, Some(caller), ctx);
        }
    }

    /// Removes the subscription and its consumers. Queued consumers may then recreate it. `caller`
    /// is `None` if it has expired.
    pub(super) fn finish_unsubscribe(
        &mut self,
        name: &str,
        caller: Option<Caller>,
        ctx: &mut Context<'_>,
    ) {
        if caller.is_none() {
            self.subscriptions
                .warn_of_deleted_backlog(name, &self.ledgers, ctx);
        }
        // One that is created again with the right position starts without the warning.
        ctx.withdraw(Warning::new(Code::LateSubscription).subscription(name));
        let Some(removed) = self.subscriptions.remove_subscription(name, ctx) else {
            return;
        };
        if caller.is_some() {
            self.note_unsubscribe(&removed);
        }
        self.on_subscription_deleted(name, ctx);
        if removed.is_replicator() {
            // A policy may have listed its cluster again meanwhile.
            self.sync_replicators(ctx);
        } else if removed.has_durable_backlog() {
            let mark_delete = removed.cursor().mark_delete();
            self.backlog
                .manager(
                    &mut self.subscriptions,
                    &mut self.ledgers,
                    &self.publisher,
                    ctx.config,
                )
                .retain_dead_letters_after(mark_delete, &mut self.properties, ctx);
        }
        match caller {
            Some(caller) => self
                .subscriptions
                .confirm_unsubscribe(&removed, caller, ctx),
            None if removed.is_replicator() => ctx.report(format!(
                "{}: {name} was deleted, because the policies no longer list its cluster",
                ctx.config.name
            )),
            None => ctx.report(format!(
                "{}: subscription '{name}' expired without consumers and was deleted",
                ctx.config.name
            )),
        }
        self.backlog_manager(ctx.config).update_trim_position(ctx);
        self.retry_admissions_if_unfenced(name, ctx);
    }
}

fn reject_subscription_limit(pending: PendingAdmission, ctx: &mut Context<'_>) {
    let text = format!(
        "Exceed the maximum number of subscriptions of the topic: {}",
        ctx.config.name
    );
    pending.reject(ErrorCode::NotAllowedError, &text, ctx);
}
