use std::collections::BTreeSet;
use std::io;

use hulse_io::{Clock, Disk, OpenMode, Preallocation, Rng};

use crate::{OsClock, OsDisk, OsRng};

fn disk() -> (tempfile::TempDir, OsDisk) {
    let directory = tempfile::tempdir().unwrap();
    let disk = OsDisk::new(directory.path().join("data")).unwrap();
    (directory, disk)
}

#[test]
fn vectored_write_is_contiguous() {
    let (_directory, disk) = disk();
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

#[test]
fn create_rename_and_remove() {
    let (_directory, disk) = disk();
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

#[test]
fn allocate_appends_zeros() {
    let (_directory, disk) = disk();
    let file = disk.open("a", OpenMode::CreateNew).unwrap();
    file.write_at(&[b"abc"], 0).unwrap();
    file.allocate(3, 3 << 20).unwrap();
    assert_eq!(file.len().unwrap(), 3 + (3 << 20));
    let mut read = [1; 5];
    file.read_at(&mut read, 0).unwrap();
    assert_eq!(&read, b"abc\0\0");
}

#[test]
fn quota_is_enforced() {
    let (directory, disk) = disk();
    let disk = disk.with_quota(10_000);
    let file = disk.open("a", OpenMode::CreateNew).unwrap();
    file.write_at(&[&[1; 4_000]], 0).unwrap();
    std::fs::write(directory.path().join("data/others"), [0; 5_000]).unwrap();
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

#[test]
fn errors_name_the_path_and_keep_the_kind() {
    let (_directory, disk) = disk();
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

#[test]
fn a_path_cannot_leave_the_directory() {
    let (_directory, disk) = disk();
    for path in ["../a", "/etc/passwd", "a/../../b"] {
        let error = disk.open(path, OpenMode::CreateOrOpen).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{path}");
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
