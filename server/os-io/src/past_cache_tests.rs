use crate::OsDisk;
use crate::past_cache::{Hurry, PastCache};
use hulse_io::{Disk, OpenMode, Preallocation};
use std::time::{Duration, Instant};

/// Bytes that tell where they belong.
fn bytes(from: usize, count: usize) -> Vec<u8> {
    let text = |at: usize| (at.wrapping_mul(2_654_435_761) >> 13) as u8;
    (from..from + count).map(text).collect()
}

/// As a log writes: a header, groups of any length that are padded to whole blocks and go on before their padding, some larger
/// than what is written at once, and something short in the end.
#[test]
fn groups_that_share_a_block_lie_one_after_another() {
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
        // Whoever reads meanwhile has what is near in the system's cache from then on.
        let mut read = vec![1; (ALL - end).min(8192)];
        file.read_at(&mut read, end as u64).unwrap();
        assert!(read.iter().all(|byte| *byte == 0), "behind {end}");
    }
    let footer = bytes(7, 333);
    file.write_at(&[&footer], (ALL - 333) as u64).unwrap();
    expected[ALL - 333..].copy_from_slice(&footer);
    // What ends inside a block, or makes the file longer, is written as usual, and what comes next knows of it.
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

/// Pieces from the system's cache and past it, with any beginning and end, shared by many and given back.
#[test]
fn pieces_are_what_lies_there() {
    const ALL: usize = (3 << 20) + 5;
    let directory = tempfile::tempdir().unwrap();
    let disk = OsDisk::new(directory.path()).unwrap();
    std::fs::write(directory.path().join("log"), bytes(0, ALL)).unwrap();
    let file = disk.open("log", OpenMode::Read).unwrap();
    file.sync_all().unwrap();
    let pieces = [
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
            let plain = std::fs::File::open(directory.path().join("log")).unwrap();
            rustix::fs::fadvise(&plain, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        }
        for (offset, count) in pieces {
            let piece = file.read_bytes(offset as u64, count).unwrap();
            assert!(piece == bytes(offset, count), "{count} bytes at {offset}");
            kept.push((offset, piece));
        }
    }
    for (offset, piece) in kept {
        assert!(
            piece == bytes(offset, piece.len()),
            "after the others, {offset}"
        );
    }
    // Where the file ends, so does the piece.
    let end = file.read_bytes((ALL - 500_000) as u64, 600_000).unwrap();
    assert!(end == bytes(ALL - 500_000, 500_000));
    assert!(file.read_bytes(ALL as u64, 300_000).unwrap().is_empty());
}

/// Only file systems are written past the cache that drop what somebody has read there: this one has no other place for bytes.
#[test]
fn a_file_system_in_memory_takes_it_too() {
    let Ok(directory) = tempfile::tempdir_in("/dev/shm") else {
        return;
    };
    let disk = OsDisk::new(directory.path()).unwrap();
    disk.preallocate("log", 8192, Preallocation::Fallocate)
        .unwrap();
    let plain = std::fs::OpenOptions::new()
        .write(true)
        .open(directory.path().join("log"));
    assert!(PastCache::of(&plain.unwrap()).is_none());
    let file = disk.open("log", OpenMode::ReadWriteOnce).unwrap();
    file.write_at(&[&bytes(0, 5000), &[0; 3192]], 0).unwrap();
    file.write_at(&[&bytes(5000, 3192)], 5000).unwrap();
    let mut read = vec![0; 8192];
    file.read_at(&mut read, 0).unwrap();
    assert_eq!(read, bytes(0, 8192));
}

#[test]
fn much_that_is_read_does_not_come_into_the_cache() {
    use crate::cached::is_cached;
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("log");
    std::fs::write(&place, bytes(0, 2 << 20)).unwrap();
    let plain = std::fs::File::open(&place).unwrap();
    plain.sync_all().unwrap();
    rustix::fs::fadvise(&plain, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    if PastCache::of(&plain).is_none() {
        // This file system may have no way past its cache.
        return;
    }
    let piece = crate::past_cache::read(&plain, 5000, 500_000);
    assert!(piece.is_some_and(|piece| piece == bytes(5000, 500_000)));
    assert!(!is_cached(&plain, 5000, 1));
    std::fs::read(&place).unwrap();
    assert!(is_cached(&plain, 5000, 500_000));
}

#[test]
fn groups_of_middle_size_go_past_the_cache_only_in_a_hurry() {
    let (mut hurry, begin) = (Hurry::default(), Instant::now());
    // Millisecond, KiB, past the cache.
    for (at, kib, is_much) in [
        (0, 128, false),
        (1, 128, true),
        (1, 4, false),
        (10, 4, false),
        (10, 128, false),
        (20, 256, true),
    ] {
        let now = begin + Duration::from_millis(at);
        assert_eq!(hurry.is_much(kib * 1024, now), is_much, "{kib} KiB at {at}");
    }
}
