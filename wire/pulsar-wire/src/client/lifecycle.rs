//! Opening, reopening and closing: the part that producers and consumers have in common.

use crate::client::ClusterId;
use crate::client::connection::Connection;
use crate::client::context::Context;
use crate::client::interface::{ClientError, ClientEvent};
use crate::client::requests::{Handle, Request};
use crate::client::settings::ClientSettings;
use crate::proto::base_command::Cmd;
use crate::proto::{CommandCloseConsumer, CommandCloseProducer, ServerError};
use hulse_model::{Instant, RequestId};
use std::sync::Arc;

/// How far a producer or consumer is. Request ids belong to the connection it was opened on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Its topic should be looked up at this instant, or once connected.
    Scheduled(Instant),
    /// Waiting for the outcome of the lookup.
    LookingUp,
    /// Waiting for the response to PRODUCER or SUBSCRIBE.
    Opening(RequestId),
    /// The broker accepted it.
    Open,
    /// Waiting for the response to a final close.
    Closing(RequestId),
    /// Waiting for the response to a close, before reopening.
    ClosingToReopen(RequestId),
    /// Closed or failed permanently; it can be dropped.
    Finished,
}

impl Stage {
    /// Whether the broker may have it registered on a connection.
    pub fn is_attached(self) -> bool {
        !matches!(
            self,
            Stage::Scheduled(_) | Stage::LookingUp | Stage::Finished
        )
    }
}

/// An input that producers and consumers handle alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LifecycleInput {
    /// The scheduled lookup has started.
    LookupStarted,
    /// The lookup got no response in time.
    LookupTimedOut,
    /// Open on the given connection.
    Open,
    /// The broker responded to SUBSCRIBE with SUCCESS, or to a close with SUCCESS or ERROR.
    Completed(RequestId),
    /// An open or close got no response in time.
    TimedOut(RequestId),
    /// The broker rejected the current lookup or open. Retries if the error is retryable.
    Rejected(ClientError),
    /// The broker at this address serves the topic and is unreachable. This counts toward the retry
    /// timeout of the first open.
    Unreachable(String),
    /// Fail permanently.
    Fail(ClientError),
    /// The broker sent CLOSE_PRODUCER or CLOSE_CONSUMER.
    ClosedByBroker,
    /// The connection was lost, which completes a close.
    Disconnected,
    /// It is to be looked up in another cluster, and has no connection to the previous one.
    Moved {
        /// The previous cluster.
        from: ClusterId,
        /// The new one.
        to: ClusterId,
    },
    /// The caller has chosen another cluster, so the failures so far are not to delay the attempts there.
    ResetBackoff,
    /// An attempt that is scheduled is to wait no longer than the first backoff.
    RetrySoon,
    /// The application closes it.
    Close,
}

/// What is left for the producer or consumer to do after an input.
pub(crate) enum Transition {
    /// Send PRODUCER or SUBSCRIBE with this id.
    Opening(RequestId),
    /// The response to the open was SUCCESS.
    Accepted,
    Failed(ClientError),
    Closed,
}

#[derive(Debug)]
pub(crate) struct Lifecycle {
    settings: Arc<ClientSettings>,
    handle: Handle,
    stage: Stage,
    failures: u32,
    /// Whether it has ever been open. If so, it keeps retrying even when the broker reports it as
    /// busy.
    was_open: bool,
    /// Whether it was open in another cluster and not yet in this one. It then outlasts refusals, so
    /// that it works again once the topic is created or the client moves back.
    is_moving: bool,
    /// Time of the first retryable rejection.
    rejected_since: Option<Instant>,
    /// What the broker has told it to wait for. It then has no retry timeout, also through an outage.
    wait: Option<Wait>,
}

/// Why a broker lets a producer wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    ExclusiveAccess,
    BacklogQuota,
}

impl Lifecycle {
    pub fn new(settings: Arc<ClientSettings>, handle: Handle) -> Lifecycle {
        Lifecycle {
            settings,
            handle,
            stage: Stage::Scheduled(Instant(0)),
            failures: 0,
            was_open: false,
            is_moving: false,
            rejected_since: None,
            wait: None,
        }
    }

    pub fn stage(&self) -> Stage {
        self.stage
    }

    pub fn is_open(&self) -> bool {
        self.stage == Stage::Open
    }

    pub fn was_open(&self) -> bool {
        self.was_open
    }

    pub fn is_waiting(&self) -> bool {
        self.wait.is_some()
    }

    pub fn wait_for(&mut self, wait: Wait) {
        self.wait = Some(wait);
    }

    pub fn set_open(&mut self) {
        self.wait = None;
        self.stage = Stage::Open;
        self.failures = 0;
        (self.was_open, self.is_moving) = (true, false);
    }

    pub fn handle(
        &mut self,
        ctx: &mut Context<'_>,
        connection: &mut Connection,
        input: LifecycleInput,
    ) -> Option<Transition> {
        use LifecycleInput as Input;
        match (input, self.stage) {
            (_, Stage::Finished) => {}
            (Input::LookupStarted, _) => self.stage = Stage::LookingUp,
            (Input::LookupTimedOut, Stage::LookingUp) | (Input::ClosedByBroker, Stage::Open) => {
                self.schedule_retry(ctx)
            }
            (Input::Open, _) => {
                let id = connection.add_request(ctx, Request::Open(self.handle));
                self.stage = Stage::Opening(id);
                return Some(Transition::Opening(id));
            }
            (Input::Completed(id), Stage::Opening(pending)) if id == pending => {
                return Some(Transition::Accepted);
            }
            (Input::Completed(id) | Input::TimedOut(id), Stage::Closing(pending))
                if id == pending =>
            {
                return self.finish(Transition::Closed);
            }
            (Input::Completed(id), Stage::ClosingToReopen(pending)) if id == pending => {
                self.schedule_retry(ctx)
            }
            // The open may still succeed late, so close before retrying.
            (Input::TimedOut(id), Stage::Opening(pending)) if id == pending => {
                self.reopen(ctx, connection)
            }
            (Input::Rejected(error), _) => return self.handle_rejection(ctx, error),
            (Input::Unreachable(broker), _) => {
                let now = ctx.instant();
                if self.is_past_retry_timeout(now, now) {
                    let text = format!("{broker} serves the topic and cannot be reached");
                    return self.finish(Transition::Failed(ClientError::local(text)));
                }
            }
            (Input::Fail(error), _) => return self.finish(Transition::Failed(error)),
            (Input::Disconnected, Stage::Closing(_)) => return self.finish(Transition::Closed),
            (Input::Disconnected, _) => self.stage = Stage::Scheduled(Instant(0)),
            (Input::Moved { .. }, _) => {
                self.is_moving = self.was_open;
                self.schedule_retry(ctx);
                ctx.emit(ClientEvent::Moved(self.handle));
            }
            (Input::ResetBackoff, _) => self.failures = 0,
            (Input::RetrySoon, Stage::Scheduled(at)) => {
                let soon = ctx.instant().after(self.settings.backoff_initial);
                self.stage = Stage::Scheduled(at.min(soon));
            }
            (Input::Close, stage) if stage.is_attached() => {
                let id = self.send_close(ctx, connection, Request::Close(self.handle));
                self.stage = Stage::Closing(id);
            }
            (Input::Close, _) => return self.finish(Transition::Closed),
            // The input is stale.
            (
                Input::LookupTimedOut
                | Input::RetrySoon
                | Input::ClosedByBroker
                | Input::Completed(_)
                | Input::TimedOut(_),
                _,
            ) => {}
        }
        None
    }

    /// Closes at the broker, and then opens again.
    pub fn reopen(&mut self, ctx: &mut Context<'_>, connection: &mut Connection) {
        match self.handle {
            Handle::Producer(producer_id) => {
                let id = self.send_close(ctx, connection, Request::Reopen(producer_id));
                self.stage = Stage::ClosingToReopen(id);
            }
            // The broker handles requests in order, so the close precedes the next SUBSCRIBE and
            // its response is not needed.
            Handle::Consumer(_) => {
                let id = self.send_close(ctx, connection, Request::Close(self.handle));
                connection.take_request(id);
                self.schedule_retry(ctx);
            }
        }
    }

    fn handle_rejection(
        &mut self,
        ctx: &mut Context<'_>,
        error: ClientError,
    ) -> Option<Transition> {
        let is_over = matches!(
            error.code,
            Some(ServerError::TopicTerminatedError | ServerError::ProducerFenced)
        );
        // The queue for exclusive access can still have the producer of a lost connection.
        let was_registered = self.was_open || self.wait == Some(Wait::ExclusiveAccess);
        if !is_retryable(error.code, was_registered) && (is_over || !self.is_moving) {
            return self.finish(Transition::Failed(error));
        }
        let now = ctx.instant();
        let next = now.after(self.settings.backoff().fail(&mut self.failures));
        self.stage = Stage::Scheduled(next);
        let is_too_late = self.is_past_retry_timeout(now, next);
        ctx.emit(match self.handle {
            Handle::Producer(producer_id) if error.code == Some(BLOCKED) => {
                self.wait.get_or_insert(Wait::BacklogQuota);
                ClientEvent::ProducerBlocked { producer_id, error }
            }
            _ if is_too_late => return self.finish(Transition::Failed(error)),
            Handle::Producer(producer_id) => ClientEvent::ProducerRetrying { producer_id, error },
            Handle::Consumer(consumer_id) => ClientEvent::ConsumerRetrying { consumer_id, error },
        });
        None
    }

    /// Records a rejection, and returns whether `attempt` is past the retry timeout. The timeout
    /// applies only before the first successful open.
    fn is_past_retry_timeout(&mut self, now: Instant, attempt: Instant) -> bool {
        let since = *self.rejected_since.get_or_insert(now);
        let max = self.settings.open_retry_timeout;
        !self.was_open && !self.is_waiting() && max.is_some_and(|max| attempt.since(since) > max)
    }

    fn schedule_retry(&mut self, ctx: &Context<'_>) {
        let wait = self.settings.backoff().fail(&mut self.failures);
        self.stage = Stage::Scheduled(ctx.instant().after(wait));
    }

    fn finish(&mut self, transition: Transition) -> Option<Transition> {
        self.stage = Stage::Finished;
        Some(transition)
    }

    fn send_close(
        &self,
        ctx: &mut Context<'_>,
        connection: &mut Connection,
        request: Request,
    ) -> RequestId {
        let id = connection.add_request(ctx, request);
        ctx.send(match self.handle {
            Handle::Producer(producer_id) => Cmd::CloseProducer(CommandCloseProducer {
                producer_id: Some(producer_id),
                request_id: Some(id),
                ..Default::default()
            }),
            Handle::Consumer(consumer_id) => Cmd::CloseConsumer(CommandCloseConsumer {
                consumer_id: Some(consumer_id),
                request_id: Some(id),
                ..Default::default()
            }),
        });
        id
    }
}

/// The backlog quota is exceeded and the policy is to hold producers.
const BLOCKED: ServerError = ServerError::ProducerBlockedQuotaExceededError;

/// Follows the Java client's list of non-retryable errors. A conflict is final only on the first
/// open: after a reconnect, a producer or consumer conflicts with its own stale registration until
/// the broker detects the dead connection.
fn is_retryable(code: Option<ServerError>, was_open: bool) -> bool {
    match code {
        Some(
            ServerError::ConsumerBusy
            | ServerError::ConsumerAssignError
            | ServerError::ProducerBusy
            | ServerError::ProducerBlockedQuotaExceededException,
        ) => was_open,
        Some(
            ServerError::AuthorizationError
            | ServerError::TopicNotFound
            | ServerError::SubscriptionNotFound
            | ServerError::InvalidTopicName
            | ServerError::IncompatibleSchema
            | ServerError::NotAllowedError
            | ServerError::TransactionConflict
            | ServerError::TopicTerminatedError
            | ServerError::ProducerFenced,
        ) => false,
        _ => true,
    }
}
