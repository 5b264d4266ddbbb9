use super::{CHECKS_AFTER_EXHAUSTION, DiskMonitor, reserve_sizes};
use crate::threads::shard_inbox::ShardInbox;
use hulse_disk_log::{DiskLog, LogSettings, SparePool};
use hulse_io::{Disk, OpenMode, Preallocation};
use hulse_reserve::{Reserve, ReserveAccess};
use hulse_shard::ShardInput;
use hulse_sim_io::SimDisk;
use std::sync::Arc;

const SEGMENT: u64 = 1000;

fn monitor(disk: &SimDisk) -> DiskMonitor {
    monitor_with_inboxes(disk, Vec::new())
}

fn monitor_with_inboxes(disk: &SimDisk, inboxes: Vec<Arc<ShardInbox>>) -> DiskMonitor {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let reserve = Reserve::open(Arc::clone(&disk), "reserve", reserve_sizes(SEGMENT)).unwrap();
    let metadata = reserve.disk(ReserveAccess::Full);
    let metadata = metadata.open("metadata", OpenMode::CreateNew).unwrap();
    DiskMonitor::new(
        disk,
        reserve,
        metadata,
        spares(),
        SEGMENT,
        inboxes,
        Arc::default(),
    )
}

/// Uses a separate disk so that the segments take no space on the monitored one.
fn spares() -> SparePool {
    let settings = LogSettings {
        segment_bytes: 8 * 1024,
        ..LogSettings::new("", [7; 16])
    };
    let (log, _) = DiskLog::open(Arc::new(SimDisk::new()), settings).unwrap();
    log.spares()
}

/// Otherwise a disk of the minimum size would stay full after everything was consumed.
#[test]
fn preallocated_segments_count_as_available() {
    let disk = SimDisk::new();
    let monitor = monitor(&disk);
    let is_full_with = |bytes: u64| {
        disk.limit_bytes(Some(bytes));
        monitor.check_and_refill();
        *monitor.is_full.lock().unwrap()
    };
    assert!(is_full_with(5999));
    assert!(is_full_with(6000));
    monitor.spares.prepare(Preallocation::ZeroFill).unwrap();
    assert!(!is_full_with(6000));
    assert!(!is_full_with(5000));
    assert!(is_full_with(4999));
}

#[test]
fn large_metadata_can_double_on_a_disk_that_others_have_filled() {
    let disk = SimDisk::new();
    disk.limit_bytes(Some(20_000));
    let monitor = monitor(&disk);
    monitor.metadata.set_len(4000).unwrap();
    monitor.check_and_refill();
    disk.limit_bytes(Some(disk.used_bytes()));
    let log = monitor.reserve.disk(ReserveAccess::ExceptCritical);
    log.preallocate("segments", 2 * SEGMENT, Preallocation::Fallocate)
        .unwrap();
    monitor.metadata.set_len(8000).unwrap();
}

#[test]
fn producers_are_blocked_while_large_metadata_can_still_double() {
    // The file, six segments, and what doubling takes beyond the half segment that is always reserved.
    let needed = 4000 + 6 * SEGMENT + 3500;
    for (size, is_full) in [(needed, false), (needed - 1, true)] {
        let disk = SimDisk::new();
        disk.limit_bytes(Some(size));
        let monitor = monitor(&disk);
        monitor.metadata.set_len(4000).unwrap();
        monitor.check_and_refill();
        assert_eq!(*monitor.is_full.lock().unwrap(), is_full, "{size}");
    }
}

#[test]
fn the_disk_is_full_for_a_while_after_the_metadata_could_not_grow() {
    let disk = SimDisk::new();
    disk.limit_bytes(Some(7000));
    let monitor = monitor(&disk);
    let is_full = || {
        monitor.check_and_refill();
        *monitor.is_full.lock().unwrap()
    };
    assert!(!is_full());
    assert!(monitor.metadata.set_len(7001).is_err());
    for _ in 0..CHECKS_AFTER_EXHAUSTION {
        assert!(is_full());
    }
    assert!(!is_full());
}

#[test]
fn disk_is_full_below_six_segments_and_recovers_at_seven() {
    let disk = SimDisk::new();
    let monitor = monitor(&disk);
    let is_full_with = |bytes: u64| {
        disk.limit_bytes(Some(bytes));
        monitor.check_and_refill();
        *monitor.is_full.lock().unwrap()
    };
    assert!(!is_full_with(6000));
    assert!(is_full_with(5999));
    assert!(is_full_with(6999), "recovery needs one extra segment");
    assert!(!is_full_with(7000));
    assert!(!is_full_with(6000));
}

#[test]
fn reserve_counts_as_available_and_is_protected() {
    let disk = SimDisk::new();
    disk.limit_bytes(Some(6000));
    let monitor = monitor(&disk);
    monitor.check_and_refill();
    assert_eq!(monitor.reserve.reserved(), 2500);
    assert!(!*monitor.is_full.lock().unwrap());
    monitor.check_and_refill();
    assert!(
        !*monitor.is_full.lock().unwrap(),
        "filling the reserve does not reduce available space"
    );
    disk.preallocate("others", 1500, Preallocation::Fallocate)
        .unwrap();
    monitor.check_and_refill();
    assert!(*monitor.is_full.lock().unwrap());
    assert_eq!(monitor.reserve.reserved(), 2500);
}

#[test]
fn reclaim_is_requested_before_the_disk_is_full() {
    let disk = SimDisk::new();
    let inbox = Arc::new(ShardInbox::default());
    let monitor = monitor_with_inboxes(&disk, vec![Arc::clone(&inbox)]);
    let requests_reclaim_with = |segments: u64| {
        disk.limit_bytes(Some((6 + segments) * SEGMENT));
        monitor.check_and_refill();
        let mut inputs = Vec::new();
        inbox.take(&mut inputs, false);
        assert!(
            inputs
                .iter()
                .all(|one| matches!(one, ShardInput::ReclaimSpace))
        );
        !inputs.is_empty()
    };
    assert!(!requests_reclaim_with(25));
    assert!(requests_reclaim_with(24));
    assert!(!requests_reclaim_with(21), "already requested");
    assert!(requests_reclaim_with(20));
    assert!(!requests_reclaim_with(22), "some space was reclaimed");
    assert!(requests_reclaim_with(18));
}

#[test]
fn space_is_low_within_eight_segments_of_full() {
    let disk = SimDisk::new();
    let monitor = monitor(&disk);
    let is_low = monitor.is_low();
    let is_low_with = |segments: u64| {
        disk.limit_bytes(Some((6 + segments) * SEGMENT));
        monitor.check_and_refill();
        is_low.load(std::sync::atomic::Ordering::Relaxed)
    };
    assert!(!is_low_with(9));
    assert!(is_low_with(8));
    assert!(is_low_with(0));
    assert!(!is_low_with(9));
}
