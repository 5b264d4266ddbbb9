use std::io;

use crate::DirectoryLock;

#[test]
fn lock_error_names_the_holder() {
    let directory = tempfile::tempdir().unwrap();
    let first = DirectoryLock::acquire(directory.path()).unwrap();
    let error = DirectoryLock::acquire(directory.path()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
    let text = error.to_string();
    assert!(
        text.contains(&directory.path().display().to_string()),
        "{text}"
    );
    assert!(
        text.contains(&format!("process {}", std::process::id())),
        "{text}"
    );
    drop(first);
    DirectoryLock::acquire(directory.path()).unwrap();
}

#[test]
fn a_directory_that_is_not_there_cannot_be_locked() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("missing");
    let text = DirectoryLock::acquire(&missing).unwrap_err().to_string();
    assert!(text.contains("missing"), "{text}");
}

/// Failing to write the pid is not an error.
#[cfg(target_os = "linux")]
#[test]
fn locking_works_on_a_full_disk() {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/dev/full", folder.path().join("LOCK")).unwrap();
    DirectoryLock::acquire(folder.path()).unwrap();
}
