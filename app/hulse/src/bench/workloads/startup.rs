//! A start with nothing stored, and rest.

use super::super::BenchError;
use super::super::clients::Producer;
use super::{Bench, Context, MIB, millis, producer_config};
use tokio::time::Instant;

impl Bench {
    /// From nothing to the first receipt, and what the process holds at rest.
    pub(super) fn start(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context {
            runtime, report, ..
        } = ctx;
        report.heading("start, with nothing stored");
        let broker = self.broker("start")?;
        runtime.block_on(async {
            let producer = Producer::open(&producer_config(&broker, "first", 1, 1)).await?;
            producer
                .send_unthrottled(Instant::now() + self.duration, 1)
                .await
        })?;
        report.add(
            "start to first receipt",
            millis(broker.started.elapsed()),
            "ms",
        );
        // The system counts in hundredths of a second, and there is little to count.
        let idle_time = self.duration * 10;
        report.add(
            "processor at rest",
            broker.cpu_share_during(idle_time) * 100.0,
            "% of a core",
        );
        report.add(
            "memory at rest",
            broker.usage().resident as f64 / MIB,
            "MiB",
        );
        Ok(())
    }
}
