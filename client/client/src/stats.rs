//! Statistics. All counts are totals since the start, so a rate is the difference of two snapshots.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Four for each doubling of the microseconds, up to more than an hour.
const LATENCY_BUCKETS: usize = 128;

/// A snapshot of a client; see [`Client::stats`](crate::Client::stats).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientStats {
    /// The connections that are up now.
    pub connections: u64,
    /// The connections that were lost or could not be made.
    pub connection_failures: u64,
    /// The changes to another cluster.
    pub cluster_switches: u64,
}

/// A snapshot of a producer; see [`Producer::stats`](crate::Producer::stats).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerStats {
    /// The messages that the broker has confirmed.
    pub messages_sent: u64,
    /// The size of their payloads before compression.
    pub bytes_sent: u64,
    /// The messages that have failed after they were queued.
    pub messages_failed: u64,
    /// The messages that are queued now and have no result.
    pub pending_messages: u64,
    /// What is now in use of [`max_pending_bytes`](crate::ProducerBuilder::max_pending_bytes).
    pub pending_bytes: u64,
    /// The time from queueing a message to its receipt. Each message of a batch counts as its first.
    pub latency: Latency,
}

/// A snapshot of a consumer or reader; see [`Consumer::stats`](crate::Consumer::stats).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerStats {
    /// The messages that the application has received, with redeliveries.
    pub messages_received: u64,
    /// The size of their payloads.
    pub bytes_received: u64,
    /// The acknowledgements. A cumulative one counts once.
    pub acks: u64,
    /// The nacks.
    pub nacks: u64,
    /// The messages whose ack timeout has passed.
    pub ack_timeouts: u64,
    /// The messages that were moved to a dead-letter topic.
    pub dead_letters: u64,
    /// What is now in use of [`prefetch_bytes`](crate::ConsumerBuilder::prefetch_bytes).
    pub prefetched_bytes: u64,
}

/// A histogram of durations.
#[derive(Clone, PartialEq, Eq)]
pub struct Latency([u64; LATENCY_BUCKETS]);

impl Latency {
    /// The duration that this fraction, such as 0.99, did not exceed. It is up to a quarter too high.
    /// `None` if nothing was measured.
    pub fn quantile(&self, fraction: f64) -> Option<Duration> {
        let total: u64 = self.0.iter().sum();
        let (rank, mut seen) = ((total as f64 * fraction.min(1.0)).ceil().max(1.0), 0);
        let bucket = self.0.iter().position(|count| {
            seen += count;
            seen as f64 >= rank
        })?;
        let (doublings, quarters) = (bucket / 4, bucket as u64 % 4);
        Some(Duration::from_nanos(((5 + quarters) << doublings) * 250))
    }

    /// What was measured after an earlier snapshot.
    #[must_use]
    pub fn since(&self, earlier: &Latency) -> Latency {
        Latency(std::array::from_fn(|at| {
            self.0[at].saturating_sub(earlier.0[at])
        }))
    }
}

impl std::fmt::Debug for Latency {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Latency")
            .field("median", &self.quantile(0.5))
            .field("p99", &self.quantile(0.99))
            .finish_non_exhaustive()
    }
}

#[derive(Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }

    pub fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

pub(crate) struct LatencyRecorder([Counter; LATENCY_BUCKETS]);

impl Default for LatencyRecorder {
    fn default() -> LatencyRecorder {
        LatencyRecorder(std::array::from_fn(|_| Counter::default()))
    }
}

impl LatencyRecorder {
    pub fn record(&self, latency: Duration, count: u64) {
        let quarters = (latency.as_nanos() / 250).max(4);
        let doublings = quarters.ilog2() as usize - 2;
        let bucket = 4 * doublings + (quarters >> doublings) as usize - 4;
        self.0[bucket.min(LATENCY_BUCKETS - 1)].add(count);
    }

    pub fn snapshot(&self) -> Latency {
        Latency(self.0.each_ref().map(Counter::get))
    }
}

#[cfg(test)]
mod tests;
