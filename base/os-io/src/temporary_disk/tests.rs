use super::*;

#[test]
fn space_is_limited_and_returns_when_a_removed_file_is_closed() {
    let disk = TemporaryDisk::new(100, Vec::new()).unwrap();
    disk.create_dir("a/b").unwrap();
    disk.preallocate("a/b/c", 60, Preallocation::ZeroFill)
        .unwrap();
    let file = disk.open("a/d", OpenMode::CreateNew).unwrap();
    assert_eq!(
        file.write_at(&[&[1; 30], &[2; 11]], 0).unwrap_err().kind(),
        ErrorKind::StorageFull
    );
    file.write_at(&[b"x"], 39).unwrap();
    assert_eq!(
        (disk.list("").unwrap(), disk.list("a").unwrap()),
        (vec!["a".into()], vec!["b".into(), "d".into()])
    );
    disk.rename("a/b/c", "a/d").unwrap();
    assert_eq!(
        (disk.free_bytes().unwrap(), file.read_bytes(38, 9).unwrap()),
        (Some(0), "\0x".into())
    );
    drop(file);
    assert_eq!(disk.free_bytes().unwrap(), Some(40));
    assert_eq!(
        disk.open("e/f", OpenMode::CreateNew).err().unwrap().kind(),
        ErrorKind::NotFound
    );
}
