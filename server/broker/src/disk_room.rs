//! How much room the disk has left, and who is told when it gets short.
//!
//! Some segments' worth is kept for those who read, acknowledge and delete: they write too. Below that the desks send
//! producers away, and take them again when there is room for one segment more. What was under way by then fits into what is
//! kept, with segments of the usual size, and leaves one for acknowledgements: while the next files were prepared, two segments
//! may have been filled before anybody looked, and some 64 MB are on their way. Others fill the disk, too, and faster than one can
//! look: so nearly half of what is kept lies in a file of its own (`storage/reserve`).

use crate::counters::Counters;
use crate::threads::desk_inbox::DeskInbox;
use hulse_disk_log::Spares;
use hulse_io::Disk;
use hulse_reserve::{Reserve, Sizes};
use hulse_shard::ShardInput;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[cfg(test)]
#[path = "disk_room_tests.rs"]
mod tests;

/// Segments' worth of room that publishing leaves alone.
const SEGMENTS_KEPT: u64 = 6;

/// Segments' worth of room before that, from which on topics let go of what nobody has subscribed to: what comes in some seconds.
const SEGMENTS_AHEAD: u64 = 24;

/// They are asked again when so many more are gone.
const SEGMENTS_BETWEEN: u64 = 4;

/// Segments' worth of room before that, from which on space of dead messages comes back as fast as it can: what comes in a second
/// or two.
const SEGMENTS_SCARCE: u64 = 8;

/// The file in the data directory that holds what others must not take.
pub const RESERVE: &str = "reserve";

/// Others fill the disk too.
const LOOK: Duration = Duration::from_secs(1);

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
pub struct DiskRoom {
    disk: Arc<dyn Disk>,
    reserve: Arc<Reserve>,
    spares: Spares,
    segment_bytes: u64,
    desks: Vec<Arc<DeskInbox>>,
    counters: Arc<Counters>,
    is_full: Mutex<bool>,
    /// The most that was left since topics were last asked for room, bytes.
    most_left: AtomicU64,
    is_scarce: Arc<AtomicBool>,
}

impl DiskRoom {
    /// A disk that is taken for one with room until the first [`DiskRoom::look`].
    pub fn new(
        disk: Arc<dyn Disk>,
        reserve: Arc<Reserve>,
        spares: Spares,
        segment_bytes: u64,
        desks: Vec<Arc<DeskInbox>>,
        counters: Arc<Counters>,
    ) -> DiskRoom {
        DiskRoom {
            disk,
            reserve,
            spares,
            segment_bytes,
            desks,
            counters,
            is_full: Mutex::default(),
            most_left: AtomicU64::new(u64::MAX),
            is_scarce: Arc::default(),
        }
    }

    /// Set while there is so little that giving space back matters more than leaving the disk to others.
    pub fn is_scarce(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_scarce)
    }

    /// Looks now, and holds back what there is room for. May have to wait for the disk.
    pub fn look(&self) {
        let mut was_full = self.lock();
        if let Some(free) = self.judge(&mut was_full) {
            self.reserve.refill(free);
        }
    }

    /// Looks now.
    pub fn measure(&self) {
        self.judge(&mut self.lock());
    }

    /// It is held until all desks were told, so that they hear of changes in their order, and over a change of what is held
    /// back, which would count twice or not at all.
    fn lock(&self) -> MutexGuard<'_, bool> {
        // A truth value is whole at any time.
        self.is_full.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the desks if the disk has become short, or is no more. Returns what is free.
    fn judge(&self, was_full: &mut bool) -> Option<u64> {
        // Who does not know hears it from appends when there is no room.
        let free = self.disk.free_bytes().ok().flatten()?;
        self.counters.disk_free_bytes.store(free, Ordering::Relaxed);
        // The next segments' files have their room already. Where there is little they are a good part of it.
        let spares = self.spares.provided() as u64 * self.segment_bytes;
        let left = free + self.reserve.held() + spares;
        let kept = SEGMENTS_KEPT * self.segment_bytes;
        self.ask_for_room(left.saturating_sub(kept));
        let is_full = match *was_full {
            false => left < kept,
            true => left < kept + self.segment_bytes,
        };
        if is_full == *was_full {
            return Some(free);
        }
        *was_full = is_full;
        let (left, kept) = (left >> 20, kept >> 20);
        match is_full {
            true => tracing::error!(
                "the disk has {left} MB left and {kept} MB are kept for reading, acknowledging and deleting: nobody can \
                 publish until there is room. Consume or delete what is stored, or make the disk larger"
            ),
            false => tracing::info!("the disk has {left} MB left: messages are taken again"),
        }
        for desk in &self.desks {
            desk.reply([ShardInput::DiskChanged { is_full }]);
        }
        Some(free)
    }

    /// So much is left before nobody may publish.
    fn ask_for_room(&self, left: u64) {
        let is_scarce = left <= SEGMENTS_SCARCE * self.segment_bytes;
        self.is_scarce.store(is_scarce, Ordering::Relaxed);
        let most = self.most_left.load(Ordering::Relaxed).max(left);
        let has_shrunk = left.saturating_add(SEGMENTS_BETWEEN * self.segment_bytes) <= most;
        let is_wanted = has_shrunk && left <= SEGMENTS_AHEAD * self.segment_bytes;
        let seen = if is_wanted { left } else { most };
        self.most_left.store(seen, Ordering::Relaxed);
        if is_wanted {
            for desk in &self.desks {
                desk.reply([ShardInput::RoomWanted]);
            }
        }
    }

    /// Looks again and again, as long as the process lives.
    pub async fn watch(self: Arc<DiskRoom>) {
        let mut looks = tokio::time::interval(LOOK);
        looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            looks.tick().await;
            let room = Arc::clone(&self);
            // It may have to wait for the disk. If it fails, the next one comes all the same.
            let _ = tokio::task::spawn_blocking(move || room.look()).await;
        }
    }
}
