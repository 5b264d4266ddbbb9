//! Metrics of the I/O layer. Topics keep their own statistics.

use crate::histogram::Histogram;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts since the process started.
#[derive(Default)]
pub struct Counters {
    /// Connections accepted.
    pub connections_opened: AtomicU64,
    /// Connections that ended.
    pub connections_closed: AtomicU64,
    /// Connections rejected on accept.
    pub connections_rejected: AtomicU64,
    /// Bytes read from clients.
    pub bytes_read: AtomicU64,
    /// Bytes written to clients.
    pub bytes_written: AtomicU64,
    /// Ignored ACK, FLOW and REDELIVER commands; counted when their connection ends.
    pub requests_ignored: AtomicU64,
    /// SENDs of producers that had just been closed; counted when their connection ends.
    pub sends_dropped: AtomicU64,
    /// Acks that report an entry the client could not read; counted when their connection ends.
    pub acks_of_unreadable_entries: AtomicU64,
    /// Free disk space at the last check.
    pub disk_free_bytes: AtomicU64,
    /// The size of the disk or the quota at the last check; 0 without a disk.
    pub disk_total_bytes: AtomicU64,
    /// 1 while the disk is too full for publishing.
    pub is_disk_full: AtomicU64,
    /// Duration of shard iterations. Above one millisecond, thread CPU time is recorded instead.
    pub shard_iteration: Histogram,
    /// Inputs processed by shards.
    pub shard_inputs: AtomicU64,
    /// Journal commit latency, including the sync.
    pub journal_commit: Histogram,
    /// Metadata store commit latency.
    pub metadata_commit: Histogram,
}

/// Adds to a counter.
pub fn add(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Ordering::Relaxed);
}

/// Reads a counter.
pub fn get(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
