//! Workload `start`: startup with an empty data directory, and idle resource usage.

use super::super::BenchError;
use super::super::clients::Producer;
use super::{Bench, Context, MIB, millis, producer_config};
use tokio::time::Instant;

impl Bench {
    /// Measures the time from spawn to the first receipt, then idle CPU and memory.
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
        // CPU time has a resolution of 10 ms and idle usage is tiny, so measure for longer.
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
