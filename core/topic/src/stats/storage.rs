//! Counts a topic's appends and reads per minute, as Pulsar's managed ledger metrics do.

use hulse_events::{LogError, StoredEntry};
use hulse_model::Instant;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const MINUTE_NANOS: u64 = 60_000_000_000;

/// Counts for the current minute and the one before. It needs no timer.
#[derive(Clone, Debug, Default)]
pub struct PerMinute<T> {
    minute: u64,
    current: T,
    previous: T,
}

impl<T: Clone + Default> PerMinute<T> {
    /// The counts to add to.
    pub fn current(&mut self, now: Instant) -> &mut T {
        let minute = now.0 / MINUTE_NANOS;
        if minute > self.minute {
            self.previous = self.last_complete(now);
            self.current = T::default();
            self.minute = minute;
        }
        &mut self.current
    }

    /// The counts of the last complete minute.
    #[must_use]
    pub fn last_complete(&self, now: Instant) -> T {
        match (now.0 / MINUTE_NANOS).saturating_sub(self.minute) {
            0 => self.previous.clone(),
            1 => self.current.clone(),
            _ => T::default(),
        }
    }
}

/// The appends and reads of one minute. Buckets are not cumulative, and the last is the overflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageStats {
    /// Stored entries by size.
    pub entry_sizes: [u32; StorageStats::SIZE_BOUNDS.len() + 1],
    /// Stored entries by the time from append to confirmation.
    pub write_latencies: [u32; StorageStats::LATENCY_BOUNDS_MICROS.len() + 1],
    /// The total size of the stored entries.
    pub bytes_written: u64,
    /// The total latency of the stored entries.
    pub write_micros: u64,
    /// Failed appends.
    pub write_errors: u32,
    /// Entries read, from the cache or from storage.
    pub entries_read: u32,
    /// The total size of the entries read.
    pub bytes_read: u64,
    /// Failed reads.
    pub read_errors: u32,
}

impl StorageStats {
    /// The inclusive upper bounds of Pulsar's size buckets.
    pub const SIZE_BOUNDS: [u64; 8] = [128, 512, 1024, 2048, 4096, 16_384, 102_400, 1_048_576];

    /// The inclusive upper bounds of Pulsar's latency buckets.
    pub const LATENCY_BOUNDS_MICROS: [u64; 9] = [
        500, 1_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 1_000_000,
    ];

    /// The number of stored entries.
    #[must_use]
    pub fn entries_written(&self) -> u64 {
        self.entry_sizes.iter().copied().map(u64::from).sum()
    }

    pub(crate) fn count_write(&mut self, bytes: u64, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        count_in_bucket(&mut self.entry_sizes, &Self::SIZE_BOUNDS, bytes);
        count_in_bucket(
            &mut self.write_latencies,
            &Self::LATENCY_BOUNDS_MICROS,
            micros,
        );
        self.bytes_written += bytes;
        self.write_micros = self.write_micros.saturating_add(micros);
    }

    pub(crate) fn count_read(&mut self, result: &Result<Vec<StoredEntry>, LogError>) {
        let Ok(entries) = result else {
            self.read_errors = self.read_errors.saturating_add(1);
            return;
        };
        let count = u32::try_from(entries.len()).unwrap_or(u32::MAX);
        self.entries_read = self.entries_read.saturating_add(count);
        self.bytes_read += entries
            .iter()
            .map(|entry| entry.body.len() as u64)
            .sum::<u64>();
    }
}

pub(crate) fn count_in_bucket(buckets: &mut [u32], bounds: &[u64], value: u64) {
    let index = bounds.iter().take_while(|bound| value > **bound).count();
    if let Some(bucket) = buckets.get_mut(index) {
        *bucket = bucket.saturating_add(1);
    }
}
