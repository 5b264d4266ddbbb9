//! The one task of a client that does I/O. It owns the sockets and the protocol state.
//!
//! Other tasks reach it through one channel, which carries a command per entry or per group of
//! acks, never per batched message. The channel is not bounded itself: sends are limited by each
//! producer's pending bytes, and everything else by permits or by callers that wait for a reply.

mod consumers;
mod http;
mod http_lookup;
mod link;
mod outbound;
mod producers;
mod state;
mod transport;

pub(crate) use consumers::{SeekTarget, Skip, reader_subscription};
pub(crate) use producers::OpenedProducer;
pub(crate) use state::State;
pub(crate) use transport::Connector;

use crate::gateway::Dialer;
use crate::producer::PendingSend;
use crate::util::unix_millis;
use crate::{Credentials, Error, ErrorKind, Result};
use hulse_client_core::{
    ClientEffect, ClientEvent, ClientInput, ClientSettings, ConnectionId, EncodedEntry, Pool,
};
use hulse_model::{Now, ProducerId, WallTime};
use link::{Link, LinkEvent};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, Sleep, sleep};

/// Commands handled between two writes.
const COMMANDS_PER_ROUND: usize = 1024;

/// Rounds before the task yields, so that tasks on the same thread consume what it has read.
const ROUNDS_PER_POLL: usize = 4;

/// Longer waits are split, because a timer cannot represent every instant.
const SLEEP_MAX: Duration = Duration::from_secs(3600);

pub(crate) struct Settings {
    pub protocol: ClientSettings,
    /// The hosts of the service URL.
    pub addresses: Vec<String>,
    /// Whether they are web services.
    pub is_http: bool,
    pub tls: Option<Connector>,
    /// Opens the connections instead of `transport`.
    pub dialer: Option<Arc<dyn Dialer>>,
    pub is_gateway: bool,
    pub credentials: Credentials,
    pub reconnect_timeout: Option<Duration>,
    pub prefer_service_url: bool,
}

pub(crate) enum Command {
    Send(ProducerId, EncodedEntry, PendingSend),
    Run(Box<dyn FnOnce(&mut State) + Send>),
}

/// The way to return a result to a caller, which may have stopped waiting.
pub(crate) struct Reply<T>(oneshot::Sender<Result<T>>);

impl<T> Reply<T> {
    /// The future yields `None` if the reply is dropped.
    pub fn new() -> (Reply<T>, impl Future<Output = Option<Result<T>>>) {
        let (sender, receiver) = oneshot::channel();
        (Reply(sender), async { receiver.await.ok() })
    }

    pub fn send(self, result: Result<T>) {
        let _ = self.0.send(result);
    }
}

/// Sends commands to the driver. They run in order, and are dropped once it has stopped.
#[derive(Clone)]
pub(crate) struct DriverHandle {
    commands: mpsc::UnboundedSender<Command>,
    /// Why the driver stopped.
    end: Arc<OnceLock<Error>>,
    reconnects: watch::Receiver<()>,
}

impl DriverHandle {
    pub fn run(&self, action: impl FnOnce(&mut State) + Send + 'static) {
        let _ = self.commands.send(Command::Run(Box::new(action)));
    }

    /// Submits an action at once, and returns the future of its reply.
    pub fn ask<T: Send + 'static, F: FnOnce(&mut State, Reply<T>) + Send + 'static>(
        &self,
        action: F,
    ) -> impl Future<Output = Result<T>> + use<T, F> {
        let (reply, result) = Reply::new();
        self.run(move |state| action(state, reply));
        let end = self.end.clone();
        async move { result.await.unwrap_or_else(|| Err(end_error(&end))) }
    }

    pub fn send(&self, producer_id: ProducerId, entry: EncodedEntry, pending: PendingSend) {
        let sent = self
            .commands
            .send(Command::Send(producer_id, entry, pending));
        if let Err(mpsc::error::SendError(Command::Send(.., pending))) = sent {
            pending.complete(Err(end_error(&self.end)));
        }
    }

    pub fn has_stopped(&self) -> bool {
        self.commands.is_closed()
    }

    pub async fn stopped(&self) {
        self.commands.closed().await;
    }

    /// Changes each time the connection to the service URL is re-established.
    pub fn reconnects(&self) -> watch::Receiver<()> {
        let mut reconnects = self.reconnects.clone();
        reconnects.mark_unchanged();
        reconnects
    }
}

fn end_error(end: &OnceLock<Error>) -> Error {
    end.get()
        .cloned()
        .unwrap_or_else(|| Error::closed("client"))
}

/// Starts the driver. The future completes with the first handshake, or its failure.
pub(crate) fn start(settings: Settings) -> (DriverHandle, impl Future<Output = Result<()>>) {
    let (handle, commands, reconnects) = channel();
    let (connected, result) = Reply::new();
    let pool = Pool::new(settings.protocol.clone(), settings.prefer_service_url);
    let mut driver = Driver {
        state: State::new(pool, handle.end.clone()),
        settings,
        commands,
        received: Vec::new(),
        effects: Vec::new(),
        links: BTreeMap::new(),
        connected: Some(connected),
        failed_attempts: 0,
        disconnected_since: None,
        reconnects,
        origin: Instant::now(),
        timer: Box::pin(sleep(SLEEP_MAX)),
        timer_deadline: None,
    };
    tokio::spawn(poll_fn(move |cx| driver.poll(cx)));
    let closed = || Err(Error::closed("client"));
    (handle, async move { result.await.unwrap_or_else(closed) })
}

pub(crate) fn channel() -> (
    DriverHandle,
    mpsc::UnboundedReceiver<Command>,
    watch::Sender<()>,
) {
    let (commands, receiver) = mpsc::unbounded_channel();
    let (reconnected, reconnects) = watch::channel(());
    let handle = DriverHandle {
        commands,
        end: Arc::default(),
        reconnects,
    };
    (handle, receiver, reconnected)
}

struct Driver {
    settings: Settings,
    state: State,
    commands: mpsc::UnboundedReceiver<Command>,
    received: Vec<Command>,
    effects: Vec<ClientEffect>,
    links: BTreeMap<ConnectionId, Link>,
    /// Present until the first handshake.
    connected: Option<Reply<()>>,
    /// Failed connections to the service URL. Each moves on to its next host.
    failed_attempts: usize,
    /// Set while no connection is up.
    disconnected_since: Option<hulse_model::Instant>,
    reconnects: watch::Sender<()>,
    origin: Instant,
    timer: Pin<Box<Sleep>>,
    timer_deadline: Option<hulse_model::Instant>,
}

impl Driver {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        for _ in 0..ROUNDS_PER_POLL {
            let is_busy = self.round(cx);
            if self.state.has_stopped() {
                return Poll::Ready(());
            }
            if !is_busy {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Handles the commands and input that are ready, then writes all resulting frames together.
    /// Returns false if every source is pending.
    fn round(&mut self, cx: &mut Context<'_>) -> bool {
        self.state.now = Now {
            instant: hulse_model::Instant(self.origin.elapsed().as_nanos() as u64),
            wall: WallTime(unix_millis(SystemTime::now())),
        };
        let mut is_busy = self.poll_commands(cx);
        self.apply_effects();
        let mut next = 0;
        while let Some((&id, link)) = self.links.range_mut(next..).next() {
            next = id + 1;
            if let Poll::Ready(event) = link.poll_event(cx) {
                is_busy = true;
                self.handle_link_event(id, event);
                self.apply_effects();
            }
        }
        self.state.handle_deadlines();
        is_busy |= self.apply_effects();
        for (id, memory) in self.state.producers.take_expired() {
            if let Some(link) = self.links.get_mut(&id) {
                link.hold_until_written(memory);
            }
        }
        let links = self.links.iter_mut();
        let failed = links.filter_map(|(id, link)| Some((*id, link.write(cx).err()?)));
        for (id, error) in failed.collect::<Vec<_>>() {
            is_busy = true;
            self.lose_connection(id, error);
        }
        is_busy | self.poll_timer(cx)
    }

    fn poll_commands(&mut self, cx: &mut Context<'_>) -> bool {
        let received = &mut self.received;
        match (self.commands).poll_recv_many(cx, received, COMMANDS_PER_ROUND) {
            Poll::Pending => return false,
            Poll::Ready(0) => self.state.stop(Error::closed("client")),
            Poll::Ready(_) => {}
        }
        for command in received.drain(..) {
            match command {
                Command::Send(id, entry, pending) => self.state.send(id, entry, pending),
                Command::Run(action) => action(&mut self.state),
            }
        }
        true
    }

    fn handle_link_event(&mut self, id: ConnectionId, event: Result<LinkEvent>) {
        let (pool, now) = (&mut self.state.pool, self.state.now);
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        match event {
            Ok(LinkEvent::Connected(auth_data)) => {
                pool.handle_connected(now, id, link.address(), auth_data);
            }
            Ok(LinkEvent::Credentials(data)) => {
                pool.handle(now, id, ClientInput::AuthResponse(data));
            }
            Ok(LinkEvent::Input(input)) => pool.handle(now, id, *input),
            Ok(LinkEvent::Read) => {
                while let Some(input) = link.next_input(pool.max_frame_size(id)) {
                    pool.handle(now, id, input);
                }
            }
            Ok(LinkEvent::Forbidden(error)) => self.state.stop(error),
            Err(error) => self.lose_connection(id, error),
        }
    }

    /// Returns whether a link has started something that must be polled.
    fn apply_effects(&mut self) -> bool {
        let mut must_poll = false;
        let mut effects = std::mem::take(&mut self.effects);
        loop {
            while let Some(id) = self.state.pool.take_effects(self.state.now, &mut effects) {
                for effect in effects.drain(..) {
                    must_poll |= self.apply_effect(id, effect);
                }
            }
            if !self.state.deliver_entries() {
                break;
            }
        }
        self.effects = effects;
        must_poll
    }

    fn apply_effect(&mut self, id: ConnectionId, effect: ClientEffect) -> bool {
        match effect {
            ClientEffect::SendFrame(frame) => {
                if let Some(link) = self.links.get_mut(&id) {
                    return link.send(frame);
                }
            }
            ClientEffect::Event(ClientEvent::Ready { .. }) => self.handle_ready(id),
            ClientEffect::Event(event) => self.state.handle_event(event),
            ClientEffect::Close { reason } => {
                if let Some(link) = self.links.get(&id) {
                    self.remove_link(id, link.close_error(&reason));
                }
            }
            ClientEffect::AuthChallenge => {
                if let Some(link) = self.links.get_mut(&id) {
                    link.refresh_credentials(self.settings.credentials.clone());
                }
                return true;
            }
            ClientEffect::Reconnect { after } => {
                let hosts = &self.settings.addresses;
                let service = &hosts[self.failed_attempts % hosts.len()];
                let address = self.state.pool.address(id).unwrap_or(service);
                let is_http = self.settings.is_http && id == Pool::SERVICE;
                // The first round over the hosts needs no backoff.
                let delay = self.connected.as_ref().map_or(after, |_| Duration::ZERO);
                let link = Link::connect(address, is_http, delay, &self.settings);
                self.links.insert(id, link);
                return true;
            }
            // `Pool::next_deadline` replaces it.
            ClientEffect::WakeAt(_) => {}
        }
        false
    }

    fn handle_ready(&mut self, id: ConnectionId) {
        if let Some(link) = self.links.get_mut(&id) {
            link.set_ready();
        }
        self.disconnected_since = None;
        match self.connected.take() {
            Some(connected) => connected.send(Ok(())),
            None if id == Pool::SERVICE => self.reconnects.send_replace(()),
            None => {}
        }
    }

    fn lose_connection(&mut self, id: ConnectionId, error: Error) {
        let reason = error.to_string();
        self.remove_link(id, error);
        (self.state.pool).handle_disconnected(self.state.now, id, reason);
    }

    fn remove_link(&mut self, id: ConnectionId, error: Error) {
        let was_ready = self.links.remove(&id).is_some_and(|link| link.is_ready());
        if id == Pool::SERVICE && !was_ready {
            self.failed_attempts += 1;
        }
        if self.connected.is_some() {
            if self.failed_attempts >= self.settings.addresses.len() {
                self.connected.take().into_iter().for_each(|connected| {
                    connected.send(Err(error.clone()));
                });
                self.state.stop(error);
            }
            return;
        }
        tracing::warn!("{error}; reconnecting");
        if self.links.values().any(Link::is_ready) {
            return;
        }
        let now = self.state.now.instant;
        let since = *self.disconnected_since.get_or_insert(now);
        if let Some(timeout) = self.settings.reconnect_timeout
            && now.since(since) > timeout
        {
            let address = self.settings.addresses.join(",");
            let text =
                format!("the broker at {address} has been unreachable for {timeout:?}; giving up");
            self.state.stop(Error::new(ErrorKind::Unreachable, text));
        }
    }

    /// The timer is only ever moved forward when it fires, because resetting it is not free.
    fn poll_timer(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(deadline) = self.state.next_deadline()
            && self.timer_deadline.is_none_or(|armed| deadline < armed)
        {
            let now = self.state.now.instant;
            let wait = deadline.since(now).min(SLEEP_MAX);
            let at = self.origin + Duration::from_nanos(now.0) + wait;
            self.timer.as_mut().reset(at);
            self.timer_deadline = Some(now.after(wait));
        }
        let has_fired = self.timer_deadline.is_some() && self.timer.as_mut().poll(cx).is_ready();
        if has_fired {
            self.timer_deadline = None;
        }
        has_fired
    }
}

#[cfg(test)]
mod tests;
