use crate::OsDisk;
use crate::direct_io::{BurstDetector, DirectWriter};
use hulse_io::{Disk, OpenMode, Preallocation};
use std::time::{Duration, Instant};

/// Test data derived from the file offset.
fn bytes(from: usize, count: usize) -> Vec<u8> {
    let text = |at: usize| (at.wrapping_mul(2_654_435_761) >> 13) as u8;
    (from..from + count).map(text).collect()
}

/// Mimics the log: a header, block-padded groups that overwrite the previous padding (some larger
/// than a buffer), and a short footer.
#[test]
fn groups_sharing_a_block_are_contiguous() {
    const ALL: usize = 12 << 20;
    let directory = tempfile::tempdir().unwrap();
    let disk = OsDisk::new(directory.path()).unwrap();
    disk.preallocate("log", ALL as u64, Preallocation::ZeroFill)
        .unwrap();
    let file = disk.open("log", OpenMode::ReadWriteOnce).unwrap();
    let mut expected = vec![0; ALL];
    let mut end = 0;
    let sizes = [
        100,
        4096,
        1,
        5 << 20,
        4095,
        70_000,
        3 << 20,
        2 << 20,
        9,
        4088,
    ];
    for size in sizes {
        let group = bytes(end, size);
        let padding = vec![0; (end + size).next_multiple_of(4096) - end - size];
        let (one, other) = group.split_at(size / 3);
        file.write_at(&[one, other, &[], &padding], end as u64)
            .unwrap();
        expected[end..end + size].copy_from_slice(&group);
        end += size;
        // This read pulls the adjacent pages into the page cache.
        let mut read = vec![1; (ALL - end).min(8192)];
        file.read_at(&mut read, end as u64).unwrap();
        assert!(read.iter().all(|byte| *byte == 0), "after {end}");
    }
    let footer = bytes(7, 333);
    file.write_at(&[&footer], (ALL - 333) as u64).unwrap();
    expected[ALL - 333..].copy_from_slice(&footer);
    // A write that ends inside a block or extends the file is buffered, and the next write must
    // preserve it.
    file.write_at(&[b"abc"], 5000).unwrap();
    file.write_at(&[&bytes(0, 4096 - 911)], 4096 + 911).unwrap();
    expected[5000..5003].copy_from_slice(b"abc");
    expected[5007..8192].copy_from_slice(&bytes(0, 4096 - 911));
    file.sync_data().unwrap();
    let mut read = vec![0; ALL];
    assert_eq!(file.read_at(&mut read, 0).unwrap(), ALL);
    let wrong = read
        .iter()
        .zip(&expected)
        .position(|(one, other)| one != other);
    assert_eq!(wrong, None);
}

#[test]
fn a_file_may_become_longer() {
    let directory = tempfile::tempdir().unwrap();
    let disk = OsDisk::new(directory.path()).unwrap();
    disk.preallocate("log", 8192, Preallocation::ZeroFill)
        .unwrap();
    let file = disk.open("log", OpenMode::ReadWriteOnce).unwrap();
    file.write_at(&[&bytes(0, 1 << 20)], 4096).unwrap();
    assert_eq!(file.len().unwrap(), 4096 + (1 << 20));
}

/// Cached and direct reads with arbitrary bounds, with many buffers held at once.
#[test]
fn range_reads_return_the_file_contents() {
    const ALL: usize = (3 << 20) + 5;
    let directory = tempfile::tempdir().unwrap();
    let disk = OsDisk::new(directory.path()).unwrap();
    std::fs::write(directory.path().join("log"), bytes(0, ALL)).unwrap();
    let file = disk.open("log", OpenMode::Read).unwrap();
    file.sync_all().unwrap();
    let ranges = [
        (0, 300_000),
        (4095, 1 << 20),
        (5000, (1 << 20) - 904),
        (5000, (2 << 20) - 904),
        (1, 10),
        (1 << 20, 2 << 20),
    ];
    let mut kept = Vec::new();
    for round in 0..4 {
        if round % 2 == 1 {
            let buffered = std::fs::File::open(directory.path().join("log")).unwrap();
            rustix::fs::fadvise(&buffered, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        }
        for (offset, count) in ranges {
            let buffer = file.read_bytes(offset as u64, count).unwrap();
            assert!(buffer == bytes(offset, count), "{count} bytes at {offset}");
            kept.push((offset, buffer));
        }
    }
    for (offset, buffer) in kept {
        assert!(
            buffer == bytes(offset, buffer.len()),
            "after the others, {offset}"
        );
    }
    // A read is truncated at the end of the file.
    let end = file.read_bytes((ALL - 500_000) as u64, 600_000).unwrap();
    assert!(end == bytes(ALL - 500_000, 500_000));
    assert!(file.read_bytes(ALL as u64, 300_000).unwrap().is_empty());
}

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
    use crate::page_cache::is_cached;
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
    let buffer = crate::direct_io::read(&buffered, 5000, 500_000);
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
