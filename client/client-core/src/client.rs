//! Client state and input dispatch.

use crate::connection::Connection;
use crate::consumer::Consumer;
use crate::interface::{ClientEffect, ClientEvent, ClientFrame, ClientInput, ClientRequest};
use crate::producer::Producer;
use crate::requests::{Handle, PendingRequests, Request};
use crate::settings::ClientSettings;
use bytes::Bytes;
use hulse_model::{ConsumerId, Instant, Now, ProducerId, RequestId};
use hulse_pulsar_wire::frame::max_frame_size;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::collections::BTreeMap;

/// A client with at most one connection. It starts disconnected; `Connected` begins the handshake.
pub struct Client {
    pub(crate) settings: ClientSettings,
    pub(crate) connection: Connection,
    pub(crate) requests: PendingRequests,
    pub(crate) producers: BTreeMap<ProducerId, Producer>,
    pub(crate) consumers: BTreeMap<ConsumerId, Consumer>,
    wake_at: Option<Instant>,
}

/// The current time and the effect buffer for one call of `handle`.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub effects: &'a mut Vec<ClientEffect>,
}

impl Context<'_> {
    pub fn emit(&mut self, event: ClientEvent) {
        self.effects.push(ClientEffect::Event(event));
    }

    pub fn send(&mut self, command: Cmd) {
        let frame = ClientFrame {
            command: BaseCommand::new(command),
            payload: None,
        };
        self.effects.push(ClientEffect::SendFrame(frame));
    }

    pub fn send_entry(&mut self, command: Cmd, entry: Bytes) {
        let frame = ClientFrame {
            command: BaseCommand::new(command),
            payload: Some(entry),
        };
        self.effects.push(ClientEffect::SendFrame(frame));
    }
}

impl Client {
    /// Creates a disconnected client.
    pub fn new(settings: ClientSettings) -> Client {
        Client {
            settings,
            connection: Connection::default(),
            requests: PendingRequests::default(),
            producers: BTreeMap::new(),
            consumers: BTreeMap::new(),
            wake_at: None,
        }
    }

    /// Handles one input and appends the resulting effects to `effects`.
    pub fn handle(&mut self, now: Now, input: ClientInput, effects: &mut Vec<ClientEffect>) {
        let ctx = &mut Context { now, effects };
        match input {
            ClientInput::Connected => self.start_handshake(ctx),
            ClientInput::Frame(frame) => self.handle_frame(ctx, frame),
            ClientInput::InvalidFrame(error) => self.disconnect(ctx, error.to_string()),
            ClientInput::Timeout => self.handle_timeout(ctx),
            ClientInput::Disconnected => self.handle_disconnect(ctx),
            ClientInput::Request(request) => self.handle_request(ctx, request),
        }
        self.update_timer(ctx);
    }

    /// Size limit for incoming frames (see `pulsar_wire::frame::decode_frame`), based on the last
    /// handshake.
    pub fn max_frame_size(&self) -> u32 {
        max_frame_size(self.connection.max_message_size)
    }

    /// The maximum message size that the broker last advertised.
    pub fn max_message_size(&self) -> u32 {
        self.connection.max_message_size
    }

    /// Number of unconfirmed sends across all producers.
    pub fn pending_sends(&self) -> usize {
        self.producers.values().map(Producer::pending).sum()
    }

    fn handle_request(&mut self, ctx: &mut Context<'_>, request: ClientRequest) {
        match request {
            ClientRequest::CreateProducer(request) => self.create_producer(ctx, request),
            ClientRequest::Send {
                producer_id,
                token,
                messages,
                batch,
            } => {
                self.handle_send(ctx, producer_id, token, messages, batch);
            }
            ClientRequest::SendEntry {
                producer_id,
                token,
                entry,
            } => self.send_encoded(ctx, producer_id, token, entry),
            ClientRequest::Subscribe(request) => self.subscribe(ctx, request),
            ClientRequest::ReleasePermits {
                consumer_id,
                incarnation,
                permits,
            } => {
                self.release_permits(ctx, consumer_id, incarnation, permits);
            }
            ClientRequest::Ack {
                consumer_id,
                ack,
                receipt,
            } => self.ack(ctx, consumer_id, ack, receipt),
            ClientRequest::Redeliver {
                consumer_id,
                positions,
            } => self.redeliver(ctx, consumer_id, &positions),
            ClientRequest::CloseProducer(id) => self.close(ctx, Handle::Producer(id)),
            ClientRequest::CloseConsumer(id) => self.close(ctx, Handle::Consumer(id)),
        }
    }

    pub(crate) fn register_request(&mut self, ctx: &Context<'_>, request: Request) -> RequestId {
        self.requests
            .add(request, ctx.now.instant, self.settings.operation_timeout)
    }

    fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        self.keepalive(ctx);
        for (id, request) in self.requests.take_expired(ctx.now.instant) {
            self.handle_request_timeout(ctx, id, request);
        }
        self.open_due_handles(ctx);
    }

    fn update_timer(&mut self, ctx: &mut Context<'_>) {
        let deadlines = [
            self.connection.next_tick(),
            self.requests.next_deadline(),
            self.next_open_deadline(),
        ];
        let next = Instant::earliest(&deadlines);
        if let Some(next) = next
            && self.wake_at != Some(next)
        {
            ctx.effects.push(ClientEffect::WakeAt(next));
        }
        self.wake_at = next;
    }
}
