//! Topic termination: no more messages can be published. Subscriptions continue, and consumers are
//! notified when they reach the end.

use crate::admission_queue::PendingAdmission;
use crate::context::{Caller, Context, broker_error, persistence_error};
use hulse_events::{AdminResult, BrokerError, ErrorCode, LogError, LogRequest};
use hulse_model::Position;

/// Pulsar's error text, which clients display.
pub(crate) const TERMINATED_MESSAGE: &str = "Topic was already terminated";

/// The termination state of a topic.
#[derive(Debug, Default)]
pub(crate) struct Termination {
    /// Producers are rejected. After a failure this lasts until the log is closed.
    has_begun: bool,
    /// Callers waiting for the termination to be persisted.
    callers: Vec<Caller>,
    /// The final entry, once the termination is persisted.
    last: Option<Position>,
}

impl Termination {
    /// Restores the state from the opened log.
    pub(crate) fn restored(last: Option<Position>) -> Termination {
        Termination {
            has_begun: last.is_some(),
            callers: Vec::new(),
            last,
        }
    }

    /// Terminates the topic and responds with its last position.
    pub(crate) fn terminate(&mut self, caller: Caller, ctx: &mut Context<'_>) {
        if let Some(last) = self.last {
            return caller.respond(Ok(AdminResult::Position(last)), ctx);
        }
        self.has_begun = true;
        if self.callers.is_empty() {
            ctx.send_log_request(LogRequest::Terminate);
        }
        self.callers.push(caller);
    }

    /// The error for new producers once termination has begun.
    pub(crate) fn termination_error(&self) -> Option<BrokerError> {
        let has_begun = self.has_begun;
        has_begun.then(|| broker_error(ErrorCode::TopicTerminatedError, TERMINATED_MESSAGE))
    }

    /// Records the result of the termination write and responds to the callers.
    pub(crate) fn finish_termination(
        &mut self,
        result: &Result<Position, LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Ok(last) = result {
            self.last = Some(*last);
        }
        for caller in std::mem::take(&mut self.callers) {
            let result = result.as_ref().map(|last| AdminResult::Position(*last));
            caller.respond(result.map_err(persistence_error), ctx);
        }
    }

    /// Fails waiting callers when the log is closed or lost.
    pub(crate) fn fail_all(&mut self, reason: &str, ctx: &mut Context<'_>) {
        for caller in std::mem::take(&mut self.callers) {
            caller.reject(ErrorCode::ServiceNotReady, reason, ctx);
        }
    }
}

/// Rejects the producers that are waiting for admission.
pub(crate) fn reject_producers_as_terminated(ctx: &mut Context<'_>) {
    for pending in ctx.admissions.take(PendingAdmission::is_producer) {
        pending.reject(ErrorCode::TopicTerminatedError, TERMINATED_MESSAGE, ctx);
    }
}
