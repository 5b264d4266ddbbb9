//! `hulse consume`: prints one line per message and acknowledges it with a receipt.

use crate::client::{ConnectError, HINT_DELAY, connect};
use crate::message_format::{Message, id};
use crate::printer::Printer;
use crate::topic_schema::Decoder;
use crate::{ConsumeArguments, Position, SubscriptionKind, exit};
use hulse_client::{
    Client, Consumer, Error as ClientError, ErrorKind, InitialPosition, Memory, Staging,
    SubscriptionType,
};
use hulse_model::{NameError, TopicName};
use std::io;
use std::pin::Pin;
use std::process::ExitCode;
use std::time::Duration;
use thiserror::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{sleep, timeout};

/// The most messages to prefetch from each partition.
const QUEUE_SIZE: u64 = 1000;

/// How long to wait for ack receipts after an interrupt.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Why consuming ended early.
#[derive(Debug, Error)]
enum ConsumeError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("{0}")]
    Connect(#[from] ConnectError),
    #[error("{0}")]
    ConnectionLost(ClientError),
    #[error("cannot subscribe to subscription {0} of {1}: {2}")]
    Rejected(String, String, ClientError),
    #[error("{0} was left unacknowledged: {1}")]
    Unprintable(String, String),
    #[error("cannot write the messages: {0}")]
    Output(io::Error),
    #[error("cannot listen for signals: {0}")]
    Signals(io::Error),
}

impl ConsumeError {
    fn exit_code(&self) -> u8 {
        match self {
            ConsumeError::Topic(_) => exit::USAGE,
            ConsumeError::Connect(error) => error.exit_code(),
            ConsumeError::ConnectionLost(error) | ConsumeError::Rejected(_, _, error) => {
                exit::of_client(error)
            }
            _ => exit::FAILED,
        }
    }

    fn from_client(error: ClientError, subscription: &str, topic: &TopicName) -> ConsumeError {
        match (error.message_id().map(id), error.kind()) {
            (Some(at), ErrorKind::Encryption) => {
                let text = "the message is encrypted, and this command has no keys";
                ConsumeError::Unprintable(at, text.to_owned())
            }
            (Some(at), _) => ConsumeError::Unprintable(at, error.to_string()),
            (None, ErrorKind::Unreachable) => ConsumeError::ConnectionLost(error),
            (None, _) => ConsumeError::Rejected(subscription.to_owned(), topic.to_string(), error),
        }
    }
}

/// Prints messages until the requested count is reached or the user interrupts.
pub fn run(arguments: &ConsumeArguments) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return exit::with_error(exit::FAILED, &format!("cannot start: {error}")),
    };
    match runtime.block_on(consume(arguments)) {
        Ok(count) => match arguments.format.summary(count) {
            Some(line) => exit::print_text(&line),
            None => ExitCode::SUCCESS,
        },
        // The reader closed the pipe.
        Err(ConsumeError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) if arguments.format.is_pulsar_client() => exit::with_error(exit::FAILED, &error),
        Err(error) => exit::with_error(error.exit_code(), &error),
    }
}

/// Returns the number of printed messages.
async fn consume(arguments: &ConsumeArguments) -> Result<u64, ConsumeError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let mut interrupts = signal(SignalKind::interrupt()).map_err(ConsumeError::Signals)?;
    let subscribed = async {
        let client = connect(&arguments.broker).await?;
        let consumer = subscribe(&client, &topic, arguments).await;
        consumer.map_err(|error| ConsumeError::from_client(error, &arguments.subscription, &topic))
    };
    let consumer = tokio::select! {
        biased;
        _ = interrupts.recv() => return Ok(0),
        consumer = subscribed => consumer?,
    };
    let mut consumer = ConsoleConsumer {
        arguments,
        topic,
        consumer,
        printer: Printer::start(),
        printed: 0,
        unconfirmed: 0,
        confirmation: None,
    };
    let ended = tokio::select! {
        biased;
        _ = interrupts.recv() => None,
        ended = consumer.print_all() => Some(ended),
    };
    let is_interrupted = matches!(ended, None | Some(Err(ConsumeError::Output(_))));
    // Acknowledge printed messages on every exit path so that they are not redelivered.
    let closed = tokio::select! {
        biased;
        closed = consumer.close() => Some(closed),
        () = close_deadline(&mut interrupts, is_interrupted) => None,
    };
    let is_done = closed.is_some();
    if !is_done && consumer.unconfirmed > 0 {
        tracing::warn!(
            "the broker has not confirmed the acknowledgement of the last {} messages: they may \
             be redelivered",
            consumer.unconfirmed
        );
    }
    ended.unwrap_or(Ok(())).and(closed.unwrap_or(Ok(())))?;
    Ok(consumer.printed)
}

/// Completes `CLOSE_TIMEOUT` after the first Ctrl-C, or immediately on the second. A closed stdout
/// counts as the first.
async fn close_deadline(interrupts: &mut Signal, is_interrupted: bool) {
    if !is_interrupted {
        interrupts.recv().await;
    }
    tokio::select! {
        _ = interrupts.recv() => {}
        () = sleep(CLOSE_TIMEOUT) => {}
    }
}

async fn subscribe(
    client: &Client,
    topic: &TopicName,
    arguments: &ConsumeArguments,
) -> Result<Consumer<Decoder>, ClientError> {
    // Avoid prefetching messages that will not be printed: other consumers of a Shared subscription
    // could have them.
    let prefetch = match arguments.messages {
        Some(limit) => limit / u64::from(client.partitions(topic.as_str()).await?.max(1)),
        None => QUEUE_SIZE,
    };
    let mut consumer = client
        .consumer(&arguments.subscription)
        .topic(topic.as_str())
        .schema(arguments.format.decoder())
        .name("")
        .prefetch_messages(prefetch.clamp(1, QUEUE_SIZE) as u32)
        .subscription_type(match arguments.kind {
            SubscriptionKind::Exclusive => SubscriptionType::Exclusive,
            SubscriptionKind::Shared => SubscriptionType::Shared,
            SubscriptionKind::Failover => SubscriptionType::Failover,
            SubscriptionKind::KeyShared => SubscriptionType::KeyShared,
        })
        .initial_position(match arguments.position {
            Position::Earliest => InitialPosition::Earliest,
            Position::Latest => InitialPosition::Latest,
        });
    if let Some(limit) = arguments.memory_limit {
        consumer = consumer.staging(Staging::new(Memory::limit(limit)));
    }
    consumer.subscribe().await
}

/// Waits for the receipt of the acks so far, and returns how many they were.
type Confirmation = Pin<Box<dyn Future<Output = u64>>>;

/// The state of `hulse consume`.
struct ConsoleConsumer<'a> {
    arguments: &'a ConsumeArguments,
    topic: TopicName,
    consumer: Consumer<Decoder>,
    printer: Printer<Message>,
    printed: u64,
    unconfirmed: u64,
    confirmation: Option<Confirmation>,
}

impl ConsoleConsumer<'_> {
    /// Runs until the requested number of messages has been passed to the printer.
    async fn print_all(&mut self) -> Result<(), ConsumeError> {
        let mut is_hint_due = true;
        for _ in 0..self.arguments.messages.unwrap_or(u64::MAX) {
            let message = loop {
                let (position, step) = (
                    self.arguments.position,
                    self.step(self.printer.has_capacity()),
                );
                let next = match std::mem::take(&mut is_hint_due) {
                    true => timeout(HINT_DELAY, step).await.unwrap_or_else(|_| {
                        hint(position);
                        Ok(None)
                    }),
                    false => step.await,
                };
                if let Some(message) = next? {
                    break message;
                }
            };
            let text = self.arguments.format.line(&message);
            self.printer.print(text, message);
        }
        Ok(())
    }

    /// Waits for the ack receipts of all printed messages, then closes the consumer.
    async fn close(&mut self) -> Result<(), ConsumeError> {
        let mut outcome = Ok(());
        while self.printer.is_busy() {
            outcome = self.step(false).await.map(drop);
        }
        if let Some(confirmation) = &mut self.confirmation {
            self.unconfirmed -= confirmation.await;
        }
        if self.unconfirmed > 0 {
            warn_if_rejected(self.consumer.flush().await);
            self.unconfirmed = 0;
        }
        // Nothing is left to confirm.
        let _ = self.consumer.close().await;
        outcome
    }

    /// Acknowledges a printed message, notes a receipt, or returns the next message. Cancel safe.
    async fn step(&mut self, wants_message: bool) -> Result<Option<Message>, ConsumeError> {
        if self.confirmation.is_none() && self.unconfirmed > 0 {
            let (consumer, count) = (self.consumer.clone(), self.unconfirmed);
            self.confirmation = Some(Box::pin(async move {
                warn_if_rejected(consumer.flush().await);
                count
            }));
        }
        tokio::select! {
            biased;
            Some(count) = async { Some(self.confirmation.as_mut()?.await) } => {
                self.confirmation = None;
                self.unconfirmed -= count;
            }
            printed = self.printer.printed() => {
                warn_if_rejected(self.consumer.ack(&printed.map_err(ConsumeError::Output)?));
                self.printed += 1;
                self.unconfirmed += 1;
            }
            message = self.consumer.receive(), if wants_message => {
                let subscription = &self.arguments.subscription;
                let failed = |error| ConsumeError::from_client(error, subscription, &self.topic);
                return message.map(Some).map_err(failed);
            }
        }
        Ok(None)
    }
}

fn hint(position: Position) {
    match position {
        Position::Latest => tracing::info!(
            "no message yet; if the subscription is new, it starts at the end of the topic, and `hulse tail --from earliest` shows the earlier ones"
        ),
        Position::Earliest => tracing::info!(
            "no message yet: --position applies only to a new subscription, and a topic keeps messages only for its subscriptions, or by a retention policy"
        ),
    }
}

fn warn_if_rejected(result: Result<(), ClientError>) {
    if let Err(error) = result {
        tracing::warn!(
            "an acknowledgement was rejected and its message will be redelivered: {error}"
        );
    }
}
