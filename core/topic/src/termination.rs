//! Topic termination: no more messages can be published. Subscriptions continue, and consumers are
//! notified when they reach the end.

use crate::Topic;
use crate::admission_queue::AdmissionRequest;
use crate::context::{Caller, Context, broker_error};
use crate::subscription::{Subscription, TopicView};
use hulse_events::{AdminResult, BrokerError, ErrorCode, LogError, LogRequest, SessionEvent};
use hulse_model::Position;

/// Pulsar's error text, which clients display.
const TERMINATED_MESSAGE: &str = "Topic was already terminated";

/// The termination state of a topic.
#[derive(Debug, Default)]
pub(crate) struct Termination {
    /// Producers are rejected. After a failure this lasts until the log is closed.
    has_begun: bool,
    /// Callers waiting for the termination to be persisted.
    callers: Vec<Caller>,
    /// The final entry, once the termination is persisted.
    pub last: Option<Position>,
}

impl Termination {
    /// Restores the state from the opened log.
    pub fn restored(last: Option<Position>) -> Termination {
        Termination {
            has_begun: last.is_some(),
            callers: Vec::new(),
            last,
        }
    }
}

impl Topic {
    /// Terminates the topic and responds with its last position.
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

    /// Handles the result of the termination write.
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

    /// Fails waiting callers when the log is closed or lost.
    pub(crate) fn clear_termination(&mut self, reason: &str, ctx: &mut Context<'_>) {
        for caller in std::mem::take(&mut self.termination).callers {
            caller.reject(ErrorCode::ServiceNotReady, reason, ctx);
        }
    }

    /// The error for new producers once termination has begun.
    pub(crate) fn termination_error(&self) -> Option<BrokerError> {
        let has_begun = self.termination.has_begun;
        has_begun.then(|| broker_error(ErrorCode::TopicTerminatedError, TERMINATED_MESSAGE))
    }
}

impl Subscription {
    /// When the backlog is empty, sends REACHED_END_OF_TOPIC once to each consumer that has sent
    /// FLOW. A backward seek re-arms the notification.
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
