//! Workload `delayed`: millions of delayed messages, and the time to the first delivery after a
//! kill.

use super::super::BenchError;
use super::super::clients::ensure_no_failure;
use super::{Bench, Context, MIB, PRODUCERS, SETTLE_TIME, millis};
use bytes::Bytes;
use hulse_connection::Connection;
use hulse_pulsar_wire::client::{
    Ack, ClientEvent, ClientRequest, CreateProducer, OutMessage, Subscribe,
};
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, timeout};

/// Delayed messages are not batched, so use small messages and a large window.
const MESSAGE_BYTES: usize = 64;
const WINDOW: u64 = 1000;

/// Delivery times are spread randomly over this span.
const SPAN_MS: i64 = 6 * 60 * 60 * 1000;
const DELAY_MIN_MS: i64 = 10_000;

impl Bench {
    /// Publishes `--messages` delayed messages to a topic with a Shared subscription.
    pub(super) fn delayed(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context {
            runtime, report, ..
        } = ctx;
        let messages = self.messages;
        report.heading(&format!("{messages} delayed messages, and a kill"));
        let broker = self.broker("delayed")?;
        let topic = broker.topic("delayed");
        let before = broker.usage();
        report.add("memory before", before.resident as f64 / MIB, "MiB");
        let started = Instant::now();
        runtime.block_on(async {
            let consumer = subscribe(&broker.url, &topic).await?;
            let consumer = tokio::spawn(consume_due(consumer));
            let mut producers = tokio::task::JoinSet::new();
            for number in 0..PRODUCERS as u64 {
                let share = messages / PRODUCERS as u64;
                let (url, topic) = (broker.url.clone(), topic.clone());
                producers.spawn(async move { publish(&url, &topic, number, share).await });
            }
            while let Some(done) = producers.join_next().await {
                done.map_err(|error| BenchError::Rejected(error.to_string()))??;
            }
            consumer.abort();
            Ok::<(), BenchError>(())
        })?;
        let rate = messages as f64 / started.elapsed().as_secs_f64();
        report.add("published", rate, "messages/s");
        let used = broker.usage().cpu.saturating_sub(before.cpu);
        let used = super::micros_per_item(used, messages);
        report.add("processor of the broker", used, "µs/message");
        std::thread::sleep(SETTLE_TIME);
        let resident = |broker: &super::Broker| broker.usage().resident as f64 / MIB;
        report.add("memory with all of them", resident(&broker), "MiB");
        drop(broker);
        let broker = self.broker("delayed")?;
        report.add("start after a kill", millis(broker.started.elapsed()), "ms");
        runtime.block_on(async {
            let mut connection = subscribe(&broker.url, &topic).await?;
            loop {
                match connection.next().await? {
                    ClientEvent::Message(_) => return Ok::<(), BenchError>(()),
                    event => ensure_no_failure(&event)?,
                }
            }
        })?;
        let elapsed = millis(broker.started.elapsed());
        report.add("start to first due message", elapsed, "ms");
        std::thread::sleep(SETTLE_TIME);
        report.add("memory after it", resident(&broker), "MiB");
        Ok(())
    }
}

async fn subscribe(url: &str, topic: &str) -> Result<Connection, BenchError> {
    let mut connection = crate::connect::open(url).await?;
    connection.request(ClientRequest::Subscribe(Subscribe {
        consumer_id: 1,
        topic: topic.to_owned(),
        subscription: "bench".to_owned(),
        subscription_type: SubType::Shared,
        initial_position: InitialPosition::Earliest,
        queue_size: 1000,
        name: "bench".to_owned(),
        ..Subscribe::default()
    }));
    loop {
        match connection.next().await? {
            ClientEvent::Subscribed { .. } => return Ok(connection),
            event => ensure_no_failure(&event)?,
        }
    }
}

/// Receives and acknowledges messages as they become due.
async fn consume_due(mut connection: Connection) -> Result<(), BenchError> {
    let mut done = Vec::new();
    loop {
        match timeout(Duration::from_millis(100), connection.next()).await {
            Ok(Ok(ClientEvent::Message(message))) => done.push(message.id),
            Ok(event) => ensure_no_failure(&event?)?,
            Err(_) if !done.is_empty() => connection.request(ClientRequest::Ack {
                consumer_id: 1,
                ack: Ack::Individual(std::mem::take(&mut done)),
                receipt: None,
            }),
            Err(_) => {}
        }
    }
}

async fn publish(url: &str, topic: &str, number: u64, messages: u64) -> Result<(), BenchError> {
    let mut connection = crate::connect::open(url).await?;
    connection.request(ClientRequest::CreateProducer(CreateProducer {
        producer_id: 1,
        topic: topic.to_owned(),
        ..Default::default()
    }));
    let payload = Bytes::from(vec![7; MESSAGE_BYTES]);
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let soon = now.map_or(0, |now| now.as_millis() as i64) + DELAY_MIN_MS;
    let (mut submitted, mut confirmed, mut random) = (0, 0, number + 1);
    let mut is_open = false;
    while confirmed < messages {
        while is_open && submitted < messages && submitted - confirmed < WINDOW {
            // Knuth's linear congruential generator; any uniform distribution will do.
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let message = OutMessage {
                payload: payload.clone(),
                deliver_at_ms: Some(soon + (random >> 33) as i64 % SPAN_MS),
                ..OutMessage::default()
            };
            connection.request(ClientRequest::Send {
                producer_id: 1,
                token: 0,
                messages: vec![message],
                batch: false,
            });
            submitted += 1;
        }
        match connection.next().await? {
            ClientEvent::ProducerCreated { .. } => is_open = true,
            ClientEvent::Sent { .. } => confirmed += 1,
            event => ensure_no_failure(&event)?,
        }
    }
    Ok(())
}
