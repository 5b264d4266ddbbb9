//! How much room the disk has left, and who is told when it gets short.
//!
//! Some segments' worth is kept for those who read, acknowledge and delete: they write too. Below that the desks send
//! producers away, and take them again when there is room for one segment more. What was under way by then fits into what is
//! kept, with segments of the usual size, and leaves one for acknowledgements: while the next files were prepared, two segments
//! may have been filled before anybody looked, and some 64 MB are on their way. Others fill the disk, too, and faster than one can
//! look: so nearly half of what is kept lies in a file of its own (`storage/reserve`).

use crate::counters::Counters;
use crate::threads::shard_inbox::ShardInbox;
use hulse_disk_log::Spares;
use hulse_io::Disk;
use hulse_reserve::{Reserve, Sizes};
use hulse_shard::ShardInput;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[cfg(test)]
#[path = "disk_monitor_tests.rs"]
mod tests;

/// Segments' worth of room that publishing leaves alone.
const HEADROOM_SEGMENTS: u64 = 6;

/// Segments' worth of room before that, from which on topics let go of what nobody has subscribed to: what comes in some seconds.
const RECLAIM_THRESHOLD_SEGMENTS: u64 = 24;

/// They are asked again when so many more are gone.
const RECLAIM_STEP_SEGMENTS: u64 = 4;

/// Segments' worth of room before that, from which on space of dead messages comes back as fast as it can: what comes in a second
/// or two.
const LOW_SPACE_SEGMENTS: u64 = 8;

/// The file in the data directory that holds what others must not take.
pub const RESERVE_FILE: &str = "reserve";

/// Others fill the disk too.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What is held back: room to begin a segment for records of cursors and to write survivors of dead ones together, and then
/// half a segment that only metadata may have.
pub fn reserve_sizes(segment_bytes: u64) -> Sizes {
    Sizes {
        whole: 2 * segment_bytes + segment_bytes / 2,
        last: segment_bytes / 2,
        piece: segment_bytes / 32,
    }
}

/// Looks at the disk.
pub struct DiskMonitor {
    disk: Arc<dyn Disk>,
    reserve: Arc<Reserve>,
    spares: Spares,
    segment_bytes: u64,
    inboxes: Vec<Arc<ShardInbox>>,
    counters: Arc<Counters>,
    is_full: Mutex<bool>,
    /// The most that was left since topics were last asked for room, bytes.
    peak_available: AtomicU64,
    is_low: Arc<AtomicBool>,
}

impl DiskMonitor {
    /// A disk that is taken for one with room until the first [`DiskMonitor::check_and_refill`].
    pub fn new(
        disk: Arc<dyn Disk>,
        reserve: Arc<Reserve>,
        spares: Spares,
        segment_bytes: u64,
        inboxes: Vec<Arc<ShardInbox>>,
        counters: Arc<Counters>,
    ) -> DiskMonitor {
        DiskMonitor {
            disk,
            reserve,
            spares,
            segment_bytes,
            inboxes,
            counters,
            is_full: Mutex::default(),
            peak_available: AtomicU64::new(u64::MAX),
            is_low: Arc::default(),
        }
    }

    /// Set while there is so little that giving space back matters more than leaving the disk to others.
    pub fn is_low(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_low)
    }

    /// Looks now, and holds back what there is room for. May have to wait for the disk.
    pub fn check_and_refill(&self) {
        let mut was_full = self.lock();
        if let Some(free) = self.evaluate(&mut was_full) {
            self.reserve.refill(free);
        }
    }

    /// Looks now.
    pub fn check(&self) {
        self.evaluate(&mut self.lock());
    }

    /// It is held until all desks were told, so that they hear of changes in their order, and over a change of what is held
    /// back, which would count twice or not at all.
    fn lock(&self) -> MutexGuard<'_, bool> {
        // A truth value is whole at any time.
        self.is_full.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the desks if the disk has become short, or is no more. Returns what is free.
    fn evaluate(&self, was_full: &mut bool) -> Option<u64> {
        // Who does not know hears it from appends when there is no room.
        let free = self.disk.free_bytes().ok().flatten()?;
        self.counters.disk_free_bytes.store(free, Ordering::Relaxed);
        // The next segments' files have their room already. Where there is little they are a good part of it.
        let spares = self.spares.provided() as u64 * self.segment_bytes;
        let available = free + self.reserve.held() + spares;
        let headroom = HEADROOM_SEGMENTS * self.segment_bytes;
        self.request_reclaim(available.saturating_sub(headroom));
        let is_full = match *was_full {
            false => available < headroom,
            true => available < headroom + self.segment_bytes,
        };
        if is_full == *was_full {
            return Some(free);
        }
        *was_full = is_full;
        let (available, headroom) = (available >> 20, headroom >> 20);
        match is_full {
            true => tracing::error!(
                "the disk has {available} MB left and {headroom} MB are kept for reading, acknowledging and deleting: nobody can \
                 publish until there is room. Consume or delete what is stored, or make the disk larger"
            ),
            false => tracing::info!("the disk has {available} MB left: messages are taken again"),
        }
        for inbox in &self.inboxes {
            inbox.push([ShardInput::DiskChanged { is_full }]);
        }
        Some(free)
    }

    /// So much is left before nobody may publish.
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

    /// Looks again and again, as long as the process lives.
    pub async fn run(self: Arc<DiskMonitor>) {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let monitor = Arc::clone(&self);
            // It may have to wait for the disk. If it fails, the next one comes all the same.
            let _ = tokio::task::spawn_blocking(move || monitor.check_and_refill()).await;
        }
    }
}
