//! Metrics under the names of BookKeeper's Prometheus provider. Latencies are summaries in
//! milliseconds, whose quantiles cover the last completed period.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// BookKeeper's `prometheusStatsLatencyRolloverSeconds`.
pub(crate) const PERIOD: Duration = Duration::from_secs(60);

const QUANTILES: [&str; 7] = ["0.5", "0.75", "0.95", "0.99", "0.999", "0.9999", "1.0"];
/// A quantile is rounded up by at most a tenth.
const BUCKETS_PER_DOUBLING: f64 = 8.0;
/// From a microsecond to over an hour.
const BUCKETS: usize = 256;

/// The counters of the data path.
#[derive(Default)]
pub(crate) struct Metrics {
    pub(crate) adds: Operations,
    pub(crate) reads: Operations,
    pub(crate) syncs: Operations,
    /// Writes that wait for the next commit.
    pub(crate) journal_queue: AtomicU64,
}

/// Statistics of one kind of operation.
#[derive(Default)]
pub(crate) struct Operations {
    /// The failed ones, then the successful ones.
    outcomes: Mutex<[Summary; 2]>,
}

#[derive(Clone)]
struct Summary {
    count: u64,
    bytes: u64,
    milliseconds: f64,
    current: [u64; BUCKETS],
    completed: [u64; BUCKETS],
}

impl Default for Summary {
    fn default() -> Summary {
        Summary {
            count: 0,
            bytes: 0,
            milliseconds: 0.0,
            current: [0; BUCKETS],
            completed: [0; BUCKETS],
        }
    }
}

impl Summary {
    /// In milliseconds; not a number if the period had no operation.
    fn quantile(&self, quantile: f64) -> f64 {
        let total: u64 = self.completed.iter().sum();
        let rank = ((total as f64 * quantile).ceil() as u64).max(1);
        let mut seen = 0;
        let bucket = self.completed.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        bucket.map_or(f64::NAN, |bucket| {
            (bucket as f64 / BUCKETS_PER_DOUBLING).exp2().round() / 1000.0
        })
    }
}

impl Operations {
    /// Counts operations that took the same time, each with its size and whether it succeeded.
    pub(crate) fn record(&self, elapsed: Duration, done: impl Iterator<Item = (u64, bool)>) {
        let milliseconds = elapsed.as_secs_f64() * 1000.0;
        let bucket = ((milliseconds * 1000.0).log2() * BUCKETS_PER_DOUBLING).ceil() as usize;
        let mut outcomes = self.lock();
        for (bytes, has_succeeded) in done {
            let summary = &mut outcomes[usize::from(has_succeeded)];
            summary.count += 1;
            summary.bytes += bytes;
            summary.milliseconds += milliseconds;
            summary.current[bucket.min(BUCKETS - 1)] += 1;
        }
    }

    fn bytes(&self) -> u64 {
        self.lock()[1].bytes
    }

    /// `labels` is empty or ends with a comma.
    fn write(&self, name: &str, labels: &str, text: &mut String) {
        let outcomes = self.lock().clone();
        // Writing to a string cannot fail.
        let _ = writeln!(text, "# TYPE {name} summary");
        for (summary, success) in outcomes.iter().zip([false, true]) {
            let labels = format!("{labels}success=\"{success}\"");
            for quantile in QUANTILES {
                let value = summary.quantile(quantile.parse().unwrap_or(1.0));
                let _ = writeln!(text, "{name}{{{labels},quantile=\"{quantile}\"}} {value}");
            }
            let _ = writeln!(text, "{name}_count{{{labels}}} {}", summary.count);
            let _ = writeln!(text, "{name}_sum{{{labels}}} {}", summary.milliseconds);
        }
    }

    fn lock(&self) -> MutexGuard<'_, [Summary; 2]> {
        // A panic can at most lose a sample.
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Metrics {
    /// Completes a [`PERIOD`].
    pub(crate) fn end_period(&self) {
        for operations in [&self.adds, &self.reads, &self.syncs] {
            for summary in operations.lock().iter_mut() {
                summary.completed = std::mem::replace(&mut summary.current, [0; BUCKETS]);
            }
        }
    }

    /// Writes the counters in Prometheus's text format.
    pub(crate) fn write(&self, text: &mut String) {
        let journal = "journalIndex=\"0\",";
        for (operations, name, labels) in [
            (&self.adds, "bookkeeper_server_ADD_ENTRY", ""),
            (&self.adds, "bookkeeper_server_ADD_ENTRY_REQUEST", ""),
            (&self.adds, "bookie_journal_JOURNAL_ADD_ENTRY", journal),
            (&self.reads, "bookkeeper_server_READ_ENTRY", ""),
            (&self.reads, "bookkeeper_server_READ_ENTRY_REQUEST", ""),
            (&self.syncs, "bookie_journal_JOURNAL_SYNC", journal),
        ] {
            operations.write(name, labels, text);
        }
        write_sample(text, "counter", "bookie_WRITE_BYTES", self.adds.bytes());
        write_sample(text, "counter", "bookie_READ_BYTES", self.reads.bytes());
        let queue = self.journal_queue.load(Ordering::Relaxed);
        let name = "bookie_journal_JOURNAL_QUEUE_SIZE{journalIndex=\"0\"}";
        write_sample(text, "gauge", name, queue);
    }
}

/// Writes a metric that has one sample. `series` is its name and any labels.
pub(crate) fn write_sample(text: &mut String, kind: &str, series: &str, value: u64) {
    let name = series.split('{').next().unwrap_or(series);
    // Writing to a string cannot fail.
    let _ = writeln!(text, "# TYPE {name} {kind}\n{series} {value}");
}

#[cfg(test)]
mod tests;
