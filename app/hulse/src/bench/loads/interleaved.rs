//! Old messages of one topic that lie among those of a thousand others.

use super::super::BenchError;
use super::super::disk::forget_cached;
use super::super::load::Consumer;
use super::super::weaving::weave;
use super::{Bench, With};
use std::time::Duration;
use tokio::time::Instant;

/// Messages of an entry: producers with a thousand topics fill smaller batches.
const BATCH: usize = 16;
/// Entries of each topic.
const ENTRIES: usize = 512;
/// Topics that lie together.
const TOGETHER: usize = 1000;
/// Topics that are read, one after another.
const READ: usize = 24;

impl Bench {
    /// Reads topics that were written alone, then others that were written together; nothing is cached.
    pub(super) fn interleaved(&self, with: &mut With<'_>) -> Result<(), BenchError> {
        with.report
            .heading("old messages of one topic, in entries of 16 KiB, nothing cached");
        let broker = self.broker("interleaved")?;
        with.runtime.block_on(async {
            for number in 0..READ {
                let alone = vec![broker.topic(&format!("alone-{number}"))];
                weave(&broker.url, &alone, ENTRIES, BATCH).await?;
            }
            let together: Vec<String> = (0..TOGETHER)
                .map(|number| broker.topic(&format!("together-{number}")))
                .collect();
            weave(&broker.url, &together, ENTRIES, BATCH).await
        })?;
        drop(broker);
        let alone = self.read_old("alone", READ, with)?;
        let together = self.read_old("together", TOGETHER, with)?;
        let report = &mut with.report;
        report.add("one that was written alone", alone, "messages/s");
        report.add("one among 1 000 others", together, "messages/s");
        report.add("the second beside the first", together / alone, "");
        Ok(())
    }

    /// Messages a second, from the first that comes.
    fn read_old(&self, names: &str, of: usize, with: &mut With<'_>) -> Result<f64, BenchError> {
        let broker = self.broker("interleaved")?;
        let messages = (ENTRIES * BATCH) as u64;
        let took = with.runtime.block_on(async {
            let mut took = Duration::ZERO;
            // Neighbours share pages, here and in whatever lies below this disk.
            for number in (0..of).step_by(of / READ).take(READ) {
                forget_cached(&self.directory.join("interleaved"))?;
                let topic = broker.topic(&format!("{names}-{number}"));
                let consumer = Consumer::open(&broker.url, &topic).await?;
                let began = Instant::now();
                consumer.take(messages, began).await?;
                took += began.elapsed();
            }
            Ok::<_, BenchError>(took)
        })?;
        Ok((messages * READ as u64) as f64 / took.as_secs_f64())
    }
}
