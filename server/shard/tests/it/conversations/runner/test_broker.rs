//! The broker without its sockets and threads: shards, one bookie, a metadata store, a session for each connection.

#[path = "../../../../src/tests/node.rs"]
mod node;

use bytes::Bytes;
use hulse_events::{
    AdminOp, AdminResult, BrokerError, ClusterUrl, Policies, SessionEvent, ToTopic, TopicCommand,
    TopicListRequest,
};
use hulse_io::Disk;
use hulse_model::{
    Instant, NamespaceName, Now, RequestId, SessionId, ShardId, TopicName, WallTime,
};
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_resources::pattern::TopicPattern;
use hulse_resources::{ResourceOp, Response, Step, topics};
use hulse_session::{
    AllowAll, Session, SessionEffect, SessionInput, SessionSettings, WriteToken, WrittenFrames,
};
use hulse_shard::{Shard, ShardInput, ShardOutputs, ShardRequest, ShardSettings};
use hulse_sim_io::OpKind;
use hulse_topic::{Topic, TopicSettings};
use node::{Node, Stores};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A frame or disconnect seen by a client.
pub enum ClientEvent {
    Frame(Box<BaseCommand>, Option<Bytes>),
    /// The broker closed the connection.
    Closed(String),
}

/// The simulated state of a client's socket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Socket {
    Read,
    /// Writes are blocked.
    Full,
    /// Writes succeed but are discarded.
    Lost,
}

struct Connection {
    session: Session,
    socket: Socket,
    waiting: Vec<(BaseCommand, Option<Bytes>, WriteToken)>,
    received: Vec<ClientEvent>,
    closed: bool,
}

/// A broker that runs from `open` to `kill`. Disk and metadata survive restarts.
pub struct TestBroker {
    shard_count: usize,
    pub topic_settings: TopicSettings,
    pub session_settings: SessionSettings,
    node: Node,
    stores: Stores,
    instant: Instant,
    start_count: u32,
    pub disk_stalls: bool,
    connections: BTreeMap<SessionId, Connection>,
    last_session: u64,
    /// Results of admin operations.
    responses: Vec<(RequestId, AdminResponse)>,
    reports: Vec<String>,
    /// The migration target, reapplied at every start.
    migrated_to: Option<String>,
}

/// The outcome of an admin operation.
pub type AdminResponse = Result<AdminResult, BrokerError>;

/// The session id of admin operations, which has no connection.
const ADMIN_SESSION: SessionId = SessionId(0);

/// More steps than this without time advancing indicate a livelock.
const STEPS_MAX: usize = 10_000;

impl TestBroker {
    pub fn new(shard_count: usize) -> TestBroker {
        let url = "pulsar://localhost:6650".to_owned();
        TestBroker {
            shard_count,
            topic_settings: TopicSettings::default(),
            session_settings: SessionSettings::with_service_urls(url, None),
            node: Node::default(),
            stores: Stores::new(),
            instant: Instant(1_000_000_000),
            start_count: 0,
            disk_stalls: false,
            connections: BTreeMap::new(),
            last_session: 0,
            responses: Vec::new(),
            reports: Vec::new(),
            migrated_to: None,
        }
    }

    pub fn is_open(&self) -> bool {
        self.stores.bookie.is_some()
    }

    pub fn open(&mut self) {
        self.start_count += 1;
        let name = format!("here-{}", self.start_count);
        self.node = Node::new(&name, self.shard_count, |settings| {
            settings.topic = Arc::new(self.topic_settings.clone());
        });
        self.stores.open(&mut self.node, 1024 * 1024);
        self.migrate(self.migrated_to.clone());
    }

    /// Sets or clears the cluster's migration target.
    pub fn migrate(&mut self, to: Option<String>) {
        let policies = Policies {
            migrated_to: to.clone().map(|url| ClusterUrl {
                broker: Some(url),
                broker_tls: None,
            }),
            ..Policies::default()
        };
        self.migrated_to = to;
        self.change_policies(&policies);
    }

    /// Sets the message TTL of `public/default`.
    pub fn set_message_ttl(&mut self, seconds: u64) {
        self.change_policies(&Policies {
            message_ttl: Some(Duration::from_secs(seconds)),
            ..Policies::default()
        });
    }

    fn change_policies(&mut self, policies: &Policies) {
        for inputs in &mut self.node.inputs {
            inputs.push(ShardInput::PoliciesChanged {
                namespace: NamespaceName::new("public", "default").expect("a namespace"),
                policies: Box::new(policies.clone()),
            });
        }
        self.run_until_idle();
    }

    /// Drops all memory and connections. Unsynced writes can be lost only with `power_loss`.
    pub fn kill(&mut self, power_loss: bool) {
        self.node = Node::default();
        self.stores.bookie = None;
        self.connections.clear();
        self.disk_stalls = false;
        match power_loss {
            true => self.stores.disk.restart(&mut self.stores.rng),
            false => self.stores.disk.kill(),
        }
    }

    /// Starts a graceful shutdown: sessions disconnect, then shards persist their state.
    /// `close_log` completes it.
    pub fn shut_down(&mut self) {
        let ids: Vec<SessionId> = self.connections.keys().copied().collect();
        for id in ids {
            self.handle_session_input(id, SessionInput::Shutdown);
        }
        self.run_until_idle();
        for inputs in &mut self.node.inputs {
            inputs.push(ShardInput::Request(ShardRequest::Shutdown));
        }
        self.run_until_idle();
    }

    /// Tells the shards whether the disk is nearly full.
    pub fn change_disk(&mut self, is_full: bool) {
        for inputs in &mut self.node.inputs {
            inputs.push(ShardInput::DiskChanged { is_full });
        }
    }

    /// Whether all state is persisted.
    pub fn is_idle(&self) -> bool {
        self.node.is_idle()
    }

    /// The last step of a shutdown.
    pub fn close_log(&mut self) {
        if let Some(bookie) = &mut self.stores.bookie {
            bookie.close().expect("a disk that works");
        }
    }

    pub fn connect(&mut self) -> SessionId {
        self.last_session += 1;
        let id = SessionId(self.last_session);
        let settings = Arc::new(self.session_settings.clone());
        let address = format!("client:{}", id.0);
        let connection = Connection {
            session: Session::new(id, settings, Arc::new(AllowAll), address, self.now()),
            socket: Socket::Read,
            waiting: Vec::new(),
            received: Vec::new(),
            closed: false,
        };
        self.connections.insert(id, connection);
        id
    }

    pub fn send(&mut self, id: SessionId, command: Cmd, payload: Option<Bytes>) {
        let command = BaseCommand::new(command);
        command.validate().expect("clients send valid commands");
        self.handle_session_input(id, SessionInput::Frame(Frame { command, payload }.into()));
    }

    pub fn disconnect(&mut self, id: SessionId) {
        self.handle_session_input(id, SessionInput::Disconnected);
        self.connections.remove(&id);
    }

    /// Changes the socket state and retries blocked writes.
    pub fn set_socket(&mut self, id: SessionId, socket: Socket) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.socket = socket;
        for (command, payload, token) in std::mem::take(&mut connection.waiting) {
            self.write(id, command, payload, token);
        }
    }

    /// What the broker has written and the client has not read.
    pub fn waiting_in_socket(&self, id: SessionId) -> Vec<(BaseCommand, Bytes)> {
        let waiting = self
            .connections
            .get(&id)
            .map(|connection| &connection.waiting);
        let messages = waiting.into_iter().flatten();
        messages
            .filter_map(|(command, payload, _)| Some((command.clone(), payload.clone()?)))
            .collect()
    }

    pub fn take_received(&mut self) -> Vec<(SessionId, ClientEvent)> {
        let mut received = Vec::new();
        for (id, connection) in &mut self.connections {
            received.extend(connection.received.drain(..).map(|event| (*id, event)));
        }
        received
    }

    pub fn take_admin_responses(&mut self) -> Vec<(RequestId, AdminResponse)> {
        std::mem::take(&mut self.responses)
    }

    pub fn take_reports(&mut self) -> Vec<String> {
        let mut reports = std::mem::take(&mut self.reports);
        reports.sort();
        reports
    }

    pub fn run_until_idle(&mut self) {
        for _ in 0..STEPS_MAX {
            if !self.step() {
                return;
            }
        }
        panic!("livelock: the broker does not become idle");
    }

    pub fn submit_admin_op(&mut self, request_id: RequestId, topic: TopicName, op: AdminOp) {
        let op = Box::new(op);
        self.node.send(ToTopic {
            topic,
            session: ADMIN_SESSION,
            command: TopicCommand::Admin { request_id, op },
        });
        self.run_until_idle();
    }

    /// The earliest deadline of any shard or session.
    pub fn next_deadline(&self) -> Option<Instant> {
        let shards = self.node.deadlines.iter().flatten().copied();
        let open = self
            .connections
            .values()
            .filter(|connection| !connection.closed);
        shards
            .chain(open.map(|connection| connection.session.next_deadline()))
            .min()
    }

    pub fn instant(&self) -> Instant {
        self.instant
    }

    /// Advances the clock and fires due timers.
    pub fn advance_to(&mut self, instant: Instant) {
        self.instant = instant.max(self.instant);
        let due = |connection: &Connection| {
            !connection.closed && connection.session.next_deadline() <= self.instant
        };
        let ids: Vec<SessionId> = self
            .connections
            .iter()
            .filter(|(_, connection)| due(connection))
            .map(|(id, _)| *id)
            .collect();
        for id in ids {
            self.handle_session_input(id, SessionInput::Timeout);
        }
        self.run_until_idle();
    }

    pub fn topic(&self, name: &TopicName) -> Option<&Topic> {
        let shard = self.node.shards.get(self.shard_of(name))?;
        shard.manager().topic(name)
    }

    fn topics(&self) -> impl Iterator<Item = &Topic> {
        (self.node.shards.iter()).flat_map(|shard| shard.manager().topics())
    }

    /// Non-persistent topics in use.
    fn non_persistent_topics(&self, namespace: &NamespaceName) -> Vec<String> {
        let mut names: Vec<String> = (self.topics())
            .filter(|topic| topic.is_live_non_persistent() && topic.name().namespace() == namespace)
            .map(|topic| topic.name().to_string())
            .collect();
        names.sort();
        names
    }

    pub fn check(&self) {
        for topic in self.topics() {
            topic.check();
            let unexplained = topic.find_unexplained(self.now());
            assert_eq!(unexplained, None, "{}: unexplained stall", topic.name());
        }
    }

    /// The same assignment as in the real broker.
    pub fn shard_of(&self, topic: &TopicName) -> usize {
        ShardId::for_topic(topic, self.shard_count).index()
    }

    pub fn shard_count(&self) -> usize {
        self.shard_count
    }

    /// Corrupts the first byte of `text` on disk. Returns false if it is not found.
    pub fn corrupt(&self, text: &[u8]) -> bool {
        let found = self.find_on_disk(text);
        found.is_some_and(|(path, at)| {
            self.stores.disk.flip_bits(&path, at, 1);
            true
        })
    }

    /// Fails all further reads of the file that contains `text`. Returns false if it is not found.
    pub fn fail_reads(&self, text: &[u8]) -> bool {
        let found = self.find_on_disk(text);
        found.is_some_and(|(bad, _)| {
            self.stores.disk.inject(Box::new(move |operation| {
                let hits = operation.kind == OpKind::Read && operation.path == bad;
                hits.then(|| std::io::Error::other("bad sector"))
            }));
            true
        })
    }

    /// Removes injected disk faults.
    pub fn heal_disk(&self) {
        self.stores.disk.clear_faults();
    }

    fn find_on_disk(&self, text: &[u8]) -> Option<(String, u64)> {
        let disk = &self.stores.disk;
        let names = disk.list("log/segments").or_else(|_| disk.list("log"));
        let names = names.expect("the log's directory").into_iter();
        let mut paths =
            names.flat_map(|name| [format!("log/segments/{name}"), format!("log/{name}")]);
        paths.find_map(|path| {
            let bytes = disk.bytes_of(&path).unwrap_or_default();
            let at = bytes
                .windows(text.len())
                .position(|window| window == text)?;
            Some((path, at as u64))
        })
    }

    /// Simulates a metadata write by another process.
    pub fn overwrite_metadata(&mut self, path: &str, value: &'static [u8]) {
        let value = Some(Bytes::from_static(value));
        (self.stores.metadata.write_externally(path, value)).expect("a path");
    }

    pub fn now(&self) -> Now {
        Now {
            instant: self.instant,
            wall: WallTime(self.instant.0 / 1_000_000),
        }
    }

    /// Steps each component that has work. Returns false if none had.
    fn step(&mut self) -> bool {
        let (now, mut progressed) = (self.now(), false);
        for shard in 0..self.node.shards.len() {
            if self.node.deadlines[shard].is_some_and(|due| due <= now.instant) {
                self.node.inputs[shard].push(ShardInput::Timeout);
            }
            if !self.node.inputs[shard].is_empty() {
                progressed = true;
                self.step_shard(shard, now);
            }
        }
        progressed | (!self.disk_stalls && self.stores.step_bookie(&mut self.node, now))
    }

    fn step_shard(&mut self, shard: usize, now: Now) {
        self.node.step(shard, now);
        self.stores.run_calls(&mut self.node, now);
        let outputs = std::mem::take(&mut self.node.outputs);
        let reports = outputs.reports.into_iter();
        self.reports.extend(reports.map(|(_, text)| text));
        for message in outputs.events {
            match message.event {
                SessionEvent::AdminDone { request_id, result } => {
                    self.responses.push((request_id, result));
                }
                other => self.handle_session_input(message.session, SessionInput::Event(other)),
            }
        }
    }

    fn handle_session_input(&mut self, id: SessionId, input: SessionInput) {
        let now = self.now();
        let Some(connection) = self.connections.get_mut(&id) else {
            // Events for a closed session are dropped.
            return;
        };
        let mut effects = Vec::new();
        connection.session.handle(now, input, &mut effects);
        for effect in effects {
            match effect {
                SessionEffect::SendFrame(frame) => {
                    let command = frame.command.to_base_command();
                    command.validate().expect("the broker sends valid commands");
                    self.write(id, command, frame.payload, frame.token);
                }
                SessionEffect::Command(message) => self.node.send(message),
                SessionEffect::ListTopics(request) => self.list_topics(id, request),
                SessionEffect::CreatePartitionedTopic {
                    request_id,
                    topic,
                    partitions,
                } => {
                    let count = self.run_resource_op(ResourceOp::change(|view| {
                        topics::auto_create_partitioned(view, &topic, partitions, 0)
                    }));
                    let message = SessionEvent::TopicFound {
                        incarnation: 0,
                        request_id,
                        partitions: count,
                    };
                    self.handle_session_input(id, SessionInput::Event(message));
                }
                SessionEffect::FindOwner(_)
                | SessionEffect::Authenticate(_)
                | SessionEffect::JoinGroup { .. }
                | SessionEffect::LeaveGroup { .. }
                | SessionEffect::Warn(..)
                | SessionEffect::EndWatch { .. }
                | SessionEffect::WakeAt(_)
                | SessionEffect::PauseReading
                | SessionEffect::ResumeReading => {}
                SessionEffect::Close { reason } => self.close_connection(id, &reason.to_string()),
            }
        }
    }

    /// Mirrors the broker's `ResourcesClient`.
    fn list_topics(&mut self, id: SessionId, request: TopicListRequest) {
        let non_persistent_topics = match request.non_persistent {
            true => self.non_persistent_topics(&request.namespace),
            false => Vec::new(),
        };
        let names = self.run_resource_op(ResourceOp::read(|view| {
            topics::list(view, &request.namespace, false, false)
        }));
        let pattern = request
            .pattern
            .and_then(|pattern| TopicPattern::parse(&pattern).ok());
        let names = names
            .iter()
            .map(String::as_str)
            .filter(|_| request.persistent);
        let names = non_persistent_topics
            .iter()
            .map(String::as_str)
            .chain(names);
        let wanted = names.filter(|name| {
            let topic = TopicName::parse(name).expect("a topic's name");
            pattern
                .as_ref()
                .is_none_or(|pattern| pattern.matches(&topic))
        });
        let message = SessionEvent::TopicsListed {
            request_id: request.request_id,
            is_filtered: pattern.is_some(),
            result: Ok(wanted.map(str::to_owned).collect()),
        };
        self.handle_session_input(id, SessionInput::Event(message));
    }

    /// Runs a metadata resources request, as a REST endpoint does.
    fn run_resource_op<T: Response>(&mut self, mut operation: ResourceOp<'_, T>) -> T {
        let mut replies = Vec::new();
        loop {
            match operation.advance(replies) {
                Step::Send(requests) => replies = self.stores.run_metadata(requests),
                Step::Done(response) => return response.expect("a successful response"),
            }
        }
    }

    pub fn create_partitioned_topic(&mut self, topic: TopicName, partitions: u32) {
        self.run_resource_op(ResourceOp::change(|view| {
            topics::create_partitioned(
                view,
                &topic,
                partitions,
                100,
                &serde_json::Value::Null,
                false,
            )
        }));
    }

    fn close_connection(&mut self, id: SessionId, reason: &str) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.closed = true;
            connection
                .received
                .push(ClientEvent::Closed(reason.to_owned()));
        }
    }

    fn write(
        &mut self,
        id: SessionId,
        command: BaseCommand,
        payload: Option<Bytes>,
        token: WriteToken,
    ) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if connection.socket == Socket::Full {
            return connection.waiting.push((command, payload, token));
        }
        if connection.socket == Socket::Read {
            connection
                .received
                .push(ClientEvent::Frame(Box::new(command), payload));
        }
        let mut written = WrittenFrames::new();
        written.add(token);
        self.handle_session_input(id, SessionInput::FramesWritten(written));
    }
}

pub fn millis(number: u64) -> Duration {
    Duration::from_millis(number)
}
