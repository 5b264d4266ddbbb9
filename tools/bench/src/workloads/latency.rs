//! Workload `latency`: publish latency.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::clients::{Producer, Schedule};
use super::super::load_producer::LoadProducer;
use super::super::report::Latencies;
use super::{BATCH, Bench, Context, MESSAGE_BYTES, producer_config, single_thread_runtime};
use tokio::time::Instant;

impl Bench {
    /// Measures one message at a time, then a steady stream at half the maximum rate.
    pub(super) fn latency(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let broker = self.broker("latency")?;
        self.one_at_a_time(&broker, ctx)?;
        self.half_rate(&broker, ctx)
    }

    fn one_at_a_time(&self, broker: &Broker, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context { probe, report, .. } = ctx;
        let runtime = single_thread_runtime()?;
        report.heading("one message at a time, from send to receipt");
        let mut raw = probe.sync_latency(MESSAGE_BYTES, self.duration / 2);
        let one = producer_config(broker, "one", 1, 1);
        let mut sent = runtime.block_on(async {
            let producer = Producer::open(&one).await?;
            producer
                .send_unthrottled(Instant::now() + self.duration, u64::MAX)
                .await
        })?;
        raw.merge(probe.sync_latency(MESSAGE_BYTES, self.duration / 2));
        report.add_latency("raw disk, 1 KiB a sync", &mut raw);
        report.add_latency("one at a time", &mut sent.receipts);
        let target = report.get("raw disk, 1 KiB a sync, p50") + 0.1;
        let ratio = report.get("one at a time, p50") / target;
        report.add("one at a time, beside the raw disk + 0.1 ms", ratio, "");
        Ok(())
    }

    fn half_rate(&self, broker: &Broker, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context {
            runtime: multi_thread,
            probe,
            report,
        } = ctx;
        let runtime = single_thread_runtime()?;
        report.heading("batches at half the maximum rate, from scheduled send to receipt");
        let highest = multi_thread.block_on(self.publish_unthrottled(broker, 0))?;
        let entries = highest / BATCH as u64;
        let interval = self.duration * 2 / u32::try_from(entries.max(1)).unwrap_or(u32::MAX);
        let mut measure_disk = || Ok(probe.paced(BATCH * MESSAGE_BYTES, interval, self.duration));
        let mut raw = Latencies::with_steal_time(&mut measure_disk)?;
        let steady = producer_config(broker, "steady", BATCH, usize::MAX);
        let producer = runtime.block_on(LoadProducer::open(&steady))?;
        let sent = producer.send_paced(Schedule::steady(interval), self.duration);
        let mut receipts = Latencies::with_steal_time(|| runtime.block_on(sent))?;
        raw.merge(Latencies::with_steal_time(measure_disk)?);
        let rate = BATCH as f64 / interval.as_secs_f64();
        report.add("steady rate", rate, "messages/s");
        report.add_latency("raw disk at that rate", &mut raw);
        report.add_latency("steady, to the receipt", &mut receipts);
        let ratio =
            report.get("steady, to the receipt, p50") / report.get("raw disk at that rate, p50");
        report.add("steady p50, relative to the raw disk", ratio, "");
        // The target is three times the raw disk latency plus 1 ms for the network round trip.
        let target = 3.0 * report.get("raw disk at that rate, p99") + 1.0;
        let ratio = report.get("steady, to the receipt, p99") / target;
        report.add("steady p99, beside 3 x the raw disk + 1 ms", ratio, "");
        Ok(())
    }
}
