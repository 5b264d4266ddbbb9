use std::collections::BTreeSet;
use std::io;

use hulse_io::{Clock, Disk, OpenMode, Preallocation, Rng};

use crate::{OsClock, OsDisk, OsRng};

/// Runs each test on the default disk and, on Linux, also on the portable path of other systems.
macro_rules! on_both_paths {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            #[test]
            fn native() {
                let (_directory, disk) = crate::new_disk();
                crate::$test(disk);
            }

            #[cfg(target_os = "linux")]
            #[test]
            fn portable() {
                let (_directory, mut disk) = crate::new_disk();
                disk.uses_linux_calls = false;
                crate::$test(disk);
            }
        }
    )*};
}

on_both_paths!(
    vectored_write_is_contiguous,
    create_rename_and_remove,
    allocate_appends_zeros,
    quota_is_enforced,
    errors_name_the_path_and_keep_the_kind,
    a_path_cannot_leave_the_directory,
    groups_sharing_a_block_are_contiguous,
    a_file_may_become_longer,
    range_reads_return_the_file_contents,
    preallocated_files_are_zeros_of_the_exact_length,
);

fn new_disk() -> (tempfile::TempDir, OsDisk) {
    let directory = tempfile::tempdir().unwrap();
    let disk = OsDisk::new(directory.path().join("data")).unwrap();
    (directory, disk)
}

/// Removes a file from the page cache, where the system allows it.
fn evict(path: &std::path::Path) {
    let file = std::fs::File::open(path).unwrap();
    file.sync_all().unwrap();
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
}

fn vectored_write_is_contiguous(disk: OsDisk) {
    let file = disk.open("a", OpenMode::CreateNew).unwrap();
    let pieces: Vec<Vec<u8>> = (0..3000)
        .map(|n: u32| n.to_be_bytes()[..(n % 5).min(4) as usize].to_vec())
        .collect();
    let slices: Vec<&[u8]> = pieces.iter().map(Vec::as_slice).collect();
    file.write_at(&slices, 7).unwrap();
    file.write_at(&[b"x"], 0).unwrap();
    file.write_at(&[], 0).unwrap();
    file.sync_data().unwrap();
    let expected = pieces.concat();
    let mut read = vec![0; expected.len() + 100];
    assert_eq!(file.read_at(&mut read, 7).unwrap(), expected.len());
    assert_eq!(&read[..expected.len()], expected);
    assert_eq!(file.len().unwrap(), 7 + expected.len() as u64);
    file.set_len(3).unwrap();
    file.sync_all().unwrap();
    assert_eq!(file.len().unwrap(), 3);
}

fn create_rename_and_remove(disk: OsDisk) {
    disk.create_dir("d/e").unwrap();
    drop(disk.open("d/b", OpenMode::CreateNew).unwrap());
    drop(disk.open("d/a", OpenMode::CreateOrOpen).unwrap());
    assert_eq!(disk.list("d").unwrap(), ["a", "b", "e"]);
    disk.rename("d/a", "d/b").unwrap();
    disk.sync_dir("d").unwrap();
    disk.sync_dir("").unwrap();
    assert!(disk.exists("d/b").unwrap() && !disk.exists("d/a").unwrap());
    disk.remove("d/b").unwrap();
    assert_eq!(disk.list("d").unwrap(), ["e"]);
    assert!(disk.free_bytes().unwrap().unwrap() > 0);
}

fn allocate_appends_zeros(disk: OsDisk) {
    let file = disk.open("a", OpenMode::CreateNew).unwrap();
    file.write_at(&[b"abc"], 0).unwrap();
    file.allocate(3, 3 << 20).unwrap();
    assert_eq!(file.len().unwrap(), 3 + (3 << 20));
    let mut read = [1; 5];
    file.read_at(&mut read, 0).unwrap();
    assert_eq!(&read, b"abc\0\0");
}

fn quota_is_enforced(disk: OsDisk) {
    let disk = disk.with_quota(10_000);
    let file = disk.open("a", OpenMode::CreateNew).unwrap();
    file.write_at(&[&[1; 4_000]], 0).unwrap();
    std::fs::write(disk.root().join("others"), [0; 5_000]).unwrap();
    assert_eq!(disk.free_bytes().unwrap(), Some(1_000));
    let is_full = |done: io::Result<()>| done.unwrap_err().kind() == io::ErrorKind::StorageFull;
    assert!(is_full(file.write_at(&[&[1; 1_001]], 4_000)));
    assert!(is_full(file.set_len(5_001)));
    assert!(is_full(file.allocate(4_000, 1_001)));
    assert!(is_full(disk.preallocate(
        "zeros",
        1_001,
        Preallocation::ZeroFill
    )));
    // Existing bytes can still be overwritten.
    file.write_at(&[&[2; 4_000], &[2; 1_000]], 0).unwrap();
    assert!(is_full(file.write_at(&[b"x"], 5_000)));
    disk.remove("others").unwrap();
    file.write_at(&[b"x"], 5_000).unwrap();
}

fn errors_name_the_path_and_keep_the_kind(disk: OsDisk) {
    let error = disk.open("no/such", OpenMode::Read).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::NotFound);
    assert!(error.to_string().contains("data/no/such"), "{error}");
    drop(disk.open("there", OpenMode::CreateNew).unwrap());
    let error = disk.open("there", OpenMode::CreateNew).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
    let file = disk.open("there", OpenMode::Read).unwrap();
    let error = file.write_at(&[b"a", b"b"], 0).unwrap_err();
    assert!(error.to_string().contains("there"), "{error}");
    assert!(
        disk.sync_dir("gone")
            .unwrap_err()
            .to_string()
            .contains("gone")
    );
}

fn a_path_cannot_leave_the_directory(disk: OsDisk) {
    for path in ["../a", "/etc/passwd", "a/../../b"] {
        let error = disk.open(path, OpenMode::CreateOrOpen).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{path}");
    }
}

/// Test data derived from the file offset.
pub(crate) fn bytes(from: usize, count: usize) -> Vec<u8> {
    let text = |at: usize| (at.wrapping_mul(2_654_435_761) >> 13) as u8;
    (from..from + count).map(text).collect()
}

/// Mimics the log: a header, block-padded groups that overwrite the previous padding (some larger
/// than a buffer), and a short footer.
fn groups_sharing_a_block_are_contiguous(disk: OsDisk) {
    const ALL: usize = 12 << 20;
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

fn a_file_may_become_longer(disk: OsDisk) {
    disk.preallocate("log", 8192, Preallocation::ZeroFill)
        .unwrap();
    let file = disk.open("log", OpenMode::ReadWriteOnce).unwrap();
    file.write_at(&[&bytes(0, 1 << 20)], 4096).unwrap();
    assert_eq!(file.len().unwrap(), 4096 + (1 << 20));
}

/// Cached and direct reads with arbitrary bounds, with many buffers held at once.
fn range_reads_return_the_file_contents(disk: OsDisk) {
    const ALL: usize = (3 << 20) + 5;
    std::fs::write(disk.root().join("log"), bytes(0, ALL)).unwrap();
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
    for is_evicted in [false, true, false, true] {
        if is_evicted {
            evict(&disk.root().join("log"));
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

fn preallocated_files_are_zeros_of_the_exact_length(disk: OsDisk) {
    for (name, blocks) in [
        ("a", Preallocation::ZeroFill),
        ("b", Preallocation::Fallocate),
    ] {
        disk.preallocate(name, 300_001, blocks).unwrap();
        assert!(std::fs::read(disk.root().join(name)).unwrap() == vec![0; 300_001]);
        let error = disk.preallocate(name, 1, blocks).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
    }
}

#[test]
fn rng_values_differ_and_clock_is_monotonic() {
    let mut rng = OsRng::new().unwrap();
    let values: BTreeSet<u64> = (0..100).map(|_| rng.next_u64()).collect();
    assert_eq!(values.len(), 100);
    let clock = OsClock::new();
    let before = clock.monotonic_ns();
    assert!(clock.monotonic_ns() >= before);
    assert!(clock.wall_ms() > 1_700_000_000_000);
}
