use crate::OsDisk;
use crate::disk::tests::bytes;
use crate::linux::direct_io::{BurstDetector, DirectWriter};
use hulse_io::{Disk, OpenMode, Preallocation};
use std::time::{Duration, Instant};

/// tmpfs stores its data in the page cache, so direct writes are not used.
#[test]
fn tmpfs_falls_back_to_buffered_io() {
    let Ok(directory) = tempfile::tempdir_in("/dev/shm") else {
        return;
    };
    let disk = OsDisk::new(directory.path()).unwrap();
    disk.preallocate("log", 8192, Preallocation::Fallocate)
        .unwrap();
    let buffered = std::fs::OpenOptions::new()
        .write(true)
        .open(directory.path().join("log"));
    assert!(DirectWriter::open(&buffered.unwrap()).is_none());
    let file = disk.open("log", OpenMode::ReadWriteOnce).unwrap();
    file.write_at(&[&bytes(0, 5000), &[0; 3192]], 0).unwrap();
    file.write_at(&[&bytes(5000, 3192)], 5000).unwrap();
    let mut read = vec![0; 8192];
    file.read_at(&mut read, 0).unwrap();
    assert_eq!(read, bytes(0, 8192));
}

#[test]
fn large_reads_bypass_the_page_cache() {
    use crate::linux::page_cache::is_cached;
    let directory = tempfile::tempdir().unwrap();
    let full_path = directory.path().join("log");
    std::fs::write(&full_path, bytes(0, 2 << 20)).unwrap();
    let buffered = std::fs::File::open(&full_path).unwrap();
    buffered.sync_all().unwrap();
    rustix::fs::fadvise(&buffered, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    if DirectWriter::open(&buffered).is_none() {
        // This file system may not support direct I/O.
        return;
    }
    let buffer = crate::linux::direct_io::read(&buffered, 5000, 500_000);
    assert!(buffer.is_some_and(|buffer| buffer == bytes(5000, 500_000)));
    assert!(!is_cached(&buffered, 5000, 1));
    std::fs::read(&full_path).unwrap();
    assert!(is_cached(&buffered, 5000, 500_000));
}

#[test]
fn medium_writes_use_direct_io_only_in_a_burst() {
    let (mut burst, begin) = (BurstDetector::default(), Instant::now());
    // Time in ms, size in KiB, whether direct I/O is used.
    for (at, kib, is_direct) in [
        (0, 128, false),
        (1, 128, true),
        (1, 4, false),
        (10, 4, false),
        (10, 128, false),
        (20, 256, true),
    ] {
        let now = begin + Duration::from_millis(at);
        assert_eq!(
            burst.should_use_direct(kib * 1024, now),
            is_direct,
            "{kib} KiB at {at}"
        );
    }
}

#[test]
fn groups_of_many_pieces_follow_each_other_inside_a_block() {
    let directory = tempfile::tempdir().unwrap();
    let disk = OsDisk::new(directory.path()).unwrap();
    disk.preallocate("log", 16 << 20, Preallocation::Fallocate)
        .unwrap();
    let file = disk.open("log", OpenMode::ReadWriteOnce).unwrap();
    let (all, mut start) = (bytes(0, 10_000_000), 0);
    for end in [100, 3_000_001, 3_000_500, 5 << 20, 7_000_003, all.len()] {
        let mut slices = Vec::from_iter(all[start..end].chunks(700_001));
        slices.insert(1, &[]);
        slices.push(&[0; 4096][..end.next_multiple_of(4096) - end]);
        file.write_at(&slices, start as u64).unwrap();
        start = end;
    }
    let read = std::fs::read(directory.path().join("log")).unwrap();
    assert!(read[..all.len()] == all[..]);
}
