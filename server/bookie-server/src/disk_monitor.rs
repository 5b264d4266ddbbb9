//! Makes the bookie read-only before its disk is full.
//!
//! Ordinary adds stop first, then the adds of ledger recovery. Fences and compaction can also draw
//! on a reserve file, which other programs cannot take.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use hulse_disk_log::SparePool;
use hulse_io::Disk;
use hulse_reserve::{Reserve, ReserveSizes};

use crate::mode::Mode;
use crate::settings::Settings;

/// Whatever the thresholds, ordinary adds need this much space, and one segment more to resume.
const WRITABLE_SEGMENTS_MIN: u64 = 3;

/// The size of a bookie's disk or quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// The whole size.
    pub total_bytes: u64,
    /// What is left for entries, including preallocated segments.
    pub free_bytes: u64,
}

impl DiskSpace {
    /// The used part, from 0 to 1.
    pub(crate) fn usage(self) -> f64 {
        1.0 - self.free_bytes as f64 / self.total_bytes.max(1) as f64
    }
}

/// One segment for fences, one for a compaction's output, and half a segment for small files.
pub(crate) fn reserve_sizes(segment_bytes: u64) -> ReserveSizes {
    ReserveSizes {
        total: 2 * segment_bytes + segment_bytes / 2,
        critical: 0,
        chunk: segment_bytes / 32,
    }
}

pub(crate) struct DiskMonitor {
    disk: Arc<dyn Disk>,
    reserve: Arc<Reserve>,
    spares: SparePool,
    settings: Settings,
    mode: Arc<Mode>,
    /// Held during a check, which may block on the disk.
    checking: Mutex<()>,
    space: Mutex<DiskSpace>,
    is_full: Arc<AtomicBool>,
}

impl DiskMonitor {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        reserve: Arc<Reserve>,
        spares: SparePool,
        settings: &Settings,
        mode: Arc<Mode>,
    ) -> DiskMonitor {
        DiskMonitor {
            disk,
            reserve,
            spares,
            settings: settings.clone(),
            mode,
            checking: Mutex::default(),
            space: Mutex::default(),
            is_full: Arc::default(),
        }
    }

    /// A flag that is set while the disk is too full for ordinary adds.
    pub(crate) fn is_full(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_full)
    }

    /// The space at the last check.
    pub(crate) fn space(&self) -> DiskSpace {
        *self.space.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Refills the reserve and updates the mode. May block on the disk.
    pub(crate) fn check(&self) {
        let _checking = self.checking.lock();
        // If the space is unknown, failing adds reveal a full disk.
        let Some(space) = self.refill_and_measure() else {
            return;
        };
        *self.space.lock().unwrap_or_else(PoisonError::into_inner) = space;
        let settings = &self.settings;
        let segments = space.free_bytes / u64::from(settings.segment_bytes);
        let mut threshold = settings.disk_usage_threshold;
        let was_full = self.is_full.load(Ordering::Relaxed);
        if was_full {
            threshold = threshold.min(settings.disk_usage_low_threshold);
        }
        let is_full =
            space.usage() >= threshold || segments < WRITABLE_SEGMENTS_MIN + u64::from(was_full);
        self.is_full.store(is_full, Ordering::Relaxed);
        self.mode.change(|restrictions| {
            restrictions.is_disk_full = is_full;
            restrictions.is_disk_exhausted = segments == 0;
        });
    }

    fn refill_and_measure(&self) -> Option<DiskSpace> {
        self.reserve.refill(self.disk.free_bytes().ok()??);
        let total_bytes = self.disk.size_bytes()?;
        let spares = self.spares.allocated() as u64 * u64::from(self.settings.segment_bytes);
        let free_bytes = (self.disk.free_bytes().ok()?? + spares).min(total_bytes);
        Some(DiskSpace {
            total_bytes,
            free_bytes,
        })
    }
}
