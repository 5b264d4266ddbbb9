//! Workload `cold`: publish latency while consumers read uncached backlogs.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::clients::{Consumer, Producer, Schedule};
use super::super::disk::drop_page_cache;
use super::super::report::Latencies;
use super::{
    BATCH, Bench, Context, MESSAGE_BYTES, MIB, WINDOW, producer_config, single_thread_runtime,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::time::Instant;

const READERS: usize = 4;

/// Backlog per reader; more than it can consume during the measurement.
const BACKLOG_BYTES: u64 = 1 << 30;

/// Time between unbatched messages.
const INTERVAL: Duration = Duration::from_millis(1);

/// Time limit for writing one backlog.
const FILL_TIMEOUT: Duration = Duration::from_secs(300);

impl Bench {
    /// Publishes 1,000 unbatched messages per second, without readers and with four.
    pub(super) fn cold(&self, ctx: &mut Context<'_>) -> Result<(), BenchError> {
        ctx.report.heading(
            "publish latency at 1 000 unbatched messages/s, with four readers of uncached data",
        );
        let broker = self.broker("cold")?;
        ctx.runtime.block_on(async {
            for number in 0..READERS {
                let old = producer_config(&broker, &format!("old-{number}"), BATCH, WINDOW);
                drop(Consumer::open(&old.url, &old.topic).await?);
                let producer = Producer::open(&old).await?;
                let max = BACKLOG_BYTES / MESSAGE_BYTES as u64;
                producer
                    .send_unthrottled(Instant::now() + FILL_TIMEOUT, max)
                    .await?;
            }
            Ok::<_, BenchError>(())
        })?;
        drop(broker);
        drop_page_cache(&self.directory.join("cold"))?;
        let broker = self.broker("cold")?;
        let mut baseline = self.steady(&broker, "before")?;
        let (mut contended, read) = self.with_readers(&broker, ctx.runtime)?;
        baseline.merge(self.steady(&broker, "after")?);
        let report = &mut ctx.report;
        report.add_latency("nobody reads", &mut baseline);
        report.add_latency("four read old data", &mut contended);
        let ratio = report.get("four read old data, p99") / report.get("nobody reads, p99");
        report.add("the second p99 beside the first", ratio, "");
        report.add("read meanwhile", read, "MiB/s");
        Ok(())
    }

    fn steady(&self, broker: &Broker, topic: &str) -> Result<Latencies, BenchError> {
        let new = producer_config(broker, topic, 1, usize::MAX);
        let runtime = single_thread_runtime()?;
        let producer = runtime.block_on(Producer::open(&new))?;
        let sent = producer.send_paced(Schedule::steady(INTERVAL), self.duration);
        Latencies::with_steal_time(|| Ok(runtime.block_on(sent)?.receipts))
    }

    /// Returns the publish latencies and the readers' throughput in MiB/s.
    fn with_readers(
        &self,
        broker: &Broker,
        runtime: &Runtime,
    ) -> Result<(Latencies, f64), BenchError> {
        // Run the readers on their own thread so that they do not delay the measuring client.
        let reader_runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .map_err(|error| BenchError::File("reader runtime".to_owned(), error))?;
        let stop = Arc::new(AtomicBool::new(false));
        let readers: Vec<_> = (0..READERS)
            .map(|number| {
                let (url, topic) = (broker.url.clone(), broker.topic(&format!("old-{number}")));
                let stop = Arc::clone(&stop);
                reader_runtime.spawn(async move {
                    let consumer = Consumer::open(&url, &topic).await?;
                    consumer.consume_until(&stop).await
                })
            })
            .collect();
        let started = Instant::now();
        let latencies = self.steady(broker, "beside")?;
        stop.store(true, Ordering::Relaxed);
        let elapsed = started.elapsed().as_secs_f64();
        let mut messages = 0;
        for reader in readers {
            let read = runtime.block_on(reader);
            messages += read.map_err(|error| BenchError::Rejected(error.to_string()))??;
        }
        Ok((
            latencies,
            (messages * MESSAGE_BYTES as u64) as f64 / elapsed / MIB,
        ))
    }
}
