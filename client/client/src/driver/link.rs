//! One socket: connecting, TLS, credentials, and its buffers.

use super::http::Http;
use super::http_lookup::HttpLookup;
use super::outbound::Outbound;
use super::transport::{open, unreachable};
use super::{Endpoint, Settings};
use crate::gateway::{Dialed, Io};
use crate::producer::Reservation;
use crate::{Credentials, Error, ErrorKind, Result};
use bytes::BytesMut;
use futures_util::future::BoxFuture;
use hulse_pulsar_wire::client::{AuthData, ClientFrame, ClientInput};
use hulse_pulsar_wire::frame::{Frame, decode_frame, missing_bytes};
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::{Sleep, sleep};

/// The size of a read buffer. Large entries keep the one that they were read into.
const READ_BYTES: usize = 256 * 1024;

/// The same in a gateway, which has a client for each of its callers.
const GATEWAY_READ_BYTES: usize = 32 * 1024;

/// A read buffer with less room than this is replaced.
const READ_BYTES_MIN: usize = 16 * 1024;

pub(super) struct Link {
    address: String,
    socket: Socket,
    inbound: BytesMut,
    read_bytes: usize,
    outbound: Outbound,
    /// The rest of the frame that `inbound` starts with.
    missing_bytes: usize,
    credentials: Option<BoxFuture<'static, Result<Option<AuthData>>>>,
    /// Limits the time from the first attempt to the end of the handshake, and is `None` after it.
    handshake: Option<(Duration, Pin<Box<Sleep>>)>,
    /// Why the handshake failed.
    rejection: Option<Error>,
}

enum Socket {
    Connecting(BoxFuture<'static, Result<(Socket, Option<AuthData>)>>),
    Open(Box<dyn Io>),
    Http(HttpLookup),
    Forbidden(String),
}

pub(super) enum LinkEvent {
    Connected(Option<AuthData>),
    /// The credentials that the broker asked for.
    Credentials(AuthData),
    /// A response from the REST API.
    Input(Box<ClientInput>),
    /// The dialer has refused the address.
    Forbidden(Error),
    /// Bytes arrived; see `Link::next_input`.
    Read,
}

impl Link {
    pub fn connect(
        address: &str,
        is_http: bool,
        delay: Duration,
        endpoint: &Endpoint,
        settings: &Settings,
    ) -> Link {
        let (tls, credentials) = (endpoint.tls.clone(), endpoint.credentials.clone());
        let (target, limit) = (address.to_owned(), settings.protocol.operation_timeout);
        let dialer = settings.dialer.clone();
        let connecting = async move {
            if !delay.is_zero() {
                sleep(delay).await;
            }
            if is_http {
                let lookup = HttpLookup::connect(Http { tls, credentials }, target, limit).await?;
                return Ok((Socket::Http(lookup), None));
            }
            let auth_data = credentials.auth_data().await?;
            let dialed = match dialer {
                Some(dialer) => {
                    (dialer.dial(&target).await).map_err(|it| unreachable(&target, it))?
                }
                None => Dialed::Address(target),
            };
            let stream = match dialed {
                Dialed::Stream(stream) => stream,
                Dialed::Address(address) => Box::new(open(&address, tls.as_ref()).await?),
                Dialed::Forbidden(reason) => return Ok((Socket::Forbidden(reason), None)),
            };
            Ok((Socket::Open(stream), auth_data))
        };
        Link {
            address: address.to_owned(),
            socket: Socket::Connecting(Box::pin(connecting)),
            inbound: BytesMut::new(),
            read_bytes: if settings.is_gateway {
                GATEWAY_READ_BYTES
            } else {
                READ_BYTES
            },
            outbound: Outbound::default(),
            missing_bytes: 0,
            credentials: None,
            handshake: Some((limit, Box::pin(sleep(delay.saturating_add(limit))))),
            rejection: None,
        }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Whether the Pulsar handshake has completed.
    pub fn is_ready(&self) -> bool {
        self.handshake.is_none()
    }

    pub fn set_ready(&mut self) {
        self.handshake = None;
    }

    pub fn refresh_credentials(&mut self, credentials: Credentials) {
        self.credentials = Some(Box::pin(async move { credentials.auth_data().await }));
    }

    /// After an error the link must be dropped.
    pub fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Result<LinkEvent>> {
        if let Some((limit, timer)) = &mut self.handshake
            && timer.as_mut().poll(cx).is_ready()
        {
            let reason = format!("timed out after {limit:?}");
            return Poll::Ready(Err(unreachable(&self.address, reason)));
        }
        if let Some(credentials) = &mut self.credentials
            && let Poll::Ready(data) = credentials.as_mut().poll(cx)
        {
            self.credentials = None;
            if let Some(data) = data? {
                return Poll::Ready(Ok(LinkEvent::Credentials(data)));
            }
        }
        let stream = match &mut self.socket {
            Socket::Open(stream) => stream,
            Socket::Connecting(connecting) => {
                let (socket, auth_data) = ready!(connecting.as_mut().poll(cx))?;
                self.socket = socket;
                if matches!(self.socket, Socket::Forbidden(_)) {
                    return self.poll_event(cx);
                }
                return Poll::Ready(Ok(LinkEvent::Connected(auth_data)));
            }
            Socket::Forbidden(reason) => {
                let error = Error::new(ErrorKind::Unreachable, reason.clone());
                return Poll::Ready(Ok(LinkEvent::Forbidden(error)));
            }
            Socket::Http(lookup) => {
                let (command, payload) = (ready!(lookup.poll_response(cx))?.into(), None);
                let input = ClientInput::Frame(Frame { command, payload });
                return Poll::Ready(Ok(LinkEvent::Input(Box::new(input))));
            }
        };
        let room = self.inbound.capacity() - self.inbound.len();
        if room < self.missing_bytes.max(READ_BYTES_MIN) {
            self.inbound
                .reserve(self.missing_bytes.max(self.read_bytes));
        }
        let read = ready!(pin!(stream.read_buf(&mut self.inbound)).poll(cx));
        Poll::Ready(match read {
            Ok(0) => Err(self.close_error("connection closed by the broker")),
            Ok(_) => Ok(LinkEvent::Read),
            Err(error) => Err(self.io_error(&error)),
        })
    }

    /// Decodes the next complete frame.
    pub fn next_input(&mut self, max_frame_size: u32) -> Option<ClientInput> {
        match decode_frame(&mut self.inbound, max_frame_size) {
            Ok(Some(frame)) => {
                if let (false, Some(Cmd::Error(error))) = (self.is_ready(), &frame.command.cmd) {
                    let reason = format!("the broker rejected the connection: {}", error.message());
                    let text = self.close_error(&reason).to_string();
                    self.rejection = Some(Error::from_broker(error.error, &text));
                }
                Some(ClientInput::Frame(frame))
            }
            Ok(None) => {
                self.missing_bytes = missing_bytes(&self.inbound, max_frame_size).unwrap_or(0);
                None
            }
            Err(error) => {
                self.inbound.clear();
                if !self.is_ready() {
                    let text = format!(
                        "the server at {} does not speak the Pulsar protocol; is this the web \
                         port? pulsar:// needs the brokerServicePort",
                        self.address
                    );
                    self.rejection = Some(Error::new(ErrorKind::Unavailable, text));
                }
                Some(ClientInput::InvalidFrame(error))
            }
        }
    }

    /// Returns whether `poll_event` must be called to send it, rather than `write`.
    pub fn send(&mut self, frame: ClientFrame) -> bool {
        let Socket::Http(lookup) = &mut self.socket else {
            self.outbound.push(frame);
            return false;
        };
        frame.command.cmd.into_iter().for_each(|it| lookup.send(it));
        true
    }

    pub fn hold_until_written(&mut self, memory: Reservation) {
        self.outbound.hold_until_written(memory);
    }

    /// Writes as much as the socket takes.
    pub fn write(&mut self, cx: &mut Context<'_>) -> Result<()> {
        if let Socket::Open(stream) = &mut self.socket
            && let Poll::Ready(Err(error)) = self.outbound.poll_write(cx, stream)
        {
            return Err(self.io_error(&error));
        }
        Ok(())
    }

    /// The error for a connection that ends for this reason.
    pub fn close_error(&self, reason: &str) -> Error {
        let text = match self.is_ready() {
            true => format!("disconnected from the broker at {}: {reason}", self.address),
            false => format!("cannot use the broker at {}: {reason}", self.address),
        };
        let rejection = self.rejection.clone();
        rejection.unwrap_or_else(|| Error::new(ErrorKind::Unavailable, text))
    }

    fn io_error(&self, error: &io::Error) -> Error {
        let closed = self.close_error(&format!("connection error: {error}"));
        // With TLS 1.3, the refusal of a client certificate arrives after the handshake.
        match error.kind() {
            io::ErrorKind::InvalidData if !self.is_ready() => {
                Error::new(ErrorKind::Authentication, closed)
            }
            _ => closed,
        }
    }
}
