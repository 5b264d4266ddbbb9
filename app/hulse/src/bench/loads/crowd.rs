//! What a message costs among very many topics, and among very many consumers.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::filling::subscribe_and_produce;
use super::super::load::expect_calm;
use super::{Bench, MESSAGE_BYTES, With, micros_each};
use crate::link::Link;
use bytes::Bytes;
use hulse_client_core::{Ack, ClientAsk, ClientEvent, OutMessage};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Connections that 10 000 topics are spread over; one topic has as many.
const OF_TOPICS: usize = 50;
const TOPICS_OF_EACH: usize = 200;

/// Connections that consumers of one subscription are spread over.
const OF_CONSUMERS: usize = 10;
const CONSUMERS_OF_EACH: usize = 100;

/// Messages of one turn.
const MESSAGES: u64 = 200_000;

/// Turns that count, after one that does not.
const TURNS: usize = 3;

/// Messages on their way to the broker, of all connections.
const WINDOW: u64 = 5000;

/// How often a connection on which nothing comes looks whether all is done.
const LOOK_UP: Duration = Duration::from_millis(20);

/// Messages that a consumer takes ahead.
const QUEUE: u32 = 1000;

impl Bench {
    /// Single messages, published and acknowledged one by one; what the broker's processor needs for each.
    pub(super) fn crowd(&self, with: &mut With<'_>) -> Result<(), BenchError> {
        with.report
            .heading("a message that is published, consumed and acknowledged");
        let broker = self.broker("crowd")?;
        let one = vec![vec![broker.topic("alone")]; OF_TOPICS];
        let topic = |link, number| broker.topic(&format!("topic-{link}-{number}"));
        let many = |link| {
            (0..TOPICS_OF_EACH)
                .map(|number| topic(link, number))
                .collect()
        };
        let many = (0..OF_TOPICS).map(many).collect();
        let [one, many] = taking_turns(&broker, with, [one, many], TOPICS_OF_EACH)?;
        let report = &mut with.report;
        report.add("with one topic", one, "µs/message");
        report.add("with 10 000 topics", many, "µs/message");
        report.add("10 000 topics beside one", many / one, "");
        let few = vec![vec![broker.topic("few")]; OF_CONSUMERS];
        let crowd = vec![vec![broker.topic("crowd"); CONSUMERS_OF_EACH]; OF_CONSUMERS];
        let [ten, thousand] = taking_turns(&broker, with, [few, crowd], 1)?;
        let report = &mut with.report;
        report.add("10 consumers share a subscription", ten, "µs/message");
        report.add("1 000 consumers share it", thousand, "µs/message");
        report.add("1 000 consumers beside 10", thousand / ten, "");
        Ok(())
    }
}

/// The same messages through two sets of connections, one after the other. A connection has a consumer and a producer for
/// each name in its list, of which so many publish.
fn taking_turns(
    broker: &Broker,
    with: &With<'_>,
    sets: [Vec<Vec<String>>; 2],
    publishing: usize,
) -> Result<[f64; 2], BenchError> {
    with.runtime.block_on(async {
        let mut parts = [Vec::new(), Vec::new()];
        for (set, parts) in sets.iter().zip(&mut parts) {
            for topics in set {
                let mut link = Link::open(&broker.url).await?;
                subscribe_and_produce(&mut link, topics, QUEUE).await?;
                let producers = topics.len().min(publishing) as u64;
                parts.push(Part { link, producers });
            }
        }
        let mut used = [Duration::ZERO; 2];
        for turn in 0..=TURNS {
            for (parts, used) in parts.iter_mut().zip(&mut used) {
                let before = broker.usage().processor;
                *parts = turn_of(std::mem::take(parts)).await?;
                // Acks are kept within half a second; that belongs to their price.
                sleep(Duration::from_secs(1)).await;
                if turn > 0 {
                    *used += broker.usage().processor.saturating_sub(before);
                }
            }
        }
        Ok(used.map(|used| micros_each(used, MESSAGES * TURNS as u64)))
    })
}

/// All connections of a set at once, until every message has come to somebody.
async fn turn_of(parts: Vec<Part>) -> Result<Vec<Part>, BenchError> {
    let came = Arc::new(AtomicU64::new(0));
    let count = parts.len() as u64;
    let mut running = JoinSet::new();
    for part in parts {
        running.spawn(part.take_part(MESSAGES / count, WINDOW / count, Arc::clone(&came)));
    }
    let mut parts = Vec::new();
    while let Some(part) = running.join_next().await {
        parts.push(part.map_err(|error| BenchError::Refused(error.to_string()))??);
    }
    Ok(parts)
}

/// One connection.
struct Part {
    link: Link,
    /// Those with the ids below this publish.
    producers: u64,
}

impl Part {
    /// Its producers take turns; each message is acknowledged when it comes.
    async fn take_part(
        mut self,
        messages: u64,
        window: u64,
        came: Arc<AtomicU64>,
    ) -> Result<Part, BenchError> {
        let payload = Bytes::from(vec![7; MESSAGE_BYTES]);
        let (mut asked, mut confirmed) = (0, 0);
        while confirmed < messages || came.load(Ordering::Relaxed) < MESSAGES {
            while asked < messages && asked - confirmed < window {
                let message = OutMessage {
                    payload: payload.clone(),
                    ..OutMessage::default()
                };
                self.link.ask(ClientAsk::Send {
                    producer_id: asked % self.producers,
                    token: 0,
                    messages: vec![message],
                    batch: false,
                });
                asked += 1;
            }
            let Ok(event) = timeout(LOOK_UP, self.link.next()).await else {
                continue;
            };
            match event? {
                ClientEvent::Sent { .. } => confirmed += 1,
                ClientEvent::Message(message) => {
                    came.fetch_add(1, Ordering::Relaxed);
                    self.link.ask(ClientAsk::Ack {
                        consumer_id: message.consumer_id,
                        ack: Ack::Individual(vec![message.id]),
                        receipt: None,
                    });
                }
                event => expect_calm(&event)?,
            }
        }
        Ok(self)
    }
}
