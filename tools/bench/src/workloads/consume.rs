//! Workload `consume`: backlog drain rate.

use super::super::BenchError;
use super::super::clients::{Consumer, Producer};
use super::{
    BATCH, Bench, Context, MIB, ROUNDS, SETTLE_TIME, WINDOW, micros_per_item, producer_config,
};
use tokio::time::Instant;

impl Bench {
    /// One consumer receives and acknowledges a backlog.
    pub(super) fn consume(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context {
            runtime, report, ..
        } = ctx;
        report.heading("consume and acknowledge a backlog, one consumer");
        let broker = self.broker("consume")?;
        let mut best = (0.0f64, 0.0f64);
        for round in 0..ROUNDS {
            let topic = format!("consume-{round}");
            let config = producer_config(&broker, &topic, BATCH, WINDOW);
            let until = Instant::now() + self.duration;
            let (count, elapsed, used) = runtime.block_on(async {
                // Subscribe first, because messages without a subscription need not be retained.
                drop(Consumer::open(&config.url, &config.topic).await?);
                let sent = Producer::open(&config)
                    .await?
                    .send_unthrottled(until, u64::MAX)
                    .await?;
                let consumer = Consumer::open(&config.url, &config.topic).await?;
                let before = broker.usage().cpu;
                let started = Instant::now();
                consumer.consume(sent.messages, started).await?;
                let used = broker.usage().cpu.saturating_sub(before);
                Ok::<_, BenchError>((sent.messages, started.elapsed(), used))
            })?;
            let rate = count as f64 / elapsed.as_secs_f64();
            if rate > best.0 {
                best = (rate, micros_per_item(used, count));
            }
        }
        report.add("consume", best.0, "messages/s");
        report.add("consume, processor of the broker", best.1, "µs/message");
        let peak = broker.usage().peak as f64 / MIB;
        report.add("memory at its peak, consume", peak, "MiB");
        std::thread::sleep(SETTLE_TIME);
        let resident = broker.usage().resident as f64 / MIB;
        report.add("memory 10 seconds later, consume", resident, "MiB");
        Ok(())
    }
}
