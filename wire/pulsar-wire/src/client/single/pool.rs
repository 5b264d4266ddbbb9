//! A client with a connection to each broker that it uses.
//!
//! Each connection has its own [`Client`], which holds the producers and consumers that use it now.
//! Those that wait for a lookup are on the connection to the service URL. The pool moves them to
//! the broker that a lookup names, and back when they must be looked up again.
//!
//! New ones start in the current cluster. Each cluster that any of them is in has its own connection
//! to its service URL; see `clusters`.

mod clusters;

pub use clusters::ClusterId;

use super::Client;
use crate::client::connection::Connection;
use crate::client::consumer::Consumer;
use crate::client::context::Context;
use crate::client::interface::{
    AuthData, ClientEffect, ClientError, ClientInput, ClientRequest, EncodedEntry, Origin,
};
use crate::client::lifecycle::{LifecycleInput, Stage};
use crate::client::lookup::{Lookup, LookupOutcome, Route};
use crate::client::producer::Producer;
use crate::client::requests::{Handle, Request};
use crate::client::settings::ClientSettings;
use crate::frame::DEFAULT_MAX_MESSAGE_SIZE;
use crate::proto::ServerError;
use crate::proto::base_command::Cmd;
use hulse_model::{ConsumerId, Instant, Now, ProducerId, RequestId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Identifies a connection of a [`Pool`]. Only that to a service URL is used again after it is lost.
pub type ConnectionId = u64;

/// What a [`Client`] in a pool leaves for the pool to decide.
#[derive(Debug)]
pub(super) enum Handover {
    LookedUp(LookupOutcome),
    Rejected(ClientError),
}

/// Producers and consumers on any number of brokers. It looks up single partitions only; a
/// [`Pool::call`] gets a topic's partition count.
///
/// After any inputs, call [`Pool::take_effects`] until it returns `None`. An effect means what it
/// does for a [`Client`]: `Reconnect` also opens each connection for the first time, and
/// [`Pool::next_deadline`] replaces `WakeAt`.
pub struct Pool {
    settings: ClientSettings,
    members: BTreeMap<ConnectionId, Member>,
    last_id: ConnectionId,
    /// The connection of each producer and consumer.
    homes: BTreeMap<Handle, ConnectionId>,
    /// The current cluster, and the connection to its service URL.
    cluster: ClusterId,
    service: ConnectionId,
    /// The producers and consumers that are to move to another cluster.
    migrations: BTreeMap<Handle, ClusterId>,
    prefer_service: bool,
    /// Whether something may have to be moved, opened or looked up.
    is_unsettled: bool,
    next_lookup: Option<Instant>,
}

struct Member {
    cluster: ClusterId,
    /// `None` for the service URL.
    route: Option<Route>,
    /// The host that was last connected.
    address: String,
    client: Client,
    effects: Vec<ClientEffect>,
    /// What to do with the producers and consumers that moved here, once connected.
    arrivals: BTreeMap<Handle, Step>,
    /// It is removed once its effects are taken.
    has_ended: bool,
    /// It has ended because its cluster is no longer used.
    is_retired: bool,
}

#[derive(Clone, Copy)]
enum Step {
    Lookup,
    Open,
}

impl Member {
    fn new(settings: &ClientSettings, cluster: ClusterId, route: Option<Route>) -> Member {
        let mut client = Client::new(settings.clone());
        client.handovers = Some(Vec::new());
        let after = Duration::ZERO;
        Member {
            cluster,
            route,
            address: String::new(),
            client,
            effects: vec![ClientEffect::Reconnect { after }],
            arrivals: BTreeMap::new(),
            has_ended: false,
            is_retired: false,
        }
    }

    fn advance(&mut self, now: Now, handle: Handle, input: LifecycleInput) {
        let ctx = &mut Context::new(now, &mut self.effects);
        self.client.advance(ctx, handle, input);
    }
}

impl Pool {
    /// The connection to the first service URL.
    pub const SERVICE: ConnectionId = 0;

    /// With `prefer_service`, a topic is tried at the service URL before the address that its
    /// lookup names, as a [`Client`] does.
    pub fn new(mut settings: ClientSettings, prefer_service: bool) -> Pool {
        settings.follow_lookups = false;
        Pool {
            members: BTreeMap::from([(Pool::SERVICE, Member::new(&settings, 0, None))]),
            settings,
            last_id: Pool::SERVICE,
            homes: BTreeMap::new(),
            cluster: 0,
            service: Pool::SERVICE,
            migrations: BTreeMap::new(),
            prefer_service,
            is_unsettled: false,
            next_lookup: None,
        }
    }

    /// The `host:port` that a connection goes to; `None` means its cluster's service URL.
    pub fn address(&self, id: ConnectionId) -> Option<&str> {
        let route = self.members.get(&id)?.route.as_ref()?;
        route.proxy_target().is_none().then(|| route.broker())
    }

    /// The size limit for a connection's incoming frames.
    pub fn max_frame_size(&self, id: ConnectionId) -> u32 {
        let member = self.members.get(&id);
        member.map_or(0, |member| member.client.max_frame_size())
    }

    /// The maximum message size of a consumer's broker.
    pub fn max_message_size(&self, id: ConsumerId) -> u32 {
        let member = self.members.get(&self.home(Handle::Consumer(id)));
        member.map_or(DEFAULT_MAX_MESSAGE_SIZE, |it| it.client.max_message_size())
    }

    /// Starts the handshake of a connection to `address`.
    pub fn handle_connected(
        &mut self,
        now: Now,
        id: ConnectionId,
        address: &str,
        auth_data: Option<AuthData>,
    ) {
        if let Some(member) = self.members.get_mut(&id) {
            address.clone_into(&mut member.address);
            let ctx = &mut Context::new(now, &mut member.effects);
            let proxy_target = member.route.as_ref().and_then(Route::proxy_target);
            member.client.set_auth_data(auth_data);
            member.client.connection.start_handshake(ctx, proxy_target);
        }
    }

    /// Reports that a connection was lost or could not be established.
    pub fn handle_disconnected(&mut self, now: Now, id: ConnectionId, reason: String) {
        // A proxy disconnects a client that opens a topic without having named a broker.
        if let Some(Member { client, .. }) = self.members.get(&id).filter(|it| it.route.is_none()) {
            let mut opening = (client.stages()).filter(|(_, it)| matches!(it, Stage::Opening(_)));
            self.prefer_service &= !opening.any(|(handle, _)| {
                let route = client.lookups.get(&handle).and_then(Lookup::route);
                route.is_some_and(|route| route.proxy_target().is_some())
            });
        }
        self.apply(now, id, ClientInput::Disconnected, Some(reason));
    }

    /// Handles `Frame`, `InvalidFrame` or `AuthResponse`.
    pub fn handle(&mut self, now: Now, id: ConnectionId, input: ClientInput) {
        self.apply(now, id, input, None);
    }

    /// Does what is due. Early calls have no effect.
    pub fn handle_timeout(&mut self, now: Now) {
        if self.next_deadline().is_some_and(|at| at <= now.instant) {
            for id in self.ids() {
                self.apply(now, id, ClientInput::Timeout, None);
            }
        }
    }

    /// When to call [`Pool::handle_timeout`].
    pub fn next_deadline(&self) -> Option<Instant> {
        self.members.values().fold(self.next_lookup, |next, it| {
            Instant::earliest(&[next, it.client.connection.next_deadline()])
        })
    }

    /// Handles a request from the application.
    pub fn request(&mut self, now: Now, request: ClientRequest) {
        use ClientRequest as Request;
        let (handle, changes_stage) = match &request {
            Request::CreateProducer(it) => (Handle::Producer(it.producer_id), true),
            Request::Subscribe(it) => (Handle::Consumer(it.consumer_id), true),
            Request::CloseProducer(id) => (Handle::Producer(*id), true),
            Request::CloseConsumer(id) => (Handle::Consumer(*id), true),
            Request::Send { producer_id, .. } | Request::SendEntry { producer_id, .. } => {
                (Handle::Producer(*producer_id), false)
            }
            Request::ReleasePermits { consumer_id, .. }
            | Request::Ack { consumer_id, .. }
            | Request::Redeliver { consumer_id, .. } => (Handle::Consumer(*consumer_id), false),
        };
        self.is_unsettled |= changes_stage;
        let home = self.home(handle);
        if let Some(member) = self.members.get_mut(&home) {
            let ctx = &mut Context::new(now, &mut member.effects);
            member.client.handle_request(ctx, request);
        }
    }

    /// Sends the command that `build` makes from a request id, on an open consumer's connection or
    /// else to the service URL. `Response` follows with this token, unless it returns an error.
    pub fn call(
        &mut self,
        now: Now,
        consumer: Option<ConsumerId>,
        token: u64,
        build: impl FnOnce(RequestId) -> Cmd,
    ) -> Result<(), ClientError> {
        let is_open = |id| self.consumer(id).map(Consumer::stage) == Some(Stage::Open);
        let home = match consumer {
            Some(id) => is_open(id).then(|| self.home(Handle::Consumer(id))),
            None => Some(self.service),
        };
        self.call_on(now, home, token, build)
    }

    /// Like [`Pool::call`], on an open producer's connection.
    pub fn call_for_producer(
        &mut self,
        now: Now,
        id: ProducerId,
        token: u64,
        build: impl FnOnce(RequestId) -> Cmd,
    ) -> Result<(), ClientError> {
        let is_open = self.producer(id).map(Producer::stage) == Some(Stage::Open);
        let home = is_open.then(|| self.home(Handle::Producer(id)));
        self.call_on(now, home, token, build)
    }

    /// Like [`Pool::call`], to the broker that a lookup named. It fails until the connection, which
    /// the first call opens, is up.
    pub fn call_broker(
        &mut self,
        now: Now,
        route: Route,
        token: u64,
        build: impl FnOnce(RequestId) -> Cmd,
    ) -> Result<(), ClientError> {
        let home = self.connection_to(self.cluster, route);
        self.call_on(now, Some(home), token, build)
    }

    fn call_on(
        &mut self,
        now: Now,
        home: Option<ConnectionId>,
        token: u64,
        build: impl FnOnce(RequestId) -> Cmd,
    ) -> Result<(), ClientError> {
        let member = home.and_then(|home| self.members.get_mut(&home));
        let member = member.filter(|member| member.client.connection.is_up());
        let member = member.ok_or_else(|| ClientError::local("The broker is not connected"))?;
        let ctx = &mut Context::new(now, &mut member.effects);
        let id = (member.client.connection).add_request(ctx, Request::Call(token));
        ctx.send(build(id));
        Ok(())
    }

    /// A producer that has not finished.
    pub fn producer(&self, id: ProducerId) -> Option<&Producer> {
        let member = self.members.get(&self.home(Handle::Producer(id)))?;
        member.client.producers.get(&id)
    }

    /// See [`Producer::forward_entry`]. Does nothing if the producer has finished.
    pub fn forward_entry(
        &mut self,
        now: Now,
        (id, token): (ProducerId, u64),
        entry: EncodedEntry,
        origin: Option<Origin>,
    ) {
        let home = self.home(Handle::Producer(id));
        if let Some(member) = self.members.get_mut(&home)
            && let Some(producer) = member.client.producers.get_mut(&id)
        {
            let ctx = &mut Context::new(now, &mut member.effects);
            producer.forward_entry(ctx, token, entry, origin);
        }
    }

    /// See [`Producer::abandon_sends`]. Returns the connection that the sends went to.
    pub fn abandon_sends(&mut self, id: ProducerId) -> ConnectionId {
        let home = self.home(Handle::Producer(id));
        let member = self.members.get_mut(&home);
        if let Some(producer) = member.and_then(|it| it.client.producers.get_mut(&id)) {
            producer.abandon_sends();
        }
        home
    }

    /// Brings the next attempt to open a producer forward, if it waits for one.
    pub fn retry_soon(&mut self, now: Now, id: ProducerId) {
        let handle = Handle::Producer(id);
        if let Some(member) = self.members.get_mut(&self.home(handle)) {
            member.advance(now, handle, LifecycleInput::RetrySoon);
            self.is_unsettled = true;
        }
    }

    /// Whether a [`Pool::call`] to the service URL may be WATCH_TOPIC_LIST.
    pub fn supports_topic_watchers(&self) -> bool {
        let service = self.members.get(&self.service);
        service.is_some_and(|it| it.client.connection.supports_topic_watchers())
    }

    /// A consumer that has not finished.
    pub fn consumer(&self, id: ConsumerId) -> Option<&Consumer> {
        let member = self.members.get(&self.home(Handle::Consumer(id)))?;
        member.client.consumers.get(&id)
    }

    /// Calls a consumer with its connection, if it exists.
    pub fn with_consumer<T>(
        &mut self,
        now: Now,
        id: ConsumerId,
        action: impl FnOnce(&mut Consumer, &mut Context<'_>, &mut Connection) -> T,
    ) -> Option<T> {
        let home = self.home(Handle::Consumer(id));
        let member = self.members.get_mut(&home)?;
        let consumer = member.client.consumers.get_mut(&id)?;
        let (stage, ctx) = (
            consumer.stage(),
            &mut Context::new(now, &mut member.effects),
        );
        let result = action(consumer, ctx, &mut member.client.connection);
        self.is_unsettled |= consumer.stage() != stage;
        Some(result)
    }

    /// Exchanges the empty `effects` for those of one connection, and returns its id.
    pub fn take_effects(
        &mut self,
        now: Now,
        effects: &mut Vec<ClientEffect>,
    ) -> Option<ConnectionId> {
        let has_effects = |pool: &Pool| {
            let mut members = pool.members.iter();
            members.find_map(|(id, member)| (!member.effects.is_empty()).then_some(*id))
        };
        // A move waits until the events of the old connection are taken, to keep their order.
        let id = has_effects(self).or_else(|| {
            self.settle(now);
            has_effects(self)
        })?;
        std::mem::swap(&mut self.members.get_mut(&id)?.effects, effects);
        Some(id)
    }

    fn home(&self, handle: Handle) -> ConnectionId {
        self.homes.get(&handle).copied().unwrap_or(self.service)
    }

    fn ids(&self) -> Vec<ConnectionId> {
        self.members.keys().copied().collect()
    }

    fn apply(&mut self, now: Now, id: ConnectionId, input: ClientInput, lost: Option<String>) {
        let Some(member) = self.members.get_mut(&id).filter(|it| !it.has_ended) else {
            return;
        };
        let command = match &input {
            ClientInput::Frame(frame) => frame.command.cmd.as_ref(),
            _ => None,
        };
        let (is_frequent, consumer) = match command {
            Some(Cmd::Message(message)) => (true, Some(message.consumer_id())),
            Some(Cmd::SendReceipt(_) | Cmd::AckResponse(_)) => (true, None),
            _ => (matches!(input, ClientInput::PartialFrame), None),
        };
        let (was_up, first) = (member.client.connection.is_up(), member.effects.len());
        (member.client).apply(&mut Context::new(now, &mut member.effects), input);
        let consumer = consumer.and_then(|id| member.client.consumers.get(&id));
        self.is_unsettled |= !is_frequent || consumer.is_some_and(|it| it.stage() != Stage::Open);
        let effects = member.effects.get(first..).unwrap_or_default();
        if !(effects.iter().rev()).any(|it| matches!(it, ClientEffect::Reconnect { .. })) {
            return;
        }
        self.is_unsettled = true;
        let closed = effects.iter().find_map(|effect| match effect {
            ClientEffect::Close { reason } => Some(reason.clone()),
            _ => None,
        });
        let reason = lost.or(closed).unwrap_or_default();
        member.arrivals.clear();
        let is_service = member.route.is_none();
        if !is_service {
            member.has_ended = true;
            (member.effects).retain(|it| !matches!(it, ClientEffect::Reconnect { .. }));
        }
        for (handle, _) in member.client.stages().collect::<Vec<_>>() {
            match (is_service, was_up) {
                // The connection itself backs off.
                (true, true) => {}
                (true, false) => {
                    let broker = member.address.clone();
                    member.advance(now, handle, LifecycleInput::Unreachable(broker));
                }
                (false, true) => {
                    member.advance(now, handle, LifecycleInput::LookupStarted);
                    member.advance(now, handle, LifecycleInput::LookupTimedOut);
                }
                (false, false) => {
                    let error = ClientError::local(reason.clone());
                    member.advance(now, handle, LifecycleInput::Rejected(error));
                }
            }
        }
    }

    /// Moves producers and consumers to their connections, and starts what is due there.
    fn settle(&mut self, now: Now) {
        if !std::mem::take(&mut self.is_unsettled) {
            return;
        }
        for id in self.ids() {
            let member = self.members.get_mut(&id);
            let handovers = member.and_then(|it| it.client.handovers.as_mut().map(std::mem::take));
            for (handle, handover) in handovers.into_iter().flatten() {
                self.decide(now, id, handle, handover);
            }
        }
        self.move_between_clusters(now);
        let others = self.members.iter().filter(|(_, it)| it.route.is_some());
        let scheduled = others.flat_map(|(id, member)| {
            let stages = member.client.stages();
            stages.filter_map(|(handle, it)| {
                matches!(it, Stage::Scheduled(_)).then_some((*id, member.cluster, handle))
            })
        });
        for (id, cluster, handle) in scheduled.collect::<Vec<_>>() {
            let service = self.service_of(cluster);
            self.relocate(handle, id, service);
        }
        (self.members).retain(|_, member| !member.has_ended || !member.effects.is_empty());
        for member in self.members.values_mut() {
            let (client, ctx) = (
                &mut member.client,
                &mut Context::new(now, &mut member.effects),
            );
            if !client.connection.is_up() {
                continue;
            }
            for (handle, step) in std::mem::take(&mut member.arrivals) {
                match (step, client.stage(handle), client.lookups.get_mut(&handle)) {
                    (Step::Open, Some(Stage::LookingUp), _) => {
                        client.advance(ctx, handle, LifecycleInput::Open);
                    }
                    (Step::Lookup, Some(Stage::LookingUp), Some(lookup)) => {
                        lookup.start_without_metadata(ctx, &mut client.connection);
                    }
                    _ => {}
                }
            }
        }
        self.next_lookup = None;
        for service in self.members.values_mut().filter(|it| it.route.is_none()) {
            (service.client).start_due_lookups(&mut Context::new(now, &mut service.effects));
            let next = service.client.scheduled().map(|(_, at)| at).min();
            self.next_lookup = Instant::earliest(&[self.next_lookup, next]);
        }
        let members = &self.members;
        self.homes.retain(|handle, home| {
            (members.get(home)).is_some_and(|member| member.client.stage(*handle).is_some())
        });
    }

    fn decide(&mut self, now: Now, id: ConnectionId, handle: Handle, handover: Handover) {
        let Some(member) = self.members.get_mut(&id) else {
            return;
        };
        // It was closed or disconnected since.
        if !matches!(
            member.client.stage(handle),
            Some(Stage::LookingUp | Stage::Opening(_))
        ) {
            return;
        }
        let Some(lookup) = member.client.lookups.get_mut(&handle) else {
            return;
        };
        let (cluster, tries_service) = (
            member.cluster,
            self.prefer_service && member.route.is_none(),
        );
        let (route, step) = match handover {
            Handover::LookedUp(LookupOutcome::Found) if tries_service => (None, Step::Open),
            Handover::LookedUp(LookupOutcome::Found) => (lookup.take_route(), Step::Open),
            Handover::LookedUp(LookupOutcome::Redirect { url, route: None }) => {
                let text = format!("The redirect to {url:?} is invalid, or one too many");
                let error = ClientError::local(text);
                return member.advance(now, handle, LifecycleInput::Rejected(error));
            }
            Handover::LookedUp(LookupOutcome::Redirect { route, .. }) => (route, Step::Lookup),
            // No partition metadata was requested.
            Handover::LookedUp(LookupOutcome::Partitioned(_)) => return,
            Handover::LookedUp(LookupOutcome::Failed(error)) => {
                return member.advance(now, handle, LifecycleInput::Rejected(error));
            }
            Handover::Rejected(error) => match lookup.take_route() {
                Some(route)
                    if error.code == Some(ServerError::ServiceNotReady)
                        && route.broker() != member.address =>
                {
                    member.advance(now, handle, LifecycleInput::LookupStarted);
                    (Some(route), Step::Open)
                }
                _ => return member.advance(now, handle, LifecycleInput::Rejected(error)),
            },
        };
        let target = route.map_or(id, |route| self.connection_to(cluster, route));
        self.relocate(handle, id, target);
        if let Some(member) = self.members.get_mut(&target) {
            member.arrivals.insert(handle, step);
        }
    }

    fn connection_to(&mut self, cluster: ClusterId, route: Route) -> ConnectionId {
        let id = self.service_of(cluster);
        let service = self.members.get(&id);
        match service.is_some_and(|it| it.client.connection.is_up() && it.address == route.broker())
        {
            true => id,
            false => self.member_for(cluster, Some(route)),
        }
    }

    fn service_of(&mut self, cluster: ClusterId) -> ConnectionId {
        self.member_for(cluster, None)
    }

    /// Opens the connection unless it exists.
    fn member_for(&mut self, cluster: ClusterId, route: Option<Route>) -> ConnectionId {
        let mut members = self.members.iter().filter(|(_, it)| !it.has_ended);
        if let Some((id, _)) = members.find(|(_, it)| it.cluster == cluster && it.route == route) {
            return *id;
        }
        self.last_id += 1;
        let member = Member::new(&self.settings, cluster, route);
        self.members.insert(self.last_id, member);
        self.last_id
    }

    fn relocate(&mut self, handle: Handle, from: ConnectionId, to: ConnectionId) {
        let Some(Member { client, .. }) = self.members.get_mut(&from) else {
            return;
        };
        let lookup = client.lookups.remove_entry(&handle);
        let (producer, consumer) = match handle {
            Handle::Producer(id) => (client.producers.remove_entry(&id), None),
            Handle::Consumer(id) => (None, client.consumers.remove_entry(&id)),
        };
        if let Some(Member { client, .. }) = self.members.get_mut(&to) {
            client.lookups.extend(lookup);
            client.producers.extend(producer);
            client.consumers.extend(consumer);
            self.homes.insert(handle, to);
        }
    }
}

#[cfg(test)]
mod tests;
