//! The end of a topic's growth: nothing more is published. Its subscriptions go on; a consumer that has nothing left to
//! get is told so.

use crate::Topic;
use crate::admission_queue::AdmissionRequest;
use crate::context::{Caller, Context, broker_error};
use crate::subscription::{Subscription, TopicView};
use hulse_events::{AdminResult, BrokerError, ErrorCode, LogError, LogRequest, SessionEvent};
use hulse_model::Position;

/// What Pulsar says, and clients show.
const TERMINATED_MESSAGE: &str = "Topic was already terminated";

/// How far the end is.
#[derive(Debug, Default)]
pub(crate) struct Termination {
    /// Nobody publishes any more; after a failure that stays so until the log is closed.
    has_begun: bool,
    /// Who waits for it to be on disk.
    callers: Vec<Caller>,
    /// It is on disk: the last entry.
    pub last: Option<Position>,
}

impl Termination {
    /// As the log says it.
    pub fn restored(last: Option<Position>) -> Termination {
        Termination {
            has_begun: last.is_some(),
            callers: Vec::new(),
            last,
        }
    }
}

impl Topic {
    /// Somebody wants it to end here.
    pub(crate) fn terminate(&mut self, caller: Caller, ctx: &mut Context<'_>) {
        if let Some(last) = self.termination.last {
            return caller.respond(Ok(AdminResult::Position(last)), ctx);
        }
        self.termination.has_begun = true;
        if self.termination.callers.is_empty() {
            ctx.send_log_request(LogRequest::Terminate);
        }
        self.termination.callers.push(caller);
    }

    /// The end is on disk, or not.
    pub(crate) fn on_terminated(
        &mut self,
        result: Result<Position, LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Ok(last) = result {
            self.termination.last = Some(last);
            let is_producer =
                |request: &AdmissionRequest| matches!(request, AdmissionRequest::Producer(_));
            for pending in self
                .admission_queue
                .take(|pending| is_producer(&pending.request))
            {
                pending.reject(ErrorCode::TopicTerminatedError, TERMINATED_MESSAGE, ctx);
            }
            self.reject_candidate(ErrorCode::TopicTerminatedError, TERMINATED_MESSAGE, ctx);
            self.disconnect_producers(ctx);
            self.drive_subscriptions(ctx);
        }
        for caller in std::mem::take(&mut self.termination.callers) {
            let result = match &result {
                Ok(last) => Ok(AdminResult::Position(*last)),
                Err(error) => Err(broker_error(ErrorCode::PersistenceError, error.to_string())),
            };
            caller.respond(result, ctx);
        }
    }

    /// The log is gone: who waits hears no more of it.
    pub(crate) fn clear_termination(&mut self, reason: &str, ctx: &mut Context<'_>) {
        for caller in std::mem::take(&mut self.termination).callers {
            caller.reject(ErrorCode::ServiceNotReady, reason, ctx);
        }
    }

    /// What a new producer is told.
    pub(crate) fn termination_error(&self) -> Option<BrokerError> {
        let has_begun = self.termination.has_begun;
        has_begun.then(|| broker_error(ErrorCode::TopicTerminatedError, TERMINATED_MESSAGE))
    }
}

impl Subscription {
    /// Whoever has asked for messages and can get none any more is told, once. One that goes back has something again.
    pub(crate) fn notify_end_of_topic(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        if !view.is_terminated || !self.is_ready() || self.is_halted() {
            return;
        }
        let is_done = self.cursor.backlog(view.entry_ranges) == 0;
        for consumer in self.consumers.iter_mut() {
            let should_notify =
                is_done && !consumer.end_of_topic_sent && consumer.totals.granted > 0;
            if should_notify {
                let (session, consumer_id) = consumer.client_key;
                ctx.send_event(session, SessionEvent::ReachedEndOfTopic { consumer_id });
            }
            consumer.end_of_topic_sent = is_done && (consumer.end_of_topic_sent || should_notify);
        }
    }
}
