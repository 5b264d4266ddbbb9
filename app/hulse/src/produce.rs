//! `hulse produce`: messages from the command line or from stdin.

mod source;

use crate::{ProduceArguments, exit};
use hulse_client_core::{ClientError, ClientEvent, ClientRequest, CreateProducer, OutMessage};
use hulse_connection::{Connection, ConnectionError};
use hulse_model::hash::java_string_hash;
use hulse_model::{NameError, Position, ProducerId, TopicName};
use source::InputMessage;
use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;
use thiserror::Error;
use tokio::sync::OwnedSemaphorePermit;

/// The producer id for a non-partitioned topic. Partition producers use the following ids.
const PRODUCER: ProducerId = 1;

/// Maximum messages awaiting a receipt.
const PENDING_MAX: usize = 500;

/// Why messages could not be sent.
#[derive(Debug, Error)]
enum ProduceError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("{0}")]
    Options(String),
    #[error("cannot create a producer on {0}: {1}")]
    Rejected(String, ClientError),
    #[error("{stored} messages were stored, then one failed: {error}")]
    SendFailed { stored: u64, error: ClientError },
    #[error(
        "message {number} was not stored: {error}; of the {submitted} that were sent, {stored} were stored"
    )]
    SomeFailed {
        number: u64,
        error: ClientError,
        submitted: u64,
        stored: u64,
    },
    #[error("{stored} messages were stored, and the outcome of {unknown} more is unknown: {error}")]
    ConnectionLost {
        stored: u64,
        unknown: u64,
        error: ConnectionError,
    },
    #[error("{stored} messages were stored, then stdin could not be read: {error}")]
    Stdin { stored: u64, error: io::Error },
}

/// Sends the messages and waits for every receipt.
pub fn run(arguments: &ProduceArguments) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return exit::with_error(exit::FAILED, &format!("cannot start: {error}")),
    };
    let outcome = runtime.block_on(produce(arguments));
    // A thread may still wait for stdin.
    runtime.shutdown_background();
    match outcome {
        Ok(line) => exit::print_lines(&[line]),
        Err(
            error @ (ProduceError::Topic(_)
            | ProduceError::Connection(ConnectionError::BadUrl(_))
            | ProduceError::Options(_)),
        ) => exit::with_error(exit::USAGE, &error),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

async fn produce(arguments: &ProduceArguments) -> Result<String, ProduceError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let settings = arguments
        .connection
        .settings(&arguments.url)
        .map_err(ProduceError::Options)?;
    let mut connection = Connection::open_with_settings(&arguments.url, settings).await?;
    let mut progress = Progress::default();
    let sent = send_all(arguments, &topic, &mut connection, &mut progress).await;
    match sent {
        Err(ProduceError::Connection(error)) if progress.submitted > 0 => {
            Err(ProduceError::ConnectionLost {
                stored: progress.stored,
                unknown: progress.in_flight.len() as u64,
                error,
            })
        }
        Err(error) => Err(error),
        Ok(Some(error)) if progress.failed.is_none() => Err(ProduceError::Stdin {
            stored: progress.stored,
            error,
        }),
        Ok(_) => progress.outcome(&topic),
    }
}

/// Runs until every message read is confirmed or failed. Returns the stdin error, if any.
async fn send_all(
    arguments: &ProduceArguments,
    topic: &TopicName,
    connection: &mut Connection,
    progress: &mut Progress,
) -> Result<Option<io::Error>, ProduceError> {
    let producers = open(connection, topic, progress).await?;
    let mut round_robin = producers.iter().copied().cycle();
    // Route keys to partitions as Pulsar's CLI does.
    let key_route = arguments.key.as_deref().map(java_string_hash);
    let key_route = key_route.map(|hash| producers[hash as usize % producers.len()]);
    let mut source = source::messages(arguments, connection.max_message_size());
    let mut exhausted = false;
    let mut read_error = None;
    // Wait for all pending sends so that the reported count is exact.
    while !exhausted || connection.pending_sends() > 0 {
        tokio::select! {
            biased;
            event = connection.next() => progress.handle_event(topic, event?)?,
            message = source.recv(), if !exhausted && connection.pending_sends() < PENDING_MAX => match message {
                Some(Ok(InputMessage { payload, permit })) => connection.request(ClientRequest::Send {
                    producer_id: key_route.or_else(|| round_robin.next()).unwrap_or(PRODUCER),
                    token: progress.begin(permit),
                    messages: vec![OutMessage { payload, key: arguments.key.clone(), ..OutMessage::default() }],
                    batch: false,
                }),
                // Messages read before the error are still sent.
                Some(Err(error)) => read_error = Some(error),
                None => exhausted = true,
            },
        }
        exhausted |= progress.failed.is_some();
    }
    for producer_id in &producers {
        connection.request(ClientRequest::CloseProducer(*producer_id));
    }
    let mut open = producers.len();
    while open > 0 {
        match connection.next().await? {
            ClientEvent::ProducerClosed { .. } => open -= 1,
            ClientEvent::Disconnected => break,
            event => progress.handle_event(topic, event)?,
        }
    }
    Ok(read_error)
}

/// Creates one producer, or one per partition.
async fn open(
    connection: &mut Connection,
    topic: &TopicName,
    progress: &mut Progress,
) -> Result<Vec<ProducerId>, ProduceError> {
    let create = |producer_id, topic: &TopicName| {
        ClientRequest::CreateProducer(CreateProducer {
            producer_id,
            topic: topic.as_str().to_owned(),
            ..Default::default()
        })
    };
    connection.request(create(PRODUCER, topic));
    loop {
        match connection.next().await? {
            ClientEvent::ProducerCreated { .. } => return Ok(vec![PRODUCER]),
            ClientEvent::ProducerFailed { error, .. } if error.partitions > 0 => {
                let mut producers = Vec::new();
                for (producer_id, index) in (PRODUCER + 1..).zip(0..error.partitions) {
                    connection.request(create(producer_id, &topic.partition_name(index)?));
                    producers.push(producer_id);
                }
                return Ok(producers);
            }
            event => progress.handle_event(topic, event)?,
        }
    }
}

/// Tracks sends and their outcomes.
#[derive(Default)]
struct Progress {
    /// Messages submitted so far. They are numbered from 1.
    submitted: u64,
    /// Memory permits of the messages awaiting a receipt.
    in_flight: BTreeMap<u64, OwnedSemaphorePermit>,
    /// The first failed message.
    failed: Option<(u64, ClientError)>,
    stored: u64,
    last: Option<Position>,
    /// Whether the blocked producer was already logged.
    warned_blocked: bool,
    /// Whether the current temporary rejection was already logged.
    warned_rejected: bool,
}

impl Progress {
    fn begin(&mut self, permit: OwnedSemaphorePermit) -> u64 {
        self.submitted += 1;
        self.in_flight.insert(self.submitted, permit);
        self.submitted
    }

    fn fail(&mut self, number: u64, error: ClientError) {
        if self
            .failed
            .as_ref()
            .is_none_or(|(first, _)| number < *first)
        {
            self.failed = Some((number, error));
        }
    }

    fn handle_event(&mut self, topic: &TopicName, event: ClientEvent) -> Result<(), ProduceError> {
        match event {
            ClientEvent::Sent {
                position, token, ..
            } => {
                self.in_flight.remove(&token);
                self.stored += 1;
                self.last = Some(position);
                Ok(())
            }
            ClientEvent::SendFailed { error, token, .. } => {
                self.in_flight.remove(&token);
                self.fail(token, error);
                Ok(())
            }
            ClientEvent::ProducerBlocked { error, .. } => {
                if !std::mem::replace(&mut self.warned_blocked, true) {
                    tracing::warn!(
                        "publishing to {topic} is blocked: {error}; waiting until some of its \
                         backlog is acknowledged"
                    );
                }
                Ok(())
            }
            ClientEvent::ProducerRetrying { error, .. } => {
                if !std::mem::replace(&mut self.warned_rejected, true) {
                    tracing::warn!(
                        "cannot create a producer on {topic} now: {error}; trying again"
                    );
                }
                Ok(())
            }
            ClientEvent::ProducerReopened { .. } => {
                self.warned_rejected = false;
                Ok(())
            }
            // This producer's sends have failed, but other producers may still have sends in
            // flight.
            ClientEvent::ProducerFailed { error, .. } if self.submitted > 0 => {
                self.fail(self.submitted + 1, error);
                Ok(())
            }
            ClientEvent::ProducerFailed { error, .. } => {
                Err(ProduceError::Rejected(topic.as_str().to_owned(), error))
            }
            _ => Ok(()),
        }
    }

    fn outcome(self, topic: &TopicName) -> Result<String, ProduceError> {
        let (submitted, stored) = (self.submitted, self.stored);
        match self.failed {
            None => Ok(self.summary(topic)),
            Some((number, error)) if number == stored + 1 => {
                Err(ProduceError::SendFailed { stored, error })
            }
            Some((number, error)) => Err(ProduceError::SomeFailed {
                number,
                error,
                submitted,
                stored,
            }),
        }
    }

    fn summary(&self, topic: &TopicName) -> String {
        let messages = if self.stored == 1 {
            "message"
        } else {
            "messages"
        };
        match self.last {
            Some(last) => format!(
                "{} {messages} stored in {topic}, the last at {last}",
                self.stored
            ),
            None => format!("no message to send to {topic}"),
        }
    }
}
