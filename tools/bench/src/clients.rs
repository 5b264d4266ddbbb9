//! Benchmark producers and consumers.

use super::BenchError;
use super::report::Latencies;
use super::ticker::Ticker;
use bytes::Bytes;
use hulse_connection::Connection;
use hulse_pulsar_wire::client::{
    Ack, ClientEvent, ClientRequest, CreateProducer, MessageId, OutMessage, Subscribe,
};
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Messages per acknowledgement command.
const ACK_GROUP_SIZE: usize = 1000;

/// Maximum entries awaiting a receipt. Further entries are sent late, but their latency counts from
/// the scheduled time.
const UNCONFIRMED_MAX: u32 = 1000;

/// How often an idle consumer checks the stop flag.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Producer settings.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    pub url: String,
    pub topic: String,
    /// Message size in bytes.
    pub size: usize,
    /// Messages per batch; 1 disables batching.
    pub batch: usize,
    /// Maximum entries awaiting a receipt.
    pub window: usize,
}

/// A send schedule.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// Time between entries.
    pub interval: Duration,
    /// Entries between pauses.
    pub burst: u32,
    /// Length of the pause after each burst.
    pub pause: Duration,
}

impl Schedule {
    /// A schedule without pauses.
    pub fn steady(interval: Duration) -> Schedule {
        let (burst, pause) = (u32::MAX, Duration::ZERO);
        Schedule {
            interval,
            burst,
            pause,
        }
    }

    /// The scheduled time of an entry, relative to the first.
    pub fn due(&self, number: u32) -> Duration {
        self.interval * number + self.pause * (number / self.burst)
    }

    /// The number of entries scheduled within `time`.
    pub fn count_within(&self, time: Duration) -> u32 {
        let per = |time: Duration| (time.as_nanos() / self.interval.as_nanos().max(1)) as u32;
        if self.pause.is_zero() {
            return per(time);
        }
        let bursts = time.as_nanos() / (self.interval * self.burst + self.pause).as_nanos();
        bursts as u32 * self.burst
    }
}

/// The results of a producer run.
#[derive(Debug, Default)]
pub struct SendStats {
    pub messages: u64,
    /// Time from each entry's actual or scheduled send to its receipt.
    pub receipts: Latencies,
}

/// A connected producer.
pub struct Producer {
    connection: Connection,
    config: ProducerConfig,
    payload: Bytes,
}

impl Producer {
    /// Connects and creates the producer.
    pub async fn open(config: &ProducerConfig) -> Result<Producer, BenchError> {
        let mut connection = crate::connect::open(&config.url).await?;
        connection.request(ClientRequest::CreateProducer(CreateProducer {
            producer_id: 1,
            topic: config.topic.clone(),
            ..Default::default()
        }));
        loop {
            match connection.next().await? {
                ClientEvent::ProducerCreated { .. } => break,
                event => ensure_no_failure(&event)?,
            }
        }
        let text: Vec<u8> = (0..config.size).map(|at| (at * 7 % 253) as u8).collect();
        Ok(Producer {
            connection,
            config: config.clone(),
            payload: Bytes::from(text),
        })
    }

    fn send(&mut self) {
        let message = OutMessage {
            payload: self.payload.clone(),
            ..OutMessage::default()
        };
        self.connection.request(ClientRequest::Send {
            producer_id: 1,
            token: 0,
            messages: vec![message; self.config.batch],
            batch: self.config.batch > 1,
        });
    }

    /// Sends as fast as the window allows until the deadline or `max` messages, then waits for
    /// outstanding receipts.
    pub async fn send_unthrottled(
        mut self,
        until: Instant,
        max: u64,
    ) -> Result<SendStats, BenchError> {
        let mut sent = SendStats::default();
        let mut started = VecDeque::new();
        let mut submitted = 0;
        loop {
            while started.len() < self.config.window && submitted < max && Instant::now() < until {
                self.send();
                submitted += self.config.batch as u64;
                started.push_back(Instant::now());
            }
            let Some(first) = started.front().copied() else {
                return Ok(sent);
            };
            match self.connection.next().await? {
                ClientEvent::Sent { .. } => {
                    started.pop_front();
                    sent.receipts.add(first.elapsed());
                    sent.messages += self.config.batch as u64;
                }
                event => ensure_no_failure(&event)?,
            }
        }
    }

    /// Sends on a fixed schedule (open loop). Latency counts from the scheduled time.
    pub async fn send_paced(
        mut self,
        schedule: Schedule,
        duration: Duration,
    ) -> Result<SendStats, BenchError> {
        let mut sent = SendStats::default();
        let timer_error = |error| BenchError::File("client timer".to_owned(), error);
        // Read the clock before starting the ticker, or every message would be one interval late.
        let started = Instant::now();
        let clock = Ticker::start(schedule.interval).map_err(timer_error)?;
        let (mut submitted, mut confirmed) = (0u32, 0u32);
        let count = schedule.count_within(duration);
        while confirmed < count {
            while submitted < count
                && submitted - confirmed < UNCONFIRMED_MAX
                && schedule.due(submitted) <= started.elapsed()
            {
                self.send();
                submitted += 1;
            }
            tokio::select! {
                biased;
                event = self.connection.next() => match event? {
                    ClientEvent::Sent { .. } => {
                        sent.receipts.add(started.elapsed().saturating_sub(schedule.due(confirmed)));
                        sent.messages += self.config.batch as u64;
                        confirmed += 1;
                    }
                    event => ensure_no_failure(&event)?,
                },
                tick = clock.tick() => tick.map_err(timer_error)?,
            }
        }
        Ok(sent)
    }
}

/// A connected consumer.
pub struct Consumer {
    connection: Connection,
}

impl Consumer {
    /// Connects and subscribes at the earliest position.
    pub async fn open(url: &str, topic: &str) -> Result<Consumer, BenchError> {
        let mut connection = crate::connect::open(url).await?;
        connection.request(ClientRequest::Subscribe(Subscribe {
            consumer_id: 1,
            topic: topic.to_owned(),
            subscription: "bench".to_owned(),
            subscription_type: SubType::Exclusive,
            initial_position: InitialPosition::Earliest,
            queue_size: 1000,
            name: "bench".to_owned(),
            manual_permits: false,
            ..Subscribe::default()
        }));
        loop {
            match connection.next().await? {
                ClientEvent::Subscribed { .. } => return Ok(Consumer { connection }),
                event => ensure_no_failure(&event)?,
            }
        }
    }

    /// Receives and acknowledges `count` messages. Returns their arrival times relative to `since`.
    pub async fn consume(
        mut self,
        count: u64,
        since: Instant,
    ) -> Result<Vec<Duration>, BenchError> {
        let mut received = Vec::with_capacity(usize::try_from(count).unwrap_or(0));
        let mut done: Vec<MessageId> = Vec::with_capacity(ACK_GROUP_SIZE);
        while (received.len() as u64) < count {
            match self.connection.next().await? {
                ClientEvent::Message(message) => {
                    received.push(since.elapsed());
                    done.push(message.id);
                }
                event => ensure_no_failure(&event)?,
            }
            if done.len() >= ACK_GROUP_SIZE || received.len() as u64 == count {
                let receipt = (received.len() as u64 == count).then_some(1);
                self.connection.request(ClientRequest::Ack {
                    consumer_id: 1,
                    ack: Ack::Individual(std::mem::take(&mut done)),
                    receipt,
                });
            }
        }
        loop {
            match self.connection.next().await? {
                ClientEvent::AckConfirmed { .. } => return Ok(received),
                event => ensure_no_failure(&event)?,
            }
        }
    }
}

impl Consumer {
    /// Receives and acknowledges messages until an error occurs or the future is dropped.
    pub async fn consume_forever(mut self) -> BenchError {
        let mut done = Vec::with_capacity(ACK_GROUP_SIZE);
        loop {
            match self.connection.next().await {
                Ok(ClientEvent::Message(message)) => done.push(message.id),
                Ok(event) => match ensure_no_failure(&event) {
                    Ok(()) => {}
                    Err(error) => return error,
                },
                Err(error) => return error.into(),
            }
            if done.len() >= ACK_GROUP_SIZE {
                self.connection.request(ClientRequest::Ack {
                    consumer_id: 1,
                    ack: Ack::Individual(std::mem::take(&mut done)),
                    receipt: None,
                });
            }
        }
    }

    /// Receives messages without acknowledging them until `stop` is set. Returns the count.
    pub async fn consume_until(mut self, stop: &AtomicBool) -> Result<u64, BenchError> {
        let mut count = 0;
        while !stop.load(Ordering::Relaxed) {
            // The backlog is drained.
            let Ok(event) = timeout(POLL_INTERVAL, self.connection.next()).await else {
                continue;
            };
            match event? {
                ClientEvent::Message(_) => count += 1,
                event => ensure_no_failure(&event)?,
            }
        }
        Ok(count)
    }
}

/// Turns a failure or disconnect event into an error, because it invalidates the run.
pub fn ensure_no_failure(event: &ClientEvent) -> Result<(), BenchError> {
    let reason = match event {
        ClientEvent::ProducerFailed { error, .. }
        | ClientEvent::ProducerBlocked { error, .. }
        | ClientEvent::SendFailed { error, .. }
        | ClientEvent::SubscribeFailed { error, .. }
        | ClientEvent::AckConfirmed {
            error: Some(error), ..
        } => error.to_string(),
        ClientEvent::Disconnected => "connection lost".to_owned(),
        _ => return Ok(()),
    };
    Err(BenchError::Rejected(reason))
}
