//! The `pulsar` crate under the benchmark's load and in the boot storm: `load SERVICE_URL`. It takes
//! the produce, consume and storm commands of tests/client-driver.

use futures::TryStreamExt;
use pulsar::{Consumer, ProducerOptions, Pulsar, SubType, TokioExecutor};
use std::collections::{HashSet, VecDeque};
use std::time::{Duration, Instant};

type Client = Pulsar<TokioExecutor>;
type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(600);
const PENDING_MAX: usize = 10_000;

fn main() -> Result<()> {
    let url = std::env::args().nth(1).ok_or("no service URL")?;
    let runtime = tokio::runtime::Runtime::new()?;
    let builder = Pulsar::builder(url, TokioExecutor).with_outbound_channel_size(PENDING_MAX);
    let client = runtime.block_on(builder.build())?;
    for line in std::io::stdin().lines() {
        let (line, client) = (line?, client.clone());
        let command =
            async move { tokio::time::timeout(COMMAND_TIMEOUT, run(client, line)).await? };
        match runtime.block_on(runtime.spawn(command))? {
            Ok(count) => println!("ok {count}"),
            Err(error) => println!("FAILED {}", error.to_string().replace('\n', " ")),
        }
    }
    Ok(())
}

async fn run(client: Client, line: String) -> Result<usize> {
    let words: Vec<&str> = line.split(' ').collect();
    match words[..] {
        ["produce", topic, millis, size, batching] => {
            let time = Duration::from_millis(millis.parse()?);
            produce(&client, topic, time, size.parse()?, batching == "batched").await
        }
        ["consume", topic, count] => {
            let (mut consumer, count) = (subscribe(&client, "load", topic).await?, count.parse()?);
            for _ in 0..count {
                let message = consumer.try_next().await?.ok_or("the stream ended")?;
                consumer.ack(&message).await?;
            }
            consumer.close().await?;
            Ok(count)
        }
        ["storm", subscription, topics, count, ballast, slow_millis] => {
            let ballast = std::hint::black_box(vec![1_u8; ballast.parse()?]);
            let consumer = subscribe(&client, subscription, topics).await?;
            let slow_start = Duration::from_millis(slow_millis.parse()?);
            let duplicates = storm(consumer, count.parse()?, slow_start).await;
            drop(ballast);
            duplicates
        }
        _ => Err("unknown command".into()),
    }
}

async fn produce(
    client: &Client,
    topic: &str,
    time: Duration,
    size: usize,
    is_batched: bool,
) -> Result<usize> {
    let options = ProducerOptions {
        batch_size: is_batched.then_some(1000),
        batch_byte_size: is_batched.then_some(128 * 1024),
        batch_timeout: is_batched.then_some(Duration::from_millis(1)),
        block_queue_if_full: true,
        ..Default::default()
    };
    let producer = client.producer().with_topic(topic).with_options(options);
    let mut producer = producer.build().await?;
    let (payload, started) = (vec![b'x'; size], Instant::now());
    let (mut count, mut receipts) = (0, VecDeque::new());
    while started.elapsed() < time {
        for _ in 0..100 {
            receipts.push_back(producer.send_non_blocking(&payload[..]).await?);
        }
        count += 100;
        for receipt in receipts.drain(..receipts.len().saturating_sub(PENDING_MAX)) {
            receipt.await?;
        }
    }
    for receipt in receipts {
        receipt.await?;
    }
    producer.close().await?;
    Ok(count)
}

async fn subscribe(
    client: &Client,
    subscription: &str,
    topics: &str,
) -> Result<Consumer<Vec<u8>, TokioExecutor>> {
    let topics: Vec<&str> = topics.split(',').collect();
    let consumer = client.consumer().with_topics(topics);
    let consumer = consumer.with_subscription(subscription);
    let consumer = consumer.with_subscription_type(SubType::Shared);
    Ok(consumer.build().await?)
}

/// Returns once it has handled every message, with the number of duplicates.
async fn storm(
    mut consumer: Consumer<Vec<u8>, TokioExecutor>,
    count: usize,
    slow_start: Duration,
) -> Result<usize> {
    let (started, mut handled, mut duplicates) = (Instant::now(), HashSet::new(), 0);
    while handled.len() < count {
        let message = consumer.try_next().await?.ok_or("the stream ended")?;
        let number: Option<[u8; 8]> = message.payload.data.first_chunk().copied();
        duplicates += usize::from(!handled.insert(number));
        if started.elapsed() < slow_start {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        consumer.ack(&message).await?;
    }
    Ok(duplicates)
}
