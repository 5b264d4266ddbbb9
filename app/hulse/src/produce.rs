//! `hulse produce`: messages from the command line or from stdin.

mod source;

use crate::link::{Link, LinkError};
use crate::{ProduceArguments, exit};
use hulse_client_core::{ClientAsk, ClientError, ClientEvent, CreateProducer, OutMessage};
use hulse_model::hash::java_string_hash;
use hulse_model::{NameError, Position, ProducerId, TopicName};
use source::Draft;
use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;
use thiserror::Error;
use tokio::sync::OwnedSemaphorePermit;

/// Of a topic without partitions. Those of partitions have the numbers after it.
const PRODUCER: ProducerId = 1;

/// Messages without confirmation; more wait.
const PENDING_MAX: usize = 500;

/// Why messages could not be sent.
#[derive(Debug, Error)]
enum ProduceError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("{0}")]
    Link(#[from] LinkError),
    #[error("the broker let no producer into {0}: {1}")]
    Refused(String, ClientError),
    #[error("{stored} messages were stored, then one failed: {error}")]
    SendFailed { stored: u64, error: ClientError },
    #[error(
        "message {number} was not stored: {error}; of the {asked} that were sent, {stored} were stored"
    )]
    SomeFailed {
        number: u64,
        error: ClientError,
        asked: u64,
        stored: u64,
    },
    #[error("{stored} messages were stored, of {unknown} more nobody knows: {error}")]
    Lost {
        stored: u64,
        unknown: u64,
        error: LinkError,
    },
    #[error("{stored} messages were stored, then stdin could not be read: {error}")]
    Unread { stored: u64, error: io::Error },
}

/// Sends and waits for every confirmation.
pub fn run(arguments: &ProduceArguments) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return exit::with(exit::FAILED, &format!("cannot start: {error}")),
    };
    let outcome = runtime.block_on(produce(arguments));
    // A thread may still wait for stdin.
    runtime.shutdown_background();
    match outcome {
        Ok(line) => exit::after_printing(&[line]),
        Err(
            error @ (ProduceError::Topic(_)
            | ProduceError::Link(LinkError::BadUrl(_) | LinkError::Tls(_))),
        ) => exit::with(exit::USAGE, &error),
        Err(error) => exit::with(exit::FAILED, &error),
    }
}

async fn produce(arguments: &ProduceArguments) -> Result<String, ProduceError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let mut link = Link::open(&arguments.url).await?;
    let mut progress = Progress::default();
    let sent = send_all(arguments, &topic, &mut link, &mut progress).await;
    match sent {
        Err(ProduceError::Link(error)) if progress.asked > 0 => Err(ProduceError::Lost {
            stored: progress.sent,
            unknown: progress.under_way.len() as u64,
            error,
        }),
        Err(error) => Err(error),
        Ok(Some(error)) if progress.failed.is_none() => Err(ProduceError::Unread {
            stored: progress.sent,
            error,
        }),
        Ok(_) => progress.outcome(&topic),
    }
}

/// Ends when everything that could be read is confirmed, or failed. Returns why the rest could not be read.
async fn send_all(
    arguments: &ProduceArguments,
    topic: &TopicName,
    link: &mut Link,
    progress: &mut Progress,
) -> Result<Option<io::Error>, ProduceError> {
    let producers = open(link, topic, progress).await?;
    let mut turns = producers.iter().copied().cycle();
    // As Pulsar's own command line shares keys out among partitions.
    let of_key = arguments.key.as_deref().map(java_string_hash);
    let of_key = of_key.map(|hash| producers[hash as usize % producers.len()]);
    let mut source = source::messages(arguments, link.max_message_size());
    let mut exhausted = false;
    let mut unread = None;
    // Who is told how many were stored wants to know it of all that were sent.
    while !exhausted || link.pending_sends() > 0 {
        tokio::select! {
            biased;
            event = link.next() => progress.note(topic, event?)?,
            draft = source.recv(), if !exhausted && link.pending_sends() < PENDING_MAX => match draft {
                Some(Ok(Draft { payload, room })) => link.ask(ClientAsk::Send {
                    producer_id: of_key.or_else(|| turns.next()).unwrap_or(PRODUCER),
                    token: progress.begin(room),
                    messages: vec![OutMessage { payload, key: arguments.key.clone(), ..OutMessage::default() }],
                    batch: false,
                }),
                // What was read is stored all the same.
                Some(Err(error)) => unread = Some(error),
                None => exhausted = true,
            },
        }
        exhausted |= progress.failed.is_some();
    }
    for producer_id in &producers {
        link.ask(ClientAsk::CloseProducer(*producer_id));
    }
    let mut open = producers.len();
    while open > 0 {
        match link.next().await? {
            ClientEvent::ProducerClosed { .. } => open -= 1,
            ClientEvent::Disconnected => break,
            event => progress.note(topic, event)?,
        }
    }
    Ok(unread)
}

/// One producer, or one for each partition.
async fn open(
    link: &mut Link,
    topic: &TopicName,
    progress: &mut Progress,
) -> Result<Vec<ProducerId>, ProduceError> {
    let create = |producer_id, topic: &TopicName| {
        ClientAsk::CreateProducer(CreateProducer {
            producer_id,
            topic: topic.as_str().to_owned(),
            name: None,
        })
    };
    link.ask(create(PRODUCER, topic));
    loop {
        match link.next().await? {
            ClientEvent::ProducerCreated { .. } => return Ok(vec![PRODUCER]),
            ClientEvent::ProducerFailed { error, .. } if error.partitions > 0 => {
                let mut producers = Vec::new();
                for (producer_id, index) in (PRODUCER + 1..).zip(0..error.partitions) {
                    link.ask(create(producer_id, &topic.partition_name(index)?));
                    producers.push(producer_id);
                }
                return Ok(producers);
            }
            event => progress.note(topic, event)?,
        }
    }
}

/// What is confirmed so far.
#[derive(Default)]
struct Progress {
    /// Messages that were begun. They are numbered from 1.
    asked: u64,
    /// Of those without confirmation, what they take of memory.
    under_way: BTreeMap<u64, OwnedSemaphorePermit>,
    /// The first that failed.
    failed: Option<(u64, ClientError)>,
    sent: u64,
    last: Option<Position>,
    /// That was said already.
    is_blocked: bool,
    /// That, too.
    is_turned_away: bool,
}

impl Progress {
    fn begin(&mut self, room: OwnedSemaphorePermit) -> u64 {
        self.asked += 1;
        self.under_way.insert(self.asked, room);
        self.asked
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

    fn note(&mut self, topic: &TopicName, event: ClientEvent) -> Result<(), ProduceError> {
        match event {
            ClientEvent::Sent {
                position, token, ..
            } => {
                self.under_way.remove(&token);
                self.sent += 1;
                self.last = Some(position);
                Ok(())
            }
            ClientEvent::SendFailed { error, token, .. } => {
                self.under_way.remove(&token);
                self.fail(token, error);
                Ok(())
            }
            ClientEvent::ProducerBlocked { error, .. } => {
                if !std::mem::replace(&mut self.is_blocked, true) {
                    tracing::warn!(
                        "{topic} takes no messages now: {error}; waiting until some of its backlog is acknowledged"
                    );
                }
                Ok(())
            }
            ClientEvent::ProducerTurnedAway { error, .. } => {
                if !std::mem::replace(&mut self.is_turned_away, true) {
                    tracing::warn!(
                        "the broker lets no producer into {topic} now: {error}; trying again"
                    );
                }
                Ok(())
            }
            ClientEvent::ProducerReopened { .. } => {
                self.is_turned_away = false;
                Ok(())
            }
            // Its sends have failed, if it had any; others may be under way.
            ClientEvent::ProducerFailed { error, .. } if self.asked > 0 => {
                self.fail(self.asked + 1, error);
                Ok(())
            }
            ClientEvent::ProducerFailed { error, .. } => {
                Err(ProduceError::Refused(topic.as_str().to_owned(), error))
            }
            _ => Ok(()),
        }
    }

    fn outcome(self, topic: &TopicName) -> Result<String, ProduceError> {
        let (asked, stored) = (self.asked, self.sent);
        match self.failed {
            None => Ok(self.summary(topic)),
            Some((number, error)) if number == stored + 1 => {
                Err(ProduceError::SendFailed { stored, error })
            }
            Some((number, error)) => Err(ProduceError::SomeFailed {
                number,
                error,
                asked,
                stored,
            }),
        }
    }

    fn summary(&self, topic: &TopicName) -> String {
        let messages = if self.sent == 1 {
            "message"
        } else {
            "messages"
        };
        match self.last {
            Some(last) => format!(
                "{} {messages} stored in {topic}, the last at {last}",
                self.sent
            ),
            None => format!("no message to send to {topic}"),
        }
    }
}
