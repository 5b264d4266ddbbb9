//! Replays recordings of real clients (`hulse record`). Client frames are resent with their
//! original order and timing, and the broker's frames must match the recording.
//!
//! Broker-chosen values (positions, generated producer names, URLs) are translated or ignored.
//! Dispatch among consumers depends on client timing, so deliveries are compared as a set per
//! subscription. Every other frame is compared with the next one of the same type and id.
//!
//! Header comments supply what the recorder could not see:
//!
//! - `# partitions TOPIC NUMBER` creates a partitioned topic first.
//! - `# maxMessageSize=BYTES` sets that limit.
//! - `# the broker is killed` treats an unexplained broker-side close as a crash and immediate
//!   restart.

mod ids;

use crate::conversations::runner::test_broker::{ClientEvent, TestBroker};
use hulse_model::{Instant, SessionId, TopicName};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_transcript::{Endpoint, Line, LineEvent, print_command};
use ids::IdMap;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// When a recording begins, nanoseconds.
const BEGIN: u64 = 1_000_000_000;

/// How much later than recorded a frame may arrive, in nanoseconds, to allow for timers.
const SLACK: u64 = 3_000_000_000;

/// Entries that reached a subscription, by topic and name.
type Delivered = BTreeMap<(String, String), BTreeSet<Vec<u8>>>;

/// A connection of the recording.
#[derive(Default)]
struct Connection {
    session: Option<SessionId>,
    arrived: VecDeque<Frame>,
    /// Topic and subscription of each consumer.
    consumers: BTreeMap<u64, (String, String)>,
    is_closed: bool,
    /// The client has sent at least one frame to a broker.
    has_sent: bool,
    /// The broker was killed; later frames on this connection are ignored.
    is_broken: bool,
}

/// The state of a replay.
pub struct Player {
    broker: TestBroker,
    connections: BTreeMap<u32, Connection>,
    ids: IdMap,
    recorded: Delivered,
    delivered: Delivered,
    is_killed: bool,
}

/// Replays a recording with `shards` shards.
///
/// # Errors
///
/// Describes the first line that does not match.
pub fn play(text: &str, shards: usize) -> Result<(), String> {
    let lines = text
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let lines: Vec<Line> = lines
        .map(|line| line.parse().map_err(|error| format!("{error} in {line}")))
        .collect::<Result<_, _>>()?;
    let mut player = Player {
        broker: TestBroker::new(shards),
        connections: BTreeMap::new(),
        ids: IdMap::from_recording(&lines),
        recorded: Delivered::new(),
        delivered: Delivered::new(),
        is_killed: text.lines().any(|line| line == "# the broker is killed"),
    };
    for line in text.lines() {
        if let Some(bytes) = line.strip_prefix("# maxMessageSize=") {
            let bytes = bytes.parse().map_err(|_| "maxMessageSize is a number")?;
            player.broker.session_settings.max_message_size = bytes;
        }
    }
    // The recording used a different wall clock, so deliver delayed messages immediately.
    player.broker.topic_settings.delayed_delivery.is_active = false;
    player.broker.open();
    for line in text.lines() {
        if let Some(spec) = line.strip_prefix("# partitions ") {
            player.create_partitioned_topic(spec)?;
        }
    }
    for line in &lines {
        player
            .line(line)
            .map_err(|problem| format!("{problem}\n  at {line}"))?;
    }
    player.end()
}

impl Player {
    fn create_partitioned_topic(&mut self, spec: &str) -> Result<(), String> {
        let (topic, partitions) = spec.split_once(' ').ok_or("# partitions TOPIC NUMBER")?;
        let topic = TopicName::parse(topic).map_err(|error| error.to_string())?;
        let partitions = partitions.trim().parse();
        let partitions = partitions.map_err(|_| "invalid partition count")?;
        self.broker.create_partitioned_topic(topic, partitions);
        Ok(())
    }

    fn line(&mut self, line: &Line) -> Result<(), String> {
        self.broker
            .advance_to(Instant(BEGIN + line.at_millis * 1_000_000));
        match &line.event {
            LineEvent::Opened => {
                let connection = Connection {
                    session: Some(self.broker.connect()),
                    ..Connection::default()
                };
                self.connections.insert(line.connection, connection);
            }
            _ if self.connection(line.connection)?.is_broken => {}
            LineEvent::Frame(Endpoint::Client, frame) => {
                self.send_client_frame(line.connection, frame)?
            }
            LineEvent::Frame(Endpoint::Broker, frame) => {
                self.expect_broker_frame(line.connection, frame)?
            }
            LineEvent::Bytes(..) => return Err("raw bytes cannot be replayed".to_owned()),
            LineEvent::Closed(Endpoint::Client) => {
                if let Some(id) = self.connection(line.connection)?.session.take() {
                    self.broker.disconnect(id);
                }
            }
            LineEvent::Closed(Endpoint::Broker) => {
                self.collect_output();
                let is_killed = self.is_killed;
                let connection = self.connection(line.connection)?;
                match (connection.is_closed, connection.has_sent) {
                    (true, _) => {}
                    (false, true) if is_killed => self.kill(),
                    // The recorder could not connect to the broker.
                    (false, false) if is_killed => connection.is_broken = true,
                    _ => return Err("the broker does not close the connection".to_owned()),
                }
            }
        }
        self.broker.run_until_idle();
        self.broker.check();
        self.collect_output();
        Ok(())
    }

    fn kill(&mut self) {
        for connection in self.connections.values_mut() {
            connection.is_broken = true;
            connection.session = None;
        }
        self.broker.kill(false);
        self.broker.open();
    }

    fn connection(&mut self, number: u32) -> Result<&mut Connection, String> {
        self.connections
            .get_mut(&number)
            .ok_or_else(|| format!("connection {number} was not opened"))
    }

    fn send_client_frame(&mut self, number: u32, frame: &Frame) -> Result<(), String> {
        let mut frame = frame.clone();
        self.ids.translate(&mut frame.command);
        let connection = self.connection(number)?;
        connection.has_sent = true;
        match &frame.command.cmd {
            Some(Cmd::Subscribe(subscribe)) => {
                let subscription = (
                    subscribe.topic.clone().unwrap_or_default(),
                    subscribe.subscription.clone().unwrap_or_default(),
                );
                let id = subscribe.consumer_id.unwrap_or_default();
                connection.consumers.insert(id, subscription);
            }
            Some(Cmd::Send(send)) => {
                let key = (number, send.producer_id.unwrap_or_default());
                let entry = frame.payload.clone().unwrap_or_default();
                self.ids
                    .sent(key, send.sequence_id.unwrap_or_default(), entry);
            }
            _ => {}
        }
        let id = self.connection(number)?.session;
        let id = id.ok_or("frame from a disconnected client")?;
        let command = frame.command.cmd.ok_or("a command without a body")?;
        self.broker.send(id, command, frame.payload);
        Ok(())
    }

    fn expect_broker_frame(&mut self, number: u32, frame: &Frame) -> Result<(), String> {
        match &frame.command.cmd {
            // Keepalive frames are not compared.
            Some(Cmd::Ping(_) | Cmd::Pong(_)) => return Ok(()),
            Some(Cmd::Message(message)) => {
                let id = message.consumer_id.unwrap_or_default();
                let entry = frame.payload.clone().unwrap_or_default();
                let subscription = self.connection(number)?.consumers.get(&id).cloned();
                let subscription =
                    subscription.ok_or_else(|| format!("consumer {id} never subscribed"))?;
                self.recorded
                    .entry(subscription)
                    .or_default()
                    .insert(without_uuid(&entry));
                return Ok(());
            }
            _ => {}
        }
        let actual = self.await_matching(number, frame)?;
        self.ids
            .learn_producer_name(&frame.command, &actual.command);
        let mut expected = frame.command.clone();
        self.ids.translate(&mut expected);
        let (mut expected, mut actual) = (expected, actual.command);
        ids::clear_variable_fields(&mut expected);
        ids::clear_variable_fields(&mut actual);
        let (expected, actual) = (print_command(&expected), print_command(&actual));
        match expected == actual {
            true => Ok(()),
            false => Err(format!("expected {expected}\n     got {actual}")),
        }
    }

    /// Takes the next frame with the same type and id, advancing time if needed.
    fn await_matching(&mut self, number: u32, expected: &Frame) -> Result<Frame, String> {
        let latest = Instant(self.broker.instant().0 + SLACK);
        loop {
            self.collect_output();
            let arrived = &mut self.connection(number)?.arrived;
            let found = arrived
                .iter()
                .position(|frame| ids::is_same_response(&frame.command, &expected.command));
            if let Some(frame) = found.and_then(|index| arrived.remove(index)) {
                return Ok(frame);
            }
            match self.broker.next_deadline() {
                Some(instant) if instant <= latest => self.broker.advance_to(instant),
                _ => {
                    let waiting: Vec<String> = self
                        .connection(number)?
                        .arrived
                        .iter()
                        .map(|frame| print_command(&frame.command))
                        .collect();
                    return Err(format!("no matching frame; unmatched frames: {waiting:?}"));
                }
            }
        }
    }

    fn collect_output(&mut self) {
        for (session, arrival) in self.broker.take_received() {
            let mut connections = self.connections.iter_mut();
            let found = connections.find(|(_, connection)| connection.session == Some(session));
            let Some((number, connection)) = found else {
                continue;
            };
            match arrival {
                ClientEvent::Closed(_) => connection.is_closed = true,
                ClientEvent::Frame(command, payload) => {
                    if let Some(Cmd::Message(message)) = &command.cmd {
                        let id = message.consumer_id.unwrap_or_default();
                        let subscription =
                            connection.consumers.get(&id).cloned().unwrap_or_default();
                        let entry = payload.clone().unwrap_or_default();
                        self.delivered
                            .entry(subscription)
                            .or_default()
                            .insert(without_uuid(&entry));
                        continue;
                    }
                    if matches!(&command.cmd, Some(Cmd::Ping(_) | Cmd::Pong(_))) {
                        continue;
                    }
                    self.ids.receipt(*number, &command);
                    connection.arrived.push_back(Frame {
                        command: *command,
                        payload,
                    });
                }
            }
        }
    }

    fn end(mut self) -> Result<(), String> {
        self.collect_output();
        for (number, connection) in &self.connections {
            if connection.session.is_none() {
                // The client disconnected, so frames in flight were not recorded.
                continue;
            }
            if let Some(frame) = connection.arrived.front() {
                let text = print_command(&frame.command);
                return Err(format!("connection {number}: unexpected {text}"));
            }
        }
        for (subscription, recorded) in &self.recorded {
            let delivered = self.delivered.remove(subscription).unwrap_or_default();
            let missing = recorded.difference(&delivered).count();
            if missing > 0 {
                return Err(format!(
                    "{subscription:?}: {missing} of {} entries are not delivered",
                    recorded.len()
                ));
            }
        }
        Ok(())
    }
}

/// The broker chooses the uuids of the chunks that it sends to the C++ client.
fn without_uuid(entry: &[u8]) -> Vec<u8> {
    if let Ok(headers) = EntryHeaders::parse(entry)
        && let Ok(mut metadata) = MessageMetadata::decode(headers.metadata)
        && metadata.uuid.take().is_some()
    {
        return encode_entry(&metadata, headers.payload).to_vec();
    }
    entry.to_vec()
}
