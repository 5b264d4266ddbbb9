//! Workload `crowd`: CPU cost per message with many topics and with many consumers.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::clients::ensure_no_failure;
use super::super::topic_setup::open_clients;
use super::{Bench, Context, MESSAGE_BYTES, micros_per_item};
use bytes::Bytes;
use hulse_connection::Connection;
use hulse_pulsar_wire::client::{Ack, ClientEvent, ClientRequest, OutMessage};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Connections for the 10,000 topics, and also for the single-topic baseline.
const TOPIC_CONNECTIONS: usize = 50;
const TOPICS_PER_CONNECTION: usize = 200;

/// Connections for the consumers of one subscription.
const CONSUMER_CONNECTIONS: usize = 10;
const CONSUMERS_PER_CONNECTION: usize = 100;

/// Messages per round.
const MESSAGES: u64 = 200_000;

/// Measured rounds, after one warm-up round.
const ROUNDS: usize = 3;

/// Maximum in-flight messages across all connections.
const WINDOW: u64 = 5000;

/// How often an idle connection checks whether the round is finished.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const RECEIVER_QUEUE_SIZE: u32 = 1000;

impl Bench {
    /// Measures broker CPU time per unbatched, individually acknowledged message.
    pub(super) fn scaling(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        ctx.report
            .heading("CPU cost of publishing, consuming and acknowledging a message");
        let broker = self.broker("crowd")?;
        let one = vec![vec![broker.topic("alone")]; TOPIC_CONNECTIONS];
        let topic = |connection, number| broker.topic(&format!("topic-{connection}-{number}"));
        let many = |connection| {
            (0..TOPICS_PER_CONNECTION)
                .map(|number| topic(connection, number))
                .collect()
        };
        let many = (0..TOPIC_CONNECTIONS).map(many).collect();
        let [one, many] = measure_alternately(&broker, ctx, [one, many], TOPICS_PER_CONNECTION)?;
        let report = &mut ctx.report;
        report.add("with one topic", one, "µs/message");
        report.add("with 10 000 topics", many, "µs/message");
        report.add("10 000 topics beside one", many / one, "");
        let few = vec![vec![broker.topic("few")]; CONSUMER_CONNECTIONS];
        let many_consumers =
            vec![vec![broker.topic("crowd"); CONSUMERS_PER_CONNECTION]; CONSUMER_CONNECTIONS];
        let [ten, thousand] = measure_alternately(&broker, ctx, [few, many_consumers], 1)?;
        let report = &mut ctx.report;
        report.add("10 consumers share a subscription", ten, "µs/message");
        report.add("1 000 consumers share it", thousand, "µs/message");
        report.add("1 000 consumers beside 10", thousand / ten, "");
        Ok(())
    }
}

/// Alternates the same load between two sets of connections. A connection has a consumer and a
/// producer for each topic in its list; the first `publishing` producers send.
fn measure_alternately(
    broker: &Broker,
    ctx: &Context<'_>,
    sets: [Vec<Vec<String>>; 2],
    publishing: usize,
) -> Result<[f64; 2], BenchError> {
    ctx.runtime.block_on(async {
        let mut workers = [Vec::new(), Vec::new()];
        for (set, workers) in sets.iter().zip(&mut workers) {
            for topics in set {
                let mut connection = crate::connect::open(&broker.url).await?;
                open_clients(&mut connection, topics, RECEIVER_QUEUE_SIZE).await?;
                let producers = topics.len().min(publishing) as u64;
                workers.push(Worker {
                    connection,
                    producers,
                });
            }
        }
        let mut used = [Duration::ZERO; 2];
        for round in 0..=ROUNDS {
            for (workers, used) in workers.iter_mut().zip(&mut used) {
                let before = broker.usage().cpu;
                *workers = run_round(std::mem::take(workers)).await?;
                // Acks are persisted within half a second; include that cost.
                sleep(Duration::from_secs(1)).await;
                if round > 0 {
                    *used += broker.usage().cpu.saturating_sub(before);
                }
            }
        }
        Ok(used.map(|used| micros_per_item(used, MESSAGES * ROUNDS as u64)))
    })
}

/// Runs all connections of a set concurrently until every message is received.
async fn run_round(workers: Vec<Worker>) -> Result<Vec<Worker>, BenchError> {
    let received = Arc::new(AtomicU64::new(0));
    let count = workers.len() as u64;
    let mut running = JoinSet::new();
    for worker in workers {
        running.spawn(worker.run(MESSAGES / count, WINDOW / count, Arc::clone(&received)));
    }
    let mut workers = Vec::new();
    while let Some(worker) = running.join_next().await {
        workers.push(worker.map_err(|error| BenchError::Rejected(error.to_string()))??);
    }
    Ok(workers)
}

/// One connection.
struct Worker {
    connection: Connection,
    /// Producers with an id below this publish.
    producers: u64,
}

impl Worker {
    /// Publishes round-robin over the producers and acknowledges each message on arrival.
    async fn run(
        mut self,
        messages: u64,
        window: u64,
        received: Arc<AtomicU64>,
    ) -> Result<Worker, BenchError> {
        let payload = Bytes::from(vec![7; MESSAGE_BYTES]);
        let (mut submitted, mut confirmed) = (0, 0);
        while confirmed < messages || received.load(Ordering::Relaxed) < MESSAGES {
            while submitted < messages && submitted - confirmed < window {
                let message = OutMessage {
                    payload: payload.clone(),
                    ..OutMessage::default()
                };
                self.connection.request(ClientRequest::Send {
                    producer_id: submitted % self.producers,
                    token: 0,
                    messages: vec![message],
                    batch: false,
                });
                submitted += 1;
            }
            let Ok(event) = timeout(POLL_INTERVAL, self.connection.next()).await else {
                continue;
            };
            match event? {
                ClientEvent::Sent { .. } => confirmed += 1,
                ClientEvent::Message(message) => {
                    received.fetch_add(1, Ordering::Relaxed);
                    self.connection.request(ClientRequest::Ack {
                        consumer_id: message.consumer_id,
                        ack: Ack::Individual(vec![message.id]),
                        receipt: None,
                    });
                }
                event => ensure_no_failure(&event)?,
            }
        }
        Ok(self)
    }
}
