//! The benchmark's load, and the applications of the memory tests.

use anyhow::{Context, Result};
use bytes::Bytes;
use hulse_client::{Batching, Client, Coverage, CoverageState, Memory, Staging, SubscriptionType};
use std::fs::File;
use std::io::{self, Read};
use std::time::{Duration, Instant};

const PLATEAU: Duration = Duration::from_secs(2);

/// Sends for some time and returns the number of messages.
pub async fn produce(
    client: &Client,
    topic: &str,
    time: Duration,
    size: usize,
    is_batched: bool,
) -> Result<String> {
    let producer = client
        .producer(topic)
        .batching(is_batched.then(Batching::new));
    let producer = producer.create().await?;
    let (payload, started, mut count) = (Bytes::from(vec![b'x'; size]), Instant::now(), 0);
    while started.elapsed() < time {
        for _ in 0..100 {
            drop(producer.message(payload.clone()).enqueue().await?);
        }
        count += 100;
    }
    producer.flush().await?;
    producer.close().await?;
    Ok(count.to_string())
}

/// Receives and acknowledges messages one by one.
pub async fn consume(client: &Client, topic: &str, count: u64) -> Result<String> {
    let consumer = client.consumer("load").topic(topic);
    let consumer = consumer.subscription_type(SubscriptionType::Shared);
    let consumer = consumer.subscribe().await?;
    for _ in 0..count {
        consumer.ack(&consumer.receive().await?)?;
    }
    consumer.close().await?;
    Ok(count.to_string())
}

/// Fills a topic's partitions evenly, one after the other. Each begins with its number.
pub async fn fill(
    client: &Client,
    topic: &str,
    first: u64,
    count: u64,
    size: usize,
) -> Result<String> {
    let partitions = u64::from(client.partitions(topic).await?);
    let producer = client.producer(topic).batching(None).create().await?;
    for number in first..first + count {
        let mut payload = vec![b'x'; size];
        payload[..8].copy_from_slice(&number.to_be_bytes());
        let partition = ((number - first) * partitions / count).try_into()?;
        let message = producer.message(payload).partition(partition);
        drop(message.enqueue().await?);
    }
    producer.flush().await?;
    producer.close().await?;
    Ok(count.to_string())
}

/// Writes a file and reads it twice. Returns the partitions that a staged consumer then takes.
pub async fn stage_beside_cache(
    client: &Client,
    topic: &str,
    bytes: u64,
    path: &str,
) -> Result<String> {
    let mut file = File::create(path)?;
    io::copy(&mut io::repeat(1).take(bytes), &mut file)?;
    file.sync_all()?;
    for _ in 0..2 {
        io::copy(&mut File::open(path)?, &mut io::sink())?;
    }
    let interval = Duration::from_millis(100);
    let staging = Staging::new(Memory::auto()).interval(interval);
    let consumer = client.consumer("s").topic(topic).staging(staging);
    let consumer = consumer.subscribe().await?;
    loop {
        let coverage = consumer.coverage().context("no staging")?;
        if coverage.state != CoverageState::Growing {
            return Ok(coverage.active.to_string());
        }
        tokio::time::sleep(interval).await;
    }
}

/// An application that starts against a backlog, and is slow at first.
pub struct Storm<'a> {
    pub subscription: &'a str,
    /// Separated by commas.
    pub topics: &'a str,
    /// The messages are numbered from 0.
    pub count: usize,
    /// The bytes that the application itself holds.
    pub ballast: usize,
    /// For this long it handles 100 messages a second. A staged consumer speeds up earlier, when it
    /// has had all partitions and full queues for [`PLATEAU`].
    pub slow_start: Duration,
    /// `None` subscribes to all partitions at once with 1,000 permits each, as other clients do.
    pub staging_interval: Option<Duration>,
}

impl Storm<'_> {
    /// Returns once it has handled every message, with the number of duplicates.
    pub async fn run(&self, client: &Client) -> Result<String> {
        let ballast = vec![1_u8; self.ballast];
        let consumer = client.consumer(self.subscription);
        let consumer = consumer.topics(self.topics.split(','));
        let consumer = consumer.subscription_type(SubscriptionType::Shared);
        let consumer = match self.staging_interval {
            Some(interval) => consumer.staging(Staging::new(Memory::auto()).interval(interval)),
            None => consumer.prefetch_bytes(usize::MAX),
        };
        let consumer = consumer.subscribe().await?;
        let mut slow_until = Instant::now() + self.slow_start;
        let (mut handled, mut missing, mut duplicates) = (vec![false; self.count], self.count, 0);
        while missing > 0 {
            let message = consumer.receive().await?;
            let number = *message.payload().first_chunk().context("a short message")?;
            let handled = handled.get_mut(u64::from_be_bytes(number) as usize);
            match std::mem::replace(handled.context("an unknown message")?, true) {
                true => duplicates += 1,
                false => missing -= 1,
            }
            if Instant::now() < slow_until {
                if consumer.coverage().is_some_and(|it| is_filled(&it)) {
                    slow_until = slow_until.min(Instant::now() + PLATEAU);
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            consumer.ack(&message)?;
        }
        consumer.flush().await?;
        consumer.close().await?;
        std::hint::black_box(ballast);
        Ok(duplicates.to_string())
    }
}

fn is_filled(coverage: &Coverage) -> bool {
    coverage.state == CoverageState::Full && coverage.memory.used >= coverage.memory.limit / 10 * 6
}
