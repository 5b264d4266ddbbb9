//! Workload `topics`: 100,000 topics.

use super::super::BenchError;
use super::super::clients::Producer;
use super::super::topic_setup::create_topics;
use super::{Bench, Context, MIB, SETTLE_TIME, micros_per_item, millis, producer_config};
use std::time::Duration;
use tokio::time::Instant;

/// How long the broker keeps a topic without clients loaded.
const UNLOAD_TIME: Duration = Duration::from_secs(60);

impl Bench {
    /// Measures topic creation, idle memory, and startup after a kill.
    pub(super) fn topics(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        let Context {
            runtime, report, ..
        } = ctx;
        const TOPICS: u64 = 100_000;
        report.heading("100 000 topics, each with a backlog of one message");
        let broker = self.broker("topics")?;
        let started = Instant::now();
        runtime.block_on(create_topics(&broker.url, TOPICS))?;
        let rate = TOPICS as f64 / started.elapsed().as_secs_f64();
        report.add("made, published to and left", rate, "topics/s");
        let used = micros_per_item(broker.usage().cpu, TOPICS);
        report.add("processor for each", used, "µs");
        report.add(
            "memory at its peak, topics",
            broker.usage().peak as f64 / MIB,
            "MiB",
        );
        std::thread::sleep(SETTLE_TIME);
        let resident = broker.usage().resident as f64 / MIB;
        report.add("memory with all of them at rest", resident, "MiB");
        std::thread::sleep(UNLOAD_TIME);
        let resident = broker.usage().resident as f64 / MIB;
        report.add("memory a minute later", resident, "MiB");
        drop(broker);
        let broker = self.broker("topics")?;
        runtime.block_on(async {
            let producer = Producer::open(&producer_config(&broker, "topic-7", 1, 1)).await?;
            producer
                .send_unthrottled(Instant::now() + self.duration, 1)
                .await
        })?;
        let elapsed = millis(broker.started.elapsed());
        report.add("start after a kill, to the first receipt", elapsed, "ms");
        Ok(())
    }
}
