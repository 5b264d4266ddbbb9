//! A duration histogram for the metrics endpoint that supports concurrent writes and reads.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bounds of the buckets, microseconds.
const BOUNDS_MICROS: [u64; 14] = [
    10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 50_000, 100_000, 1_000_000, 10_000_000,
];

/// A histogram with fixed buckets.
#[derive(Default)]
pub struct Histogram {
    /// The last bucket is `+Inf`.
    buckets: [AtomicU64; BOUNDS_MICROS.len() + 1],
    sum_nanos: AtomicU64,
}

impl Histogram {
    /// Counts one duration.
    pub fn record(&self, elapsed: Duration) {
        let nanos = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_MICROS
            .iter()
            .position(|bound| nanos <= bound * 1_000);
        let bucket = bucket.unwrap_or(BOUNDS_MICROS.len());
        if let Some(bucket) = self.buckets.get(bucket) {
            bucket.fetch_add(1, Ordering::Relaxed);
        }
        self.sum_nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    /// Writes the samples of a Prometheus histogram in seconds; `labels` without braces.
    pub fn render(&self, name: &str, labels: &str, output: &mut String) {
        let bounds = BOUNDS_MICROS.map(|bound| (bound as f64 / 1e6).to_string());
        let bounds = bounds.iter().map(String::as_str).chain(["+Inf"]);
        // Derive the count from the buckets. With a separate counter, concurrent samples would
        // appear in `+Inf` only.
        let mut count = 0;
        // Writing to a string cannot fail.
        for (bucket, bound) in self.buckets.iter().zip(bounds) {
            count += bucket.load(Ordering::Relaxed);
            let _ = writeln!(output, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}");
        }
        let sum = self.sum_nanos.load(Ordering::Relaxed) as f64 / 1e9;
        let _ = writeln!(output, "{name}_sum{{{labels}}} {sum}");
        let _ = writeln!(output, "{name}_count{{{labels}}} {count}");
    }
}

#[cfg(test)]
mod tests;
