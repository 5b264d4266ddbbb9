//! Workload `stored`: startup after a kill with a large backlog.

use super::super::BenchError;
use super::super::clients::{Consumer, Producer};
use super::super::disk::drop_page_cache;
use super::{BATCH, Bench, Context, MESSAGE_BYTES, WINDOW, millis, producer_config};
use std::time::Duration;
use tokio::time::Instant;

const STORED_BYTES: u64 = 20 << 30;
/// Time limit for writing the backlog. A slower disk is measured with less data.
const FILL_TIMEOUT: Duration = Duration::from_secs(600);

impl Bench {
    /// Measures recovery with a backlog of 20 GiB.
    pub(super) fn stored(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context {
            runtime, report, ..
        } = ctx;
        report.heading("20 GiB stored, and a kill");
        let broker = self.broker("stored")?;
        let all = producer_config(&broker, "stored", BATCH, WINDOW * 4);
        let sent = runtime.block_on(async {
            drop(Consumer::open(&all.url, &all.topic).await?);
            let max = STORED_BYTES / MESSAGE_BYTES as u64;
            Producer::open(&all)
                .await?
                .send_unthrottled(Instant::now() + FILL_TIMEOUT, max)
                .await
        })?;
        drop(broker);
        let stored = sent.messages as f64 * MESSAGE_BYTES as f64 / f64::from(1 << 30);
        report.add("stored", stored, "GiB");
        drop_page_cache(&self.directory.join("stored"))?;
        let broker = self.broker("stored")?;
        runtime.block_on(async {
            let producer = Producer::open(&producer_config(&broker, "stored", 1, 1)).await?;
            producer
                .send_unthrottled(Instant::now() + self.duration, 1)
                .await
        })?;
        let elapsed = millis(broker.started.elapsed());
        report.add("start with all that, to the first receipt", elapsed, "ms");
        Ok(())
    }
}
