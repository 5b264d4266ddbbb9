//! The one task of a client that does I/O. It owns the sockets and the protocol state.
//!
//! Other tasks reach it through one channel, which carries a command per entry or per group of
//! acks, never per batched message. The channel is not bounded itself: sends are limited by each
//! producer's pending bytes, and everything else by permits or by callers that wait for a reply.

mod clusters;
mod consumers;
mod http;
mod http_lookup;
mod link;
mod outbound;
mod producers;
mod state;
mod transport;
mod watches;

pub(crate) use clusters::Endpoint;
pub(crate) use consumers::{SeekTarget, Skip, reader_subscription};
pub(crate) use producers::OpenedProducer;
pub(crate) use state::State;
pub(crate) use transport::Connector;
pub(crate) use watches::TopicWatch;

use crate::channel::Receiver;
use crate::gateway::Dialer;
use crate::message_id::Origin;
use crate::producer::PendingSend;
use crate::stats::Counter;
use crate::util::unix_millis;
use crate::{ClientStats, Error, ErrorKind, Result};
use clusters::Clusters;
use hulse_model::{Now, ProducerId, WallTime};
use hulse_pulsar_wire::client::{
    ClientEffect, ClientEvent, ClientInput, ClientSettings, ClusterId, ConnectionId, EncodedEntry,
    Pool,
};
use link::{Link, LinkEvent};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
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

#[derive(Clone)]
pub(crate) struct Settings {
    pub protocol: ClientSettings,
    /// Opens the connections instead of `transport`.
    pub dialer: Option<Arc<dyn Dialer>>,
    pub is_gateway: bool,
    pub reconnect_timeout: Option<Duration>,
    pub prefer_service_url: bool,
}

pub(crate) enum Command {
    Send(ProducerId, EncodedEntry, PendingSend),
    Run(Box<dyn FnOnce(&mut State) + Send>),
    Switch(Box<Endpoint>, Reply<()>),
}

/// The way to return a result to a caller, which may have stopped waiting.
pub(crate) struct Reply<T>(oneshot::Sender<Result<T>>);

impl<T> Reply<T> {
    /// The future yields `None` if the reply is dropped.
    pub fn new() -> (Reply<T>, impl Future<Output = Option<Result<T>>>) {
        let (sender, receiver) = oneshot::channel();
        (Reply(sender), async { receiver.await.ok() })
    }

    pub fn is_unwanted(&self) -> bool {
        self.0.is_closed()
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
    status: Arc<Status>,
    /// Unique in the process.
    id: u32,
}

/// What the driver tells without being asked.
#[derive(Default)]
struct Status {
    cluster: AtomicU32,
    connections: Counter,
    connection_failures: Counter,
    cluster_switches: Counter,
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

    /// Moves everything to another cluster.
    pub fn switch_to(&self, endpoint: Endpoint) -> impl Future<Output = Result<()>> {
        let (reply, result) = Reply::new();
        let _ = self
            .commands
            .send(Command::Switch(Box::new(endpoint), reply));
        async { result.await.unwrap_or_else(|| Err(end_error(&self.end))) }
    }

    /// The cluster of new producers, consumers and transactions.
    pub fn cluster(&self) -> ClusterId {
        self.status.cluster.load(SeqCst)
    }

    pub fn origin(&self, cluster: ClusterId) -> Origin {
        Origin {
            client: self.id,
            cluster,
        }
    }

    pub fn stats(&self) -> ClientStats {
        ClientStats {
            connections: self.status.connections.get() * u64::from(!self.has_stopped()),
            connection_failures: self.status.connection_failures.get(),
            cluster_switches: self.status.cluster_switches.get(),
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
pub(crate) fn start(
    settings: Settings,
    endpoint: Endpoint,
) -> (DriverHandle, impl Future<Output = Result<()>>) {
    let (handle, commands, reconnects) = channel();
    let (connected, result) = Reply::new();
    let pool = Pool::new(settings.protocol.clone(), settings.prefer_service_url);
    let mut driver = Driver {
        state: State::new(pool, &handle),
        settings,
        commands,
        received: Vec::new(),
        effects: Vec::new(),
        links: BTreeMap::new(),
        connected: Some(connected),
        clusters: Clusters::new(endpoint),
        status: handle.status.clone(),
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

pub(crate) fn channel() -> (DriverHandle, Receiver<Command>, watch::Sender<()>) {
    static NEXT_ID: AtomicU32 = AtomicU32::new(0);
    let (commands, receiver) = crate::channel::unbounded();
    let (reconnected, reconnects) = watch::channel(());
    let handle = DriverHandle {
        commands,
        end: Arc::default(),
        reconnects,
        status: Arc::default(),
        id: NEXT_ID.fetch_add(1, SeqCst),
    };
    (handle, receiver, reconnected)
}

struct Driver {
    settings: Settings,
    state: State,
    commands: Receiver<Command>,
    received: Vec<Command>,
    effects: Vec<ClientEffect>,
    links: BTreeMap<ConnectionId, Link>,
    /// Present until the first handshake.
    connected: Option<Reply<()>>,
    clusters: Clusters,
    status: Arc<Status>,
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
        let mut received = std::mem::take(&mut self.received);
        let polled = (self.commands).poll_recv_many(cx, &mut received, COMMANDS_PER_ROUND);
        if polled == Poll::Ready(0) {
            self.state.stop(Error::closed("client"));
        }
        for command in received.drain(..) {
            match command {
                Command::Send(id, entry, pending) => self.state.send(id, entry, pending),
                Command::Run(action) => action(&mut self.state),
                Command::Switch(endpoint, reply) => reply.send(self.switch_to(*endpoint)),
            }
        }
        self.received = received;
        polled.is_ready()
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
                let mut has_frame = false;
                while let Some(input) = link.next_input(pool.max_frame_size(id)) {
                    has_frame = true;
                    pool.handle(now, id, input);
                }
                if !has_frame {
                    pool.handle(now, id, ClientInput::PartialFrame);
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
            ClientEffect::Event(ClientEvent::TopicMigrated { handle, url }) => {
                self.follow_migration(id, handle, url);
            }
            ClientEffect::Event(event) => self.state.handle_event(event),
            ClientEffect::Close { .. } if self.state.pool.is_retired(id) => {
                self.links.remove(&id);
                self.count_connections();
            }
            ClientEffect::Close { reason } => {
                if let Some(link) = self.links.get(&id) {
                    self.remove_link(id, link.close_error(&reason));
                }
            }
            ClientEffect::AuthChallenge => {
                let cluster = self.clusters.get(self.state.pool.cluster_of_connection(id));
                if let Some(link) = self.links.get_mut(&id) {
                    link.refresh_credentials(cluster.endpoint().credentials.clone());
                }
                return true;
            }
            ClientEffect::Reconnect { after } => {
                let cluster = self.clusters.get(self.state.pool.cluster_of_connection(id));
                let address = self.state.pool.address(id).unwrap_or(cluster.host());
                let is_http = cluster.endpoint().url.is_http && self.state.pool.is_service(id);
                // The first round over the hosts needs no backoff.
                let delay = self.connected.as_ref().map_or(after, |_| Duration::ZERO);
                let link =
                    Link::connect(address, is_http, delay, cluster.endpoint(), &self.settings);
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
        self.count_connections();
        self.disconnected_since = None;
        let pool = &self.state.pool;
        match self.connected.take() {
            Some(connected) => connected.send(Ok(())),
            None if pool.is_service(id) && pool.cluster_of_connection(id) == pool.cluster() => {
                self.reconnects.send_replace(());
                self.state.renew_watches();
            }
            None => {}
        }
    }

    fn count_connections(&self) {
        let ready = self.links.values().filter(|it| it.is_ready());
        self.status.connections.set(ready.count() as u64);
    }

    fn lose_connection(&mut self, id: ConnectionId, error: Error) {
        let reason = error.to_string();
        self.remove_link(id, error);
        (self.state.pool).handle_disconnected(self.state.now, id, reason);
    }

    fn remove_link(&mut self, id: ConnectionId, error: Error) {
        let was_ready = self.links.remove(&id).is_some_and(|link| link.is_ready());
        self.count_connections();
        self.status.connection_failures.add(1);
        let pool = &self.state.pool;
        if pool.is_service(id) && !was_ready {
            self.clusters.note_failure(pool.cluster_of_connection(id));
        }
        let cluster = self.clusters.get(pool.cluster());
        if self.connected.is_some() {
            if cluster.has_tried_all_hosts() {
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
            let address = cluster.endpoint().url.addresses.join(",");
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
