//! A client that uses many topics on one connection. Unlike a real client it has no backoff that
//! would hide the broker's time, and it costs the shared cores little.

use anyhow::{Context, Result, bail, ensure};
use bytes::BytesMut;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_transcript::{node, parse_command};
use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The topics that are being opened at a time.
const WINDOW: usize = 500;
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long no topic may finish.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// A request that has an id.
#[derive(Clone, Copy)]
enum Step {
    Lookup { is_authoritative: bool },
    Subscribe,
    Produce,
    Acknowledge,
}

/// Its producers and consumers stay until it is dropped.
pub struct Client {
    url: String,
    socket: TcpStream,
    output: BytesMut,
    /// The topic and the step of each request id.
    requests: BTreeMap<u64, (u64, Step)>,
    last_request: u64,
    retries: VecDeque<(Instant, u64, Step)>,
    last_error: String,
    /// The payload that the current round sends and waits for.
    payload: String,
}

impl Client {
    /// The broker must come to own all topics.
    pub fn connect(url: &str) -> Result<Client> {
        let socket = TcpStream::connect(url.trim_start_matches("pulsar://"))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(RETRY_DELAY))?;
        let mut client = Client {
            url: url.to_owned(),
            socket,
            output: BytesMut::new(),
            requests: BTreeMap::new(),
            last_request: 0,
            retries: VecDeque::new(),
            last_error: String::new(),
            payload: format!("sent through {url}"),
        };
        client.send(r#"CONNECT client_version="bench" protocol_version=21"#, &[])?;
        Ok(client)
    }

    /// On each of `count` topics: looks it up, subscribes, publishes a message, receives it and
    /// acknowledges it with a receipt. The connection is then kept alive in the background.
    pub fn use_topics(mut self, count: u64) -> Result<Connected> {
        let (mut input, mut buffer) = (BytesMut::new(), vec![0; 1 << 16]);
        let (mut unstarted, mut done, mut progress_at) = (0..count, 0, Instant::now());
        while done < count {
            let now = Instant::now();
            ensure!(
                now < progress_at + STALL_TIMEOUT,
                "only {done} of {count} topics work; the last error: {}",
                self.last_error
            );
            while let Some((_, topic, step)) = self.retries.pop_front_if(|it| it.0 <= now) {
                self.request(topic, step)?;
            }
            self.socket.write_all(&self.output.split())?;
            match self.socket.read(&mut buffer) {
                Ok(0) => bail!("the broker closed the connection"),
                Ok(bytes) => input.extend_from_slice(&buffer[..bytes]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error.into()),
            }
            while let Some(frame) = decode_frame(&mut input, 1 << 20)? {
                let payload = frame.payload.unwrap_or_default();
                let command = frame.command.cmd.context("a command has no body")?;
                let free = match command {
                    Cmd::Connected(_) => WINDOW,
                    Cmd::AckResponse(response) => {
                        ensure!(response.error.is_none(), "{response:?}");
                        self.requests.remove(&response.request_id());
                        (done, progress_at) = (done + 1, now);
                        1
                    }
                    command => self.handle(command, &payload).map(|()| 0)?,
                };
                for topic in unstarted.by_ref().take(free) {
                    let is_authoritative = false;
                    self.request(topic, Step::Lookup { is_authoritative })?;
                }
            }
        }
        self.send("PING", &[])?;
        Connected::keep_alive(self.socket, self.output)
    }

    fn handle(&mut self, command: Cmd, entry: &[u8]) -> Result<()> {
        match command {
            Cmd::LookupTopicResponse(it) => {
                let (topic, _) = self.answered(it.request_id())?;
                let is_here = it.broker_service_url() == self.url;
                let is_authoritative = is_here && it.authoritative();
                match it.response() {
                    LookupType::Connect if is_here => self.request(topic, Step::Subscribe)?,
                    LookupType::Redirect if is_here => {
                        self.request(topic, Step::Lookup { is_authoritative })?;
                    }
                    _ => self.retry(topic, Step::Lookup { is_authoritative }, &it),
                }
            }
            Cmd::Success(it) => {
                let (topic, _) = self.answered(it.request_id())?;
                self.send(&format!("FLOW consumer_id={topic} messagePermits=10"), &[])?;
                self.request(topic, Step::Produce)?;
            }
            Cmd::ProducerSuccess(it) => {
                let (topic, _) = self.answered(it.request_id())?;
                let metadata = MessageMetadata {
                    producer_name: it.producer_name,
                    sequence_id: Some(0),
                    publish_time: Some(1),
                    ..MessageMetadata::default()
                };
                let entry = encode_entry(&metadata, self.payload.as_bytes());
                self.send(&format!("SEND producer_id={topic} sequence_id=0"), &entry)?;
            }
            // Apache Pulsar may deliver the message of an earlier round again.
            Cmd::Message(it) if entry.ends_with(self.payload.as_bytes()) => {
                let topic = it.consumer_id();
                let id = it.message_id.context("a message has no id")?;
                let (ledger, entry) = (id.ledger_id(), id.entry_id());
                let request = self.new_request(topic, Step::Acknowledge);
                let ack = format!(
                    "ACK consumer_id={topic} ack_type=Individual request_id={request} \
                     message_id=[{{ledgerId={ledger} entryId={entry}}}]"
                );
                self.send(&ack, &[])?;
            }
            Cmd::Error(it) => {
                let (topic, step) = self.answered(it.request_id())?;
                self.retry(topic, step, &it);
            }
            Cmd::Ping(_) => self.send("PONG", &[])?,
            Cmd::Message(_) | Cmd::SendReceipt(_) | Cmd::ActiveConsumerChange(_) => {}
            other => bail!("the broker sent {other:?}"),
        }
        Ok(())
    }

    fn answered(&mut self, request: u64) -> Result<(u64, Step)> {
        (self.requests.remove(&request)).context("a response has no request")
    }

    fn retry(&mut self, topic: u64, step: Step, error: &dyn std::fmt::Debug) {
        self.last_error = format!("{error:?}");
        (self.retries).push_back((Instant::now() + RETRY_DELAY, topic, step));
    }

    fn new_request(&mut self, topic: u64, step: Step) -> u64 {
        self.last_request += 1;
        self.requests.insert(self.last_request, (topic, step));
        self.last_request
    }

    fn request(&mut self, topic: u64, step: Step) -> Result<()> {
        let command = match step {
            Step::Lookup { is_authoritative } => format!("LOOKUP authoritative={is_authoritative}"),
            Step::Subscribe => {
                format!(r#"SUBSCRIBE subscription="s" subType=Shared consumer_id={topic}"#)
            }
            Step::Produce => format!("PRODUCER producer_id={topic}"),
            Step::Acknowledge => bail!("an acknowledgment failed: {}", self.last_error),
        };
        let request = self.new_request(topic, step);
        let name = format!("persistent://public/default/topic-{topic}");
        self.send(
            &format!("{command} topic={name:?} request_id={request}"),
            &[],
        )
    }

    fn send(&mut self, line: &str, entry: &[u8]) -> Result<()> {
        let command = parse_command(&node::parse(line)?)?;
        match entry.len() {
            0 => encode_command(&command, &mut self.output),
            length => encode_payload_header(&command, length, &mut self.output),
        }
        self.output.extend_from_slice(entry);
        Ok(())
    }
}

/// An idle connection, which ends when this is dropped.
pub struct Connected(TcpStream);

impl Connected {
    fn keep_alive(socket: TcpStream, ping: BytesMut) -> Result<Connected> {
        let mut own = socket.try_clone()?;
        std::thread::spawn(move || {
            while own.write_all(&ping).is_ok() {
                std::thread::sleep(Duration::from_secs(5));
            }
        });
        Ok(Connected(socket))
    }
}

impl Drop for Connected {
    fn drop(&mut self) {
        // The broker may have been killed.
        self.0.shutdown(std::net::Shutdown::Both).ok();
    }
}
