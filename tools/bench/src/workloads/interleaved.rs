//! Workload `interleaved`: uncached reads of a topic whose entries are interleaved on disk with a
//! thousand other topics.

use super::super::BenchError;
use super::super::clients::Consumer;
use super::super::disk::drop_page_cache;
use super::super::interleaving::publish_interleaved;
use super::{Bench, Context};
use std::time::Duration;
use tokio::time::Instant;

/// Messages per entry. Producers with a thousand topics fill smaller batches.
const BATCH: usize = 16;
/// Entries per topic.
const ENTRIES: usize = 512;
const INTERLEAVED_TOPICS: usize = 1000;
/// Topics that are read, one after another.
const TOPICS_READ: usize = 24;

impl Bench {
    /// Compares uncached reads of contiguous and interleaved topics.
    pub(super) fn interleaved(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        ctx.report
            .heading("old messages of one topic, in entries of 16 KiB, nothing cached");
        let broker = self.broker("interleaved")?;
        ctx.runtime.block_on(async {
            for number in 0..TOPICS_READ {
                let alone = vec![broker.topic(&format!("alone-{number}"))];
                publish_interleaved(&broker.url, &alone, ENTRIES, BATCH).await?;
            }
            let together: Vec<String> = (0..INTERLEAVED_TOPICS)
                .map(|number| broker.topic(&format!("together-{number}")))
                .collect();
            publish_interleaved(&broker.url, &together, ENTRIES, BATCH).await
        })?;
        drop(broker);
        let alone = self.read_uncached("alone", TOPICS_READ, ctx)?;
        let together = self.read_uncached("together", INTERLEAVED_TOPICS, ctx)?;
        let report = &mut ctx.report;
        report.add("one that was written alone", alone, "messages/s");
        report.add("one among 1 000 others", together, "messages/s");
        report.add("the second beside the first", together / alone, "");
        Ok(())
    }

    /// Returns messages per second, excluding the time to subscribe.
    fn read_uncached(
        &self,
        prefix: &str,
        topic_count: usize,
        ctx: &mut Context<'_>,
    ) -> Result<f64, BenchError> {
        let broker = self.broker("interleaved")?;
        let messages = (ENTRIES * BATCH) as u64;
        let elapsed = ctx.runtime.block_on(async {
            let mut elapsed = Duration::ZERO;
            // Skip adjacent topics: they share pages, both in the page cache and in the storage
            // below.
            for number in (0..topic_count)
                .step_by(topic_count / TOPICS_READ)
                .take(TOPICS_READ)
            {
                drop_page_cache(&self.directory.join("interleaved"))?;
                let topic = broker.topic(&format!("{prefix}-{number}"));
                let consumer = Consumer::open(&broker.url, &topic).await?;
                let started = Instant::now();
                consumer.consume(messages, started).await?;
                elapsed += started.elapsed();
            }
            Ok::<_, BenchError>(elapsed)
        })?;
        Ok((messages * TOPICS_READ as u64) as f64 / elapsed.as_secs_f64())
    }
}
