//! Topic deletion: rejects new clients, disconnects existing ones and deletes the log.

use crate::Topic;
use crate::context::{Context, broker_error};
use crate::phase::Phase;
use hulse_events::{BrokerError, ErrorCode, LogError, LogRequest, SessionEvent};
use hulse_model::{RequestId, SessionId};

/// A pending deletion request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicDeletion {
    session: SessionId,
    request_id: RequestId,
    /// Delete even if the topic is in use or unreadable.
    force: bool,
}

impl Topic {
    /// Starts deleting the topic. A topic in use requires `force`; subscriptions without consumers
    /// do not count as use.
    pub(crate) fn delete(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        force: bool,
        ctx: &mut Context<'_>,
    ) {
        if let Err(error) = self.check_deletable(force) {
            let event = SessionEvent::TopicRejected { request_id, error };
            return ctx.send_event(session, event);
        }
        self.deletion = Some(TopicDeletion {
            session,
            request_id,
            force,
        });
        let text = "The topic is being deleted";
        self.reject_pending_admissions(ErrorCode::ServiceNotReady, text, ctx);
        self.disconnect_producers(ctx);
        self.disconnect_consumers(ctx);
        match self.phase {
            Phase::Unloaded => self.open_for_deletion(ctx),
            Phase::Ready | Phase::Draining => self.delete_log(ctx),
            // Deletion continues when the log replies.
            Phase::Opening { .. } | Phase::Closing => {}
        }
    }

    fn check_deletable(&self, force: bool) -> Result<(), BrokerError> {
        if let Some(error) = self.deletion_error() {
            return Err(error);
        }
        if self.is_shutting_down() {
            let text = "The broker is shutting down";
            return Err(broker_error(ErrorCode::ServiceNotReady, text));
        }
        let in_use = !self.producers.is_empty()
            || self.producers.exclusive.is_granting()
            || !self.consumers.is_empty()
            || !self.admission_queue.is_empty();
        if in_use && !force {
            let text = "Topic has active producers/subscriptions";
            return Err(broker_error(ErrorCode::NotAllowedError, text));
        }
        Ok(())
    }

    /// The error for requests during deletion. It is retriable because the topic may be recreated.
    pub(crate) fn deletion_error(&self) -> Option<BrokerError> {
        self.deletion.map(|_| {
            let text = format!("Topic {} is being deleted; try again", self.name);
            broker_error(ErrorCode::ServiceNotReady, text)
        })
    }

    /// Only an open log can be deleted.
    pub(crate) fn open_for_deletion(&mut self, ctx: &mut Context<'_>) {
        if self.is_non_persistent() {
            return self.finish_deletion(Err(LogError::NoSuchTopic(self.name.to_string())), ctx);
        }
        self.phase = Phase::Opening {
            create: false,
            since: ctx.now.instant,
        };
        ctx.send_log_request(LogRequest::Open { create: false });
    }

    /// Handles a failure to open the log for deletion. The failure may be permanent, so `force`
    /// deletes the log without opening it.
    pub(crate) fn on_open_for_deletion_failed(&mut self, error: &LogError, ctx: &mut Context<'_>) {
        let is_unreadable = matches!(error, LogError::Damaged(_) | LogError::Io(_));
        if is_unreadable && self.deletion.is_some_and(|deletion| deletion.force) {
            ctx.report(format!(
                "{}: cannot open the topic ({error}); deleting it without opening",
                self.name
            ));
            self.phase = Phase::Closing;
            return ctx.send_log_request(LogRequest::DeleteUnopened);
        }
        self.finish_deletion(Err(error.clone()), ctx);
    }

    /// Deletes the open log and clears the state derived from it.
    pub(crate) fn delete_log(&mut self, ctx: &mut Context<'_>) {
        self.clear_log_state(ctx, "The topic was deleted");
        self.phase = Phase::Closing;
        match self.is_non_persistent() {
            true => self.on_log_deleted(Ok(()), ctx),
            false => ctx.send_log_request(LogRequest::Delete),
        }
    }

    /// Handles the result of the deletion. On failure the log is closed.
    pub(crate) fn on_log_deleted(&mut self, result: Result<(), LogError>, ctx: &mut Context<'_>) {
        if self.phase != Phase::Closing {
            return;
        }
        self.phase = Phase::Unloaded;
        if result.is_ok() {
            self.reset_stats();
            self.maintenance_due = None;
        }
        self.finish_deletion(result, ctx);
    }

    /// Responds to the pending deletion request, if any.
    pub(crate) fn finish_deletion(&mut self, result: Result<(), LogError>, ctx: &mut Context<'_>) {
        let Some(TopicDeletion {
            session,
            request_id,
            ..
        }) = self.deletion.take()
        else {
            return;
        };
        let event = match result {
            Ok(()) => SessionEvent::TopicDeleted { request_id },
            Err(error) => {
                let (code, text) = match &error {
                    LogError::NoSuchTopic(_) | LogError::NoSuchNamespace(_) => (
                        ErrorCode::TopicNotFound,
                        format!("Topic {} not found", self.name),
                    ),
                    _ => (
                        ErrorCode::PersistenceError,
                        format!("{} cannot be deleted: {error}; try again", self.name),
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
