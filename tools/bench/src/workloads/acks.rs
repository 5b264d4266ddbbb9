//! Workload `acks`: a subscription with a million acknowledgement holes.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::clients::{Producer, ProducerConfig, ensure_no_failure};
use super::{Bench, Context, micros_per_item, millis, producer_config};
use hulse_connection::Connection;
use hulse_pulsar_wire::client::{Ack, ClientEvent, ClientRequest, MessageId, Subscribe};
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use std::time::Duration;
use tokio::time::{Instant, timeout};

const HOLES: usize = 1_000_000;

/// Message ids per acknowledgement command.
const ACK_GROUP_SIZE: usize = 1000;

/// Sequential acks with receipt per round and subscription.
const ACKS_PER_ROUND: usize = 3000;
const ROUNDS: usize = 2;

/// Delivery counts as finished after this long without a message.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

impl Bench {
    /// Acknowledges every other one of two million messages, kills the broker, then measures acks
    /// with receipts.
    pub(super) fn acks(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context {
            runtime, report, ..
        } = ctx;
        report.heading("1 000 000 holes: every other message is acknowledged");
        let broker = self.broker("acks")?;
        let small = ProducerConfig {
            size: 10,
            ..producer_config(&broker, "acks", 1, 1000)
        };
        let (all, written) = runtime.block_on(async {
            drop(open(&broker, &small.topic, "holes", 1).await?);
            drop(open(&broker, &small.topic, "none", 1).await?);
            let producer = Producer::open(&small).await?;
            let until = Instant::now() + Duration::from_secs(300);
            producer.send_unthrottled(until, 2 * HOLES as u64).await?;
            let mut connection = open(&broker, &small.topic, "holes", 1000).await?;
            let before = broker.usage().written;
            let all = ack_every_other(&mut connection).await?;
            Ok::<_, BenchError>((all, broker.usage().written.saturating_sub(before)))
        })?;
        report.add("written for a million acks", written as f64 / 1024.0, "KiB");
        drop(broker);
        let unacked: Vec<MessageId> = all.iter().copied().step_by(2).collect();
        let broker = self.broker("acks")?;
        runtime.block_on(async {
            // Warm up, so that the cost of the first subscription is not attributed to the holes.
            drop(open(&broker, &broker.topic("other"), "other", 1).await?);
            let started = Instant::now();
            let mut connection = open(&broker, &small.topic, "holes", 1000).await?;
            let elapsed = millis(started.elapsed());
            report.add("subscribed again after a kill", elapsed, "ms");
            let (received, wrong) = count_redelivered(&mut connection, &unacked).await?;
            report.add("messages that come again", received as f64, "");
            report.add("of those, acknowledged before", wrong as f64, "");
            Ok::<_, BenchError>(())
        })?;
        let [none, holes] =
            runtime.block_on(measure_ack_cost(&broker, &small.topic, &all, &unacked))?;
        report.add("an ack with a receipt", none.0, "µs");
        report.add("one with a million holes beside it", holes.0, "µs");
        report.add("the second beside the first", holes.0 / none.0, "");
        report.add("bytes to the disk for an ack", none.1, "");
        report.add("with a million holes", holes.1, "");
        Ok(())
    }
}

/// A connection with one consumer.
async fn open(
    broker: &Broker,
    topic: &str,
    subscription: &str,
    queue_size: u32,
) -> Result<Connection, BenchError> {
    let mut connection = crate::connect::open(&broker.url).await?;
    connection.request(ClientRequest::Subscribe(Subscribe {
        consumer_id: 1,
        topic: topic.to_owned(),
        subscription: subscription.to_owned(),
        subscription_type: SubType::Exclusive,
        initial_position: InitialPosition::Earliest,
        queue_size,
        name: "bench".to_owned(),
        manual_permits: false,
        ..Subscribe::default()
    }));
    loop {
        match connection.next().await? {
            ClientEvent::Subscribed { .. } => return Ok(connection),
            event => ensure_no_failure(&event)?,
        }
    }
}

fn send_ack(connection: &mut Connection, ids: &[MessageId], receipt: Option<u64>) {
    connection.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Individual(ids.to_vec()),
        receipt,
    });
}

/// Acknowledges and waits for the receipt.
async fn ack(connection: &mut Connection, ids: &[MessageId]) -> Result<(), BenchError> {
    send_ack(connection, ids, Some(1));
    loop {
        match connection.next().await? {
            ClientEvent::AckConfirmed { error: None, .. } => return Ok(()),
            event => ensure_no_failure(&event)?,
        }
    }
}

/// Receives all messages and acknowledges every other one. Returns all ids in order.
async fn ack_every_other(connection: &mut Connection) -> Result<Vec<MessageId>, BenchError> {
    let mut all = Vec::with_capacity(2 * HOLES);
    while all.len() < 2 * HOLES {
        match connection.next().await? {
            ClientEvent::Message(message) => all.push(message.id),
            event => ensure_no_failure(&event)?,
        }
    }
    let done: Vec<MessageId> = all.iter().copied().skip(1).step_by(2).collect();
    for some in done.chunks(ACK_GROUP_SIZE) {
        send_ack(connection, some, None);
    }
    // Acks are processed in order, so this receipt covers the earlier ones.
    ack(connection, &done[done.len() - 1..]).await?;
    Ok(all)
}

/// Returns the number of messages received and how many of them are not in `unacked`, which must be
/// sorted.
async fn count_redelivered(
    connection: &mut Connection,
    unacked: &[MessageId],
) -> Result<(usize, usize), BenchError> {
    let (mut received, mut wrong) = (0, 0);
    while let Ok(event) = timeout(IDLE_TIMEOUT, connection.next()).await {
        match event? {
            ClientEvent::Message(message) => {
                received += 1;
                wrong += usize::from(unacked.binary_search(&message.id).is_err());
            }
            event => ensure_no_failure(&event)?,
        }
    }
    Ok((received, wrong))
}

/// Returns broker CPU microseconds and disk bytes per ack, without holes and with a million.
async fn measure_ack_cost(
    broker: &Broker,
    topic: &str,
    all: &[MessageId],
    unacked: &[MessageId],
) -> Result<[(f64, f64); 2], BenchError> {
    // Spread the acks over the holes: filling the first hole would only advance the mark-delete
    // position.
    let stride = unacked.len() / ((ROUNDS + 1) * ACKS_PER_ROUND);
    let scattered: Vec<MessageId> = unacked.iter().copied().step_by(stride).collect();
    let mut links = [
        (open(broker, topic, "none", 1).await?, all),
        (open(broker, topic, "holes", 1).await?, &scattered[..]),
    ];
    let mut sums = [(Duration::ZERO, 0); 2];
    for round in 0..=ROUNDS {
        for ((connection, ids), sum) in links.iter_mut().zip(&mut sums) {
            let before = broker.usage();
            for id in ids.iter().skip(round * ACKS_PER_ROUND).take(ACKS_PER_ROUND) {
                ack(connection, std::slice::from_ref(id)).await?;
            }
            // Discard the first round, which includes deferred startup work.
            if round == 0 {
                continue;
            }
            let after = broker.usage();
            sum.0 += after.cpu.saturating_sub(before.cpu);
            sum.1 += after.written.saturating_sub(before.written);
        }
    }
    let count = (ROUNDS * ACKS_PER_ROUND) as u64;
    Ok(sums.map(|(used, written)| (micros_per_item(used, count), written as f64 / count as f64)))
}
