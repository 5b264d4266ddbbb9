use super::*;

#[test]
fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
    let directory = tempfile::tempdir().unwrap();
    let lock = DirectoryLock::acquire(directory.path()).unwrap();
    let _inherited = lock.file.try_clone().unwrap();
    drop(lock);
    DirectoryLock::acquire(directory.path()).unwrap();
}
