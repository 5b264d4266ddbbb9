//! `hulse produce`: messages from the command line or from stdin.

mod input;
mod source;

use crate::client::{ConnectError, connect};
use crate::endpoint::BrokerOptions;
use crate::exit;
use crate::message_format::id;
use crate::topic_schema::Encoder;
use crate::units::{parse_duration, parse_property};
use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use hulse_client::schema::SchemaType;
use hulse_client::{Client, Error as ClientError, ErrorKind, MessageId, Producer, Receipt};
use hulse_model::{NameError, TopicName};
use input::Input;
use source::InputMessage;
use std::collections::VecDeque;
use std::io;
use std::process::ExitCode;
use std::time::Duration;
use thiserror::Error;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::OwnedSemaphorePermit;

/// Maximum messages awaiting a receipt.
const PENDING_MAX: usize = 500;

/// How long the end of the command waits for the schema lookup of its warning.
const SCHEMA_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Arguments of `hulse produce`.
#[derive(Args)]
pub struct Arguments {
    /// The topic: a short name, or persistent://tenant/namespace/topic
    pub topic: String,
    /// A message; may be given more than once
    #[arg(short, long = "message", value_name = "TEXT")]
    pub messages: Vec<Bytes>,
    /// How many times to send the -m messages, or each line of stdin
    #[arg(
        short = 'n',
        long = "times",
        alias = "num-produce",
        value_name = "N",
        default_value_t = 1
    )]
    pub times: u64,
    /// The partition key of all messages
    #[arg(short, long, value_name = "KEY")]
    pub key: Option<String>,
    /// Take what precedes this text in each message as its key. \t is a tab
    #[arg(short = 'K', long, value_name = "TEXT", conflicts_with = "key", value_parser = NonEmptyStringValueParser::new())]
    pub key_separator: Option<String>,
    /// Deliver each message this much later, such as 30s. Only Shared and Key_Shared subscriptions wait
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub delay: Option<Duration>,
    /// Take the lines that consume --json prints, with their keys, properties and event times
    #[arg(long, conflicts_with_all = ["key_separator", "encode"])]
    pub from_json: bool,
    /// A property of all messages; may be repeated
    #[arg(short, long = "property", value_name = "KEY=VALUE", value_parser = parse_property)]
    pub properties: Vec<(String, String)>,
    /// Take each message as JSON, or as a plain value, and encode it by the topic's schema
    #[arg(short, long)]
    pub encode: bool,
    /// The producer's name [default: one from the broker]
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub producer_name: Option<String>,
    /// Whether to report as Pulsar's `pulsar-client` does.
    #[arg(skip)]
    pub is_pulsar_client: bool,
    #[command(flatten)]
    pub broker: BrokerOptions,
}

/// Why messages could not be sent.
#[derive(Debug, Error)]
enum ProduceError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("{0}")]
    Connect(#[from] ConnectError),
    #[error("cannot encode by the schema of {0}: {1}")]
    Schema(TopicName, String),
    #[error("{0}")]
    Input(String),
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
    #[error(
        "interrupted: {stored} messages were stored, and the outcome of {unknown} more is unknown"
    )]
    Interrupted {
        stored: u64,
        unknown: u64,
        signal: SignalKind,
    },
}

/// Sends the messages and waits for every receipt.
pub fn run(arguments: &Arguments) -> ExitCode {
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
        // What a shell reports for a process that the signal has ended.
        Err(error @ ProduceError::Interrupted { signal, .. }) => {
            exit::with_error(128 + signal.as_raw_value() as u8, &error)
        }
        Err(error) if arguments.is_pulsar_client => exit::with_error(exit::FAILED, &error),
        Err(error) => exit::with_error(error.exit_code(), &error),
    }
}

impl ProduceError {
    fn exit_code(&self) -> u8 {
        use ProduceError::{Connect, ConnectionLost, Rejected, SendFailed, SomeFailed, Topic};
        match self {
            Topic(_) => exit::USAGE,
            Connect(error) => error.exit_code(),
            Rejected(_, error)
            | SendFailed { error, .. }
            | SomeFailed { error, .. }
            | ConnectionLost { error, .. } => exit::of_client(error),
            _ => exit::FAILED,
        }
    }
}

async fn produce(arguments: &Arguments) -> Result<String, ProduceError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let client = connect(&arguments.broker).await?;
    let encoder = match arguments.encode || arguments.from_json {
        true => encoder(&client, &topic, arguments.encode).await?,
        false => Encoder::default(),
    };
    let mut producer = client.producer(topic.as_str()).schema(encoder.clone());
    if let Some(name) = &arguments.producer_name {
        producer = producer.name(name);
    }
    let producer = producer.batching(None).send_timeout(None).create().await;
    let producer = producer.map_err(|error| ProduceError::Rejected(topic.to_string(), error))?;
    let mut progress = Progress::default();
    let check = (!arguments.encode && !arguments.from_json)
        .then(|| tokio::spawn(warn_if_typed(client.clone(), topic.clone())));
    let sending = async {
        let read_error = send_all(arguments, &producer, &encoder, &mut progress).await;
        if let Some(check) = check {
            drop(tokio::time::timeout(SCHEMA_CHECK_TIMEOUT, check).await);
        }
        // The receipts have reported every failure.
        let _ = producer.close().await;
        read_error
    };
    let ended = tokio::select! {
        biased;
        Some(signal) = received(SignalKind::interrupt()) => Err(signal),
        Some(signal) = received(SignalKind::terminate()) => Err(signal),
        read_error = sending => Ok(read_error),
    };
    let read_error = ended.map_err(|signal| ProduceError::Interrupted {
        stored: progress.stored,
        unknown: progress.submitted - progress.stored,
        signal,
    })?;
    match read_error {
        Some(error) if progress.failed.is_none() && progress.lost.is_none() => {
            let stored = progress.stored;
            Err(ProduceError::Stdin { stored, error })
        }
        _ if arguments.is_pulsar_client => {
            let line = format!("{} messages successfully produced", progress.stored);
            progress.outcome(&topic).map(|_| line)
        }
        _ => progress.outcome(&topic),
    }
}

async fn received(kind: SignalKind) -> Option<SignalKind> {
    signal(kind).ok()?.recv().await.map(|()| kind)
}

async fn encoder(
    client: &Client,
    topic: &TopicName,
    needs_schema: bool,
) -> Result<Encoder, ProduceError> {
    let failed = |cause: String| ProduceError::Schema(topic.clone(), cause);
    match client.topic_schema(topic.as_str()).await {
        Ok(Some(schema)) => Encoder::new(schema).map_err(|error| failed(error.to_string())),
        Ok(None) if needs_schema => Err(failed(
            "it has none; `hulse schemas create` registers one".to_owned(),
        )),
        Err(error) if needs_schema || error.kind() != ErrorKind::NotFound => {
            Err(ProduceError::Rejected(topic.to_string(), error))
        }
        _ => Ok(Encoder::default()),
    }
}

async fn warn_if_typed(client: Client, topic: TopicName) {
    if let Ok(Some(schema)) = client.topic_schema(topic.as_str()).await
        && schema.schema_type() != SchemaType::None
    {
        let kind = schema.schema_type();
        tracing::warn!(
            "sending raw bytes to {topic}, whose consumers expect its {kind:?} schema; --encode uses it"
        );
    }
}

/// Runs until every message read is confirmed or failed. Returns the stdin error, if any.
async fn send_all(
    arguments: &Arguments,
    producer: &Producer<Encoder>,
    encoder: &Encoder,
    progress: &mut Progress,
) -> Option<io::Error> {
    let mut round_robin = (0..producer.partitions()).cycle();
    let size_max = producer.max_message_size().try_into().unwrap_or(u32::MAX);
    let mut source = source::messages(arguments, encoder.takes_blank_text(), size_max);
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
                    progress.submitted += 1;
                    let input = match Input::parse(payload, arguments, encoder) {
                        Ok(input) => input,
                        Err(error) => {
                            progress.unfit = Some((progress.submitted, error));
                            exhausted = true;
                            continue;
                        }
                    };
                    let message = input.into_message(producer, arguments, &mut round_robin);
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
    /// The message that could not be made from its line, and why.
    unfit: Option<(u64, input::Unfit)>,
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
        if let (None, Some((number, cause))) = (&self.failed, &self.unfit) {
            let text = format!("message {number}: {cause}; stored before it: {stored}");
            return Err(match cause {
                input::Unfit::Schema(_) => ProduceError::Schema(topic.clone(), text),
                input::Unfit::Form(_) => ProduceError::Input(text),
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
        match self.last.map(id) {
            Some(last) => format!(
                "{} {messages} stored in {topic}, the last at {last}",
                self.stored
            ),
            None => format!("no message to send to {topic}"),
        }
    }
}
