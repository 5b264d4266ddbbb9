//! `hulse consume`: messages of a subscription, a line each, acknowledged with a receipt.

use crate::link::{Link, LinkError};
use crate::printer::Printer;
use crate::show::{self, ShowError};
use crate::{ConsumeArguments, Position, SubscriptionKind, exit};
use hulse_client_core::{
    Ack, ClientAsk, ClientError, ClientEvent, InitialPosition, MessageId, Received, SubType,
    Subscribe,
};
use hulse_model::{ConsumerId, NameError, TopicName};
use std::collections::VecDeque;
use std::io;
use std::process::ExitCode;
use std::time::Duration;
use thiserror::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, interval_at, sleep};

/// Of a topic without partitions. Those of partitions have the numbers after it.
const CONSUMER: ConsumerId = 1;

/// Messages on their way at a time.
const QUEUE_SIZE: u32 = 1000;

/// Bytes of messages that wait to be shown. More stay with the broker, whatever it was asked for.
const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How often it is asked whether the topic has more partitions now. Clients do so, too.
const LOOKS_APART: Duration = Duration::from_secs(60);

/// How long the broker may take to confirm what was acknowledged, once somebody wants to go.
const FAREWELL_WAIT: Duration = Duration::from_secs(2);

/// Why consuming ended early.
#[derive(Debug, Error)]
enum ConsumeError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("{0}")]
    Link(#[from] LinkError),
    #[error("the broker let no consumer into subscription {0} of {1}: {2}")]
    Refused(String, String, ClientError),
    #[error("{0} was left unacknowledged: {1}")]
    Unshown(hulse_model::Position, ShowError),
    #[error("cannot write the messages: {0}")]
    Output(io::Error),
    #[error("cannot listen for signals: {0}")]
    Signals(io::Error),
}

/// Shows messages until there were enough, or until interrupted.
pub fn run(arguments: &ConsumeArguments) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return exit::with(exit::FAILED, &format!("cannot start: {error}")),
    };
    match runtime.block_on(consume(arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        // Whoever read our output has had enough.
        Err(ConsumeError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(
            error @ (ConsumeError::Topic(_)
            | ConsumeError::Link(LinkError::BadUrl(_) | LinkError::Tls(_))),
        ) => exit::with(exit::USAGE, &error),
        Err(error) => exit::with(exit::FAILED, &error),
    }
}

async fn consume(arguments: &ConsumeArguments) -> Result<(), ConsumeError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let mut link = Link::open(&arguments.url).await?;
    let wanted = arguments.messages.unwrap_or(u64::MAX);
    let position = initial_position(arguments.position);
    link.ask(subscribe(arguments, CONSUMER, &topic, position, wanted));
    let mut shower = Shower {
        arguments,
        topic,
        consumers: vec![CONSUMER],
        partitions: 0,
        shown: 0,
        unconfirmed: 0,
        is_turned_away: false,
        waiting: VecDeque::new(),
        printer: Printer::start(),
    };
    let mut interrupts = signal(SignalKind::interrupt()).map_err(ConsumeError::Signals)?;
    let ended = tokio::select! {
        biased;
        _ = interrupts.recv() => None,
        ended = shower.show_all(&mut link, wanted) => Some(ended),
    };
    let is_in_a_hurry = matches!(ended, None | Some(Err(ConsumeError::Output(_))));
    // However it ended, what was shown is not to come again.
    let left = tokio::select! {
        biased;
        left = shower.leave(&mut link) => Some(left),
        () = patience(&mut interrupts, is_in_a_hurry) => None,
    };
    let is_done = left.is_some();
    if !is_done && shower.unconfirmed > 0 {
        tracing::warn!(
            "the broker has not confirmed the acknowledgement of the last {} messages: they may come again",
            shower.unconfirmed
        );
    }
    ended.unwrap_or(Ok(())).and(left.unwrap_or(Ok(())))
}

/// Ends some time after the first Ctrl-C, and at once with the second. Who is gone already counts as the first.
async fn patience(interrupts: &mut Signal, is_in_a_hurry: bool) {
    if !is_in_a_hurry {
        interrupts.recv().await;
    }
    tokio::select! {
        _ = interrupts.recv() => {}
        () = sleep(FAREWELL_WAIT) => {}
    }
}

fn subscribe(
    arguments: &ConsumeArguments,
    consumer_id: ConsumerId,
    topic: &TopicName,
    initial_position: InitialPosition,
    wanted: u64,
) -> ClientAsk {
    ClientAsk::Subscribe(Subscribe {
        consumer_id,
        topic: topic.as_str().to_owned(),
        subscription: arguments.subscription.clone(),
        subscription_type: kind(arguments.kind),
        initial_position,
        // Little is asked for that will not be shown: on a shared subscription others may want it.
        queue_size: u32::try_from(wanted)
            .unwrap_or(QUEUE_SIZE)
            .clamp(1, QUEUE_SIZE),
        name: String::new(),
        says_took: true,
        ..Subscribe::default()
    })
}

/// What was shown so far.
struct Shower<'a> {
    arguments: &'a ConsumeArguments,
    topic: TopicName,
    /// One, or one for each partition.
    consumers: Vec<ConsumerId>,
    /// So many; 0: the topic has none.
    partitions: u32,
    shown: u64,
    unconfirmed: u64,
    /// That the broker lets nobody in now was said already.
    is_turned_away: bool,
    /// Came, and were not handed to the printer. No more of them than the broker was asked for.
    waiting: VecDeque<Received>,
    printer: Printer<Shown>,
}

/// What is to be said to the broker once it is out.
struct Shown {
    consumer_id: ConsumerId,
    incarnation: u64,
    permits: u32,
    ids: Vec<MessageId>,
}

impl Shower<'_> {
    /// Ends when so many are with the printer.
    async fn show_all(&mut self, link: &mut Link, wanted: u64) -> Result<(), ConsumeError> {
        let mut looks = interval_at(Instant::now() + LOOKS_APART, LOOKS_APART);
        while self.shown < wanted {
            if self.printer.has_room()
                && let Some(message) = self.waiting.pop_front()
            {
                self.show(&message, wanted)?;
                continue;
            }
            let waiting = self.waiting.iter().map(|message| message.payload.len());
            let has_room = waiting.sum::<usize>() < WAITING_BYTES_MAX;
            tokio::select! {
                printed = self.printer.printed() => {
                    let shown = printed.map_err(ConsumeError::Output)?;
                    self.acknowledge(link, shown);
                }
                _ = looks.tick(), if self.partitions > 0 => self.look_for_partitions(link),
                event = async {
                    match has_room {
                        true => link.next().await,
                        false => link.only_write().await,
                    }
                } => {
                    let event = event?;
                    self.forget_what_comes_again(&event);
                    self.note(link, event)?;
                }
            }
        }
        Ok(())
    }

    /// What a consumer has not acknowledged when it is opened again, the broker sends again.
    fn forget_what_comes_again(&mut self, event: &ClientEvent) {
        match event {
            ClientEvent::Disconnected => self.waiting.clear(),
            ClientEvent::Subscribed { consumer_id, .. } => {
                self.waiting
                    .retain(|message| message.consumer_id != *consumer_id);
            }
            _ => {}
        }
    }

    fn note(&mut self, link: &mut Link, event: ClientEvent) -> Result<(), ConsumeError> {
        match event {
            ClientEvent::Message(message) => {
                self.waiting.push_back(*message);
                Ok(())
            }
            ClientEvent::AckConfirmed { error, .. } => {
                self.unconfirmed = self.unconfirmed.saturating_sub(1);
                if let Some(error) = error {
                    tracing::warn!(
                        "an acknowledgement was refused, its message will come again: {error}"
                    );
                }
                Ok(())
            }
            ClientEvent::SubscribeFailed { error, .. } if error.partitions > 0 => {
                self.consume_partitions(error.partitions, link)
            }
            // It was only asked whether there are more.
            ClientEvent::SubscribeFailed { consumer_id, .. }
            | ClientEvent::ConsumerTurnedAway { consumer_id, .. }
                if self.partitions > 0 && consumer_id == CONSUMER =>
            {
                Ok(())
            }
            // It was away, or we were.
            ClientEvent::Ready { .. } if self.partitions > 0 => {
                self.look_for_partitions(link);
                Ok(())
            }
            ClientEvent::ConsumerTurnedAway { error, .. } => {
                if !std::mem::replace(&mut self.is_turned_away, true) {
                    let (subscription, topic) = (&self.arguments.subscription, &self.topic);
                    tracing::warn!(
                        "the broker lets no consumer into subscription {subscription} of {topic} now: {error}; trying again"
                    );
                }
                Ok(())
            }
            ClientEvent::Subscribed { .. } => {
                self.is_turned_away = false;
                Ok(())
            }
            ClientEvent::SubscribeFailed { error, .. } => {
                let subscription = self.arguments.subscription.clone();
                Err(ConsumeError::Refused(
                    subscription,
                    self.topic.as_str().to_owned(),
                    error,
                ))
            }
            ClientEvent::Unreadable {
                position, problem, ..
            } => {
                tracing::warn!(
                    "the entry at {position} cannot be read and was passed over: {problem}"
                );
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Whoever subscribes to a topic with partitions is told how many there are.
    fn look_for_partitions(&self, link: &mut Link) {
        let position = InitialPosition::Earliest;
        link.ask(subscribe(
            self.arguments,
            CONSUMER,
            &self.topic,
            position,
            1,
        ));
    }

    /// There are so many.
    fn consume_partitions(&mut self, count: u32, link: &mut Link) -> Result<(), ConsumeError> {
        let position = match self.partitions {
            0 => initial_position(self.arguments.position),
            // What came into a new one before it was found is wanted, too.
            _ => InitialPosition::Earliest,
        };
        if self.partitions == 0 {
            self.consumers.clear();
        }
        let wanted = self.arguments.messages.unwrap_or(u64::MAX) / u64::from(count.max(1));
        for index in self.partitions..count {
            let consumer_id = CONSUMER + 1 + ConsumerId::from(index);
            let partition = self.topic.partition_name(index)?;
            link.ask(subscribe(
                self.arguments,
                consumer_id,
                &partition,
                position,
                wanted,
            ));
            self.consumers.push(consumer_id);
        }
        self.partitions = self.partitions.max(count);
        Ok(())
    }

    /// Waits until everything that was shown is confirmed, and closes the consumers.
    async fn leave(&mut self, link: &mut Link) -> Result<(), ConsumeError> {
        let mut outcome = Ok(());
        while self.printer.is_busy() || self.unconfirmed > 0 {
            tokio::select! {
                printed = self.printer.printed(), if self.printer.is_busy() => match printed {
                    Ok(shown) => self.acknowledge(link, shown),
                    Err(error) => outcome = Err(ConsumeError::Output(error)),
                },
                event = link.next() => self.note(link, event?)?,
            }
        }
        for consumer_id in &self.consumers {
            link.ask(ClientAsk::CloseConsumer(*consumer_id));
        }
        let mut open = self.consumers.len();
        while open > 0 {
            match link.next().await? {
                ClientEvent::ConsumerClosed { .. } => open -= 1,
                ClientEvent::Disconnected => break,
                _ => {}
            }
        }
        outcome
    }

    /// What was compressed is one entry for the session: it may hold more than is wanted.
    fn show(&mut self, message: &Received, wanted: u64) -> Result<(), ConsumeError> {
        let mut lines = show::lines(message, self.arguments.long)
            .map_err(|error| ConsumeError::Unshown(message.id.position, error))?;
        let left = usize::try_from(wanted - self.shown).unwrap_or(usize::MAX);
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
        self.shown += lines.len() as u64;
        let text = lines.into_iter().flat_map(|mut line| {
            line.text.push(b'\n');
            line.text
        });
        let shown = Shown {
            consumer_id: message.consumer_id,
            incarnation: message.incarnation,
            permits: message.permits,
            ids,
        };
        self.printer.print(text.collect(), shown);
        Ok(())
    }

    fn acknowledge(&mut self, link: &mut Link, shown: Shown) {
        link.ask(ClientAsk::Took {
            consumer_id: shown.consumer_id,
            incarnation: shown.incarnation,
            permits: shown.permits,
        });
        link.ask(ClientAsk::Ack {
            consumer_id: shown.consumer_id,
            ack: Ack::Individual(shown.ids),
            receipt: Some(self.shown),
        });
        self.unconfirmed += 1;
    }
}

fn kind(kind: SubscriptionKind) -> SubType {
    match kind {
        SubscriptionKind::Exclusive => SubType::Exclusive,
        SubscriptionKind::Shared => SubType::Shared,
        SubscriptionKind::Failover => SubType::Failover,
    }
}

fn initial_position(position: Position) -> InitialPosition {
    match position {
        Position::Earliest => InitialPosition::Earliest,
        Position::Latest => InitialPosition::Latest,
    }
}
