//! How long a receipt takes.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::load::{Pace, Producer};
use super::super::report::Latencies;
use super::super::volley::Volley;
use super::{BATCH, Bench, MESSAGE_BYTES, With, one_thread, sending};
use tokio::time::Instant;

impl Bench {
    /// One message at a time; then a steady stream at half of what goes at most.
    pub(super) fn latency(&self, with: &mut With<'_>) -> Result<(), BenchError> {
        let broker = self.broker("latency")?;
        self.one_at_a_time(&broker, with)?;
        self.half_rate(&broker, with)
    }

    fn one_at_a_time(&self, broker: &Broker, with: &mut With<'_>) -> Result<(), BenchError> {
        let With { probe, report, .. } = with;
        let runtime = one_thread()?;
        report.heading("one message at a time, from send to receipt");
        let mut raw = probe.one_at_a_time(MESSAGE_BYTES, self.each / 2);
        let one = sending(broker, "one", 1, 1);
        let mut sent = runtime.block_on(async {
            let producer = Producer::open(&one).await?;
            producer
                .flat_out(Instant::now() + self.each, u64::MAX)
                .await
        })?;
        raw.join(probe.one_at_a_time(MESSAGE_BYTES, self.each / 2));
        report.add_latency("raw disk, 1 KiB a sync", &mut raw);
        report.add_latency("one at a time", &mut sent.receipts);
        let bar = report.get("raw disk, 1 KiB a sync, p50") + 0.1;
        let beside = report.get("one at a time, p50") / bar;
        report.add("one at a time, beside the raw disk + 0.1 ms", beside, "");
        Ok(())
    }

    fn half_rate(&self, broker: &Broker, with: &mut With<'_>) -> Result<(), BenchError> {
        let With {
            runtime: several,
            probe,
            report,
        } = with;
        let runtime = one_thread()?;
        report.heading("half of the highest rate, batches, from when they were due to the receipt");
        let highest = several.block_on(self.publish_flat_out(broker, 0))?;
        let entries = highest / BATCH as u64;
        let interval = self.each * 2 / u32::try_from(entries.max(1)).unwrap_or(u32::MAX);
        let mut disk_alone = || Ok(probe.paced(BATCH * MESSAGE_BYTES, interval, self.each));
        let mut raw = Latencies::watched(&mut disk_alone)?;
        let steady = sending(broker, "steady", BATCH, usize::MAX);
        let producer = runtime.block_on(Volley::open(&steady))?;
        let sent = producer.paced(Pace::steady(interval), self.each);
        let mut receipts = Latencies::watched(|| runtime.block_on(sent))?;
        raw.join(Latencies::watched(disk_alone)?);
        let rate = BATCH as f64 / interval.as_secs_f64();
        report.add("steady rate", rate, "messages/s");
        report.add_latency("raw disk at that rate", &mut raw);
        report.add_latency("steady, to the receipt", &mut receipts);
        // The bar: three times as long as the disk alone, and a millisecond for the way there and back.
        let bar = 3.0 * report.get("raw disk at that rate, p99") + 1.0;
        let beside = report.get("steady, to the receipt, p99") / bar;
        report.add("steady p99, beside 3 x the raw disk + 1 ms", beside, "");
        Ok(())
    }
}
