//! `hulse consume`: prints one line per message and acknowledges it with a receipt.

use crate::message_format::{self, FormatError};
use crate::printer::Printer;
use crate::{ConsumeArguments, Position, SubscriptionKind, exit};
use hulse_client_core::{
    Ack, ClientError, ClientEvent, ClientRequest, InitialPosition, MessageId, Received, SubType,
    Subscribe,
};
use hulse_connection::{Connection, ConnectionError};
use hulse_model::{ConsumerId, NameError, TopicName};
use std::collections::VecDeque;
use std::io;
use std::process::ExitCode;
use std::time::Duration;
use thiserror::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, interval_at, sleep};

/// The consumer id for a non-partitioned topic. Partition consumers use the following ids.
const CONSUMER: ConsumerId = 1;

/// The receiver queue size.
const QUEUE_SIZE: u32 = 1000;

/// Maximum bytes waiting to be printed. Beyond this the socket is not read, regardless of permits.
const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How often to check for added partitions, as Pulsar clients do.
const PARTITION_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// How long to wait for ack receipts after an interrupt.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Why consuming ended early.
#[derive(Debug, Error)]
enum ConsumeError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("{0}")]
    Options(String),
    #[error("cannot subscribe to subscription {0} of {1}: {2}")]
    Rejected(String, String, ClientError),
    #[error("{0} was left unacknowledged: {1}")]
    Unprintable(hulse_model::Position, FormatError),
    #[error("cannot write the messages: {0}")]
    Output(io::Error),
    #[error("cannot listen for signals: {0}")]
    Signals(io::Error),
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
        Ok(()) => ExitCode::SUCCESS,
        // The reader closed the pipe.
        Err(ConsumeError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(
            error @ (ConsumeError::Topic(_)
            | ConsumeError::Connection(ConnectionError::BadUrl(_))
            | ConsumeError::Options(_)),
        ) => exit::with_error(exit::USAGE, &error),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

async fn consume(arguments: &ConsumeArguments) -> Result<(), ConsumeError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let settings = arguments
        .connection
        .settings(&arguments.url)
        .map_err(ConsumeError::Options)?;
    let mut connection = Connection::open_with_settings(&arguments.url, settings).await?;
    let limit = arguments.messages.unwrap_or(u64::MAX);
    let position = initial_position(arguments.position);
    connection.request(subscribe(arguments, CONSUMER, &topic, position, limit));
    let mut consumer = ConsoleConsumer {
        arguments,
        topic,
        consumers: vec![CONSUMER],
        partitions: 0,
        printed: 0,
        unconfirmed: 0,
        warned_rejected: false,
        waiting: VecDeque::new(),
        printer: Printer::start(),
    };
    let mut interrupts = signal(SignalKind::interrupt()).map_err(ConsumeError::Signals)?;
    let ended = tokio::select! {
        biased;
        _ = interrupts.recv() => None,
        ended = consumer.print_all(&mut connection, limit) => Some(ended),
    };
    let is_interrupted = matches!(ended, None | Some(Err(ConsumeError::Output(_))));
    // Acknowledge printed messages on every exit path so that they are not redelivered.
    let closed = tokio::select! {
        biased;
        closed = consumer.close(&mut connection) => Some(closed),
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
    ended.unwrap_or(Ok(())).and(closed.unwrap_or(Ok(())))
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

fn subscribe(
    arguments: &ConsumeArguments,
    consumer_id: ConsumerId,
    topic: &TopicName,
    initial_position: InitialPosition,
    limit: u64,
) -> ClientRequest {
    ClientRequest::Subscribe(Subscribe {
        consumer_id,
        topic: topic.as_str().to_owned(),
        subscription: arguments.subscription.clone(),
        subscription_type: kind(arguments.kind),
        initial_position,
        // Avoid prefetching messages that will not be printed: other consumers of a Shared
        // subscription could have them.
        queue_size: u32::try_from(limit)
            .unwrap_or(QUEUE_SIZE)
            .clamp(1, QUEUE_SIZE),
        name: String::new(),
        manual_permits: true,
        ..Subscribe::default()
    })
}

/// The state of `hulse consume`.
struct ConsoleConsumer<'a> {
    arguments: &'a ConsumeArguments,
    topic: TopicName,
    /// One, or one for each partition.
    consumers: Vec<ConsumerId>,
    /// The partition count; 0 for a non-partitioned topic.
    partitions: u32,
    printed: u64,
    unconfirmed: u64,
    /// Whether the current temporary rejection was already logged.
    warned_rejected: bool,
    /// Messages not yet passed to the printer. Bounded by the permits granted.
    waiting: VecDeque<Received>,
    printer: Printer<PendingAck>,
}

/// The ack and permits to send once a message has been written to stdout.
struct PendingAck {
    consumer_id: ConsumerId,
    incarnation: u64,
    permits: u32,
    ids: Vec<MessageId>,
}

impl ConsoleConsumer<'_> {
    /// Runs until `limit` messages have been passed to the printer.
    async fn print_all(
        &mut self,
        connection: &mut Connection,
        limit: u64,
    ) -> Result<(), ConsumeError> {
        let mut partition_checks = interval_at(
            Instant::now() + PARTITION_CHECK_INTERVAL,
            PARTITION_CHECK_INTERVAL,
        );
        while self.printed < limit {
            if self.printer.has_capacity()
                && let Some(message) = self.waiting.pop_front()
            {
                self.print(&message, limit)?;
                continue;
            }
            let waiting = self.waiting.iter().map(|message| message.payload.len());
            let has_capacity = waiting.sum::<usize>() < WAITING_BYTES_MAX;
            tokio::select! {
                printed = self.printer.printed() => {
                    let pending_ack = printed.map_err(ConsumeError::Output)?;
                    self.acknowledge(connection, pending_ack);
                }
                _ = partition_checks.tick(), if self.partitions > 0 => self.check_partitions(connection),
                event = async {
                    match has_capacity {
                        true => connection.next().await,
                        false => connection.write_only().await,
                    }
                } => {
                    let event = event?;
                    self.discard_before_redelivery(&event);
                    self.handle_event(connection, event)?;
                }
            }
        }
        Ok(())
    }

    /// Drops buffered messages that the broker will redeliver after a resubscribe.
    fn discard_before_redelivery(&mut self, event: &ClientEvent) {
        match event {
            ClientEvent::Disconnected => self.waiting.clear(),
            ClientEvent::Subscribed { consumer_id, .. } => {
                self.waiting
                    .retain(|message| message.consumer_id != *consumer_id);
            }
            _ => {}
        }
    }

    fn handle_event(
        &mut self,
        connection: &mut Connection,
        event: ClientEvent,
    ) -> Result<(), ConsumeError> {
        match event {
            ClientEvent::Message(message) => {
                self.waiting.push_back(*message);
                Ok(())
            }
            ClientEvent::AckConfirmed { error, .. } => {
                self.unconfirmed = self.unconfirmed.saturating_sub(1);
                if let Some(error) = error {
                    tracing::warn!(
                        "an acknowledgement was rejected and its message will be redelivered: {error}"
                    );
                }
                Ok(())
            }
            ClientEvent::SubscribeFailed { error, .. } if error.partitions > 0 => {
                self.consume_partitions(error.partitions, connection)
            }
            // This subscribe only checked the partition count.
            ClientEvent::SubscribeFailed { consumer_id, .. }
            | ClientEvent::ConsumerRetrying { consumer_id, .. }
                if self.partitions > 0 && consumer_id == CONSUMER =>
            {
                Ok(())
            }
            // Partitions may have been added while disconnected.
            ClientEvent::Ready { .. } if self.partitions > 0 => {
                self.check_partitions(connection);
                Ok(())
            }
            ClientEvent::ConsumerRetrying { error, .. } => {
                if !std::mem::replace(&mut self.warned_rejected, true) {
                    let (subscription, topic) = (&self.arguments.subscription, &self.topic);
                    tracing::warn!(
                        "cannot subscribe to subscription {subscription} of {topic} now: \
                         {error}; trying again"
                    );
                }
                Ok(())
            }
            ClientEvent::Subscribed { .. } => {
                self.warned_rejected = false;
                Ok(())
            }
            ClientEvent::SubscribeFailed { error, .. } => {
                let subscription = self.arguments.subscription.clone();
                Err(ConsumeError::Rejected(
                    subscription,
                    self.topic.as_str().to_owned(),
                    error,
                ))
            }
            ClientEvent::Unreadable {
                position, problem, ..
            } => {
                tracing::warn!("skipped the unreadable entry at {position}: {problem}");
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Subscribes to the partitioned topic itself; the resulting error carries the partition count.
    fn check_partitions(&self, connection: &mut Connection) {
        let position = InitialPosition::Earliest;
        connection.request(subscribe(
            self.arguments,
            CONSUMER,
            &self.topic,
            position,
            1,
        ));
    }

    /// Subscribes to each of the `count` partitions that has no consumer yet.
    fn consume_partitions(
        &mut self,
        count: u32,
        connection: &mut Connection,
    ) -> Result<(), ConsumeError> {
        let position = match self.partitions {
            0 => initial_position(self.arguments.position),
            // Include messages published to a new partition before it was discovered.
            _ => InitialPosition::Earliest,
        };
        if self.partitions == 0 {
            self.consumers.clear();
        }
        let limit = self.arguments.messages.unwrap_or(u64::MAX) / u64::from(count.max(1));
        for index in self.partitions..count {
            let consumer_id = CONSUMER + 1 + ConsumerId::from(index);
            let partition = self.topic.partition_name(index)?;
            connection.request(subscribe(
                self.arguments,
                consumer_id,
                &partition,
                position,
                limit,
            ));
            self.consumers.push(consumer_id);
        }
        self.partitions = self.partitions.max(count);
        Ok(())
    }

    /// Waits for the ack receipts of all printed messages, then closes the consumers.
    async fn close(&mut self, connection: &mut Connection) -> Result<(), ConsumeError> {
        let mut outcome = Ok(());
        while self.printer.is_busy() || self.unconfirmed > 0 {
            tokio::select! {
                printed = self.printer.printed(), if self.printer.is_busy() => match printed {
                    Ok(pending_ack) => self.acknowledge(connection, pending_ack),
                    Err(error) => outcome = Err(ConsumeError::Output(error)),
                },
                event = connection.next() => self.handle_event(connection, event?)?,
            }
        }
        for consumer_id in &self.consumers {
            connection.request(ClientRequest::CloseConsumer(*consumer_id));
        }
        let mut open = self.consumers.len();
        while open > 0 {
            match connection.next().await? {
                ClientEvent::ConsumerClosed { .. } => open -= 1,
                ClientEvent::Disconnected => break,
                _ => {}
            }
        }
        outcome
    }

    /// A compressed batch arrives as one message and may exceed `limit`. Only the printed part is
    /// acknowledged.
    fn print(&mut self, message: &Received, limit: u64) -> Result<(), ConsumeError> {
        let mut lines = message_format::lines(message, self.arguments.long)
            .map_err(|error| ConsumeError::Unprintable(message.id.position, error))?;
        let left = usize::try_from(limit - self.printed).unwrap_or(usize::MAX);
        let ids = if lines.len() > left {
            lines.truncate(left);
            let batches = lines.iter().map(|line| line.batch);
            batches
                .map(|batch| MessageId {
                    batch,
                    ..message.id
                })
                .collect()
        } else {
            vec![message.id]
        };
        self.printed += lines.len() as u64;
        let text = lines.into_iter().flat_map(|mut line| {
            line.text.push(b'\n');
            line.text
        });
        let pending_ack = PendingAck {
            consumer_id: message.consumer_id,
            incarnation: message.incarnation,
            permits: message.permits,
            ids,
        };
        self.printer.print(text.collect(), pending_ack);
        Ok(())
    }

    fn acknowledge(&mut self, connection: &mut Connection, pending_ack: PendingAck) {
        connection.request(ClientRequest::ReleasePermits {
            consumer_id: pending_ack.consumer_id,
            incarnation: pending_ack.incarnation,
            permits: pending_ack.permits,
        });
        connection.request(ClientRequest::Ack {
            consumer_id: pending_ack.consumer_id,
            ack: Ack::Individual(pending_ack.ids),
            receipt: Some(self.printed),
        });
        self.unconfirmed += 1;
    }
}

fn kind(kind: SubscriptionKind) -> SubType {
    match kind {
        SubscriptionKind::Exclusive => SubType::Exclusive,
        SubscriptionKind::Shared => SubType::Shared,
        SubscriptionKind::Failover => SubType::Failover,
        SubscriptionKind::KeyShared => SubType::KeyShared,
    }
}

fn initial_position(position: Position) -> InitialPosition {
    match position {
        Position::Earliest => InitialPosition::Earliest,
        Position::Latest => InitialPosition::Latest,
    }
}
