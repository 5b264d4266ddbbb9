//! Opening, reopening and closing producers and consumers. Opening sends PARTITIONED_METADATA,
//! LOOKUP, then PRODUCER or SUBSCRIBE.

use crate::backoff::Backoff;
use crate::client::{Client, Context};
use crate::interface::{ClientError, ClientEvent};
use crate::requests::{Handle, Request};
use crate::route::Route;
use hulse_model::{Instant, RequestId};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandCloseConsumer, CommandCloseProducer, CommandLookupTopic, CommandLookupTopicResponse,
    CommandPartitionedTopicMetadata, CommandPartitionedTopicMetadataResponse, ServerError,
    command_lookup_topic_response, command_partitioned_topic_metadata_response,
};

/// Lifecycle state of a producer or consumer.
#[derive(Clone, Debug)]
pub(crate) struct Lifecycle {
    pub topic: String,
    pub stage: Stage,
    pub backoff: Backoff,
    /// Whether it has ever been open. If so, it keeps retrying even when the broker reports it as
    /// busy.
    pub was_open: bool,
    /// Time of the first retryable rejection.
    pub rejected_since: Option<Instant>,
    /// Number of consecutive lookup redirects, and whether the last one was authoritative.
    pub redirects: (u32, bool),
    /// The broker returned by the last lookup.
    pub route: Option<Route>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// To be opened at this instant, or once connected.
    Scheduled(Instant),
    /// Waiting for the partition metadata or lookup response.
    LookingUp(RequestId),
    /// Waiting for the response to PRODUCER or SUBSCRIBE.
    Opening(RequestId),
    Open,
    /// Waiting for the response to a final close.
    Closing(RequestId),
    /// Waiting for the response to a close, before reopening.
    ClosingToReopen(RequestId),
}

impl Lifecycle {
    pub fn new(topic: String) -> Lifecycle {
        Lifecycle {
            topic,
            stage: Stage::Scheduled(Instant(0)),
            backoff: Backoff::default(),
            was_open: false,
            rejected_since: None,
            redirects: (0, false),
            route: None,
        }
    }

    pub fn is_open(&self) -> bool {
        self.stage == Stage::Open
    }

    fn waits_for(&self, id: RequestId) -> bool {
        match self.stage {
            Stage::LookingUp(pending)
            | Stage::Opening(pending)
            | Stage::Closing(pending)
            | Stage::ClosingToReopen(pending) => pending == id,
            Stage::Scheduled(_) | Stage::Open => false,
        }
    }
}

impl Client {
    pub(crate) fn lifecycle(&mut self, handle: Handle) -> Option<&mut Lifecycle> {
        match handle {
            Handle::Producer(id) => self
                .producers
                .get_mut(&id)
                .map(|producer| &mut producer.lifecycle),
            Handle::Consumer(id) => self
                .consumers
                .get_mut(&id)
                .map(|consumer| &mut consumer.lifecycle),
        }
    }

    pub(crate) fn lifecycles(&self) -> impl Iterator<Item = (Handle, &Lifecycle)> {
        let producers = self
            .producers
            .iter()
            .map(|(id, producer)| (Handle::Producer(*id), &producer.lifecycle));
        let consumers = self
            .consumers
            .iter()
            .map(|(id, consumer)| (Handle::Consumer(*id), &consumer.lifecycle));
        producers.chain(consumers)
    }

    /// The earliest scheduled open; `None` while disconnected.
    pub(crate) fn next_open_deadline(&self) -> Option<Instant> {
        let due = self
            .lifecycles()
            .filter_map(|(_, lifecycle)| match lifecycle.stage {
                Stage::Scheduled(at) => Some(at),
                _ => None,
            });
        due.min().filter(|_| self.connection.is_up())
    }

    pub(crate) fn open_due_handles(&mut self, ctx: &mut Context<'_>) {
        if !self.connection.is_up() {
            return;
        }
        let now = ctx.now.instant;
        let due = self
            .lifecycles()
            .filter(|(_, lifecycle)| matches!(lifecycle.stage, Stage::Scheduled(at) if at <= now));
        let due: Vec<Handle> = due.map(|(handle, _)| handle).collect();
        for handle in due {
            self.request_partition_metadata(ctx, handle);
        }
    }

    fn request_partition_metadata(&mut self, ctx: &mut Context<'_>, handle: Handle) {
        let id = self.register_request(ctx, Request::Partitions(handle));
        let Some(lifecycle) = self.lifecycle(handle) else {
            return;
        };
        lifecycle.stage = Stage::LookingUp(id);
        let topic = Some(lifecycle.topic.clone());
        ctx.send(Cmd::PartitionMetadata(CommandPartitionedTopicMetadata {
            topic,
            request_id: Some(id),
            ..Default::default()
        }));
    }

    /// Removes the request with this id, and returns it if its producer or consumer is still
    /// waiting for it.
    fn take_pending(&mut self, id: RequestId) -> Option<(Request, Handle)> {
        let request = self.requests.take(id)?;
        let handle = match request {
            Request::Partitions(handle)
            | Request::Lookup(handle)
            | Request::Open(handle)
            | Request::AwaitReady(handle)
            | Request::Close(handle) => handle,
            Request::Reopen(producer_id) => Handle::Producer(producer_id),
            // Acks are completed by ACK_RESPONSE.
            Request::Ack { .. } => return None,
        };
        let waits = self.lifecycle(handle)?.waits_for(id);
        waits.then_some((request, handle))
    }

    pub(crate) fn handle_partition_metadata(
        &mut self,
        ctx: &mut Context<'_>,
        response: &CommandPartitionedTopicMetadataResponse,
    ) {
        let Some((_, handle)) = self.take_pending(response.request_id()) else {
            return;
        };
        if response.response() == command_partitioned_topic_metadata_response::LookupType::Failed {
            let error =
                ClientError::from_broker(response.error.unwrap_or_default(), response.message());
            return self.handle_open_error(ctx, handle, error);
        }
        let partitions = response.partitions();
        let id = self.register_request(ctx, Request::Lookup(handle));
        let Some(lifecycle) = self.lifecycle(handle) else {
            return;
        };
        let topic = lifecycle.topic.clone();
        if partitions > 0 {
            let text = format!(
                "Topic {topic} has {partitions} partitions: specify one, such as {topic}-partition-0"
            );
            self.requests.take(id);
            let error = ClientError {
                partitions,
                ..ClientError::local(text)
            };
            return self.fail_permanently(ctx, handle, error);
        }
        lifecycle.stage = Stage::LookingUp(id);
        let authoritative = lifecycle.redirects.1;
        ctx.send(Cmd::LookupTopic(CommandLookupTopic {
            topic: Some(topic),
            request_id: Some(id),
            authoritative: Some(authoritative).filter(|is_set| *is_set),
            ..Default::default()
        }));
    }

    pub(crate) fn handle_lookup_response(
        &mut self,
        ctx: &mut Context<'_>,
        response: &CommandLookupTopicResponse,
    ) {
        let Some((_, handle)) = self.take_pending(response.request_id()) else {
            return;
        };
        match response.response() {
            command_lookup_topic_response::LookupType::Failed => {
                let error = ClientError::from_broker(
                    response.error.unwrap_or_default(),
                    response.message(),
                );
                self.handle_open_error(ctx, handle, error);
            }
            command_lookup_topic_response::LookupType::Redirect => {
                self.handle_redirect(ctx, handle, response);
            }
            command_lookup_topic_response::LookupType::Connect => {
                let route = Route::from_lookup(response).filter(|_| self.settings.follow_lookups);
                let id = self.register_request(ctx, Request::Open(handle));
                if let Some(lifecycle) = self.lifecycle(handle) {
                    lifecycle.redirects = (0, false);
                    lifecycle.route = route;
                    lifecycle.stage = Stage::Opening(id);
                }
                match handle {
                    Handle::Producer(producer_id) => self.send_producer(ctx, producer_id, id),
                    Handle::Consumer(consumer_id) => self.send_subscribe(ctx, consumer_id, id),
                }
            }
        }
    }

    pub(crate) fn handle_success(&mut self, ctx: &mut Context<'_>, id: RequestId) {
        match self.take_pending(id) {
            Some((Request::Open(Handle::Consumer(consumer_id)), _)) => {
                self.handle_subscribed(ctx, consumer_id)
            }
            Some((Request::Close(_), handle)) => self.finish_close(ctx, handle),
            Some((Request::Reopen(_), handle)) => self.schedule_retry(ctx, handle),
            _ => {}
        }
    }

    pub(crate) fn handle_producer_not_ready(&mut self, id: RequestId) {
        if let Some((_, handle)) = self.take_pending(id) {
            self.requests
                .insert_without_deadline(id, Request::AwaitReady(handle));
        }
    }

    /// Returns the producer that was waiting for this PRODUCER_SUCCESS.
    pub(crate) fn take_pending_producer(&mut self, id: RequestId) -> Option<u64> {
        match self.take_pending(id)? {
            (Request::Open(_) | Request::AwaitReady(_), Handle::Producer(producer_id)) => {
                Some(producer_id)
            }
            _ => None,
        }
    }

    pub(crate) fn handle_error(
        &mut self,
        ctx: &mut Context<'_>,
        id: RequestId,
        error: ClientError,
    ) {
        match self.take_pending(id) {
            Some((Request::Close(_), handle)) => self.finish_close(ctx, handle),
            Some((Request::Reopen(_), handle)) => self.schedule_retry(ctx, handle),
            Some((_, handle)) => {
                if let Some(error) = self.follow_lookup(ctx, handle, error) {
                    self.handle_open_error(ctx, handle, error);
                }
            }
            None => {}
        }
    }

    /// Retries if the error is retryable, otherwise fails the producer or consumer.
    fn handle_open_error(&mut self, ctx: &mut Context<'_>, handle: Handle, error: ClientError) {
        let was_open = self
            .lifecycle(handle)
            .is_some_and(|lifecycle| lifecycle.was_open);
        if !is_retryable(error.code, was_open) {
            return self.fail_permanently(ctx, handle, error);
        }
        self.schedule_retry(ctx, handle);
        let event = match (handle, error.code) {
            (Handle::Producer(producer_id), Some(BLOCKED)) => {
                // The retry timeout does not apply while the backlog quota blocks the producer.
                if let Some(lifecycle) = self.lifecycle(handle) {
                    lifecycle.rejected_since = None;
                }
                ClientEvent::ProducerBlocked { producer_id, error }
            }
            _ if self.retry_timeout_exceeded(ctx, handle) => {
                return self.fail_permanently(ctx, handle, error);
            }
            (Handle::Producer(producer_id), _) => {
                ClientEvent::ProducerRetrying { producer_id, error }
            }
            (Handle::Consumer(consumer_id), _) => {
                ClientEvent::ConsumerRetrying { consumer_id, error }
            }
        };
        ctx.emit(event);
    }

    /// Whether the next attempt would be past the retry timeout. Applies only before the first
    /// successful open.
    fn retry_timeout_exceeded(&mut self, ctx: &Context<'_>, handle: Handle) -> bool {
        let max = self.settings.open_retry_timeout;
        let Some(lifecycle) = self.lifecycle(handle) else {
            return false;
        };
        let since = *lifecycle.rejected_since.get_or_insert(ctx.now.instant);
        let (Stage::Scheduled(next), Some(max), false) = (lifecycle.stage, max, lifecycle.was_open)
        else {
            return false;
        };
        next.since(since) > max
    }

    pub(crate) fn schedule_retry(&mut self, ctx: &Context<'_>, handle: Handle) {
        let settings = self.settings.clone();
        if let Some(lifecycle) = self.lifecycle(handle) {
            let wait = lifecycle.backoff.next(&settings);
            lifecycle.stage = Stage::Scheduled(ctx.now.instant.after(wait));
        }
    }

    pub(crate) fn fail_permanently(
        &mut self,
        ctx: &mut Context<'_>,
        handle: Handle,
        error: ClientError,
    ) {
        match handle {
            Handle::Producer(producer_id) => {
                self.fail_sends(ctx, producer_id, &error);
                self.producers.remove(&producer_id);
                ctx.emit(ClientEvent::ProducerFailed { producer_id, error });
            }
            Handle::Consumer(consumer_id) => {
                self.consumers.remove(&consumer_id);
                ctx.emit(ClientEvent::SubscribeFailed { consumer_id, error });
            }
        }
    }

    /// The broker closed the producer or consumer: look the topic up again.
    pub(crate) fn handle_closed_by_broker(&mut self, ctx: &mut Context<'_>, handle: Handle) {
        if self
            .lifecycle(handle)
            .is_some_and(|lifecycle| lifecycle.is_open())
        {
            self.schedule_retry(ctx, handle);
        }
    }

    /// Schedules all producers and consumers for reopening, since the broker drops them with the
    /// connection.
    pub(crate) fn detach_all(&mut self) {
        let producers = self
            .producers
            .values_mut()
            .map(|producer| &mut producer.lifecycle);
        let consumers = self
            .consumers
            .values_mut()
            .map(|consumer| &mut consumer.lifecycle);
        for lifecycle in producers.chain(consumers) {
            lifecycle.stage = Stage::Scheduled(Instant(0));
        }
    }

    pub(crate) fn close(&mut self, ctx: &mut Context<'_>, handle: Handle) {
        match self.lifecycle(handle).map(|lifecycle| lifecycle.stage) {
            // Not registered with the broker, so it can be closed locally.
            None | Some(Stage::Scheduled(_) | Stage::LookingUp(_)) => {
                self.finish_close(ctx, handle)
            }
            Some(
                Stage::Opening(_) | Stage::Open | Stage::Closing(_) | Stage::ClosingToReopen(_),
            ) => {
                self.send_close(ctx, handle, Request::Close(handle));
            }
        }
    }

    pub(crate) fn send_close(&mut self, ctx: &mut Context<'_>, handle: Handle, request: Request) {
        let id = self.register_request(ctx, request);
        if let Some(lifecycle) = self.lifecycle(handle) {
            lifecycle.stage = match request {
                Request::Reopen(_) => Stage::ClosingToReopen(id),
                _ => Stage::Closing(id),
            };
        }
        let request_id = Some(id);
        ctx.send(match handle {
            Handle::Producer(producer_id) => Cmd::CloseProducer(CommandCloseProducer {
                producer_id: Some(producer_id),
                request_id,
                ..Default::default()
            }),
            Handle::Consumer(consumer_id) => Cmd::CloseConsumer(CommandCloseConsumer {
                consumer_id: Some(consumer_id),
                request_id,
                ..Default::default()
            }),
        });
    }

    pub(crate) fn finish_close(&mut self, ctx: &mut Context<'_>, handle: Handle) {
        match handle {
            Handle::Producer(producer_id) => {
                self.fail_sends(
                    ctx,
                    producer_id,
                    &ClientError::local("The producer was closed"),
                );
                self.producers.remove(&producer_id);
                ctx.emit(ClientEvent::ProducerClosed { producer_id });
            }
            Handle::Consumer(consumer_id) => {
                self.consumers.remove(&consumer_id);
                ctx.emit(ClientEvent::ConsumerClosed { consumer_id });
            }
        }
    }

    pub(crate) fn handle_request_timeout(
        &mut self,
        ctx: &mut Context<'_>,
        id: RequestId,
        request: Request,
    ) {
        if let Request::Ack { consumer_id, token } = request {
            let error = Some(ClientError::local(
                "The broker did not confirm the ack in time",
            ));
            return ctx.emit(ClientEvent::AckConfirmed {
                consumer_id,
                token,
                error,
            });
        }
        let (Request::Partitions(handle)
        | Request::Lookup(handle)
        | Request::Open(handle)
        | Request::AwaitReady(handle)
        | Request::Close(handle)) = request
        else {
            return self.disconnect(ctx, "the broker did not respond to CLOSE_PRODUCER in time");
        };
        if !self
            .lifecycle(handle)
            .is_some_and(|lifecycle| lifecycle.waits_for(id))
        {
            return;
        }
        match (request, handle) {
            (Request::Close(_), _) => self.finish_close(ctx, handle),
            // The request may still succeed late, so close the producer before retrying.
            (Request::Open(_), Handle::Producer(producer_id)) => {
                self.send_close(ctx, handle, Request::Reopen(producer_id));
            }
            (Request::Open(_), Handle::Consumer(_)) => {
                self.send_close_and_forget(ctx, handle);
                self.schedule_retry(ctx, handle);
            }
            _ => self.schedule_retry(ctx, handle),
        }
    }

    /// Sends a close without waiting for the response. The broker handles requests in order, so the
    /// close precedes the next request.
    fn send_close_and_forget(&mut self, ctx: &mut Context<'_>, handle: Handle) {
        self.send_close(ctx, handle, Request::Close(handle));
        if let Some(Stage::Closing(id)) = self.lifecycle(handle).map(|lifecycle| lifecycle.stage) {
            self.requests.take(id);
        }
    }
}

/// The backlog quota is exceeded and the policy is to hold producers.
const BLOCKED: ServerError = ServerError::ProducerBlockedQuotaExceededError;

/// Follows the Java client's list of non-retryable errors. "Busy" is final only on the first open:
/// after a reconnect, a producer or consumer conflicts with its own stale registration until the
/// broker detects the dead connection.
fn is_retryable(code: Option<ServerError>, was_open: bool) -> bool {
    match code {
        Some(
            ServerError::ConsumerBusy
            | ServerError::ProducerBusy
            | ServerError::ProducerBlockedQuotaExceededException,
        ) => was_open,
        Some(
            ServerError::AuthorizationError
            | ServerError::TopicNotFound
            | ServerError::SubscriptionNotFound
            | ServerError::InvalidTopicName
            | ServerError::IncompatibleSchema
            | ServerError::ConsumerAssignError
            | ServerError::NotAllowedError
            | ServerError::TransactionConflict
            | ServerError::TopicTerminatedError
            | ServerError::ProducerFenced,
        ) => false,
        _ => true,
    }
}
