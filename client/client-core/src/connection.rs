//! Connection state: handshake, keepalive and reconnection.

use crate::backoff::Backoff;
use crate::client::{Client, Context};
use crate::interface::{ClientEffect, ClientError, ClientEvent};
use crate::requests::{Handle, Request};
use crate::route::Route;
use hulse_model::Instant;
use hulse_pulsar_wire::frame::{DEFAULT_MAX_MESSAGE_SIZE, Frame};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandConnect, CommandConnected, CommandPing, CommandPong};

/// The protocol version this client speaks.
const PROTOCOL_VERSION: i32 = 21;

#[derive(Debug)]
pub(crate) struct Connection {
    state: ConnectionState,
    backoff: Backoff,
    pub max_message_size: u32,
    /// The broker that a lookup directed us to. After a disconnect the client returns to the
    /// service URL.
    pub route: Option<Route>,
    /// The route of the last failed connection attempt.
    pub failed_route: Option<Route>,
}

#[derive(Debug, Clone, Copy)]
enum ConnectionState {
    Down,
    /// CONNECT was sent; waiting for CONNECTED.
    Handshaking {
        next_tick: Instant,
    },
    Up {
        next_tick: Instant,
        ping_pending: bool,
    },
}

impl Default for Connection {
    fn default() -> Connection {
        Connection {
            state: ConnectionState::Down,
            backoff: Backoff::default(),
            max_message_size: DEFAULT_MAX_MESSAGE_SIZE,
            route: None,
            failed_route: None,
        }
    }
}

impl Connection {
    pub fn is_up(&self) -> bool {
        matches!(self.state, ConnectionState::Up { .. })
    }

    pub fn next_tick(&self) -> Option<Instant> {
        match self.state {
            ConnectionState::Down => None,
            ConnectionState::Handshaking { next_tick } | ConnectionState::Up { next_tick, .. } => {
                Some(next_tick)
            }
        }
    }
}

impl Client {
    pub(crate) fn start_handshake(&mut self, ctx: &mut Context<'_>) {
        let next_tick = ctx.now.instant.after(self.settings.keepalive_interval);
        self.connection.state = ConnectionState::Handshaking { next_tick };
        let route = self.connection.route.as_ref();
        let proxy_to_broker_url = route.and_then(Route::proxy_target).map(str::to_owned);
        ctx.send(Cmd::Connect(CommandConnect {
            proxy_to_broker_url,
            client_version: Some(self.settings.client_version.clone()),
            protocol_version: Some(PROTOCOL_VERSION),
            ..Default::default()
        }));
    }

    pub(crate) fn handle_frame(&mut self, ctx: &mut Context<'_>, frame: Frame) {
        let Some(command) = frame.command.cmd else {
            return self.disconnect(ctx, "the broker sent a command without body");
        };
        match &mut self.connection.state {
            // The frame was read before the connection was closed.
            ConnectionState::Down => {}
            ConnectionState::Handshaking { .. } => self.handle_connect_response(ctx, command),
            ConnectionState::Up { ping_pending, .. } => {
                *ping_pending = false;
                self.handle_command(ctx, command, frame.payload.unwrap_or_default());
            }
        }
    }

    fn handle_connect_response(&mut self, ctx: &mut Context<'_>, command: Cmd) {
        match command {
            Cmd::Connected(connected) => self.complete_handshake(ctx, &connected),
            Cmd::Error(error) => {
                let text = format!("the broker rejected the connection: {}", error.message());
                self.disconnect(ctx, text);
            }
            other => {
                let name = other.command_type().as_str_name();
                self.disconnect(ctx, format!("the broker responded to CONNECT with {name}"));
            }
        }
    }

    fn complete_handshake(&mut self, ctx: &mut Context<'_>, connected: &CommandConnected) {
        let next_tick = ctx.now.instant.after(self.settings.keepalive_interval);
        self.connection.state = ConnectionState::Up {
            next_tick,
            ping_pending: false,
        };
        self.connection.backoff.reset();
        if let Some(size) = connected
            .max_message_size
            .and_then(|size| u32::try_from(size).ok())
            .filter(|size| *size > 0)
        {
            self.connection.max_message_size = size;
        }
        ctx.emit(ClientEvent::Ready {
            server_version: connected.server_version().to_owned(),
        });
        self.open_due_handles(ctx);
    }

    fn handle_command(&mut self, ctx: &mut Context<'_>, command: Cmd, entry: bytes::Bytes) {
        match command {
            Cmd::Ping(_) => ctx.send(Cmd::Pong(CommandPong {})),
            Cmd::Pong(_) => {}
            Cmd::PartitionMetadataResponse(response) => {
                self.handle_partition_metadata(ctx, &response)
            }
            Cmd::LookupTopicResponse(response) => self.handle_lookup_response(ctx, &response),
            Cmd::ProducerSuccess(success) => self.handle_producer_success(ctx, &success),
            Cmd::Success(success) => self.handle_success(ctx, success.request_id()),
            Cmd::Error(error) => {
                let client_error =
                    ClientError::from_broker(error.error.unwrap_or_default(), error.message());
                self.handle_error(ctx, error.request_id(), client_error);
            }
            Cmd::SendReceipt(receipt) => self.handle_send_receipt(ctx, &receipt),
            Cmd::SendError(error) => self.handle_send_error(ctx, &error),
            Cmd::Message(message) => self.handle_message(ctx, &message, &entry),
            Cmd::AckResponse(response) => self.handle_ack_response(ctx, &response),
            Cmd::CloseProducer(close) => {
                self.handle_closed_by_broker(ctx, Handle::Producer(close.producer_id()))
            }
            Cmd::CloseConsumer(close) => {
                self.handle_closed_by_broker(ctx, Handle::Consumer(close.consumer_id()))
            }
            Cmd::ActiveConsumerChange(change) => {
                let (consumer_id, is_active) = (change.consumer_id(), change.is_active());
                ctx.emit(ClientEvent::ActiveConsumerChanged {
                    consumer_id,
                    is_active,
                });
            }
            Cmd::ReachedEndOfTopic(end) => {
                ctx.emit(ClientEvent::ReachedEndOfTopic {
                    consumer_id: end.consumer_id(),
                });
            }
            // CLOSE_PRODUCER or CLOSE_CONSUMER follows.
            Cmd::TopicMigrated(_) => {}
            other => {
                let name = other.command_type().as_str_name();
                self.disconnect(ctx, format!("the broker sent an unexpected {name}"));
            }
        }
    }

    pub(crate) fn keepalive(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.instant;
        let interval = self.settings.keepalive_interval;
        match &mut self.connection.state {
            ConnectionState::Handshaking { next_tick } if *next_tick <= now => {
                self.disconnect(
                    ctx,
                    format!("the broker did not respond to CONNECT within {interval:?}"),
                );
            }
            ConnectionState::Up {
                next_tick,
                ping_pending,
            } if *next_tick <= now => {
                if *ping_pending {
                    return self.disconnect(
                        ctx,
                        format!("the broker sent nothing for {interval:?} after a PING"),
                    );
                }
                *ping_pending = true;
                *next_tick = now.after(interval);
                ctx.send(Cmd::Ping(CommandPing {}));
            }
            ConnectionState::Down
            | ConnectionState::Handshaking { .. }
            | ConnectionState::Up { .. } => {}
        }
    }

    /// Closes the connection and schedules a reconnect.
    pub(crate) fn disconnect(&mut self, ctx: &mut Context<'_>, reason: impl Into<String>) {
        if matches!(self.connection.state, ConnectionState::Down) {
            return;
        }
        ctx.effects.push(ClientEffect::Close {
            reason: reason.into(),
        });
        self.handle_disconnect(ctx);
    }

    pub(crate) fn handle_disconnect(&mut self, ctx: &mut Context<'_>) {
        let was_up = self.connection.is_up();
        self.connection.state = ConnectionState::Down;
        let proxy_route = self.next_proxy_route();
        let route = std::mem::replace(&mut self.connection.route, proxy_route);
        if let Some(route) = route.filter(|_| !was_up) {
            self.handle_unreachable(ctx, &route);
            self.connection.failed_route = Some(route);
        }
        if was_up {
            ctx.emit(ClientEvent::Disconnected);
        }
        for request in self.requests.take_all() {
            match request {
                Request::Ack { consumer_id, token } => {
                    let error = Some(ClientError::local(
                        "The connection was lost before the ack was confirmed",
                    ));
                    ctx.emit(ClientEvent::AckConfirmed {
                        consumer_id,
                        token,
                        error,
                    });
                }
                Request::Close(handle) => self.finish_close(ctx, handle),
                Request::Partitions(_)
                | Request::Lookup(_)
                | Request::Open(_)
                | Request::AwaitReady(_)
                | Request::Reopen(_) => {}
            }
        }
        self.detach_all();
        let after = self.connection.backoff.next(&self.settings);
        ctx.effects.push(ClientEffect::Reconnect { after });
    }
}
