//! `hulse produce`: messages from the command line or from stdin.

mod source;

use crate::client::{ConnectError, connect};
use crate::message_format::position;
use crate::{ProduceArguments, exit};
use hulse_client::{Error as ClientError, ErrorKind, MessageId, Producer, Receipt};
use hulse_model::{NameError, TopicName};
use source::InputMessage;
use std::collections::VecDeque;
use std::io;
use std::process::ExitCode;
use thiserror::Error;
use tokio::sync::OwnedSemaphorePermit;

/// Maximum messages awaiting a receipt.
const PENDING_MAX: usize = 500;

/// Why messages could not be sent.
#[derive(Debug, Error)]
enum ProduceError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("{0}")]
    Connect(#[from] ConnectError),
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
        error: ClientError,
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
        Err(error @ (ProduceError::Topic(_) | ProduceError::Connect(ConnectError::Usage(_)))) => {
            exit::with_error(exit::USAGE, &error)
        }
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

async fn produce(arguments: &ProduceArguments) -> Result<String, ProduceError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let client = connect(&arguments.url, &arguments.connection).await?;
    let producer = client.producer(topic.as_str());
    let producer = producer.batching(None).send_timeout(None).create().await;
    let producer = producer.map_err(|error| ProduceError::Rejected(topic.to_string(), error))?;
    let mut progress = Progress::default();
    let read_error = send_all(arguments, &producer, &mut progress).await;
    // The receipts have reported every failure.
    let _ = producer.close().await;
    match read_error {
        Some(error) if progress.failed.is_none() && progress.lost.is_none() => {
            let stored = progress.stored;
            Err(ProduceError::Stdin { stored, error })
        }
        _ => progress.outcome(&topic),
    }
}

/// Runs until every message read is confirmed or failed. Returns the stdin error, if any.
async fn send_all(
    arguments: &ProduceArguments,
    producer: &Producer,
    progress: &mut Progress,
) -> Option<io::Error> {
    let mut round_robin = (0..producer.partitions()).cycle();
    let size_max = producer.max_message_size().try_into().unwrap_or(u32::MAX);
    let mut source = source::messages(arguments, size_max);
    // Each with its number, and the memory permit of its payload.
    let mut pending: VecDeque<(u64, Receipt, OwnedSemaphorePermit)> = VecDeque::new();
    let mut exhausted = false;
    let mut read_error = None;
    // Wait for all pending sends so that the reported count is exact.
    while !exhausted || !pending.is_empty() {
        let (has_room, oldest) = (pending.len() < PENDING_MAX, pending.front_mut());
        let oldest = async { Some(oldest.map(|(_, receipt, _)| receipt)?.await) };
        tokio::select! {
            biased;
            Some(result) = oldest => {
                if let Some((number, ..)) = pending.pop_front() {
                    progress.record(number, result);
                }
            }
            message = source.recv(), if !exhausted && has_room => match message {
                Some(Ok(InputMessage { payload, permit })) => {
                    let message = match &arguments.key {
                        Some(key) => producer.message(payload).key(key),
                        None => producer.message(payload).partition(round_robin.next().unwrap_or(0)),
                    };
                    progress.submitted += 1;
                    match message.enqueue().await {
                        Ok(receipt) => pending.push_back((progress.submitted, receipt, permit)),
                        Err(error) => progress.record(progress.submitted, Err(error)),
                    }
                }
                // Messages read before the error are still sent.
                Some(Err(error)) => read_error = Some(error),
                None => exhausted = true,
            },
        }
        exhausted |= progress.failed.is_some() || progress.lost.is_some();
    }
    read_error
}

/// Tracks sends and their outcomes.
#[derive(Default)]
struct Progress {
    /// Messages submitted so far. They are numbered from 1.
    submitted: u64,
    /// The first failed message.
    failed: Option<(u64, ClientError)>,
    /// How many messages had no receipt when the client gave up reconnecting.
    lost: Option<(u64, ClientError)>,
    stored: u64,
    last: Option<MessageId>,
}

impl Progress {
    fn record(&mut self, number: u64, result: Result<MessageId, ClientError>) {
        match result {
            Ok(id) => {
                self.stored += 1;
                self.last = Some(id);
            }
            Err(error) if error.kind() == ErrorKind::Unreachable => {
                self.lost.get_or_insert((0, error)).0 += 1;
            }
            Err(_) if matches!(self.failed, Some((first, _)) if first < number) => {}
            Err(error) => self.failed = Some((number, error)),
        }
    }

    fn outcome(self, topic: &TopicName) -> Result<String, ProduceError> {
        let (submitted, stored) = (self.submitted, self.stored);
        if let Some((unknown, error)) = self.lost {
            return Err(ProduceError::ConnectionLost {
                stored,
                unknown,
                error,
            });
        }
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
        match self.last.map(position) {
            Some(last) => format!(
                "{} {messages} stored in {topic}, the last at {last}",
                self.stored
            ),
            None => format!("no message to send to {topic}"),
        }
    }
}
