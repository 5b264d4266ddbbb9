//! The time from append to confirmation, over all topics of a shard.

use hulse_model::Instant;
use hulse_topic::PerMinute;

/// Each power of two is divided into `1 << PRECISION_BITS` buckets, so a quantile is within 13%.
const PRECISION_BITS: u32 = 3;

/// Publish latencies: totals since the start, and the distribution of the last complete minute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishLatency {
    /// The number of stored entries.
    pub count: u64,
    /// Their total latency.
    pub sum_micros: u64,
    buckets: Vec<u64>,
}

impl PublishLatency {
    /// Adds another shard's latencies.
    pub fn merge(&mut self, other: &PublishLatency) {
        self.count += other.count;
        self.sum_micros += other.sum_micros;
        self.buckets
            .resize(self.buckets.len().max(other.buckets.len()), 0);
        for (sum, count) in self.buckets.iter_mut().zip(&other.buckets) {
            *sum += count;
        }
    }

    /// An upper bound on a quantile between 0 and 1. `None` if nothing was stored in that minute.
    #[must_use]
    pub fn quantile_micros(&self, quantile: f64) -> Option<u64> {
        let rank = (self.buckets.iter().sum::<u64>() as f64 * quantile).max(1.0);
        let mut seen = 0;
        let bucket = self.buckets.iter().position(|count| {
            seen += count;
            seen as f64 >= rank
        });
        bucket.map(upper_bound)
    }
}

#[derive(Debug, Default)]
pub(crate) struct LatencyRecorder {
    count: u64,
    sum_micros: u64,
    buckets: PerMinute<Vec<u64>>,
}

impl LatencyRecorder {
    pub(crate) fn record(&mut self, since: Instant, now: Instant) {
        let micros = now.0.saturating_sub(since.0) / 1000;
        self.count += 1;
        self.sum_micros += micros;
        let (buckets, index) = (self.buckets.current(now), bucket_of(micros));
        if buckets.len() <= index {
            buckets.resize(index + 1, 0);
        }
        buckets[index] += 1;
    }

    pub(crate) fn snapshot(&self, now: Instant) -> PublishLatency {
        PublishLatency {
            count: self.count,
            sum_micros: self.sum_micros,
            buckets: self.buckets.last_complete(now),
        }
    }
}

fn bucket_of(micros: u64) -> usize {
    let shift = micros.max(1).ilog2().saturating_sub(PRECISION_BITS);
    (shift << PRECISION_BITS) as usize + (micros >> shift) as usize
}

fn upper_bound(bucket: usize) -> u64 {
    let shift = (bucket >> PRECISION_BITS).saturating_sub(1);
    let leading_bits = (bucket - (shift << PRECISION_BITS)) as u64;
    ((leading_bits + 1) << shift) - 1
}

#[cfg(test)]
mod tests;
