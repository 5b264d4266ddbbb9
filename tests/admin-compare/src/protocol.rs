//! Binary protocol transcripts: exact client commands with the responses of Apache Pulsar.
//!
//! ```text
//! == a name
//! # a comment
//! > 1 PRODUCER topic="persistent://public/default/t" producer_id=0 request_id=1
//! < 1 {"command":"PRODUCER_SUCCESS",…}
//! ```
//!
//! `>` sends a command on the numbered connection, which is opened on first use. An entry in hex
//! may follow a `+`. `$LEDGER` is the ledger id of the last receipt.
//!
//! `<` is a response after [`crate::normalize`], or `closed`. Responses are ordered by connection.
//! The broker's PINGs are answered and not recorded.
//!
//! Connection 0 is the admin API: `> 0 POST persistent/public/default/t/terminate` is a request
//! under `/admin/v2/`, which a body may follow. Only its effect on the other connections is compared. Transcripts must
//! not share topics.

use crate::http::call;
use crate::{Mismatch, mismatches, normalize};
use bytes::{BufMut, Bytes, BytesMut};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::frame::{Frame, decode_frame};
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_pulsar_wire::proto::{BaseCommand, CommandPing, CommandPong};
use hulse_transcript::command::from_hex;
use hulse_transcript::{Node, parse_command, print_command};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// How long to wait for an expected response.
const TIMEOUT: Duration = Duration::from_secs(5);

/// When recording, a step is complete after this long without a response.
const IDLE_TIMEOUT: Duration = Duration::from_millis(400);

/// Larger than any frame in the transcripts.
const FRAME_BYTES_MAX: u32 = 6 * 1024 * 1024;

/// A command and its responses.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// The comment lines before the command.
    pub comments: Vec<String>,
    /// The connection number.
    pub connection: u32,
    /// The command text.
    pub request: String,
    /// The responses with their connection numbers.
    pub responses: Vec<(u32, Value)>,
}

/// A named sequence of steps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transcript {
    /// The name from the `==` line.
    pub name: String,
    /// The steps in order.
    pub steps: Vec<Step>,
}

/// Parses a transcript file.
///
/// # Errors
/// Reports the first invalid line.
pub fn parse(text: &str) -> Result<Vec<Transcript>, String> {
    let mut all: Vec<Transcript> = Vec::new();
    let mut comments = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let parse_error = |what: &str| format!("line {}: {what}: {line}", at + 1);
        if let Some(name) = line.strip_prefix("== ") {
            let name = name.to_owned();
            let steps = Vec::new();
            all.push(Transcript { name, steps });
            continue;
        }
        if line.is_empty() || line.starts_with('#') {
            if !line.is_empty() {
                comments.push(line.to_owned());
            }
            continue;
        }
        let (direction, rest) = line
            .split_once(' ')
            .ok_or_else(|| parse_error("missing direction"))?;
        let (connection, rest) = rest
            .split_once(' ')
            .ok_or_else(|| parse_error("missing connection number"))?;
        let connection = connection
            .parse()
            .map_err(|_| parse_error("invalid connection number"))?;
        let last = all
            .last_mut()
            .ok_or_else(|| parse_error("step before the first transcript name"))?;
        match direction {
            ">" => last.steps.push(Step {
                comments: std::mem::take(&mut comments),
                connection,
                request: rest.to_owned(),
                responses: Vec::new(),
            }),
            "<" => {
                let response =
                    serde_json::from_str(rest).map_err(|_| parse_error("invalid JSON"))?;
                let step = last
                    .steps
                    .last_mut()
                    .ok_or_else(|| parse_error("response without a command"))?;
                step.responses.push((connection, response));
            }
            _ => return Err(parse_error("neither > nor <")),
        }
    }
    Ok(all)
}

/// Serializes transcripts to the file format.
#[must_use]
pub fn to_text(all: &[Transcript]) -> String {
    let mut text = String::new();
    for transcript in all {
        text.push_str(&format!("== {}\n", transcript.name));
        for step in &transcript.steps {
            for comment in &step.comments {
                text.push_str(&format!("{comment}\n"));
            }
            text.push_str(&format!("> {} {}\n", step.connection, step.request));
            for (connection, response) in &step.responses {
                text.push_str(&format!("< {connection} {response}\n"));
            }
        }
        text.push('\n');
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}

impl Transcript {
    /// Runs the transcript and stores the broker's responses. Both addresses are `127.0.0.1:PORT`.
    ///
    /// # Errors
    /// If the broker is unreachable or a command is invalid.
    pub fn record(&mut self, broker: &str, web: &str) -> io::Result<()> {
        let mut player = Player::new(broker, web);
        for step in &mut self.steps {
            player.send(step)?;
            // A response that follows a timer, as after a failover, can come after a long silence.
            let mut responses = player.receive(Some(step.responses.len()))?;
            responses.extend(player.receive(None)?);
            responses.sort_by_key(|(connection, _)| *connection);
            step.responses = responses;
        }
        Ok(())
    }

    /// Runs the transcript and returns each step's name and mismatches.
    ///
    /// # Errors
    /// If the broker is unreachable or a command is invalid.
    pub fn compare(&self, broker: &str, web: &str) -> io::Result<Vec<(String, Vec<Mismatch>)>> {
        let mut player = Player::new(broker, web);
        let mut all = Vec::new();
        for (number, step) in self.steps.iter().enumerate() {
            player.send(step)?;
            let received = player.receive(Some(step.responses.len()))?;
            let name = format!(
                "conversation {}, {}: {}",
                self.name,
                number + 1,
                step.verb()
            );
            all.push((name, diff_responses(&step.responses, &received)));
        }
        Ok(all)
    }
}

impl Step {
    fn verb(&self) -> &str {
        self.request.split(' ').next().unwrap_or_default()
    }
}

fn diff_responses(expected: &[(u32, Value)], received: &[(u32, Value)]) -> Vec<Mismatch> {
    let count = expected.len().max(received.len());
    let nothing = (0, Value::Null);
    (0..count)
        .flat_map(|at| {
            let (of, wanted) = expected.get(at).unwrap_or(&nothing);
            let (on, actual) = received.get(at).unwrap_or(&nothing);
            let status = |number: &u32| u16::try_from(*number).unwrap_or(u16::MAX);
            mismatches((status(of), wanted), (status(on), actual))
        })
        .collect()
}

/// Plays transcript steps over connections to one broker.
struct Player {
    broker: String,
    web: String,
    connections: BTreeMap<u32, Connection>,
    ledger: Option<String>,
}

struct Connection {
    socket: TcpStream,
    buffer: BytesMut,
    is_closed: bool,
    write_failed: bool,
}

impl Player {
    fn new(broker: &str, web: &str) -> Player {
        Player {
            broker: broker.to_owned(),
            web: web.to_owned(),
            connections: BTreeMap::new(),
            ledger: None,
        }
    }

    fn send(&mut self, step: &Step) -> io::Result<()> {
        if step.connection == 0 {
            return self.call(&step.request);
        }
        if !self.connections.contains_key(&step.connection) {
            let socket = TcpStream::connect(&self.broker)?;
            let connection = Connection {
                socket,
                buffer: BytesMut::new(),
                is_closed: false,
                write_failed: false,
            };
            self.connections.insert(step.connection, connection);
        }
        let ledger = self.ledger.as_deref().unwrap_or("0");
        let frame = parse_frame(&step.request.replace("$LEDGER", ledger))?;
        if let Some(connection) = self.connections.get_mut(&step.connection)
            && connection.socket.write_all(&frame).is_err()
        {
            // The next read reports the closed connection.
            connection.write_failed = true;
        }
        Ok(())
    }

    fn call(&self, request: &str) -> io::Result<()> {
        let (method, path) = request.split_once(' ').unwrap_or((request, ""));
        let (path, body) = path.split_once(' ').unwrap_or((path, ""));
        let done = call(&self.web, method, &format!("/admin/v2/{path}"), body)?;
        match done.status {
            200..300 => Ok(()),
            status => Err(io::Error::other(format!("{request} returned {status}"))),
        }
    }

    /// Receives `count` responses plus any that precede a final PONG. Without `count`, receives
    /// until the broker is idle.
    fn receive(&mut self, count: Option<usize>) -> io::Result<Vec<(u32, Value)>> {
        let mut received = Vec::new();
        let mut deadline = Instant::now() + count.map_or(IDLE_TIMEOUT, |_| TIMEOUT);
        while Instant::now() < deadline && count.is_none_or(|count| received.len() < count) {
            let before = received.len();
            self.poll(&mut received, &mut Vec::new())?;
            if count.is_none() && received.len() > before {
                deadline = Instant::now() + IDLE_TIMEOUT;
            }
        }
        if count.is_some() {
            self.flush(&mut received)?;
        }
        received.sort_by_key(|(connection, _)| *connection);
        Ok(received)
    }

    /// Sends a PING on each open connection and collects the responses that precede its PONG.
    fn flush(&mut self, received: &mut Vec<(u32, Value)>) -> io::Result<()> {
        let ping = encode_frame(&command(Type::Ping, Cmd::Ping(CommandPing {})), None);
        let mut waiting = Vec::new();
        for (number, connection) in &mut self.connections {
            if !connection.is_closed
                && !connection.write_failed
                && connection.socket.write_all(&ping).is_ok()
            {
                waiting.push(*number);
            }
        }
        let deadline = Instant::now() + TIMEOUT;
        while !waiting.is_empty() && Instant::now() < deadline {
            let mut ponged = Vec::new();
            self.poll(received, &mut ponged)?;
            let closed = self
                .connections
                .iter()
                .filter(|(_, connection)| connection.is_closed);
            ponged.extend(closed.map(|(number, _)| *number));
            waiting.retain(|number| !ponged.contains(number));
        }
        Ok(())
    }

    fn poll(&mut self, received: &mut Vec<(u32, Value)>, ponged: &mut Vec<u32>) -> io::Result<()> {
        for (number, connection) in &mut self.connections {
            for frame in connection.read()? {
                match &frame.command.cmd {
                    Some(Cmd::Ping(_)) => {
                        let pong = command(Type::Pong, Cmd::Pong(CommandPong {}));
                        connection.write_failed |= connection
                            .socket
                            .write_all(&encode_frame(&pong, None))
                            .is_err();
                    }
                    Some(Cmd::Pong(_)) => ponged.push(*number),
                    _ => {
                        let response = frame_to_json(&frame);
                        if let Some(ledger) = ledger_of(&response) {
                            self.ledger = Some(ledger);
                        }
                        received.push((*number, normalize(&response)));
                    }
                }
            }
            if connection.is_closed && !connection.buffer.is_empty() {
                connection.buffer.clear();
                received.push((*number, json!("closed")));
            }
        }
        Ok(())
    }
}

impl Connection {
    /// Returns the frames that have arrived, waiting briefly for data.
    fn read(&mut self) -> io::Result<Vec<Frame>> {
        if self.is_closed {
            return Ok(Vec::new());
        }
        self.socket
            .set_read_timeout(Some(Duration::from_millis(10)))?;
        let mut bytes = [0; 65536];
        match self.socket.read(&mut bytes) {
            Ok(0) => self.close(),
            Ok(count) => self.buffer.extend(bytes.iter().take(count)),
            Err(error) => match error.kind() {
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {}
                _ => self.close(),
            },
        }
        if self.is_closed {
            return Ok(Vec::new());
        }
        let mut frames = Vec::new();
        while let Some(frame) =
            decode_frame(&mut self.buffer, FRAME_BYTES_MAX).map_err(io::Error::other)?
        {
            frames.push(frame);
        }
        Ok(frames)
    }

    /// Leaves one byte in the buffer to mark that the close has not been reported yet.
    fn close(&mut self) {
        self.is_closed = true;
        self.buffer.clear();
        self.buffer.put_u8(0);
    }
}

fn command(kind: Type, body: Cmd) -> BaseCommand {
    BaseCommand {
        r#type: kind.into(),
        cmd: Some(body),
    }
}

/// Encodes a line without checking required fields, so that the broker's validation can be tested.
pub(crate) fn parse_frame(line: &str) -> io::Result<Bytes> {
    let parts = hulse_transcript::node::parse(line).map_err(io::Error::other)?;
    let command = parse_command(&parts).map_err(io::Error::other)?;
    let entry = parts.entry.and_then(from_hex);
    Ok(encode_frame(&command, entry.as_ref()))
}

fn encode_frame(command: &BaseCommand, entry: Option<&Bytes>) -> Bytes {
    let command = command.encode_to_vec();
    let entry_bytes = entry.map_or(0, Bytes::len);
    let length = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let mut frame = BytesMut::new();
    frame.put_u32(length(4 + command.len() + entry_bytes));
    frame.put_u32(length(command.len()));
    frame.extend_from_slice(&command);
    if let Some(entry) = entry {
        frame.extend_from_slice(entry);
    }
    frame.freeze()
}

/// A command as JSON: its name, its fields, the bytes of its entry.
fn frame_to_json(frame: &Frame) -> Value {
    let text = print_command(&frame.command);
    let Ok(parts) = hulse_transcript::node::parse(&text) else {
        return json!({"command": text});
    };
    let mut fields = object(&parts.fields);
    fields.insert("command".to_owned(), json!(parts.name));
    if let Some(entry) = &frame.payload {
        let mut hex = String::new();
        hulse_transcript::command::push_hex(&mut hex, entry);
        fields.insert("entry".to_owned(), json!(hex));
    }
    Value::Object(fields)
}

fn object(fields: &[(String, Node)]) -> Map<String, Value> {
    let fields = fields.iter();
    fields
        .map(|(name, node)| (name.clone(), value(node)))
        .collect()
}

fn value(node: &Node) -> Value {
    match node {
        Node::Word(word) => match word.parse::<i64>() {
            Ok(number) => json!(number),
            Err(_) => json!(word),
        },
        Node::Text(text) => json!(text),
        Node::List(all) => all.iter().map(value).collect(),
        Node::Group(fields) => Value::Object(object(fields)),
    }
}

fn ledger_of(response: &Value) -> Option<String> {
    let id = response.get("message_id")?.get("ledgerId")?;
    Some(id.to_string())
}
