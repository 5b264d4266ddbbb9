//! A minimal client and echo program in one task. It answers every disruption by starting over on
//! a new connection.

use crate::program::{Program, Status};
use bytes::{Bytes, BytesMut};
use hulse_lens::frames::{Chunk, FrameReader};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::frame::{Frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{BaseCommand, CommandMessage, MessageMetadata};
use hulse_transcript::{node, parse_command};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::task::JoinHandle;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    None,
    /// Legal: it returns permits only after three messages beyond its window.
    LatePermits,
    OnePermitForCorruptBatch,
    PermitsForAckedMessages,
    IgnoresAckSet,
    IgnoresChecksum,
    RequiresChecksum,
    DeliversTwice,
    NoResend,
    AcksWholeBatch,
    FloatIds,
    BadChecksum,
    LargeQueue,
    NoPong,
}

pub struct TestProgram {
    bug: Bug,
    task: Option<JoinHandle<()>>,
    /// Set once the client will never react, which lets the timeout pass at once.
    is_stuck: Arc<AtomicBool>,
}

impl TestProgram {
    pub fn new(bug: Bug) -> TestProgram {
        let is_stuck = Arc::default();
        TestProgram {
            bug,
            task: None,
            is_stuck,
        }
    }
}

impl Program for TestProgram {
    fn begin(&mut self, url: &str) -> std::io::Result<()> {
        let mut client = Client {
            bug: self.bug,
            service: url.replace("pulsar://", ""),
            is_stuck: Arc::clone(&self.is_stuck),
            unconfirmed: None,
            sequence_id: 0,
        };
        self.task = Some(tokio::spawn(async move {
            while client.run().await.is_none() {}
        }));
        Ok(())
    }

    fn status(&mut self) -> Status {
        match self.task.as_ref().is_some_and(JoinHandle::is_finished) {
            true => Status::Done,
            false => Status::Running,
        }
    }

    fn time_within(&mut self, interval: Duration) -> Duration {
        match self.is_stuck.load(Ordering::Relaxed) {
            true => interval * 1000,
            false => interval * 5,
        }
    }

    fn kill(&mut self) -> Vec<String> {
        self.task.take().unwrap().abort();
        vec!["<log> & \"\x1b".to_owned()]
    }
}

/// Its methods return `None` when the client must start over.
struct Connection {
    reader: FrameReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    messages: VecDeque<(CommandMessage, Bytes)>,
}

fn command(text: &str) -> BaseCommand {
    parse_command(&node::parse(text).unwrap()).unwrap()
}

impl Connection {
    async fn open(address: &str, more_fields: &str) -> Option<Connection> {
        let socket = TcpStream::connect(address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let (reader, writer) = socket.into_split();
        let mut connection = Connection {
            reader: FrameReader::new(reader),
            writer,
            messages: VecDeque::new(),
        };
        let flags = "feature_flags={supports_broker_entry_metadata=true}";
        connection
            .request(&format!(
                r#"CONNECT client_version="test" {flags}{more_fields}"#
            ))
            .await?;
        Some(connection)
    }

    async fn send(&mut self, text: &str) -> Option<()> {
        let mut bytes = BytesMut::new();
        encode_command(&command(text), &mut bytes);
        self.writer.write_all(&bytes).await.ok()
    }

    /// Queues a MESSAGE, and returns any command that is not an error.
    async fn read(&mut self) -> Option<Cmd> {
        let Chunk::Frame(frame, _) = self.reader.next().await.ok()?? else {
            return None;
        };
        let Frame { command, payload } = *frame;
        match command.cmd? {
            Cmd::Error(_) | Cmd::SendError(_) | Cmd::CloseConsumer(_) | Cmd::CloseProducer(_) => {
                None
            }
            Cmd::Message(message) => {
                self.messages.push_back((message.clone(), payload?));
                Some(Cmd::Message(message))
            }
            command => Some(command),
        }
    }

    async fn response(&mut self) -> Option<Cmd> {
        loop {
            match self.read().await? {
                Cmd::Message(_) => {}
                response => return Some(response),
            }
        }
    }

    async fn request(&mut self, text: &str) -> Option<Cmd> {
        self.send(text).await?;
        self.response().await
    }
}

struct Client {
    bug: Bug,
    service: String,
    is_stuck: Arc<AtomicBool>,
    unconfirmed: Option<Bytes>,
    sequence_id: u64,
}

impl Client {
    async fn connect(&self) -> Option<Connection> {
        let mut connection = Connection::open(&self.service, "").await?;
        loop {
            let lookup = connection
                .request(r#"LOOKUP topic="in" request_id=1"#)
                .await?;
            let Cmd::LookupTopicResponse(found) = lookup else {
                return None;
            };
            let address = found.broker_service_url.as_ref()?.replace("pulsar://", "");
            let proxied = format!(r#" proxy_to_broker_url="{address}""#);
            connection = match found.proxy_through_service_url() {
                true => Connection::open(&self.service, &proxied).await?,
                false => Connection::open(&address, "").await?,
            };
            if found.response() == LookupType::Connect {
                return Some(connection);
            }
        }
    }

    async fn run(&mut self) -> Option<()> {
        let mut connection = self.connect().await?;
        connection
            .request(r#"PRODUCER topic="out" producer_id=1 request_id=2"#)
            .await?;
        if let Some(payload) = self
            .unconfirmed
            .take()
            .filter(|_| self.bug != Bug::NoResend)
        {
            self.publish(&mut connection, payload).await?;
        }
        let subscribe =
            r#"SUBSCRIBE topic="in" subscription="s" subType=Shared consumer_id=1 request_id=3"#;
        connection.request(subscribe).await?;
        let mut owed = if self.bug == Bug::LargeQueue {
            1000
        } else {
            10
        };
        let (mut threshold, mut entries, mut chunks) = (0, 3, Vec::new());
        loop {
            if owed >= threshold && (entries >= 3 || self.bug != Bug::LatePermits) {
                connection
                    .send(&format!("FLOW consumer_id=1 messagePermits={owed}"))
                    .await?;
                (owed, entries) = (0, 0);
                threshold = if self.bug == Bug::LatePermits { 13 } else { 5 };
            }
            while connection.messages.is_empty() {
                match connection.read().await? {
                    Cmd::Ping(_) if self.bug == Bug::NoPong => {
                        self.is_stuck.store(true, Ordering::Relaxed)
                    }
                    Cmd::Ping(_) => connection.send("PONG").await?,
                    _ => {}
                }
            }
            let (message, entry) = connection.messages.pop_front()?;
            let (permits, payloads) = self.unpack(&message, &entry, &mut chunks);
            (owed, entries) = (owed + permits, entries + 1);
            let id = message.message_id?;
            let ledger = if self.bug == Bug::FloatIds {
                id.ledger_id() as f64 as u64
            } else {
                id.ledger_id()
            };
            let ack = format!(
                "ACK consumer_id=1 ack_type=Individual message_id=[{{ledgerId={ledger} entryId={}}}]",
                id.entry_id()
            );
            for payload in payloads {
                if payload == "stop" {
                    return connection
                        .request("CLOSE_CONSUMER consumer_id=1 request_id=4")
                        .await
                        .map(drop);
                }
                self.publish(&mut connection, payload).await?;
                if self.bug == Bug::AcksWholeBatch {
                    connection.send(&ack).await?;
                }
            }
            connection.send(&ack).await?;
        }
    }

    /// The permits to return for an entry, and the payloads for the application.
    fn unpack(
        &self,
        message: &CommandMessage,
        entry: &Bytes,
        chunks: &mut Vec<u8>,
    ) -> (u32, Vec<Bytes>) {
        let headers = EntryHeaders::parse(entry).unwrap();
        let metadata = MessageMetadata::decode(headers.metadata).unwrap();
        let size = metadata.num_messages_in_batch().unsigned_abs();
        let is_corrupt = match self.bug {
            Bug::IgnoresChecksum => false,
            Bug::RequiresChecksum => headers.checksum.is_none(),
            _ => headers.verify_checksum().is_err() || metadata.compression.is_some(),
        };
        if is_corrupt {
            return (
                if self.bug == Bug::OnePermitForCorruptBatch {
                    1
                } else {
                    size
                },
                Vec::new(),
            );
        }
        if metadata.num_messages_in_batch.is_none() {
            chunks.extend_from_slice(headers.payload);
            if metadata.chunk_id() + 1 < metadata.num_chunks_from_msg() {
                return (1, Vec::new());
            }
            let copies = if self.bug == Bug::DeliversTwice { 2 } else { 1 };
            return (1, vec![std::mem::take(chunks).into(); copies]);
        }
        let ack_set = message
            .ack_set
            .first()
            .filter(|_| self.bug != Bug::IgnoresAckSet);
        let permits = ack_set.filter(|_| self.bug != Bug::PermitsForAckedMessages);
        let batch = (0..).zip(BatchIter::new(entry.slice_ref(headers.payload), size).flatten());
        let batch = batch.filter(|(index, _)| ack_set.is_none_or(|bits| bits & (1 << index) != 0));
        (
            permits.map_or(size, |bits| bits.count_ones()),
            batch.map(|(_, it)| it.payload).collect(),
        )
    }

    async fn publish(&mut self, connection: &mut Connection, payload: Bytes) -> Option<()> {
        let entry = encode_entry(&MessageMetadata::default(), &payload);
        self.unconfirmed = Some(payload);
        let send = command(&format!(
            "SEND producer_id=1 sequence_id={}",
            self.sequence_id
        ));
        let mut bytes = BytesMut::new();
        encode_payload_header(&send, entry.len(), &mut bytes);
        bytes.extend_from_slice(&entry);
        *bytes.last_mut()? ^= u8::from(self.bug == Bug::BadChecksum);
        connection.writer.write_all(&bytes).await.ok()?;
        connection.response().await?;
        (self.unconfirmed, self.sequence_id) = (None, self.sequence_id + 1);
        Some(())
    }
}
