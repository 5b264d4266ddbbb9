use crate::{Reserve, ReserveAccess, ReserveSizes};
use hulse_io::{Disk, OpenMode, Preallocation};
use hulse_sim_io::SimDisk;
use std::io;
use std::sync::Arc;

const SIZES: ReserveSizes = ReserveSizes {
    total: 10_000,
    critical: 2_000,
    chunk: 500,
};

/// A disk of 20 000 bytes: half reserved, the rest filled by other files.
fn full() -> (SimDisk, Arc<Reserve>) {
    let disk = SimDisk::new();
    disk.limit_bytes(Some(20_000));
    let reserve = Reserve::open(Arc::new(disk.clone()), "reserve", SIZES).unwrap();
    reserve.refill(20_000);
    assert_eq!(reserve.reserved(), 10_000);
    disk.preallocate("others", 10_000, Preallocation::Fallocate)
        .unwrap();
    assert_eq!(disk.free_bytes().unwrap(), Some(0));
    (disk, reserve)
}

#[test]
fn writes_on_a_full_disk_release_chunks() {
    let (disk, reserve) = full();
    let bare = disk.open("a", OpenMode::CreateNew).unwrap();
    let error = bare.write_at(&[b"x"], 0).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    let ours = reserve.disk(ReserveAccess::Full);
    let file = ours.open("b", OpenMode::CreateNew).unwrap();
    file.write_at(&[&[1; 100]], 0).unwrap();
    assert_eq!(reserve.reserved(), 9_500);
    file.write_at(&[&[1; 1_000]], 100).unwrap();
    assert_eq!(reserve.reserved(), 8_500);
    file.set_len(10_000).unwrap();
    assert_eq!(reserve.reserved(), 0);
    let error = file.set_len(10_001).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
}

#[test]
fn large_files_release_space_at_once_and_spare_the_critical_part() {
    let (disk, reserve) = full();
    let log = reserve.disk(ReserveAccess::ExceptCritical);
    log.preallocate("one", 6_000, Preallocation::Fallocate)
        .unwrap();
    assert_eq!(reserve.reserved(), 4_000);
    let error = log
        .preallocate("two", 3_000, Preallocation::Fallocate)
        .unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert!(!disk.exists("two").unwrap());
    assert_eq!(
        reserve.reserved(),
        4_000,
        "nothing is released if it is not enough"
    );
    let file = log.open("small", OpenMode::CreateNew).unwrap();
    file.write_at(&[&[1; 2_000]], 0).unwrap();
    assert!(file.write_at(&[b"x"], 2_000).is_err());
    assert_eq!(reserve.reserved(), 2_000);
    let metadata = reserve.disk(ReserveAccess::Full);
    let file = metadata.open("metadata", OpenMode::CreateNew).unwrap();
    file.write_at(&[&[1; 2_000]], 0).unwrap();
}

#[test]
fn reserve_refills_and_survives_a_restart() {
    let (disk, reserve) = full();
    let metadata = reserve.disk(ReserveAccess::Full);
    metadata
        .preallocate("metadata", 8_000, Preallocation::Fallocate)
        .unwrap();
    assert_eq!(reserve.reserved(), 2_000);
    reserve.refill(disk.free_bytes().unwrap().unwrap());
    assert_eq!(reserve.reserved(), 2_000);
    disk.remove("others").unwrap();
    disk.preallocate("others", 7_000, Preallocation::Fallocate)
        .unwrap();
    disk.sync_dir("").unwrap();
    reserve.refill(3_000);
    assert_eq!(
        reserve.reserved(),
        4_500,
        "one chunk is left for the next writer"
    );
    let reserve = Reserve::open(Arc::new(disk.clone()), "reserve", SIZES).unwrap();
    assert_eq!(reserve.reserved(), 4_500);
    // The reported free space is out of date.
    reserve.refill(20_000);
    assert_eq!(reserve.reserved(), 4_500);
    assert_eq!(disk.bytes_of("reserve").unwrap().len(), 4_500);
    disk.remove("others").unwrap();
    disk.sync_dir("").unwrap();
    reserve.refill(7_500);
    assert_eq!(reserve.reserved(), 10_000);
    let smaller = ReserveSizes {
        total: 1_000,
        ..SIZES
    };
    let reserve = Reserve::open(Arc::new(disk.clone()), "reserve", smaller).unwrap();
    reserve.refill(0);
    assert_eq!(reserve.reserved(), 1_000);
    assert_eq!(disk.bytes_of("reserve").unwrap().len(), 1_000);
}
