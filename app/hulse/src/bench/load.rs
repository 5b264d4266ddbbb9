//! Clients: what each does, and what it saw.

use super::BenchError;
use super::metronome::Metronome;
use super::report::Latencies;
use crate::link::Link;
use bytes::Bytes;
use hulse_client_core::{
    Ack, ClientAsk, ClientEvent, CreateProducer, MessageId, OutMessage, Subscribe,
};
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Clients acknowledge in groups of so many.
const ACKS: usize = 1000;

/// A client keeps no more entries without a receipt. What is due beyond that is sent late, and counts from when it was due.
const UNCONFIRMED_MAX: u32 = 1000;

/// How often a consumer that gets nothing looks whether it is to go on.
const LOOK_UP: Duration = Duration::from_millis(50);

/// How a producer sends.
#[derive(Clone, Debug)]
pub struct Sending {
    pub url: String,
    pub topic: String,
    /// Bytes of a message.
    pub size: usize,
    /// Messages of a batch; 1: they are not batched.
    pub batch: usize,
    /// Entries without a receipt.
    pub window: usize,
}

/// When entries are due.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Between two of them.
    pub interval: Duration,
    /// After so many.
    pub turn: u32,
    /// Nothing is due for so long.
    pub rest: Duration,
}

impl Pace {
    /// Without rests.
    pub fn steady(interval: Duration) -> Pace {
        let (turn, rest) = (u32::MAX, Duration::ZERO);
        Pace {
            interval,
            turn,
            rest,
        }
    }

    /// When an entry is due, from the first one on.
    pub fn due(&self, number: u32) -> Duration {
        self.interval * number + self.rest * (number / self.turn)
    }

    /// How many are due in this time.
    pub fn within(&self, time: Duration) -> u32 {
        let per = |time: Duration| (time.as_nanos() / self.interval.as_nanos().max(1)) as u32;
        if self.rest.is_zero() {
            return per(time);
        }
        let turns = time.as_nanos() / (self.interval * self.turn + self.rest).as_nanos();
        turns as u32 * self.turn
    }
}

/// What a producer saw.
#[derive(Debug, Default)]
pub struct Sent {
    pub messages: u64,
    /// From when each entry was sent, or was to be sent, to its receipt.
    pub receipts: Latencies,
}

/// A producer that is open.
pub struct Producer {
    link: Link,
    sending: Sending,
    payload: Bytes,
}

impl Producer {
    /// Connects and opens it.
    pub async fn open(sending: &Sending) -> Result<Producer, BenchError> {
        let mut link = Link::open(&sending.url).await?;
        link.ask(ClientAsk::CreateProducer(CreateProducer {
            producer_id: 1,
            topic: sending.topic.clone(),
            name: None,
        }));
        loop {
            match link.next().await? {
                ClientEvent::ProducerCreated { .. } => break,
                event => expect_calm(&event)?,
            }
        }
        let text: Vec<u8> = (0..sending.size).map(|at| (at * 7 % 253) as u8).collect();
        Ok(Producer {
            link,
            sending: sending.clone(),
            payload: Bytes::from(text),
        })
    }

    fn send(&mut self) {
        let message = OutMessage {
            payload: self.payload.clone(),
            ..OutMessage::default()
        };
        self.link.ask(ClientAsk::Send {
            producer_id: 1,
            token: 0,
            messages: vec![message; self.sending.batch],
            batch: self.sending.batch > 1,
        });
    }

    /// As fast as the window allows, until then or until so many messages are sent; then waits for what is under way.
    pub async fn flat_out(mut self, until: Instant, most: u64) -> Result<Sent, BenchError> {
        let mut sent = Sent::default();
        let mut began = VecDeque::new();
        let mut asked = 0;
        loop {
            while began.len() < self.sending.window && asked < most && Instant::now() < until {
                self.send();
                asked += self.sending.batch as u64;
                began.push_back(Instant::now());
            }
            let Some(first) = began.front().copied() else {
                return Ok(sent);
            };
            match self.link.next().await? {
                ClientEvent::Sent { .. } => {
                    began.pop_front();
                    sent.receipts.add(first.elapsed());
                    sent.messages += self.sending.batch as u64;
                }
                event => expect_calm(&event)?,
            }
        }
    }

    /// An entry whenever the pace says so, whatever the broker does; each counts from when it was to be sent.
    pub async fn paced(mut self, pace: Pace, each: Duration) -> Result<Sent, BenchError> {
        let mut sent = Sent::default();
        let no_clock = |error| BenchError::File("the client's clock".to_owned(), error);
        // Before the first beat, or each message would be late by an interval.
        let began = Instant::now();
        let clock = Metronome::start(pace.interval).map_err(no_clock)?;
        let (mut asked, mut answered) = (0u32, 0u32);
        let count = pace.within(each);
        while answered < count {
            while asked < count
                && asked - answered < UNCONFIRMED_MAX
                && pace.due(asked) <= began.elapsed()
            {
                self.send();
                asked += 1;
            }
            tokio::select! {
                biased;
                event = self.link.next() => match event? {
                    ClientEvent::Sent { .. } => {
                        sent.receipts.add(began.elapsed().saturating_sub(pace.due(answered)));
                        sent.messages += self.sending.batch as u64;
                        answered += 1;
                    }
                    event => expect_calm(&event)?,
                },
                beat = clock.beat() => beat.map_err(no_clock)?,
            }
        }
        Ok(sent)
    }
}

/// A consumer that is open.
pub struct Consumer {
    link: Link,
}

impl Consumer {
    /// Connects, subscribes from the first message on, and waits until that is done.
    pub async fn open(url: &str, topic: &str) -> Result<Consumer, BenchError> {
        let mut link = Link::open(url).await?;
        link.ask(ClientAsk::Subscribe(Subscribe {
            consumer_id: 1,
            topic: topic.to_owned(),
            subscription: "bench".to_owned(),
            subscription_type: SubType::Exclusive,
            initial_position: InitialPosition::Earliest,
            queue_size: 1000,
            name: "bench".to_owned(),
            says_took: false,
            ..Subscribe::default()
        }));
        loop {
            match link.next().await? {
                ClientEvent::Subscribed { .. } => return Ok(Consumer { link }),
                event => expect_calm(&event)?,
            }
        }
    }

    /// Takes and acknowledges so many messages; says when each came, counted from `since`.
    pub async fn take(mut self, count: u64, since: Instant) -> Result<Vec<Duration>, BenchError> {
        let mut came = Vec::with_capacity(usize::try_from(count).unwrap_or(0));
        let mut done: Vec<MessageId> = Vec::with_capacity(ACKS);
        while (came.len() as u64) < count {
            match self.link.next().await? {
                ClientEvent::Message(message) => {
                    came.push(since.elapsed());
                    done.push(message.id);
                }
                event => expect_calm(&event)?,
            }
            if done.len() >= ACKS || came.len() as u64 == count {
                let receipt = (came.len() as u64 == count).then_some(1);
                self.link.ask(ClientAsk::Ack {
                    consumer_id: 1,
                    ack: Ack::Individual(std::mem::take(&mut done)),
                    receipt,
                });
            }
        }
        loop {
            match self.link.next().await? {
                ClientEvent::AckConfirmed { .. } => return Ok(came),
                event => expect_calm(&event)?,
            }
        }
    }
}

impl Consumer {
    /// Takes and acknowledges what comes, for as long as somebody lets it.
    pub async fn read_along(mut self) -> BenchError {
        let mut done = Vec::with_capacity(ACKS);
        loop {
            match self.link.next().await {
                Ok(ClientEvent::Message(message)) => done.push(message.id),
                Ok(event) => match expect_calm(&event) {
                    Ok(()) => {}
                    Err(error) => return error,
                },
                Err(error) => return error.into(),
            }
            if done.len() >= ACKS {
                self.link.ask(ClientAsk::Ack {
                    consumer_id: 1,
                    ack: Ack::Individual(std::mem::take(&mut done)),
                    receipt: None,
                });
            }
        }
    }

    /// Takes messages, as many as there are, until told that it is enough; says how many. Acknowledges none.
    pub async fn take_until(mut self, enough: &AtomicBool) -> Result<u64, BenchError> {
        let mut count = 0;
        while !enough.load(Ordering::Relaxed) {
            // Silence: nothing is left.
            let Ok(event) = timeout(LOOK_UP, self.link.next()).await else {
                continue;
            };
            match event? {
                ClientEvent::Message(_) => count += 1,
                event => expect_calm(&event)?,
            }
        }
        Ok(count)
    }
}

/// A run in which something was refused or broke is no run.
pub fn expect_calm(event: &ClientEvent) -> Result<(), BenchError> {
    let why = match event {
        ClientEvent::ProducerFailed { error, .. }
        | ClientEvent::ProducerBlocked { error, .. }
        | ClientEvent::SendFailed { error, .. }
        | ClientEvent::SubscribeFailed { error, .. }
        | ClientEvent::AckConfirmed {
            error: Some(error), ..
        } => error.to_string(),
        ClientEvent::Disconnected => "the connection broke".to_owned(),
        _ => return Ok(()),
    };
    Err(BenchError::Refused(why))
}
