//! The counters of all offloading on a broker, since its start.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Counters for the metrics endpoint.
#[derive(Debug, Default)]
pub struct Counters {
    /// Bytes of entries that were read from the ledger store for uploads.
    pub offloaded_bytes: AtomicU64,
    /// Uploads that failed.
    pub offload_errors: AtomicU64,
    /// Uploads that failed because of the object store.
    pub write_errors: AtomicU64,
    /// Bytes of blocks that were downloaded for reads.
    pub read_bytes: AtomicU64,
    /// Reads that failed.
    pub read_errors: AtomicU64,
    /// Copies whose objects were deleted.
    pub deletions: AtomicU64,
    /// Copies whose objects could not be deleted.
    pub deletion_errors: AtomicU64,
    /// Reads from the ledger store for uploads.
    pub ledger_reads: Latency,
    /// Downloads of indexes.
    pub index_reads: Latency,
    /// Downloads of blocks.
    pub data_reads: Latency,
}

/// The number and total duration of operations.
#[derive(Debug, Default)]
pub struct Latency {
    /// The number of operations.
    pub count: AtomicU64,
    /// Their total duration.
    pub micros: AtomicU64,
}

impl Latency {
    pub(crate) async fn measure<T>(&self, operation: impl Future<Output = T>) -> T {
        let started = Instant::now();
        let output = operation.await;
        add(&self.count, 1);
        add(&self.micros, started.elapsed().as_micros() as u64);
        output
    }
}

pub(crate) fn add(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}
