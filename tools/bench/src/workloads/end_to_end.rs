//! Workload `through`: end-to-end latency from producer to consumer.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::clients::{Consumer, Producer, Schedule};
use super::super::relay;
use super::super::report::Latencies;
use super::{Bench, Context, MESSAGE_BYTES, producer_config, single_thread_runtime};
use std::time::Duration;
use tokio::time::Instant;

/// Time between messages.
const INTERVAL: Duration = Duration::from_micros(200);

/// 60 ms of messages, then a 40 ms pause. A virtual machine often has a CPU quota per 100 ms period
/// that includes the host's work for it. Constant wakeups between two CPUs exhaust the quota, and
/// the machine is then throttled for the rest of the period regardless of the broker.
const WITH_PAUSES: Schedule = Schedule {
    interval: INTERVAL,
    burst: 300,
    pause: Duration::from_millis(40),
};

impl Bench {
    /// Sends an unbatched message every 0.2 ms, continuously and with pauses, through the broker
    /// and through a bare relay.
    pub(super) fn end_to_end(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context { report, probe, .. } = ctx;
        let runtime = single_thread_runtime()?;
        report.heading("from producer to consumer, 5 000 single messages a second");
        let broker = self.broker("through")?;
        runtime.block_on(async {
            // Warm up: a new broker creates its first segment before its first receipt, which the
            // `start` workload measures.
            let first = Producer::open(&producer_config(&broker, "first", 1, 1)).await?;
            first
                .send_unthrottled(Instant::now() + self.duration, 1)
                .await
        })?;
        for (name, schedule) in [
            ("producer to consumer", Schedule::steady(INTERVAL)),
            ("producer to consumer, with rests", WITH_PAUSES),
        ] {
            let mut latencies = Latencies::with_steal_time(|| {
                runtime.block_on(self.delivery_latencies(&broker, name, schedule))
            })?;
            report.add_latency(name, &mut latencies);
        }
        for (name, schedule) in [
            ("bare relay", Schedule::steady(INTERVAL)),
            ("bare relay, with rests", WITH_PAUSES),
        ] {
            let failed = |error| BenchError::File("127.0.0.1".to_owned(), error);
            let mut latencies = Latencies::with_steal_time(|| {
                relay::measure(&runtime, probe, MESSAGE_BYTES, schedule, self.duration)
                    .map_err(failed)
            })?;
            report.add_latency(name, &mut latencies);
        }
        Ok(())
    }

    /// Time from each message's scheduled send to its arrival at the consumer.
    async fn delivery_latencies(
        &self,
        broker: &Broker,
        name: &str,
        schedule: Schedule,
    ) -> Result<Latencies, BenchError> {
        let topic = name.replace([' ', ','], "-");
        let consumer = Consumer::open(&broker.url, &broker.topic(&topic)).await?;
        let producer = Producer::open(&producer_config(broker, &topic, 1, usize::MAX)).await?;
        let started = Instant::now();
        let count = schedule.count_within(self.duration);
        let consuming = tokio::spawn(consumer.consume(u64::from(count), started));
        producer.send_paced(schedule, self.duration).await?;
        let received = consuming.await;
        let received = received.map_err(|error| BenchError::Rejected(error.to_string()))??;
        let mut latencies = Latencies::default();
        for (number, received) in (0u32..).zip(received) {
            latencies.add(received.saturating_sub(schedule.due(number)));
        }
        Ok(latencies)
    }
}
