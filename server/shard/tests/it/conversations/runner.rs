//! Runs whole-broker transcripts. `conversations/broker/README.md` describes the notation.
//!
//! After each line, the broker and clients run until idle. Output is grouped by client, because
//! order is guaranteed only per client.

mod clients;
mod consumer_requests;
mod entries;
mod inspection;
mod lines;
pub mod test_broker;
mod why;

use clients::{Connection, Handle, Output, Role};
use hulse_model::{Instant, Position, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandConnect, CommandPong, MessageIdData, ServerError};
use std::collections::BTreeMap;
use test_broker::{ClientEvent, TestBroker};

/// A test broker and its clients.
pub struct TranscriptRunner {
    broker: TestBroker,
    connections: BTreeMap<String, Connection>,
    /// In order of first appearance.
    handles: Vec<Handle>,
    /// Each request with its client's name, by request id.
    requests: BTreeMap<u64, (String, Request)>,
    last_request: u64,
    /// The labels of the entries whose position a client has seen.
    labels: BTreeMap<(TopicName, Position), String>,
    /// The topic of each `why` request, indexed by request id minus 1.
    explained_topics: Vec<TopicName>,
    notes: Vec<String>,
    is_shutting_down: bool,
}

/// A request that expects a response.
#[derive(Clone, PartialEq)]
enum Request {
    Open,
    Close,
    Ack(String),
    Seek,
    Unsubscribe,
    LastMessage,
    Lookup(String),
    Partitions(String),
}

type RunResult<T> = Result<T, String>;

impl TranscriptRunner {
    pub fn new(shard_count: usize) -> TranscriptRunner {
        TranscriptRunner {
            broker: TestBroker::new(shard_count),
            connections: BTreeMap::new(),
            handles: Vec::new(),
            requests: BTreeMap::new(),
            last_request: 0,
            labels: BTreeMap::new(),
            explained_topics: Vec::new(),
            notes: Vec::new(),
            is_shutting_down: false,
        }
    }

    /// Runs a line and returns its output.
    pub fn play(&mut self, line: &str) -> RunResult<Vec<String>> {
        if !line.starts_with("with ") && !self.broker.is_open() && self.handles.is_empty() {
            self.broker.open();
        }
        self.execute(line)?;
        self.process_responses()?;
        self.finish_shutdown_if_idle();
        self.record_explanations();
        let mut output: Vec<String> = self
            .handles
            .iter_mut()
            .flat_map(Handle::take_output)
            .collect();
        let reports = self.broker.take_reports();
        output.append(&mut self.notes);
        output.extend(
            reports
                .iter()
                .map(|text| format!("an operator reads: {}", self.with_names(text))),
        );
        Ok(output)
    }

    /// Checks the topics' invariants and that none is stalled.
    pub fn check(&self) {
        self.broker.check();
    }

    fn finish_shutdown_if_idle(&mut self) {
        if self.is_shutting_down && self.broker.is_idle() {
            self.is_shutting_down = false;
            self.broker.close_log();
            self.notes
                .push("the broker is gone, everything is saved".to_owned());
        }
    }

    /// Passes the broker's frames to the clients until both are idle.
    fn process_responses(&mut self) -> RunResult<()> {
        loop {
            self.broker.run_until_idle();
            let arrived = self.broker.take_received();
            if arrived.is_empty() {
                return Ok(());
            }
            for (session, arrival) in arrived {
                let found = self.connections.iter().find(|(_, c)| c.session == session);
                let Some((name, connection)) = found else {
                    continue;
                };
                let (name, is_silent) = (name.clone(), connection.is_silent);
                match arrival {
                    ClientEvent::Closed(reason) => self.on_closed(&name, &reason),
                    ClientEvent::Frame(..) if is_silent => {}
                    ClientEvent::Frame(command, payload) => {
                        let command = command.cmd.ok_or("a command without a body")?;
                        self.on_frame(&name, command, payload)?;
                    }
                }
            }
        }
    }

    fn on_closed(&mut self, connection: &str, reason: &str) {
        self.connections.remove(connection);
        let mut names = Vec::new();
        for handle in &mut self.handles {
            if handle.connection == connection {
                handle.is_open = false;
                names.push(handle.name.clone());
            }
        }
        self.notes.push(format!(
            "the connection of {} is closed: {reason}",
            names.join(", ")
        ));
    }

    fn on_frame(
        &mut self,
        connection: &str,
        command: Cmd,
        payload: Option<bytes::Bytes>,
    ) -> RunResult<()> {
        match command {
            Cmd::Connected(_) | Cmd::Pong(_) => {}
            Cmd::Ping(_) => self.send(connection, Cmd::Pong(CommandPong {}), None)?,
            Cmd::ProducerSuccess(success) if !success.producer_ready() => {
                let (name, _) = self.request(success.request_id())?;
                self.handle(&name)?.reconnects = true;
                self.add_output(&name, "waits for its turn".to_owned())?;
            }
            Cmd::ProducerSuccess(success) => {
                let epoch = success.topic_epoch;
                let mut text = match epoch {
                    Some(epoch) => format!("is open in epoch {epoch}"),
                    None => "is open".to_owned(),
                };
                if let Some(version) = success.schema_version().first_chunk::<8>() {
                    let version = i64::from_be_bytes(*version);
                    text = format!("{text}, its schema is version {version}");
                }
                let handle = self.mark_open(success.request_id())?;
                if let Role::Producer(producer) = &mut handle.role {
                    producer.topic_epoch = epoch;
                }
                if let Role::Producer(producer) = &mut handle.role
                    && producer.name.is_none()
                {
                    producer.name = success.producer_name.clone();
                    handle.output.push(Output::Other(
                        "is open, with a name that the broker made".to_owned(),
                    ));
                } else {
                    handle.output.push(Output::Other(text));
                }
                self.send_initial_commands(success.request_id())?;
            }
            Cmd::Success(success) => match self.request(success.request_id())? {
                (_, Request::Open) => {
                    let handle = self.mark_open(success.request_id())?;
                    handle
                        .output
                        .push(Output::Other("is subscribed".to_owned()));
                    self.send_initial_commands(success.request_id())?;
                }
                (name, request) => self.on_success(&name, &request)?,
            },
            Cmd::Error(error) => {
                let (name, _) = self.request(error.request_id())?;
                let fatal_errors = [
                    ServerError::ProducerFenced,
                    ServerError::TopicTerminatedError,
                ];
                if fatal_errors.contains(&error.error()) {
                    // Clients do not retry after these errors.
                    self.handle(&name)?.reconnects = false;
                }
                let text = clients::error(error.error() as i32, error.message.as_deref());
                self.add_output(&name, format!("is refused: {text}"))?;
            }
            Cmd::GetLastMessageIdResponse(response) => self.on_last_message_id(&response)?,
            Cmd::SendReceipt(receipt) => {
                let handle = self.by_id(receipt.producer_id())?;
                let label = handle.complete_send(receipt.sequence_id());
                handle.output.push(Output::Receipt(label.clone()));
                let topic = handle.topic_name();
                self.record_label(topic, receipt.message_id.as_ref(), label);
            }
            Cmd::SendError(error) => {
                let handle = self.by_id(error.producer_id())?;
                let label = handle.complete_send(error.sequence_id());
                let text = clients::error(error.error() as i32, error.message.as_deref());
                handle
                    .output
                    .push(Output::Other(format!("may not send {label}: {text}")));
            }
            Cmd::Message(message) => {
                let handle = self.by_id(message.consumer_id())?;
                let label = handle.on_message(&message, &payload.unwrap_or_default());
                let topic = handle.topic_name();
                self.record_label(topic, message.message_id.as_ref(), label);
            }
            Cmd::ActiveConsumerChange(change) => {
                let text = match change.is_active() {
                    true => "hears that it is the active one",
                    false => "hears that it is not the active one",
                };
                let handle = self.by_id(change.consumer_id())?;
                handle.output.push(Output::Other(text.to_owned()));
            }
            Cmd::ReachedEndOfTopic(end) => {
                let handle = self.by_id(end.consumer_id())?;
                let text = "hears that nothing more will come".to_owned();
                handle.output.push(Output::Other(text));
            }
            Cmd::AckResponse(response) => {
                let (name, request) = self.request(response.request_id())?;
                let Request::Ack(what) = request else {
                    return Err("unexpected ACK_RESPONSE".to_owned());
                };
                let text = match response.error {
                    Some(code) => {
                        let text = clients::error(code, response.message.as_deref());
                        format!("may not ack {what}: {text}")
                    }
                    None => format!("has a receipt for its ack of {what}"),
                };
                self.add_output(&name, text)?;
            }
            Cmd::TopicMigrated(migrated) => {
                let handle = self.by_id(migrated.resource_id())?;
                let text = format!(
                    "is told that its topic is at {}",
                    migrated.broker_service_url()
                );
                handle.output.push(Output::Other(text));
            }
            Cmd::CloseProducer(close) => self.on_closed_by_broker(close.producer_id())?,
            Cmd::CloseConsumer(close) => self.on_closed_by_broker(close.consumer_id())?,
            Cmd::LookupTopicResponse(response) => {
                let (name, request) = self.request(response.request_id())?;
                let Request::Lookup(topic) = request else {
                    return Err("unexpected LOOKUP_RESPONSE".to_owned());
                };
                let text = match response.error {
                    Some(code) => clients::error(code, response.message.as_deref()),
                    None => response.broker_service_url().to_owned(),
                };
                self.add_output(&name, format!("is told where {topic} is: {text}"))?;
            }
            Cmd::PartitionMetadataResponse(response) => {
                self.on_partitions(&response)?;
            }
            other => return Err(format!("unexpected {other:?}")),
        }
        Ok(())
    }

    fn on_partitions(
        &mut self,
        response: &hulse_pulsar_wire::proto::CommandPartitionedTopicMetadataResponse,
    ) -> RunResult<()> {
        let (name, request) = self.request(response.request_id())?;
        let Request::Partitions(topic) = request else {
            return Err("unexpected PARTITIONED_METADATA_RESPONSE".to_owned());
        };
        let text = match response.error {
            Some(code) => clients::error(code, response.message.as_deref()),
            None => format!("{}", response.partitions()),
        };
        self.add_output(&name, format!("is told the partitions of {topic}: {text}"))
    }

    fn on_closed_by_broker(&mut self, id: u64) -> RunResult<()> {
        let handle = self.by_id(id)?;
        handle.is_open = false;
        let text = "is told to look its topic up again".to_owned();
        handle.output.push(Output::Other(text));
        Ok(())
    }

    fn mark_open(&mut self, request_id: u64) -> RunResult<&mut Handle> {
        let (name, _) = self.request(request_id)?;
        let handle = self.handle(&name)?;
        handle.is_open = true;
        handle.reconnects = true;
        Ok(handle)
    }

    fn send_initial_commands(&mut self, request_id: u64) -> RunResult<()> {
        let (name, _) = self.request(request_id)?;
        let handle = self.handle(&name)?;
        let connection = handle.connection.clone();
        for (command, payload) in handle.commands_after_open() {
            self.send(&connection, command, payload)?;
        }
        Ok(())
    }

    fn record_label(&mut self, topic: TopicName, id: Option<&MessageIdData>, label: String) {
        if let Some(id) = id {
            let position = Position::from_wire(id.ledger_id(), id.entry_id());
            self.labels.insert((topic, position), label);
        }
    }

    /// Replaces the positions in `text` with entry labels.
    fn with_names(&self, text: &str) -> String {
        let words = text.split(' ').map(|word| {
            let entry = self.labels.iter().find(|((topic, position), _)| {
                text.contains(topic.as_str()) && position.to_string() == word
            });
            entry.map_or(word, |(_, label)| label.as_str())
        });
        words.collect::<Vec<_>>().join(" ")
    }

    /// The last entry known to be at or before a position.
    fn name_of(&self, topic: &TopicName, position: Position) -> String {
        let known = self.labels.iter();
        let mut before =
            known.filter(|((entry_topic, at), _)| entry_topic == topic && *at <= position);
        before
            .next_back()
            .map_or("none", |(_, label)| label)
            .to_owned()
    }

    fn handle(&mut self, name: &str) -> RunResult<&mut Handle> {
        let found = self.handles.iter_mut().find(|handle| handle.name == name);
        found.ok_or(format!("unknown client {name}"))
    }

    fn by_id(&mut self, id: u64) -> RunResult<&mut Handle> {
        let found = self.handles.iter_mut().find(|handle| handle.id == id);
        found.ok_or(format!("unknown client id {id}"))
    }

    fn add_output(&mut self, name: &str, text: String) -> RunResult<()> {
        self.handle(name)?.output.push(Output::Other(text));
        Ok(())
    }

    fn request(&self, id: u64) -> RunResult<(String, Request)> {
        let found = self.requests.get(&id).cloned();
        found.ok_or(format!("unknown request id {id}"))
    }

    fn new_request(&mut self, name: &str, request: Request) -> u64 {
        self.last_request += 1;
        self.requests
            .insert(self.last_request, (name.to_owned(), request));
        self.last_request
    }

    fn send(
        &mut self,
        connection: &str,
        command: Cmd,
        payload: Option<bytes::Bytes>,
    ) -> RunResult<()> {
        let found = self.connections.get(connection);
        let session = found
            .ok_or(format!("{connection} is not connected"))?
            .session;
        self.broker.send(session, command, payload);
        Ok(())
    }

    fn connect(&mut self, connection: &str) {
        if self.connections.contains_key(connection) {
            return;
        }
        let session = self.broker.connect();
        let connect = CommandConnect {
            client_version: Some("Pulsar-Java-v4.0.0".to_owned()),
            protocol_version: Some(21),
            ..Default::default()
        };
        self.broker.send(session, Cmd::Connect(connect), None);
        let opened = Connection {
            session,
            is_silent: false,
        };
        self.connections.insert(connection.to_owned(), opened);
    }

    fn advance_time(&mut self, millis: u64) -> RunResult<()> {
        let end = self.broker.instant().after(test_broker::millis(millis));
        loop {
            let next = self.broker.next_deadline().filter(|next| *next <= end);
            let instant: Instant = next.unwrap_or(end);
            self.broker.advance_to(instant);
            self.process_responses()?;
            if next.is_none() {
                return Ok(());
            }
        }
    }
}
