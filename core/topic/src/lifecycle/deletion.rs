//! Topic deletion: rejects new clients, disconnects existing ones and deletes the log.

use super::loading::MAINTENANCE_RETRY_AFTER;
use super::{Lifecycle, SHUTTING_DOWN_MESSAGE, State};
use crate::admission_queue::{AdmissionQueue, AdmissionRequest};
use crate::config::TopicConfig;
use crate::context::{Caller, Context, broker_error};
use hulse_events::{
    AdminOp, AdminResult, BrokerError, ErrorCode, LogError, LogRequest, SessionEvent,
};
use hulse_model::{RequestId, SessionId};
use hulse_warnings::Observation;

/// A pending deletion request.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicDeletion {
    /// The admin request; `None` if a partition is deleted for inactivity.
    caller: Option<(SessionId, RequestId)>,
    /// Delete even if the topic is in use or unreadable.
    force: bool,
}

impl Lifecycle {
    /// Starts deleting the topic. A topic in use requires `force`; subscriptions without consumers
    /// do not count as use.
    pub(crate) fn delete(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        force: bool,
        ctx: &mut Context<'_>,
    ) {
        if let Err(error) = self.check_deletable(ctx.config, ctx.admissions, force) {
            let event = SessionEvent::TopicRejected { request_id, error };
            return ctx.send_event(session, event);
        }
        self.deletion = Some(Box::new(TopicDeletion {
            caller: Some((session, request_id)),
            force,
        }));
        // The warnings of an inactive topic say why its messages are gone.
        let inactivity = self.retained.inactivity();
        if inactivity.is_none_or(|it| it.reported_at.is_none()) {
            ctx.observe(Observation::TopicDeleted);
        }
        if let Some(loaded) = self.loaded() {
            loaded.report_abandoned_consumers(ctx);
        }
        self.evict_clients("The topic is being deleted", ctx);
        match &self.state {
            State::Unloaded => self.open_for_deletion(ctx),
            State::Loaded(loaded) if loaded.is_open() => self.delete_log(ctx),
            // Deletion continues when the log replies.
            State::Loading { .. } | State::Loaded(_) | State::Deleting => {}
        }
    }

    /// Handles `UnloadUnused`. The next load sees that the topic is closing.
    pub(super) fn unload_unused(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        must_be_inactive: bool,
        ctx: &mut Context<'_>,
    ) {
        let caller = Caller::admin(session, request_id);
        if let Err(error) = self.check_deletable(ctx.config, ctx.admissions, false) {
            return caller.respond(Err(error), ctx);
        }
        if must_be_inactive
            && self
                .retained
                .inactivity()
                .is_none_or(|it| it.reported_at.is_none())
        {
            return caller.reject(
                ErrorCode::NotAllowedError,
                "The topic is no longer inactive",
                ctx,
            );
        }
        match self.state {
            State::Unloaded => caller.respond(Ok(AdminResult::Done), ctx),
            State::Loaded(_) if self.is_open() => {
                let (op, since) = (Box::new(AdminOp::Unload), ctx.now.instant);
                self.submit(
                    session,
                    AdmissionRequest::Admin {
                        request_id,
                        op,
                        since,
                    },
                    Ok(()),
                    ctx,
                );
            }
            _ => caller.reject(
                ErrorCode::ServiceNotReady,
                "The topic is being loaded or unloaded; try again",
                ctx,
            ),
        }
    }

    /// Deletes a partition that is ready and has no clients.
    pub(super) fn delete_as_inactive(&mut self, ctx: &mut Context<'_>) {
        self.deletion = Some(Box::new(TopicDeletion {
            caller: None,
            force: false,
        }));
        self.delete_log(ctx);
    }

    fn finish_deletion_as_inactive(&mut self, result: Result<(), LogError>, ctx: &mut Context<'_>) {
        let name = &ctx.config.name;
        if let Err(error) = result {
            let delay = ctx.config.settings.inactive_duration_min;
            self.schedule_maintenance(Some(ctx.now.instant.after(delay)));
            return ctx.report(format!("{name}: cannot delete the inactive topic: {error}"));
        }
        ctx.report(format!("{name}: deleted by the inactive topic policy"));
    }

    fn check_deletable(
        &self,
        config: &TopicConfig,
        admissions: &AdmissionQueue,
        force: bool,
    ) -> Result<(), BrokerError> {
        if let Some(error) = self.deletion_error(config) {
            return Err(error);
        }
        if config.is_shutting_down {
            return Err(broker_error(
                ErrorCode::ServiceNotReady,
                SHUTTING_DOWN_MESSAGE,
            ));
        }
        if config.settings.transactions.is_enabled
            && hulse_events::transactions::coordinator_of(&config.name).is_some()
        {
            let text = "A transaction coordinator cannot be deleted while transactions are enabled";
            return Err(broker_error(ErrorCode::NotAllowedError, text));
        }
        // Clients that wait for the log may be about to hear that the topic is being deleted.
        let clients = self
            .loaded()
            .map_or(0, |it| it.client_count() + admissions.len());
        if clients > 0 && !force {
            let text = format!("Topic has {clients} connected producers/consumers");
            return Err(broker_error(ErrorCode::NotAllowedError, text));
        }
        Ok(())
    }

    /// The error for requests during deletion. It is retriable because the topic may be recreated.
    pub(super) fn deletion_error(&self, config: &TopicConfig) -> Option<BrokerError> {
        self.deletion.as_ref().map(|_| {
            let text = format!("Topic {} is being deleted; try again", config.name);
            broker_error(ErrorCode::ServiceNotReady, text)
        })
    }

    /// Only an open log can be deleted.
    pub(super) fn open_for_deletion(&mut self, ctx: &mut Context<'_>) {
        if ctx.config.is_non_persistent() {
            return self
                .finish_deletion(Err(LogError::NoSuchTopic(ctx.config.name.to_string())), ctx);
        }
        self.open_existing(ctx);
    }

    /// Handles a failure to open the log for deletion. The failure may be permanent, so `force`
    /// deletes the log without opening it.
    pub(super) fn on_open_for_deletion_failed(&mut self, error: &LogError, ctx: &mut Context<'_>) {
        // The load had begun before the deletion.
        if matches!(error, LogError::BeingDeleted(_) | LogError::NoParent(_)) {
            return self.open_for_deletion(ctx);
        }
        let is_unreadable = matches!(error, LogError::Damaged(_) | LogError::Io(_));
        if is_unreadable
            && self
                .deletion
                .as_ref()
                .is_some_and(|deletion| deletion.force)
        {
            ctx.report(format!(
                "{}: cannot open the topic ({error}); deleting it without opening",
                ctx.config.name
            ));
            self.state = State::Deleting;
            return ctx.send_log_request(LogRequest::DeleteUnopened);
        }
        self.finish_deletion(Err(error.clone()), ctx);
    }

    /// Deletes the open log and drops the loaded state.
    pub(super) fn delete_log(&mut self, ctx: &mut Context<'_>) {
        self.drop_loaded("The topic was deleted", ctx);
        self.state = State::Deleting;
        match ctx.config.is_non_persistent() {
            true => self.on_log_deleted(Ok(()), ctx),
            false => ctx.send_log_request(LogRequest::Delete),
        }
    }

    /// Handles the result of the deletion. On failure the log is closed.
    pub(crate) fn on_log_deleted(&mut self, result: Result<(), LogError>, ctx: &mut Context<'_>) {
        if !matches!(self.state, State::Deleting) {
            return;
        }
        self.state = State::Unloaded;
        // After a failure, a load completes a deletion that has begun.
        self.maintenance_due = result
            .is_err()
            .then(|| ctx.now.instant.after(MAINTENANCE_RETRY_AFTER));
        if result.is_ok() {
            self.retained.reset_stats(ctx.shared);
            ctx.end_load(None);
        }
        self.finish_deletion(result, ctx);
    }

    /// Responds to the pending deletion request, if any.
    pub(super) fn finish_deletion(&mut self, result: Result<(), LogError>, ctx: &mut Context<'_>) {
        let Some(deletion) = self.deletion.take() else {
            return;
        };
        let Some((session, request_id)) = deletion.caller else {
            return self.finish_deletion_as_inactive(result, ctx);
        };
        let event = match result {
            Ok(()) => SessionEvent::TopicDeleted { request_id },
            Err(error) => {
                let (code, text) = match &error {
                    LogError::NoSuchTopic(_) | LogError::NoSuchNamespace(_) => (
                        ErrorCode::TopicNotFound,
                        format!("Topic {} not found", ctx.config.name),
                    ),
                    _ => (
                        ErrorCode::PersistenceError,
                        format!("{} cannot be deleted: {error}; try again", ctx.config.name),
                    ),
                };
                SessionEvent::TopicRejected {
                    request_id,
                    error: broker_error(code, text),
                }
            }
        };
        ctx.send_event(session, event);
    }
}
