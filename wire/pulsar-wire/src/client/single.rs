//! A client for one connection: passes each input to the state machine that it concerns.

mod pool;
mod routing;

pub use pool::{ClusterId, ConnectionId, Pool};

use crate::client::connection::{CloseReason, Connection, Incoming};
use crate::client::consumer::{Consumer, reject_ack};
use crate::client::context::Context;
use crate::client::interface::{
    AuthData, ClientEffect, ClientError, ClientEvent, ClientInput, ClientRequest,
};
use crate::client::lifecycle::{LifecycleInput, Stage};
use crate::client::lookup::{Lookup, Route};
use crate::client::producer::{Producer, reject_entry};
use crate::client::requests::{Handle, Request};
use crate::client::settings::ClientSettings;
use crate::frame::{Frame, max_frame_size};
use crate::proto::base_command::Cmd;
use crate::proto::command_topic_migrated::ResourceType;
use bytes::Bytes;
use hulse_model::{ConsumerId, Instant, Now, ProducerId, RequestId};
use pool::Handover;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A client with at most one connection. It starts disconnected; `Connected` begins the handshake.
pub struct Client {
    settings: Arc<ClientSettings>,
    connection: Connection,
    producers: BTreeMap<ProducerId, Producer>,
    consumers: BTreeMap<ConsumerId, Consumer>,
    /// One for each producer and consumer.
    lookups: BTreeMap<Handle, Lookup>,
    /// The broker that a lookup directed us to. After a disconnect the client returns to the
    /// service URL.
    route: Option<Route>,
    /// The route of the last failed connection attempt.
    failed_route: Option<Route>,
    wake_at: Option<Instant>,
    /// Set in a [`Pool`], which starts the lookups and decides what follows them.
    handovers: Option<Vec<(Handle, Handover)>>,
}

impl Client {
    /// Creates a disconnected client.
    pub fn new(settings: ClientSettings) -> Client {
        let settings = Arc::new(settings);
        Client {
            connection: Connection::new(settings.clone()),
            settings,
            producers: BTreeMap::new(),
            consumers: BTreeMap::new(),
            lookups: BTreeMap::new(),
            route: None,
            failed_route: None,
            wake_at: None,
            handovers: None,
        }
    }

    /// Handles one input and appends the resulting effects to `effects`.
    pub fn handle(&mut self, now: Now, input: ClientInput, effects: &mut Vec<ClientEffect>) {
        let ctx = &mut Context::new(now, effects);
        self.apply(ctx, input);
        self.update_timer(ctx);
    }

    fn apply(&mut self, ctx: &mut Context<'_>, input: ClientInput) {
        match input {
            ClientInput::Connected => {
                let proxy_target = self.route.as_ref().and_then(Route::proxy_target);
                self.connection.start_handshake(ctx, proxy_target);
            }
            ClientInput::Frame(frame) => {
                if let Err(reason) = self.handle_frame(ctx, frame) {
                    self.disconnect(ctx, reason);
                }
            }
            ClientInput::PartialFrame => self.connection.handle_partial_frame(ctx),
            ClientInput::InvalidFrame(error) => {
                self.disconnect(ctx, CloseReason(error.to_string()))
            }
            ClientInput::Timeout => self.handle_timeout(ctx),
            ClientInput::Disconnected => self.handle_disconnect(ctx),
            ClientInput::Request(request) => self.handle_request(ctx, request),
            ClientInput::AuthResponse(data) => self.connection.send_auth_response(ctx, data),
        }
    }

    /// Sets the credentials that the next `Connected` presents.
    pub fn set_auth_data(&mut self, auth_data: Option<AuthData>) {
        self.connection.set_auth_data(auth_data);
    }

    /// Size limit for incoming frames (see `pulsar_wire::frame::decode_frame`), based on the last
    /// handshake.
    pub fn max_frame_size(&self) -> u32 {
        max_frame_size(self.max_message_size())
    }

    /// The maximum message size that the broker last advertised.
    pub fn max_message_size(&self) -> u32 {
        self.connection.max_message_size()
    }

    /// Number of unconfirmed sends across all producers.
    pub fn pending_sends(&self) -> usize {
        self.producers.values().map(Producer::pending).sum()
    }

    fn handle_request(&mut self, ctx: &mut Context<'_>, request: ClientRequest) {
        match request {
            ClientRequest::CreateProducer(options) => {
                let producer_id = options.producer_id;
                if self.producers.contains_key(&producer_id) {
                    let text = format!("Producer {producer_id} already exists in this client");
                    let error = ClientError::local(text);
                    return ctx.emit(ClientEvent::ProducerFailed { producer_id, error });
                }
                let topic = options.topic.clone();
                let producer = Producer::new(self.settings.clone(), options);
                self.producers.insert(producer_id, producer);
                self.add_lookup(ctx, Handle::Producer(producer_id), topic);
            }
            ClientRequest::Subscribe(options) => {
                let consumer_id = options.consumer_id;
                if self.consumers.contains_key(&consumer_id) {
                    let text = format!("Consumer {consumer_id} already exists in this client");
                    let error = ClientError::local(text);
                    return ctx.emit(ClientEvent::SubscribeFailed { consumer_id, error });
                }
                let topic = options.topic.clone();
                let consumer = Consumer::new(self.settings.clone(), options);
                self.consumers.insert(consumer_id, consumer);
                self.add_lookup(ctx, Handle::Consumer(consumer_id), topic);
            }
            ClientRequest::Send {
                producer_id,
                token,
                messages,
                batch,
            } => match self.producers.get_mut(&producer_id) {
                Some(producer) => producer.send(ctx, token, messages, batch),
                None => {
                    let text = format!("Producer {producer_id} does not exist in this client");
                    ctx.fail_send(producer_id, token, ClientError::local(text));
                }
            },
            ClientRequest::SendEntry {
                producer_id,
                token,
                entry,
            } => match self.producers.get_mut(&producer_id) {
                Some(producer) => producer.send_entry(ctx, token, entry),
                None => reject_entry(ctx, producer_id, token, self.settings.pending_sends_max),
            },
            ClientRequest::ReleasePermits {
                consumer_id,
                incarnation,
                permits,
            } => {
                if let Some(consumer) = self.consumers.get_mut(&consumer_id) {
                    consumer.release_permits(ctx, incarnation, permits);
                }
            }
            ClientRequest::Ack {
                consumer_id,
                ack,
                receipt,
            } => match self.consumers.get_mut(&consumer_id) {
                Some(consumer) => consumer.ack(ctx, &mut self.connection, ack, receipt),
                None => reject_ack(ctx, consumer_id, receipt),
            },
            ClientRequest::Redeliver {
                consumer_id,
                positions,
            } => {
                if let Some(consumer) = self.consumers.get_mut(&consumer_id) {
                    consumer.redeliver(ctx, &positions);
                }
            }
            ClientRequest::CloseProducer(id) => self.close(ctx, Handle::Producer(id)),
            ClientRequest::CloseConsumer(id) => self.close(ctx, Handle::Consumer(id)),
        }
    }

    fn handle_frame(&mut self, ctx: &mut Context<'_>, frame: Frame) -> Result<(), CloseReason> {
        match self.connection.handle_frame(ctx, frame)? {
            Some(Incoming::Command(command, entry)) => self.handle_command(ctx, command, &entry)?,
            Some(Incoming::Ready) => self.start_due_lookups(ctx),
            Some(Incoming::AuthChallenge) => ctx.push(ClientEffect::AuthChallenge),
            None => {}
        }
        Ok(())
    }

    fn handle_command(
        &mut self,
        ctx: &mut Context<'_>,
        command: Cmd,
        entry: &Bytes,
    ) -> Result<(), CloseReason> {
        if let Some(id) = response_id(&command)
            && let Some(Request::Call(token)) = self.connection.request(id)
        {
            self.connection.take_request(id);
            let result = Ok(Box::new(command));
            ctx.emit(ClientEvent::Response { token, result });
            return Ok(());
        }
        match command {
            Cmd::PartitionMetadataResponse(response) => {
                if let Some(handle) = self.take_lookup_request(response.request_id())
                    && let Some(lookup) = self.lookups.get_mut(&handle)
                    && let Some(outcome) =
                        lookup.handle_partition_metadata(ctx, &mut self.connection, &response)
                {
                    self.handle_lookup_outcome(ctx, handle, outcome);
                }
            }
            Cmd::LookupTopicResponse(response) => {
                if let Some(handle) = self.take_lookup_request(response.request_id())
                    && let Some(lookup) = self.lookups.get_mut(&handle)
                    && let Some(outcome) = lookup.handle_response(&response, self.settings.use_tls)
                {
                    self.handle_lookup_outcome(ctx, handle, outcome);
                }
            }
            Cmd::ProducerSuccess(success) => {
                let id = success.request_id();
                if let Some(Request::Open(Handle::Producer(producer_id))) =
                    self.connection.request(id)
                {
                    self.connection.take_request(id);
                    if let Some(producer) = self.producers.get_mut(&producer_id) {
                        producer.handle_success(ctx, &mut self.connection, &success);
                    }
                }
            }
            Cmd::Success(success) => self.handle_response(ctx, success.request_id(), None),
            Cmd::Error(response) => {
                let error = ClientError::from_broker(
                    response.error.unwrap_or_default(),
                    response.message(),
                );
                self.handle_response(ctx, response.request_id(), Some(error));
            }
            Cmd::SendReceipt(receipt) => {
                if let Some(producer) = self.producers.get_mut(&receipt.producer_id()) {
                    producer.handle_receipt(ctx, &mut self.connection, &receipt)?;
                }
            }
            Cmd::SendError(error) => {
                if let Some(producer) = self.producers.get_mut(&error.producer_id()) {
                    producer.handle_send_error(ctx, &mut self.connection, &error);
                    self.remove_if_finished(Handle::Producer(error.producer_id()));
                }
            }
            Cmd::Message(message) => {
                if let Some(consumer) = self.consumers.get_mut(&message.consumer_id()) {
                    consumer.handle_message(ctx, &mut self.connection, &message, entry)?;
                }
            }
            Cmd::AckResponse(response) => {
                let request = self.connection.take_request(response.request_id());
                if let Some(Request::Ack { consumer_id, token }) = request {
                    let to_error = |code| ClientError::from_broker(code, response.message());
                    ctx.finish_ack(consumer_id, token, response.error.map(to_error));
                }
            }
            Cmd::CloseProducer(close) => {
                let handle = Handle::Producer(close.producer_id());
                self.advance(ctx, handle, LifecycleInput::ClosedByBroker);
            }
            Cmd::CloseConsumer(close) => {
                let handle = Handle::Consumer(close.consumer_id());
                self.advance(ctx, handle, LifecycleInput::ClosedByBroker);
            }
            Cmd::ActiveConsumerChange(change) => {
                if let Some(consumer) = self.consumers.get_mut(&change.consumer_id()) {
                    consumer.handle_active_change(ctx, change.is_active());
                }
            }
            Cmd::ReachedEndOfTopic(end) => ctx.emit(ClientEvent::ReachedEndOfTopic {
                consumer_id: end.consumer_id(),
            }),
            // CLOSE_PRODUCER or CLOSE_CONSUMER follows.
            Cmd::TopicMigrated(_) if self.handovers.is_none() => {}
            Cmd::TopicMigrated(migrated) => ctx.emit(ClientEvent::TopicMigrated {
                handle: match migrated.resource_type() {
                    ResourceType::Producer => Handle::Producer(migrated.resource_id()),
                    ResourceType::Consumer => Handle::Consumer(migrated.resource_id()),
                },
                url: match self.settings.use_tls {
                    true => migrated.broker_service_url_tls,
                    false => migrated.broker_service_url,
                },
            }),
            Cmd::WatchTopicUpdate(update) if self.handovers.is_some() => {
                ctx.emit(ClientEvent::TopicsChanged {
                    watcher_id: update.watcher_id(),
                    created: update.new_topics,
                    deleted: update.deleted_topics,
                });
            }
            // The call has timed out.
            other if self.handovers.is_some() && response_id(&other).is_some() => {}
            other => {
                let name = other.command_type().as_str_name();
                return Err(CloseReason(format!("the broker sent an unexpected {name}")));
            }
        }
        Ok(())
    }

    fn take_lookup_request(&mut self, id: RequestId) -> Option<Handle> {
        let Request::Lookup(handle) = self.connection.request(id)? else {
            return None;
        };
        self.connection.take_request(id);
        Some(handle)
    }

    /// Handles SUCCESS or ERROR.
    fn handle_response(
        &mut self,
        ctx: &mut Context<'_>,
        id: RequestId,
        error: Option<ClientError>,
    ) {
        let Some(request) = self.connection.take_request(id) else {
            return;
        };
        let completed = LifecycleInput::Completed(id);
        match (request, error) {
            (Request::Lookup(handle) | Request::Open(handle), Some(error)) => {
                if self.is_looking_up(handle, id) || self.stage(handle) == Some(Stage::Opening(id))
                {
                    self.handle_rejection(ctx, handle, error);
                }
            }
            (Request::Open(handle), None) | (Request::Close(handle), _) => {
                self.advance(ctx, handle, completed)
            }
            (Request::Reopen(producer_id), _) => {
                self.advance(ctx, Handle::Producer(producer_id), completed)
            }
            (Request::Ack { consumer_id, token }, error) => {
                ctx.finish_ack(consumer_id, token, error)
            }
            (Request::Call(token), Some(error)) => ctx.fail_call(token, error),
            // Neither is answered by SUCCESS here.
            (Request::Lookup(_) | Request::Call(_), None) => {}
        }
    }

    fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        if let Err(reason) = self.connection.keepalive(ctx) {
            self.disconnect(ctx, reason);
        }
        for (id, request) in self.connection.take_expired_requests(ctx.instant()) {
            match request {
                Request::Lookup(handle) if self.is_looking_up(handle, id) => {
                    self.advance(ctx, handle, LifecycleInput::LookupTimedOut);
                }
                Request::Lookup(_) => {}
                Request::Open(handle) | Request::Close(handle) => {
                    self.advance(ctx, handle, LifecycleInput::TimedOut(id));
                }
                Request::Reopen(_) => {
                    let text = "the broker did not respond to CLOSE_PRODUCER in time";
                    self.disconnect(ctx, CloseReason(text.to_owned()));
                }
                Request::Ack { consumer_id, token } => {
                    let error = ClientError::timeout("The broker did not confirm the ack in time");
                    ctx.finish_ack(consumer_id, token, Some(error));
                }
                Request::Call(token) => {
                    ctx.fail_call(
                        token,
                        ClientError::timeout("The broker did not respond in time"),
                    );
                }
            }
        }
        self.start_due_lookups(ctx);
    }

    /// Closes the connection and schedules a reconnect.
    fn disconnect(&mut self, ctx: &mut Context<'_>, reason: CloseReason) {
        if self.connection.close(ctx, reason) {
            self.handle_disconnect(ctx);
        }
    }

    fn handle_disconnect(&mut self, ctx: &mut Context<'_>) {
        self.leave_route(ctx);
        self.advance_all(ctx, &LifecycleInput::Disconnected);
        for request in self.connection.handle_disconnect(ctx) {
            match request {
                Request::Ack { consumer_id, token } => {
                    let text = "The connection was lost before the ack was confirmed";
                    ctx.finish_ack(consumer_id, token, Some(ClientError::local(text)));
                }
                Request::Call(token) => {
                    let text = "The connection was lost before the broker responded";
                    ctx.fail_call(token, ClientError::local(text));
                }
                Request::Lookup(_) | Request::Open(_) | Request::Close(_) | Request::Reopen(_) => {}
            }
        }
        self.connection.schedule_reconnect(ctx);
    }

    fn close(&mut self, ctx: &mut Context<'_>, handle: Handle) {
        match (self.stage(handle), handle) {
            (Some(_), _) => self.advance(ctx, handle, LifecycleInput::Close),
            (None, Handle::Producer(producer_id)) => {
                ctx.emit(ClientEvent::ProducerClosed { producer_id })
            }
            (None, Handle::Consumer(consumer_id)) => {
                ctx.emit(ClientEvent::ConsumerClosed { consumer_id })
            }
        }
    }

    fn add_lookup(&mut self, ctx: &mut Context<'_>, handle: Handle, topic: String) {
        self.lookups.insert(handle, Lookup::new(handle, topic));
        if self.handovers.is_none() {
            self.start_due_lookups(ctx);
        }
    }

    fn is_looking_up(&self, handle: Handle, id: RequestId) -> bool {
        self.lookups.get(&handle).is_some_and(|it| it.waits_for(id))
    }

    fn start_due_lookups(&mut self, ctx: &mut Context<'_>) {
        let due = self.scheduled().filter(|(_, at)| *at <= ctx.instant());
        for (handle, _) in due.collect::<Vec<_>>() {
            self.advance(ctx, handle, LifecycleInput::LookupStarted);
            match (self.lookups.get_mut(&handle), &self.handovers) {
                (Some(lookup), None) => lookup.start(ctx, &mut self.connection),
                (Some(lookup), Some(_)) => {
                    lookup.reset();
                    lookup.start_without_metadata(ctx, &mut self.connection);
                }
                (None, _) => {}
            }
        }
    }

    /// The scheduled lookups; none while disconnected.
    fn scheduled(&self) -> impl Iterator<Item = (Handle, Instant)> {
        self.stages().filter_map(|(handle, stage)| match stage {
            Stage::Scheduled(at) if self.connection.is_up() => Some((handle, at)),
            _ => None,
        })
    }

    fn stages(&self) -> impl Iterator<Item = (Handle, Stage)> {
        let (producers, consumers) = (self.producers.iter(), self.consumers.iter());
        let producers = producers.map(|(id, it)| (Handle::Producer(*id), it.stage()));
        producers.chain(consumers.map(|(id, it)| (Handle::Consumer(*id), it.stage())))
    }

    fn stage(&self, handle: Handle) -> Option<Stage> {
        match handle {
            Handle::Producer(id) => self.producers.get(&id).map(Producer::stage),
            Handle::Consumer(id) => self.consumers.get(&id).map(Consumer::stage),
        }
    }

    /// Passes an input to a producer or consumer, if it exists.
    fn advance(&mut self, ctx: &mut Context<'_>, handle: Handle, input: LifecycleInput) {
        match handle {
            Handle::Producer(id) => {
                if let Some(producer) = self.producers.get_mut(&id) {
                    producer.handle(ctx, &mut self.connection, input);
                }
            }
            Handle::Consumer(id) => {
                if let Some(consumer) = self.consumers.get_mut(&id) {
                    consumer.handle(ctx, &mut self.connection, input);
                }
            }
        }
        self.remove_if_finished(handle);
    }

    fn advance_all(&mut self, ctx: &mut Context<'_>, input: &LifecycleInput) {
        for (handle, _) in self.stages().collect::<Vec<_>>() {
            self.advance(ctx, handle, input.clone());
        }
    }

    fn remove_if_finished(&mut self, handle: Handle) {
        if self.stage(handle) == Some(Stage::Finished) {
            self.lookups.remove(&handle);
            match handle {
                Handle::Producer(id) => drop(self.producers.remove(&id)),
                Handle::Consumer(id) => drop(self.consumers.remove(&id)),
            }
        }
    }

    fn update_timer(&mut self, ctx: &mut Context<'_>) {
        let next_lookup = self.scheduled().map(|(_, at)| at).min();
        let next = Instant::earliest(&[self.connection.next_deadline(), next_lookup]);
        if let Some(next) = next
            && self.wake_at != Some(next)
        {
            ctx.push(ClientEffect::WakeAt(next));
        }
        self.wake_at = next;
    }
}

/// The request id of a command that may be the response to a [`Pool::call`], other than ERROR.
fn response_id(command: &Cmd) -> Option<RequestId> {
    match command {
        Cmd::Success(it) => it.request_id,
        Cmd::PartitionMetadataResponse(it) => it.request_id,
        Cmd::GetTopicsOfNamespaceResponse(it) => it.request_id,
        Cmd::GetSchemaResponse(it) => it.request_id,
        Cmd::WatchTopicListSuccess(it) => it.request_id,
        Cmd::GetOrCreateSchemaResponse(it) => it.request_id,
        Cmd::GetLastMessageIdResponse(it) => it.request_id,
        Cmd::ConsumerStatsResponse(it) => it.request_id,
        Cmd::LookupTopicResponse(it) => it.request_id,
        Cmd::AckResponse(it) => it.request_id,
        Cmd::TcClientConnectResponse(it) => it.request_id,
        Cmd::NewTxnResponse(it) => it.request_id,
        Cmd::AddPartitionToTxnResponse(it) => it.request_id,
        Cmd::AddSubscriptionToTxnResponse(it) => it.request_id,
        Cmd::EndTxnResponse(it) => it.request_id,
        _ => None,
    }
}
