//! Old messages of one topic that lie among those of a thousand others.

use super::super::BenchError;
use super::super::clients::Consumer;
use super::super::disk::drop_page_cache;
use super::super::interleaving::publish_interleaved;
use super::{Bench, Context};
use std::time::Duration;
use tokio::time::Instant;

/// Messages of an entry: producers with a thousand topics fill smaller batches.
const BATCH: usize = 16;
/// Entries of each topic.
const ENTRIES: usize = 512;
/// Topics that lie together.
const INTERLEAVED_TOPICS: usize = 1000;
/// Topics that are read, one after another.
const TOPICS_READ: usize = 24;

impl Bench {
    /// Reads topics that were written alone, then others that were written together; nothing is cached.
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

    /// Messages a second, from the first that comes.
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
            // Neighbours share pages, here and in whatever lies below this disk.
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
