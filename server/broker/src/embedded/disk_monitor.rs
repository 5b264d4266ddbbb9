//! Monitors free disk space and notifies the shards when it runs low.
//!
//! A few segments of headroom are kept for reading, acknowledging and deleting, which also write.
//! Below that, shards disconnect producers until one further segment is free.
//!
//! With the default segment size, the headroom absorbs writes in flight and leaves one segment for
//! acknowledgements: two segments can fill between checks while the next files are preallocated,
//! and about 64 MB may be queued. Other processes can fill the disk faster than it is checked, so
//! nearly half of the headroom is held in a file (`storage/reserve`).
//!
//! The metadata's file grows by doubling, and no topic can be trimmed while that fails. So the headroom
//! and the reserve grow with a file that is larger than its part of the reserve.

use crate::counters::Counters;
use crate::threads::shard_inbox::ShardInbox;
use hulse_disk_log::SparePool;
use hulse_io::{Disk, DiskFile};
use hulse_reserve::{Reserve, ReserveSizes};
use hulse_shard::ShardInput;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

#[cfg(test)]
mod tests;

/// Space that publishing may not use.
const HEADROOM_SEGMENTS: u64 = 6;

/// Within this distance of the headroom (a few seconds of writes), topics drop data that has no
/// subscription.
const RECLAIM_THRESHOLD_SEGMENTS: u64 = 24;

/// Reclaiming is requested again each time this much more space is used.
const RECLAIM_STEP_SEGMENTS: u64 = 4;

/// Within this distance of the headroom (a second or two of writes), compaction is not rate
/// limited.
const LOW_SPACE_SEGMENTS: u64 = 8;

/// The file in the data directory that protects the reserved space from other processes.
pub const RESERVE_FILE: &str = "reserve";

/// Periodic checks are needed because other processes also use the disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// For this many checks after the reserve was too little for a write, the disk counts as full. Preallocated
/// segments can make it look otherwise, but the metadata cannot grow into them.
const CHECKS_AFTER_EXHAUSTION: u64 = 10;

/// The reserve covers one segment for cursor records, one for compaction output, and half a segment
/// for metadata only.
pub fn reserve_sizes(segment_bytes: u64) -> ReserveSizes {
    ReserveSizes {
        total: 2 * segment_bytes + segment_bytes / 2,
        critical: segment_bytes / 2,
        chunk: segment_bytes / 32,
    }
}

/// Tracks free disk space.
pub struct DiskMonitor {
    disk: Arc<dyn Disk>,
    reserve: Arc<Reserve>,
    metadata: Arc<dyn DiskFile>,
    spares: SparePool,
    segment_bytes: u64,
    inboxes: Vec<Arc<ShardInbox>>,
    counters: Arc<Counters>,
    is_full: Mutex<bool>,
    /// See [`CHECKS_AFTER_EXHAUSTION`].
    exhausted_checks_left: AtomicU64,
    /// The most bytes available since topics were last asked to reclaim space.
    peak_available: AtomicU64,
    is_low: Arc<AtomicBool>,
    publishable: watch::Sender<u64>,
}

impl DiskMonitor {
    /// Creates a monitor that assumes free space until the first check, such as
    /// [`DiskMonitor::check_and_refill`].
    pub fn new(
        disk: Arc<dyn Disk>,
        reserve: Arc<Reserve>,
        metadata: Arc<dyn DiskFile>,
        spares: SparePool,
        segment_bytes: u64,
        inboxes: Vec<Arc<ShardInbox>>,
        counters: Arc<Counters>,
    ) -> DiskMonitor {
        DiskMonitor {
            disk,
            reserve,
            metadata,
            spares,
            segment_bytes,
            inboxes,
            counters,
            is_full: Mutex::default(),
            exhausted_checks_left: AtomicU64::new(0),
            peak_available: AtomicU64::new(u64::MAX),
            is_low: Arc::default(),
            publishable: watch::Sender::new(u64::MAX),
        }
    }

    /// A flag that is set while space is so low that compaction takes priority over other I/O.
    pub fn is_low(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_low)
    }

    /// The bytes that are left until publishing is blocked. It is notified at each check.
    pub fn publishable(&self) -> watch::Receiver<u64> {
        self.publishable.subscribe()
    }

    /// Checks free space and refills the reserve as far as possible. May block on the disk.
    pub fn check_and_refill(&self) {
        let mut was_full = self.lock();
        let checks_left = if self.reserve.take_exhaustion() {
            CHECKS_AFTER_EXHAUSTION
        } else {
            (self.exhausted_checks_left.load(Ordering::Relaxed)).saturating_sub(1)
        };
        (self.exhausted_checks_left).store(checks_left, Ordering::Relaxed);
        if let Some(free) = self.evaluate(&mut was_full) {
            self.reserve.refill(free);
        }
    }

    /// Checks free space.
    pub fn check(&self) {
        self.evaluate(&mut self.lock());
    }

    /// Held while notifying shards, so that they see changes in order, and while refilling the
    /// reserve, which would otherwise be counted twice or not at all.
    fn lock(&self) -> MutexGuard<'_, bool> {
        // A panic cannot leave a bool inconsistent.
        self.is_full.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notifies the shards if the disk-full state has changed. Returns the free bytes.
    fn evaluate(&self, was_full: &mut bool) -> Option<u64> {
        // If free space is unknown, failing appends reveal a full disk.
        let free = self.disk.free_bytes().ok().flatten()?;
        self.counters.disk_free_bytes.store(free, Ordering::Relaxed);
        let total = self.disk.size_bytes().unwrap_or(0);
        (self.counters.disk_total_bytes).store(total, Ordering::Relaxed);
        // Preallocated segments count as available. On a small disk they are a significant part.
        let spares = self.spares.allocated() as u64 * self.segment_bytes;
        let available = free + self.reserve.reserved() + spares;
        let metadata_bytes = self.metadata.len().unwrap_or(0);
        let growth = metadata_bytes.saturating_sub(reserve_sizes(self.segment_bytes).critical);
        self.reserve.set_extra(growth);
        let headroom = HEADROOM_SEGMENTS * self.segment_bytes + growth;
        let publishable = available.saturating_sub(headroom);
        self.request_reclaim(publishable);
        self.publishable.send_replace(publishable);
        let lacks_headroom = match *was_full {
            false => available < headroom,
            true => available < headroom + self.segment_bytes,
        };
        let is_full = lacks_headroom || self.exhausted_checks_left.load(Ordering::Relaxed) > 0;
        if is_full == *was_full {
            return Some(free);
        }
        *was_full = is_full;
        (self.counters.is_disk_full).store(is_full.into(), Ordering::Relaxed);
        let (available, headroom) = (available >> 20, headroom >> 20);
        match is_full {
            true if !lacks_headroom => tracing::error!(
                "the disk is full: even its reserve was too small for the metadata. Publishing is blocked. \
                 Consume or delete messages, lower their retention, or enlarge the disk"
            ),
            true => tracing::error!(
                "the disk is nearly full: {available} MB are available, and reading, acknowledging and deleting \
                 need {headroom} MB. Publishing is blocked. Consume or delete messages, lower their retention, \
                 or enlarge the disk or hulse.diskSpaceMb"
            ),
            false => {
                tracing::info!("{available} MB of disk space available; publishing has resumed")
            }
        }
        for inbox in &self.inboxes {
            inbox.push([ShardInput::DiskChanged { is_full }]);
        }
        Some(free)
    }

    /// Asks topics to reclaim space if needed. `available` is the space left until publishing is
    /// blocked.
    fn request_reclaim(&self, available: u64) {
        let is_low = available <= LOW_SPACE_SEGMENTS * self.segment_bytes;
        self.is_low.store(is_low, Ordering::Relaxed);
        let max = self.peak_available.load(Ordering::Relaxed).max(available);
        let has_shrunk =
            available.saturating_add(RECLAIM_STEP_SEGMENTS * self.segment_bytes) <= max;
        let should_reclaim =
            has_shrunk && available <= RECLAIM_THRESHOLD_SEGMENTS * self.segment_bytes;
        let seen = if should_reclaim { available } else { max };
        self.peak_available.store(seen, Ordering::Relaxed);
        if should_reclaim {
            for inbox in &self.inboxes {
                inbox.push([ShardInput::ReclaimSpace]);
            }
        }
    }

    /// Checks periodically for the life of the process.
    pub async fn run(self: Arc<DiskMonitor>) {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let monitor = Arc::clone(&self);
            // The check may block on the disk. A failure does not stop later checks.
            let _ = tokio::task::spawn_blocking(move || monitor.check_and_refill()).await;
        }
    }
}
