//! A client's connections: lookups, requests, and the frames for its producers and consumers.

use super::library::Library;
use crate::deployment::{BINARY_PORT, Role};
use crate::dice;
use crate::world::World;
use bytes::{Buf, Bytes, BytesMut};
use hulse_pulsar_wire::frame::{self, Frame};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::*;
use hulse_reference_model::{Log, topic_name};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until, timeout};

/// After this long without a frame a client pings, and after twice as long it disconnects.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a request has failed.
#[derive(Clone, Debug, PartialEq)]
pub enum Failure {
    Refused(ServerError, String),
    /// It may still take effect.
    NoAnswer,
}

impl Failure {
    pub fn is(&self, code: ServerError) -> bool {
        matches!(self, Failure::Refused(own, _) if *own == code)
    }

    /// Whether the application must look its topic up again.
    pub fn is_missing_topic(&self) -> bool {
        self.is(ServerError::TopicNotFound)
            || matches!(self, Failure::Refused(_, text) if text.contains("partitioned topic"))
    }
}

pub type Result<T> = std::result::Result<T, Failure>;

pub struct Client {
    pub world: &'static World,
    pub library: Library,
    connections: RefCell<BTreeMap<Ipv4Addr, Rc<Connection>>>,
}

pub struct Connection {
    pub broker: Ipv4Addr,
    output: RefCell<BytesMut>,
    has_output: Notify,
    /// By the id of a request, a producer or a consumer, which are all different.
    routes: RefCell<BTreeMap<u64, UnboundedSender<Frame>>>,
    last_id: Cell<u64>,
    is_closed: Cell<bool>,
}

/// Receives the frames for an id, until the connection closes.
pub struct Route {
    pub connection: Rc<Connection>,
    pub id: u64,
    frames: UnboundedReceiver<Frame>,
}

impl Client {
    pub fn new(world: &'static World) -> Rc<Client> {
        Client::of(world, Library::Careful)
    }

    pub fn of(world: &'static World, library: Library) -> Rc<Client> {
        Rc::new(Client {
            world,
            library,
            connections: RefCell::default(),
        })
    }

    /// The logs that a topic's name leads to.
    pub async fn logs(&self, site: usize, topic: usize, may_create: bool) -> Result<Vec<Log>> {
        let asked = self.any_broker(site).request(|id| {
            Cmd::PartitionMetadata(CommandPartitionedTopicMetadata {
                topic: Some(format!("persistent://{}", topic_name(topic))),
                request_id: Some(id),
                metadata_auto_creation_enabled: Some(may_create),
                ..Default::default()
            })
        });
        let Cmd::PartitionMetadataResponse(response) = asked.await? else {
            return Err(Failure::NoAnswer);
        };
        let count = response.partitions();
        let log = |index| Log {
            site,
            topic,
            partition: (count > 0).then_some(index),
        };
        Ok((0..count.max(1)).map(log).collect())
    }

    /// The connection to the owner of `persistent://topic`.
    pub async fn look_up(&self, site: usize, topic: &str) -> Result<Rc<Connection>> {
        let (mut connection, mut is_authoritative) = (self.any_broker(site), false);
        for _ in 0..20 {
            let asked = connection.request(|id| {
                Cmd::LookupTopic(CommandLookupTopic {
                    topic: Some(format!("persistent://{topic}")),
                    request_id: Some(id),
                    authoritative: Some(is_authoritative),
                    ..Default::default()
                })
            });
            let Cmd::LookupTopicResponse(response) = asked.await? else {
                break;
            };
            let address = response
                .broker_service_url()
                .trim_start_matches("pulsar://");
            let address: SocketAddrV4 = address.parse().expect("a broker's address");
            (connection, is_authoritative) =
                (self.connect(*address.ip()), response.authoritative());
            if response.response() == LookupType::Connect {
                if let Some(log) = Log::parse(site, &format!("persistent://{topic}")) {
                    self.world.see_owner(log, connection.broker);
                }
                return Ok(connection);
            }
        }
        Err(Failure::NoAnswer)
    }

    pub fn any_broker(&self, site: usize) -> Rc<Connection> {
        self.connect(dice::pick(&self.world.sites[site].all(Role::Broker)).host())
    }

    fn connect(&self, broker: Ipv4Addr) -> Rc<Connection> {
        let mut connections = self.connections.borrow_mut();
        connections.retain(|_, it| !it.is_closed.get());
        Rc::clone(
            connections
                .entry(broker)
                .or_insert_with(|| Connection::open(broker, self.library)),
        )
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.connections.borrow().values().for_each(|it| it.close());
    }
}

impl Connection {
    fn open(broker: Ipv4Addr, library: Library) -> Rc<Connection> {
        let connection = Rc::new(Connection {
            broker,
            output: RefCell::default(),
            has_output: Notify::new(),
            routes: RefCell::default(),
            last_id: Cell::new(0),
            is_closed: Cell::new(false),
        });
        let own = Rc::clone(&connection);
        tokio::task::spawn_local(async move {
            if let Err(error) = own.run(library).await
                && error.kind() != std::io::ErrorKind::ConnectionRefused
            {
                trace!("a client's connection to {broker} ends: {error}");
            }
            own.close();
        });
        connection
    }

    pub fn send(&self, command: Cmd) {
        frame::encode_command(&command.into(), &mut self.output.borrow_mut());
        self.has_output.notify_one();
    }

    pub fn send_entry(&self, command: CommandSend, entry: &Bytes) {
        let mut output = self.output.borrow_mut();
        frame::encode_payload_header(&Cmd::Send(command).into(), entry.len(), &mut output);
        output.extend_from_slice(entry);
        self.has_output.notify_one();
    }

    /// Sends the command that `build` makes from a new id.
    pub fn request<F: FnOnce(u64) -> Cmd>(
        self: &Rc<Self>,
        build: F,
    ) -> impl Future<Output = Result<Cmd>> + use<F> {
        let mut route = self.route();
        self.send(build(route.id));
        async move { route.response().await }
    }

    pub fn route(self: &Rc<Self>) -> Route {
        let (sender, frames) = unbounded_channel();
        let (connection, id) = (Rc::clone(self), self.add_route(sender));
        Route {
            connection,
            id,
            frames,
        }
    }

    /// The route of a consumer that keeps its id on every connection.
    pub fn route_with(self: &Rc<Self>, id: u64) -> Route {
        let (sender, frames) = unbounded_channel();
        if !self.is_closed.get() {
            self.routes.borrow_mut().insert(id, sender);
        }
        Route {
            connection: Rc::clone(self),
            id,
            frames,
        }
    }

    pub fn close(&self) {
        self.is_closed.set(true);
        self.routes.borrow_mut().clear();
        self.has_output.notify_one();
    }

    /// The producer or consumer with this id gets no more frames.
    pub fn end_route(&self, id: u64) {
        self.routes.borrow_mut().remove(&id);
    }

    fn add_route(&self, sender: UnboundedSender<Frame>) -> u64 {
        let id = self.last_id.replace(self.last_id.get() + 1);
        if !self.is_closed.get() {
            self.routes.borrow_mut().insert(id, sender);
        }
        id
    }

    async fn run(&self, library: Library) -> std::io::Result<()> {
        let connecting = timeout(KEEP_ALIVE, TcpStream::connect((self.broker, BINARY_PORT)));
        let (mut reader, mut writer) = connecting.await??.into_split();
        let (mut input, mut output) = (BytesMut::new(), BytesMut::new());
        let connect = Cmd::Connect(CommandConnect {
            client_version: Some(library.client_version().to_owned()),
            protocol_version: Some(if library.speaks_as_java() { 21 } else { 20 }),
            feature_flags: Some(FeatureFlags {
                supports_broker_entry_metadata: Some(true),
                ..Default::default()
            }),
            ..Default::default()
        });
        frame::encode_command(&connect.into(), &mut output);
        let (mut heard_at, mut has_pinged, mut is_connected) = (Instant::now(), false, false);
        while !self.is_closed.get() {
            if is_connected {
                output.unsplit(self.output.borrow_mut().split());
            }
            input.reserve(8192);
            tokio::select! {
                written = writer.write(&output), if !output.is_empty() => output.advance(written?),
                read = reader.read_buf(&mut input) => {
                    if read? == 0 {
                        break;
                    }
                    (heard_at, has_pinged, is_connected) = (Instant::now(), false, true);
                    while let Some(frame) = frame::decode_frame(&mut input, u32::MAX).expect("a valid frame") {
                        self.dispatch(frame);
                    }
                }
                () = self.has_output.notified() => {}
                () = sleep_until(heard_at + KEEP_ALIVE * (1 + u32::from(has_pinged))) => {
                    if std::mem::replace(&mut has_pinged, true) {
                        return Err(std::io::ErrorKind::TimedOut.into());
                    }
                    self.send(Cmd::Ping(CommandPing {}));
                }
            }
        }
        Ok(())
    }

    fn dispatch(&self, frame: Frame) {
        let id = match &frame.command.cmd {
            Some(Cmd::Ping(_)) => return self.send(Cmd::Pong(CommandPong {})),
            Some(Cmd::Message(it)) => it.consumer_id,
            Some(Cmd::AckResponse(it)) => it.consumer_id,
            Some(Cmd::ActiveConsumerChange(it)) => it.consumer_id,
            Some(Cmd::CloseConsumer(it)) => it.consumer_id,
            Some(Cmd::ReachedEndOfTopic(it)) => it.consumer_id,
            Some(Cmd::SendReceipt(it)) => it.producer_id,
            Some(Cmd::SendError(it)) => it.producer_id,
            Some(Cmd::CloseProducer(it)) => it.producer_id,
            Some(Cmd::Success(it)) => it.request_id,
            Some(Cmd::Error(it)) => it.request_id,
            Some(Cmd::ProducerSuccess(it)) => it.request_id,
            Some(Cmd::PartitionMetadataResponse(it)) => it.request_id,
            Some(Cmd::LookupTopicResponse(it)) => it.request_id,
            Some(Cmd::GetOrCreateSchemaResponse(it)) => it.request_id,
            Some(Cmd::GetLastMessageIdResponse(it)) => it.request_id,
            Some(Cmd::GetSchemaResponse(it)) => it.request_id,
            Some(Cmd::TcClientConnectResponse(it)) => it.request_id,
            Some(Cmd::NewTxnResponse(it)) => it.request_id,
            Some(Cmd::AddPartitionToTxnResponse(it)) => it.request_id,
            Some(Cmd::AddSubscriptionToTxnResponse(it)) => it.request_id,
            Some(Cmd::EndTxnResponse(it)) => it.request_id,
            Some(Cmd::WatchTopicListSuccess(it)) => it.request_id,
            Some(Cmd::WatchTopicUpdate(it)) => it.watcher_id,
            _ => None,
        };
        if let Some(route) = id.and_then(|id| self.routes.borrow().get(&id).cloned()) {
            // Its receiver removes it.
            let _ = route.send(frame);
        }
    }
}

impl Route {
    /// `None` once the connection is closed.
    pub async fn next(&mut self) -> Option<(Cmd, Bytes)> {
        let frame = self.frames.recv().await?;
        Some((frame.command.cmd?, frame.payload.unwrap_or_default()))
    }

    /// The answer to the request with this id. A client that gets none closes the connection.
    pub async fn response(&mut self) -> Result<Cmd> {
        let Ok(Some((command, _))) = timeout(REQUEST_TIMEOUT, self.next()).await else {
            self.connection.close();
            return Err(Failure::NoAnswer);
        };
        let (code, text) = match &command {
            Cmd::Error(it) => (it.error, &it.message),
            Cmd::PartitionMetadataResponse(it) => (it.error, &it.message),
            Cmd::LookupTopicResponse(it) => (it.error, &it.message),
            Cmd::GetOrCreateSchemaResponse(it) => (it.error_code, &it.error_message),
            Cmd::GetSchemaResponse(it) => (it.error_code, &it.error_message),
            Cmd::TcClientConnectResponse(it) => (it.error, &it.message),
            Cmd::NewTxnResponse(it) => (it.error, &it.message),
            Cmd::AddPartitionToTxnResponse(it) => (it.error, &it.message),
            Cmd::AddSubscriptionToTxnResponse(it) => (it.error, &it.message),
            Cmd::EndTxnResponse(it) => (it.error, &it.message),
            _ => (None, &None),
        };
        match code.map(|it| ServerError::try_from(it).unwrap_or_default()) {
            Some(code) => Err(Failure::Refused(code, text.clone().unwrap_or_default())),
            None => Ok(command),
        }
    }
}

impl Drop for Route {
    fn drop(&mut self) {
        self.connection.end_route(self.id);
    }
}
