//! Workload `publish`: maximum publish throughput.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::disk::GROUP_SIZES;
use super::super::load_producer::LoadProducer;
use super::{
    BATCH, Bench, Context, MESSAGE_BYTES, MIB, PRODUCERS, ROUNDS, SETTLE_TIME, WINDOW,
    micros_per_item, producer_config,
};
use tokio::task::JoinSet;
use tokio::time::Instant;

impl Bench {
    /// Compares four batching producers with the raw disk.
    pub(super) fn publish(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context {
            runtime,
            probe,
            report,
        } = ctx;
        report.heading("publish, 1 KiB messages in batches, 4 producers, every receipt synced");
        let mut raw = [0.0f64; 3];
        let (mut direct_rate, mut new_block_rate) = (0.0f64, 0.0f64);
        let mut slowest = f64::MAX;
        let mut best = (0.0f64, 0.0f64);
        let broker = self.broker("publish")?;
        for round in 0..ROUNDS {
            let now = probe.group_commit();
            slowest = slowest.min(fastest(now));
            keep_best(&mut raw, now);
            direct_rate = direct_rate.max(probe.direct_write_rate());
            new_block_rate = new_block_rate.max(probe.new_block_rate()?);
            let before = broker.usage().cpu;
            let started = Instant::now();
            let sent = runtime.block_on(self.publish_unthrottled(&broker, round))?;
            let rate = sent as f64 / started.elapsed().as_secs_f64();
            let used = broker.usage().cpu.saturating_sub(before);
            if rate > best.0 {
                best = (rate, micros_per_item(used, sent));
            }
        }
        let now = probe.group_commit();
        slowest = slowest.min(fastest(now));
        keep_best(&mut raw, now);
        for (group, rate) in GROUP_SIZES.iter().zip(raw) {
            report.add(
                &format!("raw disk, {} KiB a sync", group / 1024),
                rate / MIB,
                "MiB/s",
            );
        }
        let label = "raw disk, the same past the system's cache";
        report.add(label, direct_rate / MIB, "MiB/s");
        report.add("raw disk, new blocks", new_block_rate / MIB, "MiB/s");
        let fastest = fastest(raw).max(direct_rate);
        // A ratio far below one means other processes used the disk, so the comparison is
        // unreliable.
        report.add(
            "raw disk, worst turn beside the best",
            slowest / fastest,
            "",
        );
        report.add("publish", best.0, "messages/s");
        report.add(
            "publish, beside the raw disk",
            best.0 * MESSAGE_BYTES as f64 / fastest,
            "",
        );
        let ratio = best.0 * MESSAGE_BYTES as f64 / new_block_rate;
        report.add("publish, relative to new blocks", ratio, "");
        report.add("publish, processor of the broker", best.1, "µs/message");
        report.add(
            "memory at its peak",
            broker.usage().peak as f64 / MIB,
            "MiB",
        );
        std::thread::sleep(SETTLE_TIME);
        let resident = broker.usage().resident as f64 / MIB;
        report.add("memory 10 seconds later", resident, "MiB");
        Ok(())
    }

    /// Returns the total number of messages stored.
    pub(super) async fn publish_unthrottled(
        &self,
        broker: &Broker,
        round: usize,
    ) -> Result<u64, BenchError> {
        let mut producers = JoinSet::new();
        let until = Instant::now() + self.duration;
        for number in 0..PRODUCERS {
            let topic = format!("publish-{round}-{number}");
            let producer =
                LoadProducer::open(&producer_config(broker, &topic, BATCH, WINDOW)).await?;
            producers.spawn(producer.send_unthrottled(until));
        }
        let mut all = 0;
        while let Some(stored) = producers.join_next().await {
            all += stored.map_err(|error| BenchError::Rejected(error.to_string()))??;
        }
        Ok(all)
    }
}

fn fastest(rates: [f64; 3]) -> f64 {
    rates.into_iter().fold(0.0, f64::max)
}

fn keep_best(best: &mut [f64; 3], now: [f64; 3]) {
    for (best, now) in best.iter_mut().zip(now) {
        *best = best.max(now);
    }
}
