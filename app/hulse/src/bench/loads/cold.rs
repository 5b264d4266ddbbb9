//! Receipts while others read what is long gone from memory.

use super::super::BenchError;
use super::super::broker::Broker;
use super::super::disk::forget_cached;
use super::super::load::{Consumer, Pace, Producer};
use super::super::report::Latencies;
use super::{BATCH, Bench, MESSAGE_BYTES, MIB, WINDOW, With, one_thread, sending};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::time::Instant;

const READERS: usize = 4;

/// For each reader; more than it can take while receipts are measured.
const OLD_BYTES: u64 = 1 << 30;

/// A single message each.
const INTERVAL: Duration = Duration::from_millis(1);

/// Longer than a disk should need for what is old.
const LONG: Duration = Duration::from_secs(300);

impl Bench {
    /// A thousand single messages a second, without readers and with four.
    pub(super) fn cold(&self, with: &mut With<'_>) -> Result<(), BenchError> {
        with.report
            .heading("receipts of 1 000 single messages a second, beside four readers of old data");
        let broker = self.broker("cold")?;
        with.runtime.block_on(async {
            for number in 0..READERS {
                let old = sending(&broker, &format!("old-{number}"), BATCH, WINDOW);
                drop(Consumer::open(&old.url, &old.topic).await?);
                let producer = Producer::open(&old).await?;
                let most = OLD_BYTES / MESSAGE_BYTES as u64;
                producer.flat_out(Instant::now() + LONG, most).await?;
            }
            Ok::<_, BenchError>(())
        })?;
        drop(broker);
        forget_cached(&self.directory.join("cold"))?;
        let broker = self.broker("cold")?;
        let mut alone = self.steady(&broker, "before")?;
        let (mut beside, read) = self.beside_readers(&broker, with.runtime)?;
        alone.join(self.steady(&broker, "after")?);
        let report = &mut with.report;
        report.add_latency("nobody reads", &mut alone);
        report.add_latency("four read old data", &mut beside);
        let ratio = report.get("four read old data, p99") / report.get("nobody reads, p99");
        report.add("the second p99 beside the first", ratio, "");
        report.add("read meanwhile", read, "MiB/s");
        Ok(())
    }

    fn steady(&self, broker: &Broker, topic: &str) -> Result<Latencies, BenchError> {
        let new = sending(broker, topic, 1, usize::MAX);
        let runtime = one_thread()?;
        let producer = runtime.block_on(Producer::open(&new))?;
        let sent = producer.paced(Pace::steady(INTERVAL), self.each);
        Latencies::watched(|| Ok(runtime.block_on(sent)?.receipts))
    }

    /// Also what the readers took, MiB a second.
    fn beside_readers(
        &self,
        broker: &Broker,
        runtime: &Runtime,
    ) -> Result<(Latencies, f64), BenchError> {
        // A thread of their own: they are not to stand before the one that measures.
        let theirs = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .map_err(|error| BenchError::File("the readers' thread".to_owned(), error))?;
        let enough = Arc::new(AtomicBool::new(false));
        let readers: Vec<_> = (0..READERS)
            .map(|number| {
                let (url, topic) = (broker.url.clone(), broker.topic(&format!("old-{number}")));
                let enough = Arc::clone(&enough);
                theirs.spawn(async move {
                    let consumer = Consumer::open(&url, &topic).await?;
                    consumer.take_until(&enough).await
                })
            })
            .collect();
        let began = Instant::now();
        let latencies = self.steady(broker, "beside")?;
        enough.store(true, Ordering::Relaxed);
        let took = began.elapsed().as_secs_f64();
        let mut messages = 0;
        for reader in readers {
            let read = runtime.block_on(reader);
            messages += read.map_err(|error| BenchError::Refused(error.to_string()))??;
        }
        Ok((
            latencies,
            (messages * MESSAGE_BYTES as u64) as f64 / took / MIB,
        ))
    }
}
